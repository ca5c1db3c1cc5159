"""A standby's copies in the simulator."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import NoRoomForCopy, VolumeError
from kernel.ports.warm_copies import WarmCopies, WarmCopy


@dataclass(slots=True)
class SimWarmCopies(WarmCopies):
    """The copies of one machine.  It outlives the host."""

    repositories: dict[str, list[tuple[Snapshot, bytes]]]  # by address
    copies: dict[str, tuple[WarmCopy, bytes]] = field(default_factory=dict)  # by volume
    room: int = 1 << 40  # the bytes that all copies may take

    def finished(self) -> list[WarmCopy]:
        return [copy for _, (copy, _) in sorted(self.copies.items())]

    def begun(self) -> list[str]:
        return sorted(self.copies)

    def update(self, repository: Repository, wanted: Sequence[WarmCopy], keep_going: Callable[[], bool]) -> None:
        saved = {snapshot.id: data for snapshot, data in self.repositories.get(repository.address, [])}
        if missing := [copy.snapshot for copy in wanted if copy.snapshot not in saved]:
            raise VolumeError(f"restic: no matching ID found for prefix {missing[0]}")
        if not keep_going():
            raise VolumeError("restic was interrupted")
        updated = self.copies | {
            copy.volume: (replace(copy, size=len(saved[copy.snapshot])), saved[copy.snapshot]) for copy in wanted
        }
        if (needed := _size(updated)) > self.room:
            raise NoRoomForCopy(f"the copies need {needed} B, and {self.room} B are free above the disk's reserve")
        self.copies = updated

    def remove(self, volume: str) -> None:
        self.copies.pop(volume, None)

    def give_way(self, needed: int = 0) -> list[str]:
        gone = []
        while self.copies and _size(self.copies) + needed > self.room:
            gone.append(max(self.copies, key=lambda volume: len(self.copies[volume][1])))
            self.remove(gone[-1])
        return gone

    def free_bytes(self, volumes: Sequence[str]) -> int:
        return self.room - _size(self.copies)


def _size(copies: dict[str, tuple[WarmCopy, bytes]]) -> int:
    return sum(len(data) for _, data in copies.values())
