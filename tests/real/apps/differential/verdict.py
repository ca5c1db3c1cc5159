"""Compares two views, and decides whether a plan has named a difference."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from .views import View, plain

_READABLE = "shipped files and secrets belong to root, and all users can read them"


class Difference(NamedTuple):
    instance: str
    aspect: str
    compose: str | None
    argosy: str | None


def differences(compose: View, argosy: View) -> set[Difference]:
    found = {Difference(one, "runs", str(one in compose), str(one in argosy)) for one in {*compose} ^ {*argosy}}
    for instance in compose.keys() & argosy.keys():
        theirs, ours = compose[instance], argosy[instance]
        for aspect, _ in theirs.items() ^ ours.items():
            if not aspect.startswith("mode") or (aspect in theirs and aspect in ours):  # else the file is reported
                found.add(Difference(instance, aspect, theirs.get(aspect), ours.get(aspect)))
    return found


def lasting_differences(event: str, before: tuple[View, View], after: tuple[View, View]) -> set[Difference]:
    """Return what an event changes on only one side. Each pair has Compose's view first."""
    compose, argosy = ({found[:2] for found in differences(*views)} for views in zip(before, after, strict=True))
    ended = {instance for instance, aspect in compose | argosy if aspect == "runs"}
    return {
        Difference(instance, f"{event}: {aspect}", *verdicts)
        for changes, verdicts in ((compose - argosy, ("changed", "kept")), (argosy - compose, ("kept", "changed")))
        for instance, aspect in changes
        if aspect == "runs" or instance not in ended
    }


def is_named(difference: Difference, plan: str, touched: Collection[str], argosy: View) -> bool:
    """``touched``: the services that the edits concern; for others, a row of the plan excuses no restart."""
    service = difference.instance.partition("@")[0]
    is_new = argosy.get(difference.instance, {}).get("process") == "new"
    match difference.aspect.split(" ", 1), difference.compose, difference.argosy:
        case ["process"], "kept", "new" if service in map(plain, touched):
            line = rf"-{service}@?\.service +(update|create)"
        case ["process"], "kept", "new":  # the volumes that it must stay with have changed
            line = rf"-{service}@?\.service:\n([-+@ ].*\n)*[-+]withvolumes="
        case ["variable", name], None, _ if name.startswith(("ARGOSY_", "INVOCATION_ID")):
            line = r"invocation-id and variables named argosy-\*"
        case ["file", path], _, None if is_new and path.startswith(("/tmp/", "/m/memory/")):
            line = "each restart loses what a container has written outside its volumes"
        case ["file", path], _, None if path.startswith("/m/unnamed/"):
            line = rf"-{service}\.service leaves its data behind .* at /m/unnamed instead"
        case ["file", "/m/code/both"], _, str(written) if "@" in written:
            line = "code-dir: conflict in both:"
        case ["file", "/m/app.ini"], str(edited), str(written) if "@" in written and "@" not in edited:
            line = r"app\.ini: conflict: "
        case (["mode", path], "600 0:0", "644 0:0") | (["file", path], "unreadable", str()):
            line = r"\./code becomes .* except for permissions" if path.startswith("/m/code/") else _READABLE
        case ["mode", "/run/secrets/token"], _, "444 0:0":
            line = _READABLE
        case _:
            return False
    return re.search(line, plain(plan)) is not None
