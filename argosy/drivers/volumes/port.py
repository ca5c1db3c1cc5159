"""Volumes of this machine: read as a stream, and made from the stream of another machine or from a backup.

tar(1) carries owners, modes, links, extended attributes and holes.  No link inside a volume is followed.
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO
from uuid import uuid4

from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.staging_names import PATTERNS
from argosy_core.rules.unitfile.volumes import STATE_ROOT
from argosy_core.rules.volumes import presence
from argosy_core.rules.wording import format_size
from kernel.ports.backups import ListingProgress, Repository, Snapshot
from kernel.ports.findings import Findings, Question
from kernel.ports.protocols import Room, Space, VolumeError

from ..backup import live_copy
from ..backup.mirror import TREE
from ..backup.shared_listings import Repositories
from ..containers import folders
from ..containers.engine.client import Engine, EngineUnavailable, Refused
from ..containers.mounts import engine_volumes
from ..restic import layout
from ..storage.lineage import read_lineage
from . import emptying, footprint, host_paths, restic, traffic
from .attributes import set_attributes
from .contents import VolumeContents
from .duplicates import copy_folder
from .mounted import copy_live, copy_rest, mirror
from .paths import NoVolume, VolumeDirectory, VolumeLocator, path_of, remove_entry, size_of
from .presence import SeenVolumes, has_disappeared
from .restart_policies import RestartPolicies
from .search import search
from .staging import NotStaged, Staging, check_empty, copy_attributes, entries, remove_all
from .stamps import stamp_of
from .warm_copies import MachineWarmCopies

#: Bytes of one piece of a stream.
PIECE_BYTES = 4 * 1024 * 1024
#: The most open streams on a machine, and the seconds after which an idle one is closed.
STREAMS_MAX = 8
ABANDONED_S = 120.0
#: The most live copies whose results are remembered; a canceled operation never collects its own.
_LIVE_COPIES_MAX = 2
#: The staging directory of copies that a client drives; each replaces what the previous one left.
_BY_CLIENT = "client"
_TAR = ("tar", "--numeric-owner", "--sparse", "--acls", "--xattrs", "--xattrs-include=user.*", "--file=-")


@dataclass(slots=True)
class _Stream:
    """A volume that is read or written."""

    volume: str
    process: subprocess.Popen[bytes]
    stderr: IO[bytes]
    operation: str = ""  # only of one that is written,
    part: str = ""  # to this entry of the staging directory
    used: float = field(default_factory=time.monotonic)
    writer: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1, "tar"))
    writing: Future[int] | None = None

    def write(self, piece: bytes) -> None:
        """Hand a piece to tar, which unpacks it while the next one arrives; raises what the previous one met."""
        assert self.process.stdin is not None
        if self.writing is not None:
            self.writing.result()
        self.writing = self.writer.submit(self.process.stdin.write, piece)

    def check(self, action: str) -> None:
        """Wait for tar to exit; raises :class:`VolumeError` if it failed."""
        if self.process.wait():
            self.stderr.seek(0)
            text = self.stderr.read(500).decode(errors="replace").strip()
            raise VolumeError(f"the volume could not be {action}: {text or 'tar was killed'}")

    def close(self) -> None:
        """Kill tar, and close its files."""
        self.process.kill()
        self.process.wait()
        self.writer.shutdown()
        for pipe in (self.process.stdin, self.process.stdout):
            if pipe is not None:
                with suppress(BrokenPipeError):
                    pipe.close()
        self.stderr.close()


@dataclass(slots=True)
class _Fetch:
    """A backup, or the copy of another volume, that is being written."""

    size: int = 0
    effort: int = 0
    is_interrupted: bool = False
    measure_at: float = 0.0
    is_sealing: bool = False  # it waits for the machine's own disk, which no counter shows
    _allocated: int = 0
    _moved: int = 0

    def keep_going(self, folder: int) -> bool:
        """Whether to continue.  Also measures what has arrived, using at most a tenth of the time.

        restic allocates a file before it writes it, so the bytes that it has written count if they are fewer.
        """
        began = time.monotonic()
        if began >= self.measure_at:
            self._allocated = size_of(folder)
            self.measure_at = began + 10 * (time.monotonic() - began)
        written = sum(one.written for one in traffic.below())
        return self.reached(min(self._allocated, written or self._allocated))

    def check(self) -> None:
        """Count the effort of work that writes nothing here, and raise an error if it is to end."""
        if not self.reached(0):
            raise VolumeError("restic was interrupted")

    def reached(self, size: int) -> bool:
        """Whether to continue, after so many bytes."""
        moved = sum(map(sum, traffic.below()))
        self.effort += max(0, moved - self._moved)  # it falls when a program ends
        self.size = max(self.size, size)
        self._moved = moved
        return not self.is_interrupted


class MachineVolumes:
    """Implements :class:`kernel.ports.protocols.Volumes`.  Its methods block, so ``call`` runs them in threads."""

    def __init__(
        self,
        engine: Engine,
        loop: asyncio.AbstractEventLoop,
        state_root: str = STATE_ROOT,
        base: Path | None = None,
        cluster: str = "",
        seen: SeenVolumes | None = None,
    ) -> None:
        """``base``: the host's directory; ``cluster``: the id of its cluster."""
        self._seen = seen
        self._base = base
        self._cluster = cluster
        self._repositories = Repositories(base, cluster)
        self._engine = engine
        self._policies = RestartPolicies(engine)
        self._locator = VolumeLocator(engine, state_root)
        self._contents = VolumeContents(engine, self._locator)
        self.warm_copies = MachineWarmCopies(base, self._locator) if base is not None else None
        self._loop = loop
        self._streams: dict[str, _Stream] = {}
        self._fetches: dict[str, _Fetch] = {}  # by volume
        self._arrived: dict[tuple[str, str], frozenset[bytes]] = {}  # of live copies, by volume and destination
        self._locks: dict[str, threading.RLock] = {}  # by volume
        self._threads = ThreadPoolExecutor(2 * STREAMS_MAX, "volumes")

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Run ``work`` in a thread, then ``done(value, error)`` on the event loop."""

        def ended(future: asyncio.Future[T]) -> None:
            if not future.cancelled():
                error = future.exception()
                done(None if error else future.result(), error)

        self._loop.run_in_executor(self._threads, work).add_done_callback(ended)

    def close(self) -> None:
        """Cancel copies in progress."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._repositories.close()
        if self.warm_copies is not None:
            self.warm_copies.close()
        for volume in list(self._fetches):
            self.interrupt(volume)
        for session in list(self._streams):
            self._end(session)

    def path(self, volume: str) -> str:
        with _reported(volume):
            return self._locator.path(volume)

    def have_data(self, volumes: Sequence[str], container: str, with_unnamed: bool) -> bool:
        with _reported(", ".join(volumes)):
            return self._contents.have_data(volumes, container, with_unnamed)

    # -- streams --------------------------------------------------------------------------------

    def measure(self, volume: str) -> tuple[int, str]:
        with self._open(volume) as directory:
            return size_of(directory.folder), directory.identity

    def send(self, volume: str, session: str) -> tuple[int, str]:
        self._reserve_stream()
        self._refuse_missing(volume)
        with self._open(volume) as directory:
            self._locator.check_unused(volume)
            size = size_of(directory.folder)
            arguments = ("--create", "--anchored", *(f"--exclude=./{pattern}" for pattern in PATTERNS), ".")
            self._streams[session] = _Stream(volume, *_tar(directory.folder, *arguments))
            return size, directory.identity

    def read(self, session: str) -> bytes:
        stream = self._stream(session)
        assert stream.process.stdout is not None
        piece = stream.process.stdout.read(PIECE_BYTES)
        if not piece:
            try:
                stream.check("read")
            finally:
                self._end(session)
        return piece

    def receive(self, volume: str, session: str, source: str) -> bool:
        with self._locked(volume):
            with suppress(NoVolume, NotStaged), self._staging(volume, _BY_CLIENT) as staging:
                staging.remove()
            if not self.prepare(volume, _BY_CLIENT, Room(0, source)):
                return False
            self.stage(volume, _BY_CLIENT, session)
        return True

    def stage(self, volume: str, operation: str, session: str) -> None:
        with self._staging(volume, operation) as staging:
            self._end_streams(volume, operation)
            self._reserve_stream()
            part = staging.begin(uuid4().hex)
            with staging.entry(part) as folder:
                process, stderr = _tar(folder, "--extract", "--preserve-permissions")
            self._streams[session] = _Stream(volume, process, stderr, operation, part)

    def write(self, session: str, piece: bytes) -> None:
        stream = self._stream(session)
        try:
            stream.write(piece)
        except BrokenPipeError:
            try:
                stream.check("written")
            finally:
                self._end(session)

    def finish(self, session: str) -> None:
        stream = self._stream(session)
        try:
            with self._staging(stream.volume, stream.operation) as staging:
                stream.writer.shutdown()
                stream.process.communicate()
                stream.check("written")
                staging.seal(stream.part)
                if stream.operation == _BY_CLIENT:
                    staging.switch(replaces=False)
                    staging.remove()
        except VolumeError:
            if stream.operation == _BY_CLIENT:
                self.discard(stream.volume, _BY_CLIENT)
            raise
        finally:
            self._end(session)

    def _end(self, session: str) -> None:
        stream = self._streams.pop(session, None)
        if stream is not None:
            stream.close()

    def _end_streams(self, volume: str, operation: str) -> None:
        for session, stream in list(self._streams.items()):
            if (stream.volume, stream.operation) == (volume, operation):
                self._end(session)

    def _stream(self, session: str) -> _Stream:
        stream = self._streams.get(session)
        if stream is None:
            raise VolumeError("this copy was abandoned; start it again")
        stream.used = time.monotonic()
        return stream

    def _reserve_stream(self) -> None:
        for session, stream in list(self._streams.items()):
            if time.monotonic() - stream.used > ABANDONED_S:
                self._end(session)
        if len(self._streams) >= STREAMS_MAX:
            raise VolumeError(f"streams_max: {STREAMS_MAX} volumes are being copied already")

    # -- backups --------------------------------------------------------------------------------

    def snapshots(self, repository: Repository, create: bool = False) -> list[Snapshot]:
        return read_lineage(self._base, self._cluster).applied(self._repositories.snapshots(repository, create))

    def snapshot_ids(self, repository: Repository, create: bool = False) -> frozenset[str]:
        return restic.snapshot_ids(repository, create)

    def repository_id(self, repository: Repository) -> str:
        return restic.repository_id(repository)

    def listing_progress(self, repository: Repository) -> ListingProgress:
        return self._repositories.progress(repository)

    def snapshot_size(self, repository: Repository, snapshot: str) -> int:
        return restic.size(repository, snapshot, self._repositories.recall(snapshot))

    def fetch(self, volume: str, operation: str, repository: Repository, snapshot: str) -> None:
        with self._fetching(volume) as fetch, self._staging(volume, operation) as staging:
            if staging.is_complete:
                return
            # The operation's check has just listed the repository, and each run of restic derives its key anew.
            backup = self._repositories.recall(snapshot) or backups.choose(self.snapshots(repository), volume, snapshot)
            if self.warm_copies and any(copy.snapshot == backup.id for copy in self.warm_copies.finished()):
                try:
                    self._adopt(volume, backup.id, staging, fetch)
                    return
                except VolumeError:  # restic repairs what is damaged.
                    fetch.check()
            part = staging.begin(uuid4().hex)
            with staging.entry(part) as folder:
                target = f"{path_of(staging.folder)}/{part}"
                saved = layout.of_snapshot(backup)
                copies = self.warm_copies
                cache = copies.lend(volume, staging, folder, repository, fetch.check) if copies else None
                keep_going = partial(fetch.keep_going, folder)
                restic.restore(repository, backup.id, target, keep_going, saved, self._base, cache)
                _set_root(folder, backup.root, staging)
                if saved is not None:
                    set_attributes(folder, saved.attributes)
            fetch.is_sealing = True
            staging.seal(part)

    def adopt(self, volume: str, operation: str, snapshot: str) -> None:
        with self._fetching(volume) as fetch, self._staging(volume, operation) as staging:
            if not staging.is_complete:
                self._adopt(volume, snapshot, staging, fetch)

    def _adopt(self, volume: str, snapshot: str, staging: Staging, fetch: _Fetch) -> None:
        if self.warm_copies is None:
            raise VolumeError("this host keeps no copies of volumes")

        def check() -> None:
            fetch.effort += 1  # No program does the reading.
            fetch.check()

        part = staging.begin(uuid4().hex)
        with staging.entry(part) as folder:
            copy = self.warm_copies.adopt(volume, snapshot, staging, folder, check)
            _set_root(folder, copy.root, staging)
            if copy.attributes is not None:
                set_attributes(folder, copy.attributes)
        fetch.is_sealing = True
        staging.seal(part)

    def make_room(self, volume: str, size: int) -> bool:
        if self.warm_copies is None or not self.warm_copies.begun():
            return False
        with suppress(NoVolume), _reported(volume), self._locator.open(volume) as directory:
            size -= self.warm_copies.bytes_for(volume, directory.folder)
            return self.warm_copies.shelf.make_room(directory.folder, size, spared=volume)
        return False

    def warm_bytes(self, volume: str) -> int:
        with self._open(volume) as directory:
            return self.warm_copies.bytes_for(volume, directory.folder) if self.warm_copies is not None else 0

    def hold(self, repository: Repository, snapshot: str) -> None:
        self._safeguards(repository).hold(snapshot)

    def freed_bytes(self, volume: str) -> int:
        with self._open(volume) as directory:
            return footprint.freed_bytes(directory.folder)

    def _safeguards(self, repository: Repository) -> emptying.Safeguards:
        return emptying.Safeguards(repository, self._base, self._cluster)

    def read_through(self, volume: str, repository: Repository, snapshot: str) -> int:
        with self._fetching(volume) as fetch, self._open(volume) as directory:
            block_bytes = os.fstatvfs(directory.folder).f_frsize
            backup = self._safeguards(repository).read_through(snapshot, block_bytes, fetch.check)
            if (recorded := restic.layout_of(repository, snapshot)) is not None:
                backup.discount_hard_links(recorded)
            present = footprint.of_folder(directory.folder)
            footprint.require_inodes(volume, directory.folder, backup, present)
        return restic.size(repository, snapshot) + footprint.extra_bytes(backup, present)

    def save(self, volume: str, repository: Repository) -> str:
        with self._fetching(volume) as fetch, self._open(volume) as directory:
            self._locator.check_unused(volume)
            return self._safeguards(repository).save(volume, directory.folder, fetch.check)

    def empty(self, volume: str, operation: str) -> None:
        with self._open(volume) as directory:
            with suppress(NotStaged), Staging.open(directory, operation) as staging:
                if staging.is_complete:
                    return
            self._locator.check_unused(volume)
            with _unless_full(), Staging.open(directory, operation, create=True) as staging:
                staging.take_entries()
            for name in entries(directory.folder):  # Even moving them needs room.
                remove_entry(name, directory.folder)
            if self._seen is not None:
                self._seen.note_emptied(volume)
            with Staging.open(directory, operation, create=True) as staging:
                staging.begin(uuid4().hex)

    def fetched(self, volume: str) -> int:
        return self._fetches.get(volume, _Fetch()).size

    def effort(self, volume: str) -> int:
        fetch = self._fetches.get(volume, _Fetch())
        fetch.effort += fetch.is_sealing
        return fetch.effort

    def track(self, volume: str, copy: Callable[[Callable[[int], bool]], None]) -> None:
        with self._fetching(volume) as fetch:
            copy(fetch.reached)

    def interrupt(self, volume: str) -> None:
        self._fetches.get(volume, _Fetch()).is_interrupted = True
        for stream in list(self._streams.values()):
            if stream.volume == volume:
                stream.process.kill()
                stream.used = -ABANDONED_S  # it is closed when the next stream is opened

    # -- existing data --------------------------------------------------------------------------

    def search(self, cluster: str, question: Question) -> Findings:
        try:
            return search(self._engine, cluster, question, self._base)
        except (OSError, EngineUnavailable, Refused) as error:
            raise VolumeError(str(error)) from None

    def switch_restarts(self, policies: Mapping[str, str], is_on: bool, revision: int) -> None:
        self._policies.switch(policies, is_on, revision)

    def compare(self, volume: str, mount: str, tree: bytes, seconds: float) -> bytes:
        deadline = time.monotonic() + seconds

        def check() -> None:
            if time.monotonic() > deadline:
                raise TimeoutError(f"it could not be read within {seconds:g} s")

        with _reported(volume), tempfile.NamedTemporaryFile() as source:
            source.write(tree)
            source.flush()
            return folders.sync("compare", mount or self._locator.path(volume), source.name, check)

    def duplicate(self, volume: str, operation: str, source: str, stamp: str) -> None:
        with self._fetching(volume) as fetch, self._staging(volume, operation) as staging, self._open(source) as old:
            if staging.is_complete:
                return
            self._locator.check_unused(source)
            part = staging.begin(uuid4().hex)
            with staging.entry(part) as folder:
                copy_folder(old.folder, folder, lambda: fetch.keep_going(folder))
            self._locator.check_unused(source)
            if stamp and stamp_of(path_of(old.folder)) != stamp:
                raise VolumeError(f"volume {source} was changed meanwhile; stop what writes to it, and try again")
            if self._base is not None:
                host_paths.note_target(self._base, source, volume)
            fetch.is_sealing = True
            staging.seal(part)

    def measure_path(self, path: str) -> int:
        with _reported(path):
            return host_paths.measure(path, self._base)

    def copy_path(self, volume: str, operation: str, path: str, mount: str, is_live: bool, stamp: str) -> None:
        with self._fetching(volume) as fetch, _reported(volume), ExitStack() as stack:
            staging = None if mount else stack.enter_context(self._staging(volume, operation))
            if staging is not None and staging.is_complete:
                return
            target = mount if staging is None else f"{path_of(staging.folder)}/{staging.resume()}"
            arrived = self._arrived.pop((volume, operation), frozenset())
            if is_live:
                self._remember((volume, operation), copy_live(path, target, fetch.reached))
                return
            host_paths.check_unused(self._engine, path)
            stamp = stamp or stamp_of(path)
            copy_rest(path, target, fetch.reached, arrived)
            host_paths.check_unused(self._engine, path)
            if stamp_of(path) != stamp:
                raise VolumeError(f"{path} was changed meanwhile; stop what writes to it, and try again")
            if staging is not None:
                fetch.is_sealing = True
                staging.seal(staging.resume())
            if self._base is not None:
                host_paths.note_copy(self._base, path, stamp)
                host_paths.note_target(self._base, path, volume)

    def _remember(self, key: tuple[str, str], arrived: frozenset[bytes]) -> None:
        """Keep the result of a live copy for its last pass."""
        self._arrived[key] = arrived
        for oldest in list(self._arrived)[:-_LIVE_COPIES_MAX]:
            self._arrived.pop(oldest, None)

    def capture(self, copies: Mapping[str, str], operation: str, units: tuple[str, ...]) -> None:
        if self._base is None:
            raise VolumeError("this host cannot pause units")
        with self._fetching(min(copies)) as fetch, ExitStack() as stack:
            folders = {}
            parts = []
            for volume, original in sorted(copies.items()):
                self._refuse_missing(original)
                staging = stack.enter_context(self._staging(volume, operation))
                parts.append((staging, part := staging.begin(uuid4().hex)))
                source = stack.enter_context(
                    self._locator.open(original)
                )  # unlocked, so that nothing waits for a clone
                folders[original] = source.folder, stack.enter_context(staging.entry(part))
            live_copy.copy(
                live_copy.Order(str(self._base.absolute()), folders, units),
                lambda: not fetch.is_interrupted,
                fetch.reached,
            )
            for staging, part in parts:
                staging.seal(f"{part}/{TREE}")

    def copy_mount(self, volume: str, source: str, target: str) -> None:
        with self._fetching(volume) as fetch:
            mirror(source, target, fetch.reached)

    def copy_to(self, volume: str, operation: str, mount: str, is_live: bool = False) -> None:
        with self._fetching(volume) as fetch, self._open(volume) as directory:
            if operation:
                with Staging.open(directory, operation) as staging, staging.ready() as folder:
                    mirror(path_of(folder), mount, fetch.reached)
                return
            self._refuse_missing(volume)
            source = path_of(directory.folder)
            arrived = self._arrived.pop((volume, mount), frozenset())
            if is_live:
                self._remember((volume, mount), copy_live(source, mount, fetch.reached))
            else:
                self._locator.check_unused(volume)
                copy_rest(source, mount, fetch.reached, arrived)

    def copy_from(self, volume: str, operation: str, mount: str) -> None:
        with self._fetching(volume) as fetch, self._staging(volume, operation) as staging:
            if not staging.is_complete:
                part = staging.resume()
                mirror(mount, f"{path_of(staging.folder)}/{part}", fetch.reached, makes_holes=True)  # CephFS hides them
                fetch.is_sealing = True
                staging.seal(part)

    @contextmanager
    def _fetching(self, volume: str) -> Iterator[_Fetch]:
        fetch = self._fetches[volume] = _Fetch()
        try:
            yield fetch
        finally:
            if self._fetches.get(volume) is fetch:
                del self._fetches[volume]

    # -- replacing the data -----------------------------------------------------------------------

    def prepare(self, volume: str, operation: str, room: Room) -> bool:
        if self._seen is not None:
            self._seen.before_creation(volume)
        with self._open(volume, create=True, is_private=room.is_private) as directory:
            if directory.identity == room.source:
                return False
            if not room.replaces:
                check_empty(directory)
            free, needed = 0, room.size
            # A restore in place asks for no room, and can make its staging directory once the volume is empty.
            tolerance = _unless_full() if room.replaces and not room.size else nullcontext()
            with tolerance, Staging.open(directory, operation, create=True) as staging:
                if self.warm_copies is not None:
                    needed -= 0 if room.source else self.warm_copies.bytes_for(volume, staging.folder)
                    self.warm_copies.shelf.make_room(staging.folder, needed, spared="" if room.source else volume)
                free = shutil.disk_usage(path_of(staging.folder)).free
            if free < needed:
                raise VolumeError(f"volume {volume} needs {format_size(needed)}, and {format_size(free)} are free")
        return True

    def switch(self, volume: str, operation: str, replaces: bool) -> None:
        with self._staging(volume, operation) as staging:
            self._locator.check_unused(volume)
            staging.switch(replaces)
            if self.warm_copies is not None:  # It may share its files with the volume now.
                self.warm_copies.remove(volume)
        if self._seen is not None:
            self._seen.accept(volume)

    def borrow(self, volume: str, operation: str, earlier: str) -> None:
        with self._staging(volume, operation) as staging:
            staging.borrow(earlier)

    def keeps(self, volume: str, operation: str) -> bool:
        # without the volume's lock, which a copy holds for hours
        with (
            suppress(NoVolume, NotStaged),
            _reported(volume),
            self._locator.open(volume) as directory,
            Staging.open(directory, operation) as staging,
        ):
            return staging.keeps_data
        return False

    def space(self, volume: str) -> Space:
        with _reported(volume), self._locator.open(volume) as directory:
            disk = shutil.disk_usage(path_of(directory.folder))
        return Space(disk.total, disk.free)

    def undo(self, volume: str, operation: str) -> None:
        with suppress(NoVolume, NotStaged), self._staging(volume, operation) as staging:
            staging.undo()

    def clean(self, volume: str, operation: str) -> None:
        with suppress(NoVolume, NotStaged), self._staging(volume, operation) as staging:
            staging.remove()

    def discard(self, volume: str, operation: str) -> None:
        with suppress(NoVolume, NotStaged), self._staging(volume, operation) as staging:
            self._end_streams(volume, operation)
            staging.undo()
            is_ours = staging.has_created_volume
            staging.remove()
            if is_ours and not os.listdir(staging.directory.folder):
                self._locator.remove(volume, staging.directory)

    def delete(self, volume: str) -> None:
        with suppress(NoVolume), self._open(volume) as directory:
            self._locator.check_unused(volume)
            for name in os.listdir(directory.folder):
                remove_entry(name, directory.folder)
            remove_all(directory)
            self._locator.remove(volume, directory)

    def create(self, volume: str) -> None:
        with self._open(volume, create=True):
            pass

    def rename(self, volume: str, name: str) -> bool:
        with self._locked(volume), _reported(volume):
            self._locator.check_unused(volume)
            return engine_volumes.rename(self._engine, volume, name)

    def _refuse_missing(self, volume: str) -> None:
        """The copy of an empty volume that has taken a lost one's place would count as the data."""
        if self._base is not None and has_disappeared(self._base, volume):
            raise VolumeError(f"volume {volume} has disappeared; {presence.remedy(volume)}")

    def _locked(self, volume: str) -> threading.RLock:
        """One thread at a time works on a volume."""
        return self._locks.setdefault(volume, threading.RLock())

    @contextmanager
    def _open(self, volume: str, create: bool = False, is_private: bool = False) -> Iterator[VolumeDirectory]:
        with self._locked(volume), _reported(volume), self._locator.open(volume, create, is_private) as directory:
            yield directory

    @contextmanager
    def _staging(self, volume: str, operation: str) -> Iterator[Staging]:
        with self._open(volume) as directory, Staging.open(directory, operation) as staging:
            yield staging


