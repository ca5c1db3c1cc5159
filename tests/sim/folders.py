"""The folders of shipped files on a simulated machine."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from argosy_core.rules.files import layout
from argosy_core.rules.files.layout import Delivery, Done, Found
from kernel.sim import SimMachine

#: By unit: what was delivered, and the content by path.
Disk = dict[str, tuple[Delivery, dict[str, bytes]]]


class SimFolders:
    """Implements :class:`argosy_core.rules.files.layout.UnitFolders`; ``disk`` outlives the host."""

    def __init__(self, machine: SimMachine, disk: Disk) -> None:
        self._machine = machine
        self._disk = disk

    def path(self, unit: str) -> str:
        return f"/files/{unit}/files"

    def has(self, unit: str, delivery: Delivery, done: Done) -> None:
        found = unit in self._disk and self._disk[unit][0] == delivery
        self._machine.later(0.001, lambda: done(found, None))

    def write(self, unit: str, delivery: Delivery, pieces: Mapping[str, Sequence[bytes]], done: Done) -> None:
        nodes = layout.nodes(delivery, pieces)
        self._disk[unit] = delivery, {node.entry.path.decode(): node.entry.data for node in nodes}
        self._machine.later(0.01, lambda: done(True, None))

    def written(self, owner: str, digests: Mapping[str, bytes], done: Found) -> None:
        self._machine.later(0.001, lambda: done([], None))

    def has_written(self, owners: Mapping[str, str], done: Done) -> None:
        self.written("", dict.fromkeys(owners, b""), lambda found, error: done(bool(found), error))

    def drop(self, unit: str) -> None:
        self._disk.pop(unit, None)

    def sweep(self, kept: Collection[str]) -> None:
        for unit in self._disk.keys() - set(kept):
            del self._disk[unit]
