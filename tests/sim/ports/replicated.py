"""Replicated volumes in the simulator: each is a few bytes, and the storage notices a second writer."""

from __future__ import annotations

import errno
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from kernel.ports.replicated import (
    NAME_PATTERN,
    Attachment,
    Connection,
    Replicated,
    StorageError,
    StorageTimeout,
    Stored,
    StoredSnapshot,
    Usage,
    lineage,
)
from kernel.sim import SimMachine

from .calls import call_later

#: Seconds of one call, and of one that gets no answer.
STEP_S = 0.05
TIMEOUT_S = 5.0


@dataclass(slots=True)
class SimVolume:
    """A volume in the storage."""

    size: int
    data: bytes = b""
    snapshots: dict[str, bytes] = field(default_factory=dict)
    writers: set[str] = field(default_factory=set)  # clients that mounted it, and did not detach cleanly
    is_damaged: bool = False


@dataclass(slots=True)
class SimClient:
    """A volume's client on one machine."""

    address: str
    known_fences: frozenset[str]
    is_mounted: bool = False
    sync: bool = True
    problem: str = ""
    is_relaxed: bool = False


@dataclass(slots=True)
class SimStorage:
    """The storage of a cluster.  Tests inject faults through its fields, and ``violations`` must stay empty."""

    volumes: dict[str, SimVolume] = field(default_factory=dict)
    clients: dict[str, dict[Stored, SimClient]] = field(default_factory=dict)  # by machine
    fenced: set[str] = field(default_factory=set)
    violations: list[str] = field(default_factory=list)
    is_down: bool = False
    cut_off: set[str] = field(default_factory=set)  # machines that get no answer
    lacking: dict[str, str] = field(default_factory=dict)  # what machines lack to mount
    clients_made: int = 0
    paused: dict[tuple[str, str], tuple[Sequence[str], float]] = field(default_factory=dict)  # see ``pauses.py``

    def answers(self, machine: str) -> bool:
        """Whether a machine reaches the storage."""
        return not self.is_down and machine not in self.cut_off

    def power_off(self, machine: str) -> None:
        """A machine loses its attachments.  The storage cannot tell, so they still count as writers."""
        self.clients.get(machine, {}).clear()

    def write(self, machine: str, volume: Stored, data: bytes) -> bool:
        """Replace a volume's data as a unit on that machine would; returns whether the write was acknowledged."""
        client = self.clients.get(machine, {}).get(volume)
        if client is None or not client.is_mounted or client.problem or client.address in self.fenced:
            return False
        if volume.snapshot or not self.answers(machine) or len(data) > self.volumes[volume.name].size:
            return False
        self.volumes[volume.name].data = data
        return True


class _ProbeTimeout(StorageTimeout):
    """A probe has a deadline of its own."""

    def __init__(self, seconds: float) -> None:
        super().__init__(f"the storage did not answer within {seconds:g} s")
        self.seconds = seconds


def _duration_s(error: BaseException | None) -> float:
    if isinstance(error, _ProbeTimeout):
        return error.seconds
    return TIMEOUT_S if isinstance(error, StorageTimeout) else STEP_S / 2


