"""The ports whose work a real host does beside its event loop: the log's disk, the archive, nft, and alerts."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

from argosy.drivers.machine.threads import report
from argosy.drivers.storage.event_archive import SqliteArchive
from argosy_core.rules.network.port import Done
from argosy_core.rules.notify.port import Message, Outcome
from kernel.ports.protocols import Disk, DiskError, Operations

from ..fleets.hollow_ports import HollowNetwork
from .charges import Charges, Cost
from .timeline import Loop, Thread


class ChargedDisk(Disk):
    """Writes real files without syncing them, and takes as long as a synced write does."""

    full = ""

    def __init__(self, folder: Path, loop: Loop, charges: Charges) -> None:
        self._folder = folder
        self._loop = loop
        self._charges = charges
        self._free_at = 0.0

    def list(self) -> list[str]:
        return sorted(path.name for path in self._folder.iterdir())

    def read(self, name: str) -> bytes:
        try:
            return (self._folder / name).read_bytes()
        except OSError as error:
            raise DiskError(str(error)) from None

    def submit(self, operations: Operations, done: Callable[[DiskError | None], None], if_room: bool = False) -> None:
        size = sum(len(operation[3]) for operation in operations if operation[0] == "write")
        self._free_at = max(self._free_at, self._loop.clock()) + self._charges.sync.of(size)
        self._loop.charge(self._charges.disk.of(size))
        self._loop.timeline.at(self._free_at, partial(self._finish, operations, done))

    def _finish(self, operations: Operations, done: Callable[[DiskError | None], None]) -> None:
        for operation in operations:
            match operation:
                case ("create", name, _):
                    (self._folder / name).write_bytes(b"")
                case ("write", name, offset, data):
                    with open(f"{self._folder}/{name}", "r+b", buffering=0) as file:
                        file.seek(offset)
                        file.write(data)
                case ("rename", name, new_name):
                    (self._folder / name).replace(self._folder / new_name)
                case ("remove", name):
                    (self._folder / name).unlink(missing_ok=True)
        self._loop.wake(partial(done, None))


class ChargedArchive(SqliteArchive):
    """The real archive, whose thread competes with the host's event loop for the core."""

    def __init__(self, path: Path, owner: str, thread: Thread) -> None:
        super().__init__(path, owner)
        self._worker = thread

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        timeline = self._worker.timeline

        def perform() -> None:
            outcome: list[object] = []
            ends = self._worker.measure(partial(report, work, lambda *result: outcome.extend(result)))
            timeline.at(ends, partial(done, *outcome))

        timeline.at(timeline.clock(), perform)


class ChargedNetwork(HollowNetwork):
    """A machine's network whose runs of nft queue up, and compete with the host's event loop for the core."""

    def __init__(self, number: int, thread: Thread, cost: Cost) -> None:
        super().__init__(number)
        self.runs = 0
        self._thread = thread
        self._cost = cost

    @property
    def is_idle(self) -> bool:
        """Whether all runs of nft have ended."""
        return self._thread.busy_until <= self._thread.timeline.now

    def nft(self, table: str, script: str, done: Done) -> None:
        self.runs += 1
        if cpu_s := self._cost.of(len(script)):
            self._thread.timeline.at(self._thread.work(cpu_s), partial(super().nft, table, script, done))
        else:
            super().nft(table, script, done)


class Outbox:
    """Keeps the notifications of all voters instead of sending them."""

    def __init__(self) -> None:
        self.messages: list[Message] = []

    def send(self, url: str, message: Message | None, done: Callable[[Outcome, None], None]) -> None:
        """Accept any URL and any message."""
        if message is not None:
            self.messages.append(message)
        done(Outcome(service="webhook", chars_max=4_000), None)
