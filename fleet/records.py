"""What Argosy stores below ``/_argosy/``: the keys, and a type for the value of each.

Records are JSON.  Hosts of the previous version read what this one writes, and the reverse: a field
with a default may be missing in what is stored, a field that nobody here knows is passed over, and
the stored name of a field never changes, though its name in the code may.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from sys import intern
from typing import Any, Literal, NamedTuple, Self, TypeVar

import msgspec
from msgspec import field
from msgspec.structs import force_setattr, replace

from kernel.host_port import join_host_port

#: What the stored form of an encrypted secret begins with.
_ENCRYPTED = b"argosy-encrypted:1:"
#: Bytes of a nonce of AES-GCM.
NONCE_BYTES = 12


class Record(msgspec.Struct, frozen=True):
    """A stored value; equal records have equal bytes."""

    @classmethod
    def load(cls, value: bytes) -> Self:
        """The reverse of :meth:`dump`; raises ``msgspec.DecodeError`` for an invalid value."""
        return msgspec.json.decode(value, type=cls)

    def dump(self) -> bytes:
        """The stored form."""
        return msgspec.json.encode(self, order="sorted")


R = TypeVar("R", bound=Record)


def dump_list(records: Sequence[Record]) -> bytes:
    """The stored form of a list of records."""
    return msgspec.json.encode(records, order="sorted")


def key_of(prefix: bytes, *names: str) -> bytes:
    """The key of the record with this name, or these two."""
    return prefix + "/".join(names).encode()


def name_in(prefix: bytes, key: bytes) -> str:
    """The name in a key; it is interned, because callers keep many."""
    return intern(key[len(prefix) :].decode())


def names_in(prefix: bytes, key: bytes) -> tuple[str, str]:
    """The two names in a key, such as a machine and a unit; they are interned."""
    first, _, second = key[len(prefix) :].decode().partition("/")
    return intern(first), intern(second)


class RunId(NamedTuple):
    """Identifies one start of one version of a unit."""

    hash: str
    number: int


# -- units ------------------------------------------------------------------------------------------


class Desired(StrEnum):
    """The desired state of a unit."""

    INACTIVE = "inactive"  # nowhere
    LOADED = "loaded"  # on a machine, not running
    LAUNCHED = "launched"


class NextVersion(Record, frozen=True):
    """A global unit's next version, which is rolled out machine by machine."""

    hash: str
    content: str
    machines: tuple[str, ...]  # those that have it


class Origin(Record, frozen=True, omit_defaults=True):
    """Where ``unit apply`` read a unit's file; ``fleet/deploy/pruning.py`` tells applications apart by it."""

    place: str  # a folder in a repository, or on a machine
    kind: str  # remote (a repository with a URL), local (one without) or path (no repository)
    named: bool = False  # the set was named with --set, not after the folder
    application: str = ""  # shared by the units that were applied together; the host assigns it
    listed: bool = False  # the command line names files, not only folders
    #: digests of the locations of the tracked folders, if the command line names each as a whole
    folders: tuple[str, ...] = ()
    lineage: str = ""  # digest of the repository's first commit and the folders in it: the same in every copy


class UnitRecord(Record, frozen=True, omit_defaults=True):
    """A submitted unit, and its desired state."""

    content: str
    hash: str
    desired: Desired
    #: counts the starts that were asked for, beyond the first
    run: int = field(default=0, name="restarts")
    #: the default for a file without OnPartition=; records of version 0.1.0 lack it
    on_partition: str = "stop"
    replicas: int | None = None  # instances of a template that ``unit scale`` asked for
    set: str | None = None  # the set of files that ``unit apply`` took it from
    next: NextVersion | None = None
    origin: Origin | None = None  # hosts before 0.3.0 drop it when they write the record

    def __post_init__(self) -> None:
        """Units with the same file share its text in memory."""
        force_setattr(self, "content", intern(self.content))
        force_setattr(self, "hash", intern(self.hash))

    @property
    def run_id(self) -> RunId:
        """The start that is wanted."""
        return RunId(self.hash, self.run)

    def on(self, machine: str) -> UnitRecord:
        """The record for one machine: a global unit is updated machine by machine."""
        if self.next is None or machine not in self.next.machines:
            return self
        return replace(self, content=self.next.content, hash=self.next.hash)


