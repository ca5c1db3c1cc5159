"""The replicated volumes of this machine, on Ceph."""

from __future__ import annotations

import errno
import re
import secrets
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from argosy_core.rules.storage.releases import LACKS_AES256K
from argosy_core.rules.storage.server_keys import is_aes256k
from kernel.ports.protocols import VolumeError
from kernel.ports.replicated import (
    NAME_PATTERN,
    Attachment,
    Connection,
    Replicated,
    StorageError,
    Stored,
    StoredSnapshot,
    Usage,
)
from kernel.util import presence

from ...machine.threads import call_in_thread
from ...volumes.mounted import mirror
from ..helper import Helper
from . import requirements, writeback
from .block import BlockClient, FuseBlock, KernelBlock
from .client import Client
from .fences import Fences
from .lineage import Lineage
from .mount_table import Mount, mount_at, mount_table
from .place import ClientRecord, Place, boot_id
from .programs import PROGRAM_S, SYSCALLS, Programs
from .shared import FuseShared, KernelShared
from .stop_order import order_mounts

#: Sizes are rounded up to Ceph's objects.
OBJECT_BYTES = 4 << 20
#: The least size at which ext4 has a journal, and room beside it.
SIZE_MIN = 16 << 20
_USAGE_S = 5.0
#: By kind, and whether it is the kernel's.
_CLIENTS: dict[tuple[str, bool], Callable[[Helper, Place, ClientRecord], Client]] = {
    ("block", True): KernelBlock,
    ("block", False): FuseBlock,
    ("shared", True): KernelShared,
    ("shared", False): FuseShared,
}