@contextmanager
def _reported(volume: str) -> Iterator[None]:
    """Convert errors to a :class:`VolumeError` that names the volume."""
    try:
        yield
    except OSError as error:
        raise VolumeError(f"volume {volume}: {error.strerror or error}") from None
    except (EngineUnavailable, Refused, ValueError, subprocess.SubprocessError) as error:
        raise VolumeError(f"volume {volume}: {error}") from None


@contextmanager
def _unless_full() -> Iterator[None]:
    """End the block without an error if the disk has no room for it."""
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise


def _tar(folder: int, *arguments: str) -> tuple[subprocess.Popen[bytes], IO[bytes]]:
    """Start tar(1) in a directory; returns the process, and the file that receives its standard error."""
    stderr = tempfile.TemporaryFile()  # noqa: SIM115 - it is closed with the stream
    pipe = subprocess.PIPE
    return subprocess.Popen([*_TAR, *arguments], cwd=path_of(folder), stdin=pipe, stdout=pipe, stderr=stderr), stderr


def _set_root(folder: int, root: str, staging: Staging) -> None:
    """Give restored data the owner and mode of the volume's directory, which restic does not store.

    If the backup has no tag for them, the present ones stay; a new volume belongs to whoever owns most of its entries.
    """
    copy_attributes(staging.directory.folder, folder)
    if found := re.fullmatch(r"(\d+):(\d+):([0-7]+)", root):
        owner = (int(found[1]), int(found[2]))
        mode = int(found[3], 8)
    elif staging.has_created_volume and (stats := [os.lstat(name, dir_fd=folder) for name in entries(folder)]):
        owner = Counter((one.st_uid, one.st_gid) for one in stats).most_common(1)[0][0]
        mode = 0o750
    else:
        return
    if os.geteuid() == 0:
        os.fchown(folder, *owner)
    os.fchmod(folder, mode)
