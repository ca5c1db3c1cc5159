"""The ports: interfaces through which actors reach the outside world.

An actor gets them from its constructor.  ``argosy.drivers`` and ``transport`` implement them for
real; ``kernel/sim.py`` implements them with virtual time and drawn faults.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from kernel.errors import ArgosyError

from ..errors import ExpectedError
from .backups import ListingProgress, Repository, Snapshot
from .boot_record import BootRecord
from .findings import Findings, Question
from .guard_reports import GuardReport
from .slot_contents import SlotComparison

#: Disk operations, in order.
Operations = list[tuple[Any, ...]]
#: Seconds that a machine has to answer :meth:`Net.knock`.
KNOCK_S = 1.0


class DiskError(ExpectedError):
    """A disk operation failed; the text names the file and the operating system's reason.

    ``full``: there was no space for a batch that does not wait for it.
    """

    def __init__(self, text: str, full: bool = False) -> None:
        super().__init__(text)
        self.full = full


class Clock(Protocol):
    """Time of this host."""

    def monotonic(self) -> float:
        """Seconds that only grow; differences mean something."""

    def wall(self) -> float:
        """Seconds since 1970, as this host believes."""


class Rng(Protocol):
    """Random numbers of this host."""

    def below(self, n: int) -> int:
        """A number in [0, n)."""

    def token(self) -> str:
        """32 hexadecimal digits, unguessable in production."""


class Disk(Protocol):
    """Files below one directory; names are relative to it.

    ``submit`` runs operations in order, one batch after another, off the caller's thread:
    ``("create", name, size)`` (filled with zeros), ``("write", name, offset, data)``,
    ``("rename", name, new_name)`` (atomically), ``("sync", name)``, ``("remove", name)``,
    ``("sync_dir",)``.  ``done(error)`` is called once; after an error later batches fail too.
    ``full`` says that operations wait for space, and which; empty when they do not.
    A batch that was submitted ``if_room`` does not wait: it ends with a ``DiskError`` whose
    ``full`` is set, some of it may be done, and later batches go on.  Files that such a batch
    created may also be deleted to free space for others, until a batch has ``("keep", name)``.
    """

    full: str

    def list(self) -> list[str]:
        """Names of the files, sorted."""

    def read(self, name: str) -> bytes:
        """The whole file; raises :class:`DiskError`."""

    def submit(self, operations: Operations, done: Callable[[DiskError | None], None], if_room: bool = False) -> None:
        """Queue operations; ``done`` is called on the actor's dispatcher thread."""


@dataclass(slots=True)
class Completeness:
    """The Unix time until which a member is known to have stored every write, or 0.

    It is saved with each renewal of the machine's lease, so a later host process finds it or an earlier one.
    """

    at: float = 0.0


class Net(Protocol):
    """Frames to and from other machines: at most once, in order per machine and lane."""

    def send(self, machine: str, lane: int, frame: bytes) -> bool:
        """Queue a frame; False if it was dropped at once (no link, full queue)."""

    def busy_bulk_links(self) -> int:
        """The number of agents' bulk links on which frames wait for the network."""
        return 0

    def set_peers(self, addresses: dict[str, str]) -> None:
        """Machines to keep links to, by id, with their transport addresses."""

    def round_trip_s(self, machine: str) -> float:
        """The measured round trip to a machine; 0 if it is not known."""

    def measure(self, addresses: Mapping[str, str], done: Callable[[dict[str, float], None], None]) -> None:
        """Find the shortest round trip to each of these machines that answers, even if no link leads there."""
        done({}, None)

    def listen(self, on_frame: Callable[[str, bytes], None]) -> None:
        """Where incoming frames go: ``on_frame(machine, frame)``."""

    def silent_s(self, machine: str) -> float:
        """Seconds since a machine's kernel has acknowledged anything on a link; infinite without one.

        From this call until :meth:`stop_probing`, an idle link to that machine is probed once a second.
        """
        return math.inf

    def stop_probing(self) -> None:
        """Leave idle links alone again."""
        return

    def knock(self, address: str) -> None:
        """Begin a connection to a transport address, only to see whether a process listens there."""
        return

    def knocks(self) -> dict[str, bool]:
        """By address, whether a knock was accepted or refused since the last call; silence has no entry."""
        return {}

    def peer_addresses(self) -> list[str]:
        """The transport addresses of the machines to which links are kept: the members of the store."""
        return []

    def guard_report(self, guard: str) -> GuardReport | None:
        """The last report that this host has received from a container guard, given the hash of its token."""
        return None