#: Precedes the stored file of a placement with mounts.  Hosts of 0.3.0 refuse it; they would use empty local volumes.
MOUNTS_MARK = "[X-Argosy]\nReplicatedVolumesNeedAnUpgrade=yes\n"


class PlaceRecord(Record, frozen=True, omit_defaults=True):
    """The scheduler's decision that a unit belongs on a machine; the key's creation revision is the unit's fence."""

    content: str
    hash: str
    launched: bool
    run: int = field(default=0, name="restarts")
    on_partition: str | None = None  # "keep": it runs on while the machine holds no lease
    hold: str | None = None  # why it may not start yet
    blocked: bool | None = None  # whether waiting does not help; stored with ``hold``
    withdraws: bool = False  # it leaves the traffic, but runs on until the units after it have stopped
    writes: tuple[str, ...] = ()  # the storage that it may be started with; see ``fleet/volumes/writes.py``
    is_done: bool = False  # this run of a job has completed, perhaps on another machine or before a reboot
    mounts: tuple[tuple[str, str], ...] = ()  # its replicated volumes, each with its name in the storage
    follows_storage: bool = False  # it outlasts the lease for as long as those accept its writes

    def __post_init__(self) -> None:
        """Placements of units with the same file share its text in memory."""
        force_setattr(self, "content", intern(self.content.removeprefix(MOUNTS_MARK)))
        force_setattr(self, "hash", intern(self.hash))

    def dump(self) -> bytes:
        """The stored form."""
        fields = msgspec.to_builtins(self) | {"content": MOUNTS_MARK + self.content} if self.mounts else self
        return msgspec.json.encode(fields, order="sorted")

    @property
    def run_id(self) -> RunId:
        """The start that the machine is to carry out."""
        return RunId(self.hash, self.run)


class Run(Record, frozen=True, array_like=True):
    """One run of a unit that has ended; times in seconds since 1970."""

    began: float
    ended: float
    result: str
    exit: str


class NamedPort(NamedTuple):
    """A port of a unit, with the name that ``Port=`` gives it."""

    name: str
    number: int


class PortMapping(NamedTuple):
    """A port on which a container listens, and the port of its machine that leads there; 0 if it is not published."""

    inner: int
    outer: int
    protocol: str  # tcp or udp


class EndpointRecord(Record, frozen=True):
    """Where a unit can be reached; it exists while the unit is up and not failing, bound to the machine's lease."""

    service: str
    unit: str
    machine: str  # its id
    fence: int  # of two copies of a unit, the one that was placed later has the higher number
    address: str  # a host name or an IP address
    ports: tuple[NamedPort, ...]  # those of Port=, in the order of the unit file; a container may have none
    #: the container's own address on the private network; empty if it has none
    container_address: str = ""
    #: the ports that a container publishes or exposes: those of the unit file in its order, then those of the image
    mappings: tuple[PortMapping, ...] = ()
    #: the port of each Route= by its host name and path; empty: the default port
    routes: dict[str, str] = {}
    #: not 0 while a planned stop waits for the traffic to leave; each withdrawal has another number
    withdrawal: int = 0

    @property
    def key(self) -> bytes:
        """Where the record is stored."""
        return endpoint_key(self.service, self.machine, self.unit)

    def addresses(self) -> dict[str, str]:
        """``HOST:PORT`` by the name of the port."""
        return {port.name: join_host_port(self.address, port.number) for port in self.ports}

    @property
    def announcement(self) -> str:
        """The value that ``Announce=`` writes: ``HOST:PORT`` of the first port."""
        return join_host_port(self.address, self.ports[0].number)


class EndpointName(NamedTuple):
    """The parts of the key of an endpoint record."""

    service: str
    machine: str
    unit: str


