"""Describes what an earlier version does to a cluster, for a downgrade and for a rollback.  Pure.

Each text is the end of a sentence whose subject is that version.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from .._graph import reachable
from ..unitfile import parser
from ..unitfile._relations import RESTART_WITH, SERVES_WITHOUT, START_ORDER
from ..unitfile.container._store_access import wants_listener
from ..unitfile.first_versions import newer_route_options
from ..unitfile.quoting import quoted
from ..unitfile.syntax import Setting
from ._newer_settings import listed, service_of

#: The first version that answers a container's requests for the store's members and status.
MEMBERS_INSIDE_SINCE = "0.11.0"
#: The keys with which a unit declares that it needs another one.
_NEEDS = ("Wants", "Requires", "Requisite", "BindsTo", "PartOf", *START_ORDER, RESTART_WITH)


def has_store_inside(unit: str, text: str) -> bool:
    """Return whether a unit's container has the store on its loopback."""
    with suppress(ValueError):  # It is a timer, or only the hosts' version reads it.
        return wants_listener(parser.load(unit, text)[0])
    return False


def started_by(unit: str, text: str) -> str:
    """Return the service that a timer starts, or an empty string for any other unit."""
    with suppress(ValueError):  # Only the hosts' version reads it.
        return service_of(parser.load_timer(unit, text).unit) if unit.endswith(".timer") else ""
    return ""


def depending_on(harmed: Collection[str], files: Sequence[tuple[str, str]]) -> list[str]:
    """Return the other services that need a harmed one, directly or through others.  ``files`` are units and texts.

    A job is left out unless a timer starts it, because it would run again if it were stopped and started.
    """
    needed_by: dict[str, set[str]] = {}
    jobs = set[str]()
    for unit, text in files:
        try:
            spec = parser.load(unit, text)[0]
        except ValueError:  # It is a timer, or only the hosts' version reads it.
            continue
        if spec.type == "oneshot" and not spec.exec_stop:
            jobs.add(service_of(unit))
        needs = {other for key in _NEEDS for other in spec.related.get(key, ())}
        for needed in needs.difference(spec.related.get(SERVES_WITHOUT, ())):
            needed_by.setdefault(service_of(needed), set()).add(service_of(unit))
    unscheduled = jobs - {started_by(unit, text) for unit, text in files}
    origin = ""  # It stands for all harmed services, so that one search is enough.
    needed_by[origin] = {other for service in set(map(service_of, harmed)) for other in needed_by.get(service, ())}
    return sorted(reachable(origin, lambda service: needed_by.get(service, ())).difference(harmed, unscheduled))


def refusing_previews(routes: Mapping[str, str], argosy: str) -> str:
    """Return the warning for routes of previews that this version cannot read, or an empty string.

    ``routes`` has ``SERVICE=ROUTE`` by application.
    """
    found = list[str]()
    for application, route in sorted(routes.items()):
        setting = Setting("X-Argosy", "Route", quoted(route.partition("=")[2]), line=0)
        found += (f"{option} for {application}" for option in sorted(newer_route_options(setting, argosy)))
    if not found:
        return ""
    return (
        "cannot make previews whose route has newer options; "
        f"repeat 'argosy app previews NAME --route' without these: {listed(found)}"
    )


def hiding_members(services: Sequence[str]) -> str:
    """Return the warning for the services that have the store on their loopback."""
    return (
        "does not tell containers the store's members, so Patroni demotes its primary unless it uses the v2 API "
        f"with use_proxies; check whether these ask for the members: {listed(services)}"
    )


def ending_restores(volumes: Sequence[str]) -> str:
    """Return the warning for the volumes that are being restored."""
    return (
        "cannot continue a restore with --in-place, which would leave its services without their data; "
        f"wait until these volumes are restored: {listed(volumes)}"
    )


def promoting_standby(size: int, voters: Sequence[str], standby: Sequence[str]) -> str:
    """Return the warning for a second server that would get a vote, or an empty string.  ``size`` may vote."""
    if size == 1 or len(voters) != 1 or len(standby) != 1:
        return ""
    return (
        f"gives the standby {standby[0]} a vote, so the cluster then stops if either server is lost; "
        "run 'argosy cluster voters 1' first"
    )
