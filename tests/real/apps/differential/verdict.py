"""Compares two views, and decides whether a plan has named a difference."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import NamedTuple

from .views import View, plain

_READABLE = "shipped files and secrets belong to root, and all users can read them"
_SHIPPED = ("/m/pages/", "/m/motd", "/m/rules", "/m/app.ini")
#: The mounts whose data Compose keeps in the project's folder, whatever the project is called.
_IN_FOLDER = ("/m/code/", "/m/uploads/", "/m/missing/", "/m/app.ini")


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


def is_named(difference: Difference, plan: str, touched: Collection[str], argosy: View, former_name: str = "") -> bool:
    """``touched``: the services that the edits concern; for others, a row of the plan excuses no restart.

    ``former_name``: that of the project, if this is its first release under another.
    """
    service = difference.instance.partition("@")[0]
    is_new = argosy.get(difference.instance, {}).get("process") == "new"
    match difference.aspect.split(" ", 1), difference.compose, difference.argosy:
        case ["file", path], _, _ if former_name and path.startswith(_IN_FOLDER):
            line = rf"this project was deployed as {former_name}\b(.|\n)*\b{former_name}\.\w"
        case ["writes", path], "yes", "no":
            line = rf"{service}: the user \d+ may be unable to write to {_source(path)}\b"
        case ["writes", path], "no", "yes":
            line = rf"{_source(path)} belongs to the user"
        case ["result", job], "done", "":
            line = f"but {job} does not run after that"
        case ["process"], "kept", "new" if service in map(plain, touched):
            line = rf"-{service}@?\.service +(update|create)"
        case ["process"], "kept", "new":  # the volumes that it must stay with have changed
            line = rf"-{service}@?\.service:\n([-+@ ].*\n)*[-+]withvolumes="
        case ["variable", name], None, _ if name.startswith(("ARGOSY_", "INVOCATION_ID")):
            line = r"invocation-id and variables named argosy-\*"
        case ["file", path], _, None if is_new and path.startswith(("/tmp/", "/m/memory/")):
            line = rf"-{service}@?\.service +(update|create)"  # Only a changed service gets a new container.
        case ["file", path], _, None if path.startswith("/m/unnamed/"):
            line = rf"-{service}\.service leaves its data behind .* at /m/unnamed instead"
        case ["file", "/m/code/both"], _, str(written) if "@" in written:
            line = "code-dir: conflict in both:"
        case ["file", "/m/app.ini"], str(edited), str(written) if "@" in written and "@" not in edited:
            line = r"app\.ini: conflict: "
        case ["file", path], "unreadable", str():
            line = _about_reading(path)
        case ["mode", "/run/secrets/token"], _, "444 0:0":
            line = _READABLE
        case ["mode", path], str(theirs), str(ours):
            return all(re.search(line, plain(plan)) for line in _about_access(path, theirs, ours))
        case _:
            return False
    return re.search(line, plain(plan)) is not None


def _source(path: str) -> str:
    """A pattern for the folder or file of the project that a path in a container comes from."""
    return re.escape(f"./{path.split('/')[2]}")


def _about_reading(path: str) -> str:
    """A pattern for the line that explains why more users can read a file."""
    if path.startswith("/m/code/"):
        return r"\./code (becomes .* except for permissions|belongs to the user)"
    return _READABLE


def _about_access(path: str, theirs: str, ours: str) -> Iterator[str]:
    """Patterns for the lines that explain another mode or owner."""
    their_mode, their_owner = theirs.split()
    our_mode, our_owner = ours.split()
    if their_mode != our_mode:
        yield _about_reading(path) if (their_mode, our_mode) == ("600", "644") else "(?!)"
    if their_owner != our_owner:
        is_shipped = path.startswith(_SHIPPED) and our_owner == "0:0"
        yield _READABLE if is_shipped else rf"{_source(path)} belongs to the user {our_owner.partition(':')[0]} "