def endpoints_prefix(service: str) -> bytes:
    """The prefix of the endpoint records of a service."""
    return key_of(ENDPOINTS, service, "")


def endpoint_key(service: str, machine: str, unit: str) -> bytes:
    """The key of a unit's endpoint record on a machine."""
    return key_of(ENDPOINTS, service, machine, unit)


def names_in_endpoint_key(key: bytes) -> EndpointName:
    """The reverse of :func:`endpoint_key`."""
    service, _, rest = key[len(ENDPOINTS) :].decode().partition("/")
    machine, _, unit = rest.partition("/")
    return EndpointName(service, machine, unit)


class StateRecord(Record, frozen=True, omit_defaults=True):
    """The state of a unit on a machine, in systemd's terms; bound to the machine's lease."""

    unit: str
    load_state: str = field(name="load")
    active: str
    sub: str
    result: str
    health: str
    restarts: int  # by its supervisor, since the start
    hash: str
    run: int = field(name="asked")
    fence: int
    pid: int
    ports: dict[str, int]
    since: float
    token_hash: str = ""
    container: str | None = None
    last_exit: str | None = None
    status: str | None = None  # the service's status text (STATUS=)
    runs: tuple[Run, ...] = ()
    problem: str | None = None
    health_detail: str | None = None
    starting: bool | None = None  # it is not healthy, and not expected to be yet
    announce: dict[str, str] = {}  # keys of the store and their values, while the unit is up
    endpoint: EndpointRecord | None = None  # also stored under its own key; hosts before 0.3.0 write neither
    writes: tuple[str, ...] = ()  # the storage of this run, until it has ended
    is_young: bool = False  # of an application's service: its machine has not yet seen it stay up
    is_halted: bool = False  # it has ended because its machine shuts down

    @property
    def run_id(self) -> RunId:
        """The start that this state belongs to."""
        return RunId(self.hash, self.run)

    @property
    def is_over(self) -> bool:
        """Whether the unit has run, or was skipped, and has ended by itself."""
        return self.active == "failed" or (self.sub == "dead" and bool(self.last_exit or self.problem))

    @property
    def is_busy(self) -> bool:
        """Whether the unit is up, or on its way up or down."""
        return self.active in ("active", "activating", "reloading", "deactivating")

    def is_well(self, run: RunId) -> bool:
        """Whether the unit is up and not failing in this run, or has completed in it."""
        if self.run_id != run:
            return False
        if self.active == "active":
            return self.health != "failing"
        return self.is_over and self.active != "failed" and self.result in ("success", "exec-condition")


class Move(Record, frozen=True, array_like=True):
    """A unit left a machine."""

    time: float
    source: str  # ids of machines
    target: str  # empty if it was placed later
    why: str


_MOVES = msgspec.json.Decoder(list[Move])


def load_moves(value: bytes) -> list[Move]:
    """The last moves of a unit, the newest last."""
    return _MOVES.decode(value)


class End(NamedTuple):
    """The end of one run of a unit on a machine."""

    fence: int
    run: int
    since: float


_ENDS = msgspec.json.Decoder(dict[str, End])


def load_ends(value: bytes) -> dict[str, End]:
    """By machine, the last end that OnFailure= or OnSuccess= has acted on."""
    return _ENDS.decode(value)


class JobEnd(Record, frozen=True):
    """The successful completion of a job."""

    run: tuple[str, int]
    at: float
    machine: str  # empty: the run was skipped, because the job has returned to an old version

    @property
    def run_id(self) -> RunId:
        """The start in which it completed."""
        return RunId(*self.run)


class TimerRecord(Record, frozen=True):
    """A timer that was started: times in seconds since 1970."""

    hash: str
    since: float
    last: float = 0.0  # the elapse that was acted on last, or passed over
    fired: float = 0.0  # when that was


class PlannedMove(NamedTuple):
    """A unit that is to leave one machine, by its id, for another."""

    unit: str
    source: str
    target: str