class PrivateFile(Protocol):
    """A small file that only this host may read."""

    def read(self) -> bytes:
        """Its content; empty if there is none."""

    def write(self, data: bytes) -> None:
        """Replace it, atomically and durably; raises ``OSError``."""


class VolumeError(ArgosyError):
    """A volume could not be read or written; the message gives the reason."""

    code = "volume"


class NoRoomForCopy(VolumeError):
    """A standby's copy of a volume would take room that the machine needs."""


class NotSaved(VolumeError):
    """A backup has failed for another reason than an interruption."""


class Room(NamedTuple):
    """What new data of a volume needs on a machine."""

    size: int  # bytes
    source: str = ""  # the identity of the directory that it comes from
    replaces: bool = False  # whether other data may be there
    is_private: bool = False  # whether it belongs where systemd keeps the state of dynamic users


class Space(NamedTuple):
    """The disk of a volume, in bytes."""

    size: int
    free: int


class Volumes(Protocol):
    """This machine's volumes and their backups.  ``call`` runs the methods, unless they say "at once".

    ``session`` names a stream.  ``operation`` names a staging directory, which takes new data until all of it is there;
    each method with that argument can be repeated after a crash.  Every method raises :class:`VolumeError`.
    """

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread; ``done(value, error)`` is called on its dispatcher's."""

    def path(self, volume: str) -> str:
        """Where the data of a volume is."""

    def have_data(self, volumes: Sequence[str], container: str, with_unnamed: bool) -> bool:
        """Whether any of these volumes has a file that is not an unchanged one of the container's image.

        ``container`` is the id of the running one, if any.  With ``with_unnamed``, its unnamed volumes count too.
        """

    def measure(self, volume: str) -> tuple[int, str]:
        """The bytes of a volume, and what tells its directory from all others."""

    def send(self, volume: str, session: str) -> tuple[int, str]:
        """Measure a volume, and begin to read it."""

    def read(self, session: str) -> bytes:
        """The next piece; empty at the end."""

    def receive(self, volume: str, session: str, source: str) -> bool:
        """Begin to make a volume that takes its place when it is finished; False if its directory is ``source``."""

    def prepare(self, volume: str, operation: str, room: Room) -> bool:
        """Check that new data fits, and make the staging directory; False if the volume is ``room.source``."""

    def stage(self, volume: str, operation: str, session: str) -> None:
        """Begin to write a stream to the staging directory."""

    def write(self, session: str, piece: bytes) -> None:
        """One more piece."""

    def finish(self, session: str) -> None:
        """That was all: the data is on the disk."""

    def fetch(self, volume: str, operation: str, repository: Repository, snapshot: str) -> None:
        """Write a backup to the staging directory.  It begins with the volume's warm copy, if there is one."""

    def adopt(self, volume: str, operation: str, snapshot: str) -> None:
        """Stage the volume's warm copy as it is, without the repository.  It must be a finished one of ``snapshot``."""
        raise VolumeError("this host keeps no copies of volumes")

    def warm_bytes(self, volume: str) -> int:
        """Return the bytes that :meth:`fetch` needs no room for, because the volume's warm copy has them."""
        return 0

    def make_room(self, volume: str, size: int) -> bool:
        """Delete other volumes' warm copies until a restore of ``size`` bytes fits.  Return whether any went."""
        return False

    def hold(self, repository: Repository, snapshot: str) -> None:
        """Keep retention from deleting a backup for some days. Raise an error if it is gone, or may go."""
        raise VolumeError("this host cannot restore in place")

    def freed_bytes(self, volume: str) -> int:
        """Return the room that deleting a volume's data is sure to free."""
        return self.measure(volume)[0]

    def read_through(self, volume: str, repository: Repository, snapshot: str) -> int:
        """Read and verify all of a backup, and return the bytes that it would take on the volume's disk."""
        raise VolumeError("this host cannot restore in place")

    def save(self, volume: str, repository: Repository) -> str:
        """Back up an unused volume, and return the backup's id, or raise :class:`NotSaved`.

        The backup is read back, and held. Earlier ones of this kind are deleted once they have expired.
        If an empty volume cannot be backed up, the id is empty.
        """
        raise VolumeError("this host cannot restore in place")

    def empty(self, volume: str, operation: str) -> None:
        """Delete the data of an unused volume, unless the operation has fetched all of the new."""
        raise VolumeError("this host cannot restore in place")

    def search(self, cluster: str, question: Question) -> Findings:
        """Look for existing data, and for its users other than the units of a cluster."""

    def switch_restarts(self, policies: Mapping[str, str], is_on: bool, revision: int) -> None:
        """Switch the restart policies of stopped containers off, or back on; ``policies`` has them by container.

        A policy is put back only at a later ``revision`` than it was switched off at: a request may be delayed.
        """
        raise VolumeError("this host cannot change other containers")

    def compare(self, volume: str, mount: str, tree: bytes, seconds: float) -> bytes:
        """What a packed folder would change in a volume, in JSON.  ``mount``: where a replicated one is mounted."""

    def duplicate(self, volume: str, operation: str, source: str, stamp: str) -> None:
        """As :meth:`fetch`, from another volume of this machine, which must be unused and keep its stamp."""

    def measure_path(self, path: str) -> int:
        """The bytes in a directory of the machine, if that can be copied into a volume."""

    def copy_path(self, volume: str, operation: str, path: str, mount: str, is_live: bool, stamp: str) -> None:
        """Copy a directory of the machine to a replicated volume's ``mount``, or without one stage it for the volume.

        ``is_live``: a first pass, while the directory is in use.  For the last one it must be unused, and have the
        ``stamp`` if there is one.
        """

    def capture(self, copies: Mapping[str, str], operation: str, units: tuple[str, ...]) -> None:
        """Stage one instant of volumes that are in use here; ``copies`` has the original of each prepared volume.

        ``units`` are paused for the end of the copy.  The first volume in sorted order stands for the whole work.
        """
        raise VolumeError("this host cannot copy volumes that are in use")

    def copy_mount(self, volume: str, source: str, target: str) -> None:
        """Give the mount of a replicated volume the files of a mounted snapshot."""
        raise VolumeError("this host cannot copy snapshots")

    def fetched(self, volume: str) -> int:
        """At once: the bytes that :meth:`fetch` has written."""

    def effort(self, volume: str) -> int:
        """At once: a number that grows while a copy reads or writes, even if :meth:`fetched` does not."""
        return 0

    def track(self, volume: str, copy: Callable[[Callable[[int], bool]], None]) -> None:
        """Run another port's copy as if it were a :meth:`fetch`.  It reports its bytes, and learns whether to go on."""
        copy(lambda _: True)

    def interrupt(self, volume: str) -> None:
        """At once: end the streams of a volume, and make a :meth:`fetch` fail."""

    def copy_to(self, volume: str, operation: str, mount: str, is_live: bool = False) -> None:
        """Make a replicated volume's folder equal to the staged data, or without ``operation`` to the volume.

        ``is_live``: units still write to that.
        """
        raise VolumeError(f"volume {volume} cannot be replicated on this machine")

    def copy_from(self, volume: str, operation: str, mount: str) -> None:
        """Stage the files in a replicated volume's folder."""
        raise VolumeError(f"volume {volume} cannot be localized on this machine")

    def switch(self, volume: str, operation: str, replaces: bool) -> None:
        """Exchange the data of a volume for the staged data."""

    def borrow(self, volume: str, operation: str, earlier: str) -> None:
        """Stage the data that an earlier operation has replaced, without copying it."""
        raise VolumeError(f"volume {volume} keeps no replaced data on this machine")

    def keeps(self, volume: str, operation: str) -> bool:
        """Whether the data that an operation has replaced is still there."""
        return False

    def space(self, volume: str) -> Space:
        """The disk that has a volume and its staging directories."""
        return Space(0, 0)

    def undo(self, volume: str, operation: str) -> None:
        """Take back :meth:`switch` and :meth:`borrow`, however far they got."""

    def clean(self, volume: str, operation: str) -> None:
        """Delete the staging directory, with the data that was replaced."""

    def discard(self, volume: str, operation: str) -> None:
        """Leave the machine as it was before :meth:`prepare`."""

    def delete(self, volume: str) -> None:
        """Remove a volume with its data, and with what restores have replaced in it."""

    def create(self, volume: str) -> None:
        """Create an empty volume, unless it exists."""
        raise VolumeError(f"volume {volume} cannot be created on this machine")

    def rename(self, volume: str, name: str) -> bool:
        """Give a volume of the engine another name, and return whether that has data.  It may be repeated."""
        raise VolumeError(f"volume {volume} cannot be renamed on this machine")

    def snapshots(self, repository: Repository, create: bool = False) -> list[Snapshot]:
        """The backups in a repository, the newest last; ``create``: initialize a repository that does not exist."""

    def snapshot_ids(self, repository: Repository, create: bool = False) -> frozenset[str]:
        """Return only the ids of the snapshots, which is much quicker in a large repository."""
        return frozenset(snapshot.id for snapshot in self.snapshots(repository, create))

    def repository_id(self, repository: Repository) -> str:
        """Open a repository, and return what tells it from any other; an empty string if that is unknown."""
        self.snapshot_ids(repository)
        return ""

    def listing_progress(self, repository: Repository) -> ListingProgress:
        """Return how far :meth:`snapshots` has come.  This does not block."""
        return ListingProgress()

    def snapshot_size(self, repository: Repository, snapshot: str) -> int:
        """The bytes of a backup's files."""


