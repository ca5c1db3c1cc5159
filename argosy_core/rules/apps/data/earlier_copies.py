"""Finds the volumes that existing data was copied into before.  They have all that was written since.  Pure."""

from __future__ import annotations

from collections.abc import Container

from kernel.ports.findings import Finding

from ...records import VolumePhase
from ...scheduling.placement import Placements
from ...volumes.usage import Volumes
from ..project import scoped
from .storage import users_of


def of_source(source: str, machine: str, finding: Finding, project: str, volumes: Volumes) -> list[str]:
    """Return the existing volumes that began as a copy of a machine's directory, or of a Compose project's volume.

    Machines record their copies since version 0.7.0.  Earlier ones are known by their operation, or by their name.
    """
    found = list(finding.copies)
    found += [
        operation.volume
        for operation in volumes.all_operations()
        if operation.phase is VolumePhase.DONE and (operation.copy_of, operation.target) == (source, machine)
    ]
    if not found and finding.was_copied:
        found = sorted(volumes.of_path(source), key=len)  # those of clones have longer names
    elif not found and project:
        found = [scoped(project.replace("_", "-"), source.removeprefix(f"{project}_"))]
    return [volume for volume in dict.fromkeys(found) if volumes.exists(volume)]


def of_folder(stamp: str, volumes: Volumes) -> list[str]:
    """Return the existing volumes into which a client has recently imported the folder with this stamp."""
    done = (operation for operation in volumes.all_operations() if operation.phase is VolumePhase.DONE)
    return [operation.volume for operation in done if operation.stamp == stamp and volumes.exists(operation.volume)]


def how_to_use(volume: str, application: str) -> str:
    """Return the advice with which an application goes on with the data of an earlier copy."""
    mount = f"mount a volume with 'name: {volume}'"
    owner, dot, _ = volume.partition(".")
    return f"deploy with '--name {owner}', or {mount}" if dot and owner != application else mount


def advice(volume: str, application: str, state: Placements, existing: Container[str]) -> str:
    """Say what to do about an earlier copy.  That of one of the ``existing`` applications must get no second writer."""
    users = [state.units[unit].application for unit in users_of(volume, state.volumes) if unit in state.units]
    for owner in (volume.partition(".")[0], *users):
        if owner != application and owner in existing:
            return f"that volume belongs to the application {owner}; for a copy of its data, restore one of its backups"
    return f"to go on with that data, {how_to_use(volume, application)}"