class RebalancePlan(Record, frozen=True):
    """Moves that are still to be made."""

    moves: tuple[PlannedMove, ...]
    per_minute: int
    next: float  # when the next one is due


#: The maximum number of units that are recorded for one volume on one machine; the latest are kept.
VOLUME_UNITS_MAX = 1_000


class FormerVolume(Record, frozen=True):
    """What an old copy was, before its units went on without it."""

    volume: str
    units: tuple[str, ...]
    since: float  # seconds since 1970
    was_restored: bool = False  # a backup or a copy has taken its place, not an empty volume
    is_set_aside: bool = False  # until then, its machine has the data under the former name


#: The id and the name under which 0.3.0 sees the replicated storage as a machine; see ``actors/leader/downgrade.py``.
STORAGE_ID, STORAGE_NAME = "-", "the replicated storage"


class VolumeCopy(Record, frozen=True):
    """A volume that a machine has, and the units that keep their data in it, whether they still exist or not."""

    machine: str  # the machine's name
    units: tuple[str, ...]
    target: str = ""  # while no unit may use it: the name of the machine that it is being moved to or restored on
    former: FormerVolume | msgspec.UnsetType = msgspec.UNSET  # only of an old copy
    is_home: bool = False  # of a replicated block volume; it is stored as a target, which 0.3.0 heeds

    def __post_init__(self) -> None:
        """Read the mark of a home."""
        if self.target == STORAGE_NAME:
            force_setattr(self, "target", "")
            force_setattr(self, "is_home", True)

    def dump(self) -> bytes:
        """The stored form."""
        fields = msgspec.to_builtins(self)
        if fields.pop("is_home") and not self.target:
            fields["target"] = STORAGE_NAME
        return msgspec.json.encode(fields, order="sorted")

    def with_unit(self, unit: str) -> VolumeCopy:
        """The same with one more unit."""
        return replace(self, units=(*self.units, unit)[-VOLUME_UNITS_MAX:])


class VolumePhase(StrEnum):
    """The step that an operation on volumes has reached."""

    CHECKING = "checking"
    STOPPING = "stopping"  # the units that use the volumes
    COPYING = "copying"  # into a staging directory beside the volume
    SWITCHING = "switching"  # the staged data replaces the volume's
    UNDOING = "undoing"  # that failed, and the old data returns
    DONE = "done"
    FAILED = "failed"

    @property
    def is_over(self) -> bool:
        """Whether the outcome is settled; files may be left to delete."""
        return self in (VolumePhase.DONE, VolumePhase.FAILED)


class StorageChoice(Record, frozen=True):
    """The settings of a volume that is to be replicated."""

    kind: Literal["block", "shared"] = "block"
    size: int = 0  # 0: the cluster chooses one, and raises it as the volume fills
    sync: bool = True


