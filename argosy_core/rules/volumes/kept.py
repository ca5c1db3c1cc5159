"""The local data that restores have replaced, and for how long it is kept.  Pure.

It stays where it was: in the restore's staging directory, or on the machine that the volume has left.  The record of
the restore is the only one that tells of it.  Operators see it as a snapshot, like that of a replicated volume.

Argosy never deletes the data on a machine that the volume has left.  That is a *left copy*, also once it has expired.
"""

from __future__ import annotations

import shlex
from collections.abc import Container, Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ..records import Record, VolumeOperation, VolumePhase
from ..storage import snapshots
from ..storage.snapshots import VolumeSnapshot

#: :class:`Reclaimed`.
RECLAIMED = b"/_argosy/volume-reclaimed"
#: The most entries of that record.
RECLAIMED_MAX = 20
#: What a restore says about the data that it replaces, before it begins.
PROMISE = (
    f"the present data is kept for {snapshots.KEPT_S / 86400:g} days, unless its disk fills up or "
    f"{snapshots.KEPT_MAX} more restores follow"
)
#: The end of a refusal for lack of room.
NO_KEEP = "; --no-keep gives the present data up instead"
#: A disk is about to fill up with less than this share free, but never with more than so many bytes.
_LOW_SHARE = 0.02
_LOW_BYTES_MAX = 1 << 30


class Kept(NamedTuple):
    """The data that a volume had before a restore."""

    snapshot: VolumeSnapshot
    operation: VolumeOperation
    is_staged: bool  # on the restore's target; otherwise it is still in its place on the source

    @property
    def machine(self) -> str:
        """The id of the machine that has it."""
        return self.operation.target if self.is_staged else self.operation.source

    @property
    def release_command(self) -> str:
        """The command line that gives it up."""
        if self.is_staged:
            return delete_command(self.operation.volume, self.snapshot)
        return forget_command(self.operation)


def last_restores(operations: Iterable[VolumeOperation], volumes: Container[str]) -> set[str]:
    """Return the ids of the restores that tell where the present data of volumes comes from.  The newest is last."""
    done = (one for one in operations if one.kind == "restore" and one.phase is VolumePhase.DONE)
    last = {one.volume: one for one in done if one.volume in volumes}
    return {name for one in last.values() for name in (one.id, one.returns) if name}


class Reclamation(Record, frozen=True):
    """The data from before a restore was deleted early."""

    volume: str
    label: str
    time: float  # seconds since 1970
    reason: str


class Reclaimed(Record, frozen=True):
    """The latest of those deletions, of local and of replicated volumes."""

    entries: tuple[Reclamation, ...] = ()

    def with_more(self, more: Iterable[Reclamation]) -> Reclaimed:
        """The record after further ones; a repeated attempt adds nothing."""
        entries = {(one.volume, one.label): one for one in (*self.entries, *more)}
        return Reclaimed(tuple(entries.values())[-RECLAIMED_MAX:])


def of_operation(operation: VolumeOperation) -> list[Kept]:
    """What a restore keeps once it is done: the volume's own data first, then what ``--overwrite`` has replaced."""
    places = []  # for each copy, whether it is staged
    if operation.keeps and _leaves_copy(operation):
        places.append(False)
    if operation.keeps and operation.replaces:
        places.append(True)
    found = []
    for digits, is_staged in enumerate(places, 6):
        name = snapshots.restore_name(operation.id[:digits], operation.snapshot, operation.began)
        time = operation.since if operation.phase.is_over else operation.began
        size = operation.kept_bytes if is_staged else 0
        found.append(
            Kept(VolumeSnapshot(name, snapshots.label_of(name), snapshots.RESTORE, time, size), operation, is_staged)
        )
    return found


def of_volume(operations: Iterable[VolumeOperation], volume: str) -> list[Kept]:
    """What is kept of a volume, the newest last; ``operations``: in their order."""
    found: list[Kept] = []
    for operation in operations:
        if volume in operation.copied and operation.phase is VolumePhase.DONE:
            found = [one for one in found if not _is_ended_by(one, operation)]
            found += of_operation(operation) if operation.kept_until else []
    return [one for one in found if one.is_staged or not one.operation.is_source_forgotten]


