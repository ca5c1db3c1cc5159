"""Tells which machines boot Argosy's system image."""

from __future__ import annotations

from fleet.records import MACHINES, MachineRecord

from ..fleet_mirror import FleetMirror


def boots_image(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a machine boots the image."""
    record = fleet.find(MachineRecord, MACHINES, machine)
    return record is not None and record.distribution is not None and record.distribution.is_image
