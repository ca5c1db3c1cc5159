"""The record of the cluster's replicated storage: how clients reach it, and which machines serve it."""

from __future__ import annotations

from enum import StrEnum

from ..records import Record

#: Agents may read everything below it.
STORAGE = b"/_argosy/storage/"
#: :class:`StorageCluster`; it exists from ``storage enable`` or ``storage connect`` until ``storage disable``.
CLUSTER = STORAGE + b"cluster"
#: Text: why the last ``storage enable`` was rolled back, once its record is gone.
FAILURE = STORAGE + b"failure"
#: Secrets: the key of the clients' user, and the seed from which the members derive all keys.
CLIENT_KEY = "storage/client"
SERVER_SEED = "storage/servers"

#: The copies of all data, and how many of them a write needs.
COPIES = 3
COPIES_MIN = 2
MONITOR_PORT = 3300
#: Bytes of each disk that Ceph needs for itself, and the share of the rest that volumes and snapshots may have.
OVERHEAD_BYTES = 512 * 1024**2
USABLE_SHARE = 0.8


class Phase(StrEnum):
    """How far the storage, or one member, is."""

    CREATING = "creating"
    READY = "ready"
    REMOVING = "removing"


class Spread(StrEnum):
    """The failure domains of the storage. No two copies of any data are in the same one."""

    MACHINES = "machines"
    SITES = "sites"
    PROVIDERS = "providers"


class Distance(Record, frozen=True):
    """The round trip between two members, as it was when the later one joined."""

    machines: tuple[str, str]  # their ids
    round_trip_s: float


class Member(Record, frozen=True):
    """A machine that keeps copies."""

    machine: str  # its id
    name: str
    address: str  # in the private network
    number: int  # of its OSD; never used again
    size: int  # bytes
    device: str = ""  # empty: a file in its data directory
    is_monitor: bool = False  # it also runs a monitor and a metadata server
    phase: Phase = Phase.CREATING
    is_emptying: bool = False  # it still serves, while its data is copied to the others
    domain: str = ""  # its site or provider, if the copies are spread over those; it does not follow the labels
    is_resigning: bool = False  # its monitor is being removed, because another member has taken over
    resignations: int = 0  # a monitor that was removed cannot rejoin, so each needs a new database

    @property
    def daemon(self) -> str:
        """The name of its monitor and of its metadata server; the machine's own name may be used again."""
        return f"s{self.number}"

    @property
    def monitor(self) -> str:
        """Where its monitor listens."""
        return f"{self.address}:{MONITOR_PORT}"


class StorageCluster(Record, frozen=True):
    """A Ceph cluster: Argosy's own, or the operator's."""

    fsid: str
    phase: Phase = Phase.CREATING
    user: str = "argosy"  # without "client."
    pool: str = "volumes"  # of block volumes
    file_system: str = "shared"  # of shared folders; empty if there is none
    members: tuple[Member, ...] = ()
    external_monitors: tuple[str, ...] = ()  # HOST:PORT, of the operator's cluster
    external_room: int = 0  # bytes that Argosy may use of it
    next_number: int = 0
    vacancies: int = 0  # members that were removed, and that the next suitable machines replace
    since: float = 0.0  # when the last change of its members began, in seconds since 1970
    failure: str = ""  # why that change was rolled back
    #: whether new block volumes are mounted with ``sync``; None: nobody has chosen, so they are, as in 0.4.0
    default_sync: bool | None = None
    #: None: nobody has chosen, or an earlier version has dropped the choice, so Ceph's rule is left as it is.
    spread: Spread | None = None
    distances: tuple[Distance, ...] = ()

    @property
    def is_spread(self) -> bool:
        """Whether the copies belong in different sites, or at different providers."""
        return self.spread in (Spread.SITES, Spread.PROVIDERS)

    @property
    def staying(self) -> list[Member]:
        """The members that are not being removed."""
        return [member for member in self.members if member.phase is not Phase.REMOVING]

    @property
    def is_ready(self) -> bool:
        """Whether volumes may be created and mounted."""
        return self.phase is Phase.READY

    @property
    def is_external(self) -> bool:
        """Whether the operator runs the servers."""
        return bool(self.external_monitors)

    @property
    def monitors(self) -> tuple[str, ...]:
        """HOST:PORT of all monitors."""
        return self.monitors_for("")

    def monitors_for(self, machine: str) -> tuple[str, ...]:
        """The monitors, beginning with a machine's own if it has one."""
        found = [one for one in self.members if one.is_monitor and one.phase is not Phase.REMOVING]
        found.sort(key=lambda one: (one.phase is not Phase.READY, one.machine != machine))
        return self.external_monitors or tuple(one.monitor for one in found)

    def member(self, machine: str) -> Member | None:
        """The member with this machine id."""
        return next((one for one in self.members if one.machine == machine), None)

    @property
    def room(self) -> int:
        """Bytes that all volumes and snapshots may have together.

        Each member must be able to hold everything: it does so whenever only three are left.
        """
        sizes = [one.size for one in self.members if one.phase is Phase.READY]
        return self.external_room or max(0, int((min(sizes, default=0) - OVERHEAD_BYTES) * USABLE_SHARE))