def on_machine(operations: Sequence[VolumeOperation], machine: str) -> list[Kept]:
    """What a machine keeps of all volumes."""
    volumes = sorted({one.volume for one in operations if one.kept_until})
    return [one for volume in volumes for one in of_volume(operations, volume) if one.machine == machine]


def obstacle(operations: Sequence[VolumeOperation], volumes: Iterable[str], machine: str) -> str:
    """Why some volumes may not be deleted from a machine, even after a copy; empty if nothing is kept with them."""
    for volume in volumes:
        for one in of_volume(operations, volume):
            if one.is_staged and one.machine == machine:
                return refusal(volume, one.snapshot)
    return ""


def refusal(volume: str, snapshot: VolumeSnapshot) -> str:
    """The error for an operation that would delete the data from before a restore."""
    return (
        f"{volume} would lose {snapshot.label}, its data from before a restore; wait until that expires, or delete it "
        f"with '{delete_command(volume, snapshot)}'"
    )


def delete_command(volume: str, snapshot: VolumeSnapshot) -> str:
    """The command line that deletes a snapshot."""
    return shlex.join(["argosy", "volume", "snapshots", volume, "--delete", snapshot.label])


def forget_command(restore: VolumeOperation) -> str:
    """The command line that gives up a left copy."""
    return shlex.join(["argosy", "volume", "forget", restore.volume, restore.source_name])


def left_copies(operations: Iterable[VolumeOperation], machines: Container[str]) -> list[VolumeOperation]:
    """The restores whose sources still have a left copy; ``machines``: those that belong to the cluster."""
    found: dict[tuple[str, str], VolumeOperation] = {}
    for operation in (one for one in operations if one.phase is VolumePhase.DONE):
        for volume in operation.copied:
            found.pop((volume, operation.target), None)
        is_same_data = operation.volume in operation.shared and not operation.returns  # A return never copies.
        if _leaves_copy(operation) and not is_same_data:
            found[operation.volume, operation.source] = operation
    return [one for one in found.values() if one.source in machines and not one.is_source_forgotten]


def _leaves_copy(operation: VolumeOperation) -> bool:
    is_elsewhere = operation.source not in ("", operation.target)
    return operation.kind == "restore" and is_elsewhere and not (operation.sets_aside or operation.stored)


def _is_ended_by(kept: Kept, later: VolumeOperation) -> bool:
    if not kept.is_staged:
        return later.target == kept.machine
    if later.kind == "move" or later.conversion:  # they delete the volume on their source
        return later.source == kept.machine
    return later.returns == kept.operation.id and later.source == later.target


def expired(operations: Sequence[VolumeOperation], now: float) -> list[VolumeOperation]:
    """The restores that need keep nothing any more."""
    keeping = [one for one in operations if one.kept_until]
    needed = set[str]()
    for volume in {one.volume for one in keeping}:
        found = of_volume(operations, volume)
        old = snapshots.expired([one.snapshot for one in found], now)
        needed.update(one.operation.id for one in found if one.snapshot not in old)
    return [one for one in keeping if one.id not in needed]


def given_up(operation: VolumeOperation) -> VolumeOperation:
    """A restore whose staging directory is to be deleted now."""
    return replace(operation, kept_until=0.0, leftovers=(operation.target,))


def low_mark(disk_size: int) -> int:
    """The free bytes below which kept data gives way to services.  Copies leave twice as many, backups more."""
    return min(int(disk_size * _LOW_SHARE), _LOW_BYTES_MAX)


def first_to_go(candidates: Sequence[Kept], operations: Sequence[VolumeOperation]) -> Kept:
    """Which data a full disk loses: the oldest, but that from before the first of several restores last."""

    def is_precious(one: Kept) -> bool:
        return one.snapshot in snapshots.precious(
            [other.snapshot for other in of_volume(operations, one.operation.volume)]
        )

    return min(candidates, key=lambda one: (is_precious(one), one.snapshot.time))
