"""Replaces the troubles of what a takeover has stopped with their cause, so that no advice gets in its way."""

from __future__ import annotations

from argosy_core.rules.standby.takeover import COMMAND, TAKEOVER, Group, Takeover
from argosy_core.rules.troubles.trouble import Kind, Severity, Subject, Trouble, id_of

from ..fleet_mirror import FleetMirror


def with_takeover(fleet: FleetMirror, found: list[Trouble]) -> list[Trouble]:
    """Return the troubles with one for each group that is down, instead of those of its units and routes."""
    takeover = fleet.find(Takeover, TAKEOVER, "")
    down = [group for group in takeover.groups if group.is_down] if takeover is not None else []
    if takeover is None or not down:
        return found
    names = {group.name for group in down}
    others = [trouble for trouble in found if trouble.app not in names and trouble.unit not in names]
    return others + [_trouble(takeover, group) for group in down]


def _trouble(takeover: Takeover, group: Group) -> Trouble:
    name = group.name
    state = "stays stopped after" if group.is_held else "is down during"
    return Trouble(
        id=id_of(Kind.ROUTE_DOWN, "takeover", name),
        kind=Kind.ROUTE_DOWN,
        severity=Severity.CRITICAL,
        subject=Subject.APP if group.release else Subject.UNIT,
        name=name,
        app=name if group.release else "",
        summary=f"{name} {state} the takeover from {takeover.first}",
        reason=group.detail or "its volumes are being restored",
        since=takeover.ordered_at,
        remedy="Then continue the takeover" if group.is_held else "Follow the takeover",
        fix=COMMAND,
    )
