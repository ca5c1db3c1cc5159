"""The warm copies on a real disk, and those of the simulator, pass the same cases."""

from __future__ import annotations

import pytest

from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import Room, VolumeError
from kernel.ports.warm_copies import WarmCopy
from kernel.sim import SimMachine, World

from ..argosy.drivers.backup.writers import needs_root
from ..argosy.drivers.volumes.standby import OPERATION, A, B, Standby, standby
from ..sim.ports.volumes import SimVolumes

__all__ = ["standby"]


class Real:
    def __init__(self, machine: Standby) -> None:
        self._machine = machine
        self.volumes = machine.port
        self.copies = machine.copies
        self.repository = machine.repository

    def back_up(self, volume: str, data: bytes) -> WarmCopy:
        (self._machine.source(volume) / "data").write_bytes(data)
        return self._machine.back_up(volume)

    def read(self, volume: str) -> bytes:
        return (self._machine.disk / volume.removeprefix("/var/") / "data").read_bytes()


class Simulated:
    def __init__(self) -> None:
        self._data: dict[str, bytes] = {}
        self._saved: list[tuple[Snapshot, bytes]] = []
        self.repository = Repository("/repository", {})
        machine = SimMachine(World(1), "m1", lambda _: None)
        self.volumes = SimVolumes(machine, self._data, {"/repository": self._saved})
        self.copies = self.volumes.warm_copies

    def back_up(self, volume: str, data: bytes) -> WarmCopy:
        self._saved.append((snapshot := Snapshot(f"{len(self._saved):064x}", volume, 0.0), data))
        return WarmCopy(volume, snapshot.id, snapshot.id, 0.0)

    def read(self, volume: str) -> bytes:
        return self._data[volume]


@pytest.fixture(params=[pytest.param("real", marks=needs_root), "simulated"])
def machine(request: pytest.FixtureRequest) -> Real | Simulated:
    return Real(request.getfixturevalue("standby")) if request.param == "real" else Simulated()


def test_copies_change_together_or_not_at_all(machine: Real | Simulated) -> None:
    copies = machine.copies
    first = [machine.back_up(A, b"a1"), machine.back_up(B, b"b1")]
    copies.update(machine.repository, first, lambda: True)
    finished = copies.finished()
    assert [copy.snapshot for copy in finished] == [copy.snapshot for copy in first]
    assert all(copy.size for copy in finished) and copies.begun() == [A, B] and copies.free_bytes([A]) > 0
    second = machine.back_up(A, b"a2")
    with pytest.raises(VolumeError):
        copies.update(machine.repository, [second, WarmCopy(B, "f" * 64, "f" * 64, 0.0)], lambda: True)
    with pytest.raises(VolumeError, match="interrupted"):
        copies.update(machine.repository, [second], lambda: False)
    assert copies.give_way() == [] and copies.finished() == finished
    copies.remove(A)
    copies.remove(A)
    assert copies.give_way(2**60) == [B] and copies.begun() == []


def test_a_copy_stays_until_it_has_become_the_volume(machine: Real | Simulated) -> None:
    volumes = machine.volumes
    first, second = machine.back_up(A, b"a1"), machine.back_up(A, b"a2")
    machine.copies.update(machine.repository, [first], lambda: True)
    volumes.prepare(A, OPERATION, Room(0))
    volumes.fetch(A, OPERATION, machine.repository, second.snapshot)
    volumes.discard(A, OPERATION)
    volumes.prepare(A, OPERATION, Room(0))
    with pytest.raises(VolumeError, match="no finished copy of backup"):
        volumes.adopt(A, OPERATION, second.snapshot)
    for _ in range(2):  # Each step can be repeated.
        volumes.adopt(A, OPERATION, first.snapshot)
        volumes.switch(A, OPERATION, replaces=False)
    assert machine.read(A) == b"a1" and machine.copies.begun() == []
