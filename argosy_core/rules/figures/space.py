"""Decides when the disk of volumes, of the engine or of the system counts as full."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from ..problem_codes import ProblemCode
from .values import Disk

#: A disk is full with less free space than this many bytes and this share, or without inodes.
FULL_BYTES = 16 * 1024**2
FULL_SHARE = 0.02
#: It stays full until it has this many times as much again, so that its state does not flap.
RECOVERY_FACTOR = 2
_USES = {"volumes": "volumes", "engine": "the container engine", "root": "the system"}


def full_disks(disks: Sequence[Disk], before: Collection[str]) -> list[Disk]:
    """The disks that are full; ``before``: the mount points of those that were."""

    def is_full(disk: Disk) -> bool:
        needed = min(FULL_BYTES, FULL_SHARE * disk.size_bytes) * (RECOVERY_FACTOR if disk.path in before else 1)
        return disk.free_bytes < needed or disk.used == 1

    return [disk for disk in disks if is_full(disk) and not _USES.keys().isdisjoint(disk.uses)]


def problem(full: Sequence[Disk]) -> str:
    """The problem of a machine with these full disks; empty if there are none."""
    named = [f"{disk.path} (for {' and '.join(_USES[use] for use in disk.uses if use in _USES)})" for disk in full]
    return f"{ProblemCode.DISK_FULL}: no space or inodes left on {', '.join(named)}; free some" if full else ""