class CephVolumes(Replicated):
    """Implements :class:`kernel.ports.replicated.Replicated`."""

    def __init__(self, folder: Path) -> None:
        """``folder`` gets the mount points and the clients' keys; it need not outlast a boot."""
        self._folder = folder.resolve()
        self._helper = Helper()
        self._fences = Fences(self._helper)
        self._places: dict[str, Place] = {}
        self._sources: set[Stored] = set()  # snapshots that a rollback reads; unlisted, lest they be detached as unused
        self._lacks_nothing = self._needs_aes256k = False

    def close(self) -> None:
        """End the helper process; volumes stay mounted."""
        self._helper.close()

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Each call has its own thread, so that no fence waits behind a volume that hangs."""

        call_in_thread("replicated", work, done)

    def configure(self, connection: Connection | None) -> None:
        self._helper.configure(connection)
        needs_aes256k = connection is not None and is_aes256k(connection.key)
        if needs_aes256k != self._needs_aes256k:
            self._needs_aes256k = needs_aes256k
            self._lacks_nothing = False

    def path(self, volume: Stored) -> str:
        place = self._place(volume)
        with suppress(OSError):  # ``attach`` reports it
            if not presence.exists(place.folder) and not volume.snapshot:
                place.guard()
        return str(place.data)

    def missing(self) -> str:
        if self._lacks_nothing:
            return ""
        missing = requirements.missing()
        needs_aes256k = self._needs_aes256k
        if not missing and needs_aes256k and not requirements.has_aes256k():
            missing = LACKS_AES256K
        self._lacks_nothing = not missing and needs_aes256k == self._needs_aes256k
        return missing

    def probe(self, seconds: float, writes: bool = False, reconnects: bool = False) -> None:
        if not reconnects:
            self._helper.do("block", "probe", seconds, writes, timeout_s=seconds)
            return
        with closing(Helper()) as helper:
            helper.configure(self._helper.connection)
            helper.do("block", "probe", seconds, writes, timeout_s=seconds)

    def try_write(self, volume: Stored, seconds: float) -> None:
        with self._about(volume, "written to") as place:
            # The file lies beside the data. The path leads through that, so it fails if the volume is just unmounted.
            file = self._mounted(place) / ".." / f"write-test.{boot_id()}"
            place.programs.run(*SYSCALLS, "write_synced", file, timeout_s=seconds)

    def create(self, volume: Stored, size: int) -> None:
        with self._about(volume, "created"):
            self._helper.do(volume.kind, "create", volume.name, _rounded(size))

    def delete(self, volume: Stored) -> None:
        with self._changing(volume, "deleted") as place:
            if volume.snapshot:
                raise StorageError("it is a snapshot", errno.EINVAL)
            for name in Lineage(self._helper, volume).all():
                self._helper.do(volume.kind, "delete", name, timeout_s=10 * PROGRAM_S)
            self._detach(place, force=True)
            self._forget(place)

    def grow(self, volume: Stored, size: int) -> None:
        with self._changing(volume, "enlarged") as place:
            self._helper.do(volume.kind, "grow", volume.name, _rounded(size))
            if isinstance(client := self._client(place), BlockClient):
                client.grow()

    def fence(self, clients: Sequence[str]) -> None:
        self._fences.add(clients)

    def attach(self, volume: Stored) -> str:
        with self._changing(volume, "attached") as place:
            if earlier := self._client(place):
                if mount_at(place.mount) and not _problem(earlier, mount_table(), self._fences.fenced()):
                    return earlier.record.address
                if earlier.record.address:  # also ends its session, for which other clients would wait
                    self._fences.add([earlier.record.address])
            self._detach(place, force=True)
            place.guard()
            order_mounts(self._folder)
            image = f"{self._holder(volume)}+{secrets.token_hex(4)}" if volume.snapshot else volume.name
            record = ClientRecord(volume, boot_id(), requirements.has_kernel_client(volume.kind), image)
            place.save(record)
            try:
                record.address = _CLIENTS[volume.kind, record.in_kernel](self._helper, place, record).connect()
                place.save(record)
            except StorageError, OSError:
                with suppress(StorageError):  # nobody can fence it, so let it close its session
                    if volume.kind == "shared" and mount_at(place.source):
                        self._detach(place, force=False)
                self._detach(place, force=True)
                raise
            return record.address

    def mount(self, volume: Stored, sync: bool = True) -> str:
        with self._changing(volume, "mounted") as place:
            client = self._working(place)
            client.mount(sync)
            client.record.was_mounted = True
            client.record.sync = sync
            client.record.is_relaxed = False
            place.save(client.record)
            _pace(client)
            return str(place.data)

    def keep_writing_back(self, volume: Stored) -> None:
        with self._about(volume, "written out") as place:
            if place.lock.acquire(blocking=False):  # whatever holds it ends with ``mount`` or ``detach``
                try:
                    if (client := self._client(place)) and not client.record.sync:
                        _pace(client)
                finally:
                    place.lock.release()

    def repair(self, volume: Stored) -> str:
        with self._changing(volume, "repaired") as place:
            if not isinstance(client := self._working(place), BlockClient) or mount_at(place.mount):
                raise StorageError("only a block volume that is not mounted can be", errno.EINVAL)
            return client.repair()

    def relax(self, volume: Stored) -> None:
        with self._changing(volume, "remounted") as place:
            self._mounted(place)
            client = self._working(place)
            client.record.is_relaxed = client.record.sync
            place.save(client.record)  # first, so that the next host process knows
            client.mount(sync=False)

    def detach(self, volume: Stored, force: bool = False) -> None:
        if force:
            self._place(volume).programs.interrupt()
        with self._changing(volume, "detached") as place:
            self._detach(place, force)
            if volume.snapshot:
                self._forget(place)

    def attachments(self) -> list[Attachment]:
        places = [place for place in map(Place, sorted(self._folder.glob("*"))) if place.load()]
        fenced = self._fences.fenced() if places else frozenset()
        clients = [client for client in map(self._client, places) if client and client.record.address]
        mounts = mount_table()
        return [
            Attachment(
                one.record.volume,
                one.record.address,
                str(one.place.mount) in mounts,
                _problem(one, mounts, fenced),
                one.record.is_relaxed,
            )
            for one in clients
            if one.record.volume not in self._sources
        ]

    def usage(self, volume: Stored) -> Usage:
        with self._about(volume, "measured") as place:
            command = ("stat", "--file-system", "--format=%S %b %a %c %d", self._mounted(place))
            unit, total, available, inodes, unused = map(int, place.programs.run(*command, timeout_s=_USAGE_S).split())
            limited = (inodes, inodes - unused) if volume.kind == "block" else ()
            return Usage(unit * total, unit * (total - available), *limited)

    def trim(self, volume: Stored) -> None:
        with self._about(volume, "trimmed") as place:
            if volume.kind == "block":
                place.programs.run("fstrim", "--minimum=1M", self._mounted(place), timeout_s=10 * PROGRAM_S)

    def flush(self, volume: Stored) -> None:
        with self._about(volume, "written out") as place:
            if mount_at(place.mount):
                place.programs.run("sync", "--file-system", place.mount)

    def take_snapshot(self, volume: Stored, name: str) -> None:
        with self._about(volume._replace(snapshot=_checked(name)), "taken"):
            self._helper.do(volume.kind, "take_snapshot", volume.name, name)

    def snapshots(self, volume: Stored) -> list[StoredSnapshot]:
        with self._about(volume, "read"):
            return sorted(
                one
                for name in (volume.name, *Lineage(self._helper, volume).former())
                for one in self._helper.ask(list[StoredSnapshot], volume.kind, "snapshots", name, timeout_s=PROGRAM_S)
            )

    def has_snapshot(self, volume: Stored, name: str) -> bool:
        if volume.kind != "block":
            return super().has_snapshot(volume, name)
        with self._about(volume, "read"):
            holder = self._holder(volume._replace(snapshot=name))
            return name in self._helper.ask(list[str], "block", "snapshot_names", holder)

    def delete_snapshot(self, volume: Stored, name: str) -> None:
        snapshot = volume._replace(snapshot=_checked(name))
        with self._about(snapshot, "deleted"):
            holder = self._holder(snapshot)
            self._helper.do(volume.kind, "delete_snapshot", holder, name, timeout_s=PROGRAM_S)
            if holder != volume.name:
                with suppress(StorageError):  # ``consolidate`` repeats it
                    self._helper.do("block", "retire", holder, timeout_s=PROGRAM_S)

    def roll_back(self, volume: Stored, name: str, keep_going: Callable[[int], bool] = lambda _: True) -> None:
        snapshot = volume._replace(snapshot=_checked(name))
        with self._changing(volume, "rolled back") as place, self._reading(snapshot) as source:
            target = self._mounted(place)
            programs = place.programs
            sync = self._working(place).record.sync
            self.relax(volume)
            try:
                mirror(source, str(target), lambda size: keep_going(size) and not programs.is_interrupted)
            except VolumeError as error:
                raise StorageError(str(error)) from None
            finally:
                self.mount(volume, sync)

    def clone(self, snapshot: Stored, name: str) -> None:
        with self._about(snapshot, "cloned"):
            Lineage(self._helper, snapshot).clone(snapshot.snapshot, _checked(name))

    def fork(self, snapshot: Stored, name: str) -> None:
        with self._about(snapshot, "cloned"):
            parent = self._holder(snapshot)
            self._helper.do("block", "clone_for_good", parent, snapshot.snapshot, _checked(name), timeout_s=PROGRAM_S)

    def abandon(self, clone: Stored) -> None:
        with self._about(clone, "deleted"):
            self._helper.do("block", "delete", clone.name, timeout_s=10 * PROGRAM_S)

    def consolidate(self, volume: Stored) -> None:
        with self._about(volume, "consolidated"):
            Lineage(self._helper, volume).consolidate()

    def _holder(self, snapshot: Stored) -> str:
        return Lineage(self._helper, snapshot).holder_of(snapshot.snapshot)

    @contextmanager
    def _reading(self, snapshot: Stored) -> Iterator[str]:
        """A snapshot's path; it stays mounted if it was, as for a backup."""
        was_mounted = mount_at(self._place(snapshot).mount)
        self._sources.add(snapshot)
        try:
            self.attach(snapshot)
            yield self.mount(snapshot)
        finally:
            self._sources.discard(snapshot)
            if not was_mounted:
                try:
                    self.detach(snapshot)
                except StorageError:
                    self.detach(snapshot, force=True)

    def _detach(self, place: Place, force: bool) -> None:
        if force:
            place.programs = Programs()
        if client := self._client(place):
            if force:  # first, because a change of the device's queue waits for the requests in it
                client.abort()
            writeback.end(place, client.record, force)
        if not force and mount_at(place.mount):  # umount would not report lost writes
            place.programs.run("sync", "--file-system", place.mount)
        place.unmount(place.mount, force)
        if client:
            place.drop_copies()
            client.disconnect(force)
        place.unmount(place.source, force)
        place.drop_source()
        shutil.rmtree(place.runtime, ignore_errors=True)
        if force:  # what hangs now belongs to the old client
            place.programs = Programs()

    def _forget(self, place: Place) -> None:
        shutil.rmtree(place.folder, ignore_errors=True)
        self._places.pop(place.folder.name, None)

    def _client(self, place: Place) -> Client | None:
        record = place.load()
        return None if record is None else _CLIENTS[record.volume.kind, record.in_kernel](self._helper, place, record)

    def _working(self, place: Place) -> Client:
        client = self._client(place)
        if client is None or not client.record.address:
            raise StorageError("it is not attached to this machine")
        if problem := client.problem(mount_table()):
            raise StorageError(problem)
        return client

    def _mounted(self, place: Place) -> Path:
        if not self._working(place).record.was_mounted:
            raise StorageError("it is not mounted on this machine")
        return place.data

    def _place(self, volume: Stored) -> Place:
        _checked(volume.name)
        if volume.snapshot:
            _checked(volume.snapshot)
        return self._places.setdefault(volume.label, Place(self._folder / volume.label))

    @contextmanager
    def _about(self, volume: Stored, action: str) -> Iterator[Place]:
        """Errors name the volume and the action."""
        failure = f"{'snapshot' if volume.snapshot else 'volume'} {volume.label} could not be {action}"
        try:
            yield self._place(volume)
        except StorageError as error:
            raise type(error)(f"{failure}: {error}", error.errno) from None
        except OSError as error:
            raise StorageError(f"{failure}: {error}") from None

    @contextmanager
    def _changing(self, volume: Stored, action: str) -> Iterator[Place]:
        """One change of a volume at a time."""
        with self._about(volume, action) as place:
            if not place.lock.acquire(timeout=PROGRAM_S):
                raise StorageError("another operation on it has not finished", errno.EBUSY)
            try:
                yield place
            finally:
                place.lock.release()


def _pace(client: Client) -> None:
    record = client.record
    if record.volume.kind == "block" and not record.volume.snapshot:
        (writeback.end if record.sync else writeback.begin)(client.place, record)


def _problem(client: Client, mounts: dict[str, Mount], fenced: frozenset[str]) -> str:
    return "the storage has fenced its client" if client.record.address in fenced else client.problem(mounts)


def _rounded(size: int) -> int:
    return max(SIZE_MIN, size + -size % OBJECT_BYTES)


def _checked(name: str) -> str:
    if not re.fullmatch(NAME_PATTERN, name):
        raise StorageError(f"{name!r} is not a valid name in the storage", errno.EINVAL)
    return name