class VolumeOperation(Record, frozen=True, kw_only=True, omit_defaults=True):
    """A move, restore or import; see ``fleet/volumes/operations.py``.  Machines by id, times in seconds since 1970."""

    id: str
    kind: Literal["move", "restore", "import"]
    volume: str  # the one that the operator named
    volumes: tuple[str, ...]  # all that no unit may use meanwhile
    copied: tuple[str, ...]  # those whose data is written; a state directory brings the ones inside it
    units: tuple[str, ...]
    placed: tuple[str, ...] = ()  # those that were placed: their capacity stays reserved
    source: str  # empty if a volume is restored that no machine has
    source_name: str
    target: str
    target_name: str
    phase: VolumePhase
    began: float
    since: float  # in this phase
    repository: str = ""
    snapshot: str = ""  # as it was asked for
    snapshot_id: str = ""  # as the check has found it
    replaces: bool = False  # data on the target is replaced
    private: tuple[str, ...] = ()  # state directories of units with DynamicUser=
    shared: tuple[str, ...] = ()  # volumes that are the same directory on both machines
    paths: dict[str, str] = {}  # of the engine's volumes on the target
    done_bytes: int = 0
    total_bytes: int = 0
    canceled: bool = False
    awaited: bool = False  # no machine has the volume, and no unit may create it, not even after a failure
    reason: str = ""  # why it failed
    leftovers: tuple[str, ...] = ()  # machines with files that are still to be deleted
    notes: tuple[str, ...] = ()  # what stays behind
    copy_of: str = ""  # of an import: the volume on the target that it copies, instead of a client's data,
    stamp: str = ""  # and the state in which that was found
    is_automatic: bool = False  # the scheduler has begun it, for a unit with MovableVolumes=
    sets_aside: bool = False  # the volumes are movable: data that stays on the source becomes an old copy
    application: str = ""  # whose restore it is a part of
    is_held: bool = False  # it stops no unit until that restore lets it proceed,
    is_staged: bool = False  # although its data has arrived
    stored: str = ""  # the name in the replicated storage of the volume that it reads or writes
    #: a restore in place that takes the volume's own data from one kind of storage to the other
    conversion: Literal["", "replicate", "localize"] = ""
    creates: StorageChoice | None = None  # the replicated volume is new
    clone: str = ""  # the name in the storage of a snapshot's clone, which takes the place of ``stored``
    discards: bool = False  # the data that the clone replaces gets no snapshot
    keeps: bool = False  # the local data that it replaces stays for some days; see ``fleet/volumes/kept.py``
    kept_bytes: int = 0
    kept_until: float = 0.0  # 0 before it is done, and once that data is given up
    spares: bool = False  # it must not fill the target's disk so far that kept data would be deleted
    returns: str = ""  # the earlier restore whose kept data it brings back
    dependents: tuple[str, ...] = ()  # services that are restarted when it is done, lest they keep stale caches
    release: int = 0  # of ``application``: the rollback that it is a part of
    rate: int = 0  # bytes per second, lately
    advanced: float = 0.0  # when its machine last did some work, even if ``done_bytes`` did not grow


# -- machines ---------------------------------------------------------------------------------------


class DistributionState(Record, frozen=True):
    """A machine's operating system, and its updates."""

    name: str = ""  # with its version
    kernel: str = ""
    needs_reboot: bool = False
    is_managed: bool = False  # Argosy installs its updates
    has_timer: bool = False  # it installs them at times of its own
    updates: int | None = None  # pending packages; None: not known
    is_disruptive: bool = False  # they restart the engine or the storage
    problem: str = ""  # why the last search has failed
    programs: dict[str, str] = {}  # by name, the versions of those in fleet/programs.py that are installed


class MachineRecord(Record, frozen=True):
    """A machine's public record: its identity, addresses and capabilities."""

    name: str
    address: str  # of its transport
    endpoint: str  # its HTTP listener, as units reach it
    metadata: dict[str, str]
    version: str
    id: str = ""
    role: str = "voter"
    argosy: str = "0.1.0"  # the version of the package; 0.1.0 did not store it
    slot: str = ""
    certificate_end: float = 0.0  # seconds since 1970; 0 without TLS
    #: processors and bytes that units may reserve; 0 is unknown, and without limit
    cpus: float = 0.0
    memory: int = 0
    architecture: str = ""  # as systemd names it
    systemd: str = ""  # its version; empty where another init system runs
    supervisor: str = ""  # what runs its units: ``systemd`` or ``built-in``; empty: not known
    network: str = ""  # whether containers can join the private network; see ``fleet/network/attachments.py``
    engine: bool = True  # it can have containers, or has some
    engine_version: str | None = None  # empty while no engine answers; None: its version does not report it
    system: str = ""  # the hash of the running system image; empty on a machine without one
    system_damaged: bool = False  # a block of it does not match that hash
    problems: tuple[str, ...] = ()  # what an operator has to repair, one sentence each
    cannot_write: bool = False  # its disk is full or fails: it gets no new units, and as a voter stores no entries
    manages_network: bool = False  # its host may change its network, and so take part in the private one
    reads_compact: bool = False  # its version reads the compact format of snapshots
    shuts_down: bool = False  # from the beginning of an orderly shutdown until its host is back
    cannot_mount: str | None = None  # why it cannot mount replicated volumes; None: its version does not know them
    distribution: DistributionState | None = None  # None: its host cannot reboot it


