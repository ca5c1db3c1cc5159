"""Tells which machines boot Argosy's system image."""

from __future__ import annotations

from fleet.records import MACHINES, UPDATES, MachineRecord, UpdateStatus
from fleet.version import DESCRIBES_SYSTEM, is_older

from ..fleet_mirror import FleetMirror


def boots_image(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a machine boots the image.

    An older host only names its system: on the image by its root hash, and elsewhere by the manifest of a release.
    """
    record = fleet.find(MachineRecord, MACHINES, machine)
    if record is None:
        return False
    if not is_older(record.argosy, DESCRIBES_SYSTEM):
        return record.distribution is not None and record.distribution.is_image
    status = fleet.find(UpdateStatus, UPDATES, machine)
    return bool(record.system) and (status is None or record.system not in status.results)