class SimReplicated(Replicated):
    """The port of one host process."""

    def __init__(self, machine: SimMachine, storage: SimStorage) -> None:
        self._machine = machine
        self._storage = storage
        self._clients = storage.clients.setdefault(machine.name, {})
        self._connection: Connection | None = None

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        call_later(self._machine, work, done, _duration_s)

    def configure(self, connection: Connection | None) -> None:
        self._connection = connection

    def path(self, volume: Stored) -> str:
        return f"/replicated/{volume.label}/data"

    def missing(self) -> str:
        return self._storage.lacking.get(self._machine.name, "")

    def probe(self, seconds: float, writes: bool = False, reconnects: bool = False) -> None:
        try:
            self._reach()
        except StorageTimeout:
            raise _ProbeTimeout(seconds) from None

    def try_write(self, volume: Stored, seconds: float) -> None:
        self._mounted(volume)

    def create(self, volume: Stored, size: int) -> None:
        _check_name(volume.name)
        self._reach().setdefault(volume.name, SimVolume(size))

    def delete(self, volume: Stored) -> None:
        found = self._reach().get(volume.name)
        if found and found.writers - self._storage.fenced:
            raise StorageError(f"volume {volume.name} is still attached", errno.EBUSY)
        for name in self._relatives(volume):
            del self._storage.volumes[name]

    def grow(self, volume: Stored, size: int) -> None:
        found = self._find(volume)
        found.size = max(found.size, size)

    def fence(self, clients: Sequence[str]) -> None:
        if clients:
            self._reach()
            self._storage.fenced.update(clients)

    def attach(self, volume: Stored) -> str:
        if self.missing():
            raise StorageError(self.missing())
        client = self._clients.get(volume)
        if client is None or not client.is_mounted or self._problem(client):
            self._find(volume)
            self._storage.clients_made += 1
            address = f"{self._machine.name}:0/{self._storage.clients_made}"
            client = self._clients[volume] = SimClient(address, frozenset(self._storage.fenced))
        return client.address

    def repair(self, volume: Stored) -> str:
        self._working(volume)
        self._find(volume).is_damaged = False
        return "FILE SYSTEM WAS MODIFIED"

    def mount(self, volume: Stored, sync: bool = True) -> str:
        if self._find(volume).is_damaged:
            raise StorageError("e2fsck failed", errno.EUCLEAN)
        found = self._find(volume)
        client = self._working(volume)
        if not volume.snapshot:
            others = found.writers - client.known_fences - {client.address}
            if others and volume.kind == "block":
                self._storage.violations.append(
                    f"{client.address} mounted {volume.name}, but {sorted(others)} were not fenced before it attached"
                )
            found.writers.add(client.address)
        client.is_mounted = True
        client.sync = sync
        client.is_relaxed = False
        return self.path(volume)

    def relax(self, volume: Stored) -> None:
        self._mounted(volume)
        client = self._working(volume)
        client.sync, client.is_relaxed = False, client.sync or client.is_relaxed

    def detach(self, volume: Stored, force: bool = False) -> None:
        client = self._clients.get(volume)
        if client and client.is_mounted and not force and not volume.snapshot:
            self._find(volume).writers.discard(self._working(volume).address)
        self._clients.pop(volume, None)

    def attachments(self) -> list[Attachment]:
        return [
            Attachment(volume, client.address, client.is_mounted, self._problem(client), client.is_relaxed)
            for volume, client in sorted(self._clients.items())
        ]

    def usage(self, volume: Stored) -> Usage:
        found = self._mounted(volume)
        return Usage(found.size, len(found.data))

    def trim(self, volume: Stored) -> None:
        self._mounted(volume)

    def flush(self, volume: Stored) -> None:
        self._reach()

    def take_snapshot(self, volume: Stored, name: str) -> None:
        _check_name(name)
        found = self._find(volume)
        found.snapshots.setdefault(name, found.data)

    def snapshots(self, volume: Stored) -> list[StoredSnapshot]:
        return [StoredSnapshot(name, len(data)) for name, data in sorted(self._find(volume).snapshots.items())]

    def delete_snapshot(self, volume: Stored, name: str) -> None:
        if found := self._reach().get(volume.name):
            found.snapshots.pop(name, None)

    def roll_back(self, volume: Stored, name: str, keep_going: Callable[[int], bool] = lambda _: True) -> None:
        self._mounted(volume).data = self._find(volume._replace(snapshot=name)).snapshots[name]

    def clone(self, snapshot: Stored, name: str) -> None:
        _check_name(name)
        found = self._find(snapshot)
        self._reach().setdefault(name, SimVolume(found.size, found.snapshots[snapshot.snapshot], found.snapshots))

    def fork(self, snapshot: Stored, name: str) -> None:
        _check_name(name)
        found = self._find(snapshot)
        self._reach().setdefault(name, SimVolume(found.size, found.snapshots[snapshot.snapshot]))

    def abandon(self, clone: Stored) -> None:
        self._reach().pop(clone.name, None)

    def consolidate(self, volume: Stored) -> None:
        for name in self._relatives(volume):
            if name != volume.name and lineage(name) <= lineage(volume.name):
                del self._storage.volumes[name]

    def _relatives(self, volume: Stored) -> list[str]:
        """A volume under all its names; they share one dictionary of snapshots."""
        return [name for name in self._reach() if lineage(name)[0] == lineage(volume.name)[0]]

    def _reach(self) -> dict[str, SimVolume]:
        if self._connection is None:
            raise StorageError("replicated storage is not enabled")
        if not self._storage.answers(self._machine.name):
            raise StorageTimeout(f"the storage did not answer within {TIMEOUT_S:g} s")
        return self._storage.volumes

    def _find(self, volume: Stored) -> SimVolume:
        found = self._reach().get(volume.name)
        if found is None or (volume.snapshot and volume.snapshot not in found.snapshots):
            raise StorageError(f"the storage has no volume {volume.label}", errno.ENOENT)
        return found

    def _problem(self, client: SimClient) -> str:
        is_refused = client.address in self._storage.fenced and self._storage.answers(self._machine.name)
        return "the storage has fenced its client" if is_refused else client.problem

    def _working(self, volume: Stored) -> SimClient:
        client = self._clients.get(volume)
        if client is None:
            raise StorageError(f"volume {volume.label} is not attached to this machine")
        if problem := self._problem(client):
            raise StorageError(f"volume {volume.label}: {problem}")
        return client

    def _mounted(self, volume: Stored) -> SimVolume:
        if not self._working(volume).is_mounted:
            raise StorageError(f"volume {volume.label} is not mounted on this machine")
        return self._find(volume)


def _check_name(name: str) -> None:
    if not re.fullmatch(NAME_PATTERN, name):
        raise StorageError(f"{name!r} is not a valid name in the storage", errno.EINVAL)