class AliveRecord(Record, frozen=True):
    """A machine holds its lease."""

    name: str = ""
    boot_id: str = ""
    restarting: bool = False  # its host process ends on purpose, and the lease lasts until the next one has started
    writes_endpoints: bool = False  # hosts before 0.3.0 neither write nor delete endpoint records


#: Who drains a machine before it installs an update.
BY_UPDATER = "update"


class Drain(Record, frozen=True):
    """A machine is being emptied; times in seconds since 1970."""

    since: float
    deadline: float  # when what is left is stopped
    reason: str
    by: str | None = None  # BY_UPDATER, or None for an operator


class Fitness(Record, frozen=True):
    """What worked on a machine before it was changed."""

    problems: tuple[str, ...]  # the summaries of those that it had
    has_engine: bool
    units: tuple[str, ...]  # the healthy ones


class Turn(Record, frozen=True, omit_defaults=True):
    """A machine's turn in a round of reboots.  The leader sets the first three fields, its updater the others."""

    round: int
    installs: bool = False  # it installs security updates, and reboots only if that is required
    is_canceled: bool = False
    reason: str = ""  # what it does, or waits for
    before: Fitness | None = None  # from when it first has the lock
    deadline: float = 0.0  # when it must be healthy again, in seconds since 1970; 0 while it may wait
    is_installed: bool = False
    boot_id: str = ""  # the one in which it began to reboot
    failure: str = ""
    is_over: bool = False

    @property
    def purpose(self) -> str:
        """The reason of its lock and its drain."""
        return "security updates" if self.installs else "reboot"


class Orders(Record, frozen=True):
    """What operators and its updater have requested for a machine."""

    metadata: dict[str, str] = {}  # overrides its own; an empty value removes a key
    drain: Drain | None = None
    rebooting: str | None = None  # the version that it reboots into
    turn: Turn | None = None  # the current or last one

    def merged(self, metadata: dict[str, str]) -> dict[str, str]:
        """A machine's metadata with these overrides applied."""
        return {key: value for key, value in {**metadata, **self.metadata}.items() if value != ""}


class JoinToken(Record, frozen=True):
    """A token that admits one machine; it records which one, and is kept until it expires."""

    hash: str  # SHA-256 of its secret, in hexadecimal
    role: str  # voter or agent
    machine: str = ""  # the id that was given to the machine it admitted
    request: str = ""  # SHA-256 of that machine's signing request: it may ask again when the answer was lost


class AgentRecord(Record, frozen=True):
    """A machine was admitted without a vote."""

    name: str
    address: str


class VoterCount(Record, frozen=True):
    """How many machines vote, at most."""

    voters: int


# -- access and secrets -----------------------------------------------------------------------------


class Role(StrEnum):
    """The rights of an operator; each role includes the previous ones, for operators limited to their units."""

    READER = "reader"
    OPERATOR = "operator"
    ADMINISTRATOR = "administrator"


class Access(Record, frozen=True):
    """The access of a person or program: role, expiry and credentials."""

    role: Role
    ends: float  # seconds since 1970
    units: tuple[str, ...] = ()  # patterns of names; of an operator
    certificate: str = ""  # the suffix of the name in its certificate, which differs for each grant
    token: str = ""  # SHA-256 of the secret in its token, in hexadecimal
    applications: tuple[str, ...] = ()  # of an operator


class AuditEntry(Record, frozen=True):
    """A command that changed something; never a secret or the content of a file."""

    time: float  # seconds since 1970
    who: str
    proof: str  # certificate, token, user (of a machine) or join token
    address: str  # where the command came from
    machine: str  # the name of the host that carried it out
    verb: str
    about: str
    result: str = "done"  # or the code of the refusal


class CurrentKey(Record, frozen=True):
    """Which key secrets are encrypted with from now on; the key itself is never stored here."""

    key: str