class Image(Protocol):
    """A system image, as its release describes it."""

    @property
    def version(self) -> str:
        """The release's name for it."""

    @property
    def sequence(self) -> int:
        """A number that grows with every release."""

    @property
    def manifest(self) -> str:
        """The SHA-256 of the list of its files."""


class Chunks(Protocol):
    """Pieces of system images, and their manifests, by SHA-256."""

    def get(self, name: str) -> bytes | None:
        """A chunk; None if this machine does not have it."""

    def put(self, name: str, data: bytes) -> None:
        """Keep a chunk; raises ``ValueError`` if ``name`` is not its hash, ``OSError`` if the disk is full."""


class Slots(Protocol):
    """The two slots of this machine for system images: one runs, the other is written, and started on trial.

    All but ``call``, ``running``, ``check_commands`` and ``reboot`` may take long, and are done by ``call``.
    """

    @property
    def running(self) -> str:
        """The slot that this host was started from; ``-``: what was installed first; empty: not by the launcher."""

    @property
    def has_installed_slot(self) -> bool:
        """Whether the system that the machine was installed with is in a slot, until a release replaces it."""
        return False

    @property
    def chunks(self) -> Chunks:
        """What this machine has of all images."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread, one after another; ``done(value, error)`` on its dispatcher's."""

    def check_commands(self) -> list[str]:
        """Commands of the running image that must succeed before it is kept."""

    def reboot(self) -> None:
        """End this host, and start the slot that the boot record names."""

    def record(self) -> BootRecord:
        """The boot record."""

    def change_record(self, change: Callable[[BootRecord], None]) -> BootRecord:
        """Change the boot record, durably; returns the new one."""

    def trusted_keys(self) -> bytes | None:
        """The keys whose signatures this machine accepts, as they were kept; None if it was never given any."""

    def keep_trusted_keys(self, keys: bytes) -> None:
        """Replace them, atomically and durably."""

    def missing(self, manifest: str) -> list[str]:
        """Chunks that an image lacks on this machine; the manifest alone if that is not here."""

    def write(self, image: Image) -> str:
        """Write an image to the slot that does not run, and verify it; returns the slot."""

    def compare(self) -> SlotComparison:
        """Read both systems.  Raise ``OSError`` or ``ValueError`` if the other one is damaged."""
        raise OSError("these slots cannot be compared")

    def tidy(self, manifests: Iterable[str]) -> int:
        """Remove chunks that neither the slots nor these images need; returns how many."""


