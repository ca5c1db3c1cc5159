"""The volumes port in the simulator: each volume is a few bytes, and each step takes some time."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.findings import Finding, Findings, Question
from kernel.ports.protocols import Room, Space, VolumeError, Volumes
from kernel.ports.replicated import Stored
from kernel.sim import SimMachine

from .calls import call_later
from .replicated import SimStorage
from .warm_copies import SimWarmCopies

#: Bytes of one piece of a stream, and seconds of one step.
PIECE_BYTES = 4
STEP_S = 0.05
#: Bytes of a machine's disk.
DISK_BYTES = 100 << 30


@dataclass(slots=True)
class _Stream:
    volume: str
    data: bytes  # what is left, or what has arrived
    operation: str = ""


class SimVolumes(Volumes):
    """Staged and replaced data is kept beside the volumes, under the keys ``OPERATION:VOLUME:new`` and ``:old``."""

    def __init__(
        self,
        machine: SimMachine,
        data: dict[str, bytes],
        repositories: dict[str, list[tuple[Snapshot, bytes]]] | None = None,
        storage: SimStorage | None = None,
        copied: dict[str, bytes] | None = None,
        warm_copies: SimWarmCopies | None = None,
    ) -> None:
        """``data``: by volume; ``repositories``: by address; ``copied``: by path.  All outlive the host."""
        self._machine = machine
        self._data = data
        self._storage = storage or SimStorage()
        self._repositories = repositories if repositories is not None else {}
        self._streams: dict[str, _Stream] = {}
        self._copied = copied if copied is not None else {}  # what each path had when it was copied
        self.warm_copies = warm_copies or SimWarmCopies(self._repositories)

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        call_later(self._machine, work, done, lambda _: STEP_S / 2)

    def path(self, volume: str) -> str:
        """It is in no directory."""
        return f"/volumes/{volume}"

    def have_data(self, volumes: Sequence[str], container: str, with_unnamed: bool) -> bool:
        """Unnamed volumes are not simulated, and always count as written."""
        return with_unnamed or any(map(self._data.get, volumes))

    def measure(self, volume: str) -> tuple[int, str]:
        if volume not in self._data:
            raise VolumeError(f"volume {volume}: No such file or directory")
        return len(self._data[volume]), f"{self._machine.name}:{volume}"

    def send(self, volume: str, session: str) -> tuple[int, str]:
        found = self.measure(volume)
        self._streams[session] = _Stream(volume, self._data[volume])
        return found

    def read(self, session: str) -> bytes:
        stream = self._stream(session)
        piece = stream.data[:PIECE_BYTES]
        stream.data = stream.data[PIECE_BYTES:]
        return piece

    def receive(self, volume: str, session: str, source: str) -> bool:
        self.prepare(volume, "", Room(0))
        self.stage(volume, "", session)
        return True

    def prepare(self, volume: str, operation: str, room: Room) -> bool:
        if room.source == f"{self._machine.name}:{volume}":
            return False
        if self._data.get(volume) and not room.replaces:
            raise VolumeError(f"volume {volume}: there is other data in its place; move that away first")
        return True

    def stage(self, volume: str, operation: str, session: str) -> None:
        self._streams[session] = _Stream(volume, b"", operation)

    def write(self, session: str, piece: bytes) -> None:
        self._stream(session).data += piece

    def finish(self, session: str) -> None:
        stream = self._stream(session)
        del self._streams[session]
        self._data[f"{stream.operation}:{stream.volume}:new" if stream.operation else stream.volume] = stream.data

    def fetch(self, volume: str, operation: str, repository: Repository, snapshot: str) -> None:
        self._data[f"{operation}:{volume}:new"] = self._backup(repository, snapshot)

    def adopt(self, volume: str, operation: str, snapshot: str) -> None:
        if f"{operation}:{volume}:new" not in self._data and not self.keeps(volume, operation):
            copy, data = self.warm_copies.copies.get(volume, (None, b""))
            if copy is None or copy.snapshot != snapshot:
                raise VolumeError(f"this machine has no finished copy of backup {snapshot[:8]} of volume {volume}")
            self._data[f"{operation}:{volume}:new"] = data

    def hold(self, repository: Repository, snapshot: str) -> None:
        self._backup(repository, snapshot)

    def read_through(self, volume: str, repository: Repository, snapshot: str) -> int:
        return len(self._backup(repository, snapshot))

    def save(self, volume: str, repository: Repository) -> str:
        saved = self._repositories[repository.address]
        snapshot = Snapshot(self._machine.token(), volume, saved[-1][0].time, unsafe="", series=BEFORE_RESTORE)
        saved.append((snapshot, self._data[volume]))
        return snapshot.id

    def empty(self, volume: str, operation: str) -> None:
        if not self.keeps(volume, operation):
            self._data[volume] = b""

    def search(self, cluster: str, question: Question) -> Findings:
        names = [name for name in (*question.volumes, *question.paths, *question.directories) if name in self._data]
        prefixes = tuple(f"{project}_" for project in question.projects)
        return Findings(
            {name: self._finding(name) for name in names},
            others=tuple(
                one for one, data in self._data.items() if data and one.startswith(prefixes) and one not in names
            ),
        )

    def _finding(self, name: str) -> Finding:
        data = self._data[name]
        was_copied = name in self._copied
        has_changed = self._copied.get(name, data) != data
        identity = self.measure(name)[1]
        return Finding(identity, not data, stamp=data.hex(), was_copied=was_copied, has_changed=has_changed)

    def measure_path(self, path: str) -> int:
        return self.measure(path)[0]

    def copy_path(self, volume: str, operation: str, path: str, mount: str, is_live: bool, stamp: str) -> None:
        data = self._data[path]
        if stamp and data.hex() != stamp:
            raise VolumeError(f"{path} was changed meanwhile")
        if not mount:
            self._data[f"{operation}:{volume}:new"] = data
        elif not self._storage.write(self._machine.name, self._mounted(mount), data):
            raise VolumeError("rsync: Input/output error")
        if not is_live:
            self._copied[path] = data

    def compare(self, volume: str, mount: str, tree: bytes, seconds: float) -> bytes:
        raise VolumeError(f"volume {volume}: a simulated volume has no files")

    def duplicate(self, volume: str, operation: str, source: str, stamp: str) -> None:
        if self._data.get(source, b"").hex() != stamp:
            raise VolumeError(f"volume {source} was changed meanwhile")
        self._data[f"{operation}:{volume}:new"] = self._data[source]

    def capture(self, copies: Mapping[str, str], operation: str, units: tuple[str, ...]) -> None:
        for volume, original in copies.items():
            self.measure(original)
            self._data[f"{operation}:{volume}:new"] = self._data[original]

    def copy_mount(self, volume: str, source: str, target: str) -> None:
        snapshot = self._mounted(source)
        data = self._storage.volumes[snapshot.name].snapshots[snapshot.snapshot]
        if not self._storage.write(self._machine.name, self._mounted(target), data):
            raise VolumeError("rsync: Input/output error")

    def copy_to(self, volume: str, operation: str, mount: str, is_live: bool = False) -> None:
        data = self._data[f"{operation}:{volume}:new" if operation else volume]
        if not self._storage.write(self._machine.name, self._mounted(mount), data):
            raise VolumeError("rsync: Input/output error")

    def copy_from(self, volume: str, operation: str, mount: str) -> None:
        self._data[f"{operation}:{volume}:new"] = self._storage.volumes[self._mounted(mount).name].data

    def _mounted(self, path: str) -> Stored:
        for stored, client in self._storage.clients.get(self._machine.name, {}).items():
            if stored.label in path.split("/") and client.is_mounted and self._storage.answers(self._machine.name):
                return stored
        raise VolumeError(f"rsync: {path} cannot be opened")

    def fetched(self, volume: str) -> int:
        return 0

    def interrupt(self, volume: str) -> None:
        self._streams = {session: stream for session, stream in self._streams.items() if stream.volume != volume}

    def switch(self, volume: str, operation: str, replaces: bool) -> None:
        new = f"{operation}:{volume}:new"
        old = f"{operation}:{volume}:old"
        if old not in self._data:
            self.prepare(volume, operation, Room(0, replaces=replaces))
            if new not in self._data:
                raise VolumeError("the staged data is missing")
            self._data[old], self._data[volume] = self._data.get(volume, b""), self._data.pop(new)
        self.warm_copies.remove(volume)

    def borrow(self, volume: str, operation: str, earlier: str) -> None:
        if f"{operation}:{volume}:from" not in self._data:
            if not self.keeps(volume, earlier):
                raise VolumeError("the data that was kept is no longer there")
            self._data[f"{operation}:{volume}:from"] = earlier.encode()
            self._data[f"{operation}:{volume}:new"] = self._data.pop(f"{earlier}:{volume}:old")

    def keeps(self, volume: str, operation: str) -> bool:
        return f"{operation}:{volume}:old" in self._data

    def space(self, volume: str) -> Space:
        return Space(DISK_BYTES, DISK_BYTES - sum(map(len, self._data.values())))

    def undo(self, volume: str, operation: str) -> None:
        old = self._data.pop(f"{operation}:{volume}:old", None)
        if earlier := self._data.pop(f"{operation}:{volume}:from", b"").decode():
            borrowed = self._data.pop(f"{operation}:{volume}:new") if old is None else self._data[volume]
            self._data[f"{earlier}:{volume}:old"] = borrowed
        if old:
            self._data[volume] = old
        elif old is not None:
            del self._data[volume]

    def clean(self, volume: str, operation: str) -> None:
        for kind in ("new", "old", "from"):
            self._data.pop(f"{operation}:{volume}:{kind}", None)

    def discard(self, volume: str, operation: str) -> None:
        self.undo(volume, operation)
        self.clean(volume, operation)

    def delete(self, volume: str) -> None:
        for name in [name for name in self._data if name == volume or f":{volume}:" in name]:
            del self._data[name]

    def create(self, volume: str) -> None:
        self._data.setdefault(volume, b"")

    def rename(self, volume: str, name: str) -> bool:
        if data := self._data.pop(volume, None):
            self._data[name] = data
        return name in self._data

    def snapshots(self, repository: Repository, create: bool = False) -> list[Snapshot]:
        if create:
            self._repositories.setdefault(repository.address, [])
        if repository.address not in self._repositories:
            raise VolumeError(f"restic: Is there a repository at the following location? {repository.address}")
        return [snapshot for snapshot, _ in self._repositories[repository.address]]

    def snapshot_size(self, repository: Repository, snapshot: str) -> int:
        return len(self._backup(repository, snapshot))

    def _backup(self, repository: Repository, snapshot: str) -> bytes:
        for found, data in self._repositories.get(repository.address, []):
            if found.id == snapshot:
                return data
        raise VolumeError(f"restic: no matching ID found for prefix {snapshot}")

    def _stream(self, session: str) -> _Stream:
        if session not in self._streams:
            raise VolumeError("this copy was abandoned; start it again")
        return self._streams[session]