class EncryptedSecret(NamedTuple):
    """A secret as the store keeps it, which is not JSON: the id of its key, the nonce, the ciphertext with its tag."""

    key: str
    nonce: bytes
    ciphertext: bytes

    def dump(self) -> bytes:
        """The stored form."""
        return _ENCRYPTED + self.key.encode() + b":" + self.nonce + self.ciphertext

    @classmethod
    def load(cls, stored: bytes) -> EncryptedSecret | None:
        """None for a secret that an earlier version stored as it was given."""
        if not stored.startswith(_ENCRYPTED):
            return None
        key, _, rest = stored[len(_ENCRYPTED) :].partition(b":")
        return cls(key.decode("ascii", "replace"), rest[:NONCE_BYTES], rest[NONCE_BYTES:])


# -- rollouts and releases --------------------------------------------------------------------------


class RolloutPolicy(Record, frozen=True):
    """``Update=`` of [X-Argosy]; times in seconds."""

    parallel: int = 1  # targets that are changed at once
    order: str = "stop-first"  # or start-first
    canary: int = 0  # targets that are changed before an operator promotes the others
    monitor: float = 10.0  # how long a target must be healthy before the next is changed
    on_failure: str = "rollback"  # or pause, or continue
    deadline: float = 300.0  # a target that is not healthy this long after its change has failed


class RolloutPhase(StrEnum):
    """What a rollout does."""

    CANARY = "canary"  # the first targets are changed
    WAITING = "waiting"  # the canaries are healthy; an operator promotes, or rolls back
    ROLLING = "rolling"
    PAUSED = "paused"
    ROLLING_BACK = "rolling-back"
    DONE = "done"
    ROLLED_BACK = "rolled-back"
    FAILED = "failed"  # and nothing more is done about it

    @property
    def is_over(self) -> bool:
        """Whether nothing more will happen."""
        return self in (RolloutPhase.DONE, RolloutPhase.ROLLED_BACK, RolloutPhase.FAILED)


class RolloutKind(StrEnum):
    """What the targets of a rollout are."""

    TEMPLATE = "template"  # the instances of a template
    UNIT = "unit"  # the unit itself
    GLOBAL = "global"  # the machines of a global unit


class RolloutRecord(Record, frozen=True, kw_only=True, omit_defaults=True):
    """A rollout: it brings targets from one version to another.  Times in seconds since 1970.

    Version 0.1.0 reads the fields without a default unconditionally.
    """

    old: str = field(name="from")  # the hashes of both files
    new: str = field(name="to")
    kind: RolloutKind
    targets: tuple[str, ...]  # the first ones by name; see ``counts``
    policy: RolloutPolicy
    phase: RolloutPhase
    resume: str  # the phase to return to after a pause; empty if there was none
    reason: str
    began: float
    ended: float  # 0 while it is under way
    changed: dict[str, float]  # when each target was changed, until it has passed its monitoring or failed
    ailing: tuple[str, ...]  # targets that were already unhealthy when they were changed
    failed: tuple[str, ...]
    surge: int  # instances that run beside the targets meanwhile (start-first)
    fetch: bool = False  # whether machines have to fetch the new image first
    fetched: float | None = None  # when all had it
    again: bool = False  # an operator resumed it: failed targets are started again
    cause: str = ""  # why it returns to the old version
    #: once a target has passed its monitoring, the next is changed as soon as the one before is healthy
    overlaps: bool = False
    #: the jobs that must complete before anything is changed, each with the hash of its file; see ``gates.py``
    jobs: dict[str, str] = {}
    launches: tuple[str, ...] = ()  # units that are started when they have
    skips_old: bool = False  # it is of a job whose old version has completed: a rollback does not run that again
    is_given_up: bool = False  # it has failed, and an update has asked for the file that the unit has
    healthy: tuple[str, ...] = ()  # those of ``changed`` that have been healthy since
    is_proven: bool = False  # a target has passed its monitoring
    is_undo: bool = False  # ``new`` is the version that a failed release returns to
    #: if ``targets`` lacks some: how many there are, and how many of them have the version that they are to get
    counts: tuple[int, int] | None = None

    @property
    def goal(self) -> str:
        """The version that the targets are to get."""
        return self.old if self.cause or self.phase is RolloutPhase.ROLLING_BACK else self.new