class EtcdError(ArgosyError):
    """etcd did not answer, or refused; whether a write was made is unknown."""

    code = "etcd"


class EtcdRange(NamedTuple):
    """Keys from ``key`` up to ``end``, or ``key`` alone; at most ``limit`` of them, the last ones if ``backwards``."""

    key: bytes
    end: bytes | None = None
    limit: int = 0
    backwards: bool = False


class EtcdPair(NamedTuple):
    """A key, its value, and the revision that last changed it."""

    key: bytes
    value: bytes
    revision: int


class EtcdChange(NamedTuple):
    """A transaction, made if no key of ``unchanged`` has another revision than the one given (0: it does not exist)."""

    unchanged: tuple[tuple[bytes, int], ...]
    puts: tuple[tuple[bytes, bytes, int], ...]  # key, value, and lease (0: none)
    deletes: tuple[tuple[bytes, bytes], ...] = ()  # from a key up to another


class Etcd(Protocol):
    """A cluster of etcd; ``done(answer, error)`` is called once, with an :class:`EtcdError` if there is no answer.

    A request may be made twice, so a change must name keys that it changes itself.
    """

    def read(self, ranges: list[EtcdRange], done: Callable[[list[list[EtcdPair]] | None, Any], None]) -> None:
        """Read ranges, all at one revision, which is no older than this request."""

    def change(self, change: EtcdChange, done: Callable[[int | None, Any], None]) -> None:
        """Make a change; the answer is its revision, or 0 if a key was changed."""

    def grant(self, seconds: int, done: Callable[[int | None, Any], None]) -> None:
        """A new lease."""

    def keep_alive(self, lease: int, done: Callable[[bool | None, Any], None]) -> None:
        """Renew a lease; false if it has ended."""
