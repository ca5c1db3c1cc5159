"""The port through which a machine sets up, watches and removes the storage's servers."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from ..records import Record
from .cluster import COPIES_MIN, Member, Spread, StorageCluster
from .daemons import Daemon
from .status import StorageStatus

#: Called once, on any thread.
type Done[T] = Callable[[T | None, BaseException | None], None]


@dataclass(frozen=True, slots=True)
class Setup:
    """All that a member needs to run its servers."""

    cluster: StorageCluster
    member: Member
    seed: str = field(repr=False)
    is_settled: bool = False  # no member can return to an earlier system by itself


class Fitness(Record, frozen=True):
    """What a machine can offer."""

    problems: tuple[str, ...] = ()  # each with its remedy
    free: int = 0  # bytes of the device, or free in the data directory
    device: str = ""  # a path of the device that outlasts a reboot
    ceph: int = 0  # the major version of its servers; 0: not known
    has_aes256k: bool = False  # its programs and its kernel can use keys of that type
    has_clients: bool = False
    cannot_mount: str = ""  # why; it can keep copies all the same


class Disk(Record, frozen=True):
    """An OSD."""

    number: int
    is_up: bool
    is_full: bool = False
    used: int = 0
    is_stuck: bool = False  # writes wait for it, since it does not answer them
    read_errors: int = 0  # since it was started; wrong checksums count, too
    is_out: bool = False  # Ceph places no data on it


class Group(Record, frozen=True):
    """A placement group: a share of the data, whose copies Ceph keeps together."""

    is_active: bool = False  # it takes writes
    is_clean: bool = False
    current: tuple[int, ...] = ()  # the OSDs that lack nothing of it
    name: str = ""
    is_scrubbing: bool = False
    is_damaged: bool = False  # a scrub has found copies that are unreadable or wrong,
    damaged: tuple[int, ...] = ()  # on these OSDs, if Ceph still knows


class Survey(Record, frozen=True):
    """What Argosy's own Ceph says of itself; daemons are given by name."""

    monitors: tuple[str, ...] = ()
    quorum: tuple[str, ...] = ()
    metadata_servers: tuple[str, ...] = ()
    serves_folders: bool = False
    disks: tuple[Disk, ...] = ()
    groups: tuple[Group, ...] = ()
    ceph: int = 0  # the oldest major version that the monitors admit
    has_aes256k: bool = False  # the storage's keys are of that type
    by: str = ""  # the id of the machine that has made the survey, and that does the housekeeping
    lacks_manager: bool = False
    failure: str = ""  # of the housekeeping
    copies_min: int = COPIES_MIN  # that a write needs; 1 after a recovery from the last copy
    outdated_metadata_servers: tuple[str, ...] = ()  # they run, but their Ceph is too old to take over
    spread: Spread | None = None  # what Ceph's rule says; None if that is unknown
    domains: dict[str, str] = {}  # the site or provider of each member in Ceph's map


class StorageServers(Protocol):
    """No method blocks, and each may be repeated."""

    def examine(self, device: str, done: Done[Fitness]) -> None:
        """Check whether this machine can serve from a device, or from a file; changes nothing."""

    def round_trips(self, addresses: Sequence[str], done: Done[dict[str, float]]) -> None:
        """Measure the seconds of a round trip to addresses of the private network. Silent ones are left out."""
        done({}, None)

    def prepare(self, setup: Setup, daemon: Daemon, done: Done[dict[str, str]]) -> None:
        """Make all that a daemon needs to start; the result is its unit's variables."""

    def keep_up(self, setup: Setup, done: Done[None]) -> None:
        """Restore the firewall and the configuration, and keep a connection to the monitors open."""

    def report_exit(self, setup: Setup, daemon: Daemon, done: Done[None]) -> None:
        """Tell the monitors that a daemon of this machine has ended; this precedes its next :meth:`prepare`."""

    def report_loss(self, setup: Setup, lost: Member, done: Done[None]) -> None:
        """Tell the monitors not to wait for another machine.  Daemons that still run rejoin by themselves."""

    def unreached(self, addresses: Sequence[str], done: Done[list[str]]) -> None:
        """Ping addresses of the private network for a moment; the result has those that do not answer."""
        done([], None)

    def avoid_link(self, setup: Setup, link: Mapping[Member, Member], done: Done[None]) -> None:
        """Leave the clients to the other members if this one is an end of ``link``, and restore all that are not.

        ``link`` has the other end for each end, and is empty if no link is broken.
        """
        done(None, None)

    def check_disk(self, setup: Setup, member: Member, done: Done[bool]) -> None:
        """Whether the OSD of another machine completes a write within a second."""
        done(False, None)

    def tend(self, setup: Setup, done: Done[Survey]) -> None:
        """Create the pools of a new storage, make the monitors forget members that leave, and survey the result."""

    def erase(self, fsid: str, member: Member, done: Done[None]) -> None:
        """Delete this machine's copies, keys and firewall rules."""

    def check_external(self, cluster: StorageCluster, key: str, done: Done[str]) -> None:
        """Check that the operator's Ceph can keep volumes safely; the result is its fsid."""

    def survey_external(self, cluster: StorageCluster, key: str, done: Done[StorageStatus]) -> None:
        """The state of the operator's Ceph."""