class UnitVersion(Record, frozen=True):
    """A past, current or upcoming version of a unit's file."""

    hash: str
    content: str
    at: float  # when it came, in seconds since 1970; 0 is not known
    verdict: str  # good, bad, or empty while that is not known


_VERSIONS = msgspec.json.Decoder(list[UnitVersion])


def load_versions(value: bytes) -> list[UnitVersion]:
    """The versions of a unit that are kept, the newest last."""
    return _VERSIONS.decode(value)


class UpdateResult(Record, frozen=True):
    """The result of a version on a machine."""

    result: str  # committed or failed
    version: str
    reason: str
    at: float


class UpdateStatus(Record, frozen=True):
    """The state of a machine's updater."""

    name: str  # the machine's
    channel: str
    slot: str
    version: str
    sequence: int
    state: str
    reason: str
    results: dict[str, UpdateResult]  # by manifest


class ReleaseRollout(Record, frozen=True, omit_defaults=True):
    """The release that the machines of a channel should run."""

    sequence: int
    version: str
    plan: dict[str, Any]  # of ``fleet/updates/waves.py``
    state: str  # running, paused or halted
    reason: str
    began: float
    seen: tuple[str, ...] = ()  # machines whose failure an operator has acknowledged by resuming


# -- keys -------------------------------------------------------------------------------------------

UNITS = b"/_argosy/units/"  # UnitRecord
PLACES = b"/_argosy/place/"  # PlaceRecord by machine and unit
STATES = b"/_argosy/state/"  # StateRecord by machine and unit
ENDPOINTS = b"/_argosy/endpoints/"  # EndpointRecord by service, machine and unit
VOLUMES = b"/_argosy/volumes/"  # VolumeCopy by machine and volume
VOLUME_OPERATIONS = b"/_argosy/volume-operations/"  # VolumeOperation by id
LAST_VOLUME_OPERATION = b"/_argosy/last-volume-operation"  # its id; written with it, so that one begins at a time
DONE = b"/_argosy/done/"  # JobEnd
TIMERS = b"/_argosy/timers/"  # TimerRecord
MOVES = b"/_argosy/moves/"  # a list of Move
VERSIONS = b"/_argosy/versions/"  # a list of UnitVersion
REACTED = b"/_argosy/reacted/"  # End by machine
ROLLOUTS = b"/_argosy/rollouts/"  # RolloutRecord
REBALANCE = b"/_argosy/rebalance/"  # RebalancePlan, at exactly this key
MACHINES = b"/_argosy/machines/"  # MachineRecord
ALIVE = b"/_argosy/alive/"  # AliveRecord
ORDERS = b"/_argosy/orders/"  # Orders
TOKENS = b"/_argosy/tokens/"  # JoinToken
AGENTS = b"/_argosy/agents/"  # AgentRecord
REMOVED = b"/_argosy/removed/"
ELECTORATE = b"/_argosy/electorate"  # VoterCount
ACCESS = b"/_argosy/access/"  # Access
AUDIT = b"/_argosy/audit/"  # AuditEntry
REFUSALS = b"/_argosy/refusals/"  # AuditEntry by caller and time
SECRETS = b"/_argosy/secrets/"  # EncryptedSecret
CURRENT_KEY = b"/_argosy/secret-key"  # CurrentKey
LOCKS = b"/_argosy/locks/"  # see brain/locks.py
RELEASES = b"/_argosy/releases/"  # by channel and sequence; signed: see fleet/updates/release.py
ROLLOUTS_OF_RELEASES = b"/_argosy/release-rollouts/"  # ReleaseRollout by channel
TRUST = b"/_argosy/release-trust"
UPDATES = b"/_argosy/updates/"  # UpdateStatus by machine
UPDATE_POLICY = b"/_argosy/update-policy"
