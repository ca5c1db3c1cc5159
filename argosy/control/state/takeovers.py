"""Tells what a standby's takeover means for an application."""

from __future__ import annotations

from argosy_core.rules.standby.takeover import TAKEOVER, Group, Takeover

from ..fleet_mirror import FleetMirror


def takeover_of(fleet: FleetMirror, name: str) -> Group | None:
    """Return an application's group while a takeover brings it back, or has left it stopped."""
    takeover = fleet.find(Takeover, TAKEOVER, "")
    group = takeover.of_application(name) if takeover is not None else None
    return group if group is not None and group.is_down else None


def is_being_taken_over(fleet: FleetMirror, name: str) -> bool:
    """Return whether a takeover is restoring or starting an application."""
    return (group := takeover_of(fleet, name)) is not None and not group.stage.is_over
