"""Records of machines: their identity, leases, orders and admission."""

from __future__ import annotations

from msgspec import UNSET, UnsetType

from .base import Record
from .clearances import Clearance, DrainRequest
from .way_back import WayBack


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
    programs: dict[str, str] = {}  # by name, the versions of those in argosy_core/rules/programs.py that are installed
    packages: tuple[str, ...] = ()  # the pending ones with their versions; see argosy_core/rules/updates/versions.py
    skipped: dict[str, str] = {}  # by package, why its update is left out
    outdated: tuple[str, ...] = ()  # the services that run replaced files, and the kernel if it has been replaced
    has_booted_since_update: bool = False
    digest: str = ""  # of the names and versions of all installed packages
    is_image: bool = False  # it boots Argosy's system image, which only a release updates
    packages_date: int = 0  # of the newest package in that image, in seconds since 1970; 0 if it is not known
    missing_since: int = 0  # when it first saw the oldest update that it lacks, in seconds since 1970; 0 without one
    oldest_missing: str = ""  # the package of that update
    changed_at: float = 0.0  # when a package was last installed, reinstalled, removed or put on hold
    undone: tuple[str, ...] = ()  # the updates that rounds have installed, and that somebody has downgraded since
    boot_id: str = ""

    @property
    def fingerprint(self) -> str:
        """A text that changes whenever anything is done to the packages, or another kernel is booted."""
        return f"{self.digest} {self.changed_at} {self.kernel}"


class Devices(Record, frozen=True, omit_defaults=True):
    """What a machine can give to containers.

    None stands for unknown.  See ``argosy_core/rules/unitfile/container/devices.py``.
    """

    paths: tuple[str, ...] | None = None
    has_gpu: bool | None = None
    cdi: tuple[str, ...] | None = None  # the qualified names of its CDI devices
    addresses: tuple[str, ...] | None = None  # at which it can publish ports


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
    network: str = ""  # whether containers can join the private network; see ``../network/attachments.py``
    engine: bool = True  # it can have containers, or has some
    engine_version: str | None = None  # empty while no engine answers; None: its version does not report it
    system: str = ""  # the hash of the running system image; empty on a machine without one
    system_damaged: bool = False  # a block of it does not match that hash
    problems: tuple[str, ...] = ()  # what an operator has to repair, one sentence each
    cannot_write: bool = False  # its disk is full or fails: it gets no new units, and as a voter stores no entries
    manages_network: bool = False  # its host may change its network, and so take part in the private one
    reads_compact: bool = False  # always set: a leader of 0.11.0 allows the compact format only then
    shuts_down: bool = False  # from the beginning of an orderly shutdown until its host is back
    cannot_mount: str | None = None  # why it cannot mount replicated volumes; None: its version does not know them
    distribution: DistributionState | None = None  # None: its host cannot reboot it
    devices: Devices | None = None
    ingress_ports: tuple[int, ...] = ()  # where its ingress listens on all addresses, if it runs one
    lacks_emulator: bool = False  # it is known to run only the programs of its own architecture
    engine_is_slow: bool = False  # its engine answers late, so other machines are preferred
    engine_waited_s: float = 0.0  # how long an engine that is down had counted as slow; containers wait that much less
    ingress_http: str = ""  # [ADDRESS]:PORT on which its ingress would serve HTTP; empty before 0.7.0
    exposed_listeners: tuple[str, ...] = ()  # where other machines reach its API without a client certificate
    closes_keys: bool = False  # its configuration has open-keys = false
    opens_keys: bool = False  # its configuration has open-keys = true
    lacks_programs: bool = False  # a program of its private network fails, so other machines are preferred
    engine_settings: tuple[str, ...] = ()  # those that are not honoured; see ``../container/engine_settings.py``
    subnets_max: int = 1  # of the private network, with those that it could still take


class AliveRecord(Record, frozen=True):
    """A machine holds its lease."""

    name: str = ""
    boot_id: str = ""
    restarting: bool = False  # its host process ends on purpose, and the lease lasts until the next one has started
    writes_endpoints: bool = False  # always set: a host of 0.11.0 would otherwise search for stale records
    guard: str = ""  # the hash of the token in the reports of its container guard


#: Who drains a machine before it installs an update.
BY_UPDATER = "update"


class DrainImages(Record, frozen=True, omit_defaults=True):
    """The units that stay on a drained machine until their next machines have their images."""

    waiting: dict[str, str] = {}  # the reason, by unit
    failed: tuple[str, ...] = ()  # those of them whose image no machine could pull
    since: float = 0.0

    @property
    def summary(self) -> str:
        """Why the first unit stays, preferably one that has failed; empty if none does."""
        unit = min(self.failed or self.waiting, default="")
        return f"{unit} stays: {self.waiting[unit]}" if unit in self.waiting else ""


class Drain(Record, frozen=True):
    """A machine is being emptied; times in seconds since 1970."""

    since: float
    deadline: float  # when what is left is stopped
    reason: str
    by: str | None = None  # BY_UPDATER, or None for an operator
    images: DrainImages | None = None  # the leader adds it if the machine has containers
    retires: bool | UnsetType = UNSET  # it is a part of the machine's retirement
    admits_ingress: bool | UnsetType = UNSET  # the machine has been updated, and probes its ingress

    @property
    def is_paused(self) -> bool:
        """Whether an automatic drain waits for images. It moves nothing meanwhile, and its deadline is postponed."""
        return self.by == BY_UPDATER and self.images is not None and bool(self.images.waiting)

    @property
    def stops_at(self) -> float:
        """When what is left is stopped, as things stand."""
        return float("inf") if self.is_paused else self.deadline


class Fitness(Record, frozen=True):
    """What worked on a machine before it was changed."""

    problems: tuple[str, ...]  # the summaries of those that it had
    has_engine: bool
    units: tuple[str, ...]  # the healthy ones
    probes: tuple[str, ...] = ()  # those that have passed; see ``argosy_core/rules/updates/probes.py``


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
    packages: tuple[str, ...] = ()  # what it installs, as alerts name it
    suspects: tuple[str, ...] = ()  # the ids of the updated machines that its failure is blamed on
    allowed: tuple[str, ...] | None = None  # the packages that the leader lets it install; None for a canary
    untested: tuple[str, ...] = ()  # the other packages that it has found; only turns that 0.8.0 has stored have any
    outage: str | None = None  # what a reboot would stop, as the leader has found; None if that is not known
    is_restarted: bool = False  # it has reloaded the ingress or restarted Argosy
    has_stopped_units: bool = False  # its drain has stopped units that no other machine has taken
    ignores_windows: bool = False  # the leader sets this field and the next three
    is_forced: bool = False  # its services are not judged
    excused: tuple[str, ...] = ()  # the services that fail without the update too
    skipped: str = ""  # how a service has failed that still runs here; the turn is canceled for it
    failing: tuple[str, ...] = ()  # the probes that still fail after ``trial_limit``
    way_back: WayBack | None = None
    fingerprint: str = ""  # that of the system on which those probes began to fail

    @property
    def has_succeeded(self) -> bool:
        """Whether the machine is through with its turn."""
        return self.is_over and not self.failure and not self.is_canceled

    @property
    def has_changed_machine(self) -> bool:
        """Whether it has begun to install, to restart or to reboot."""
        return self.is_installed or bool(self.packages or self.boot_id)

    @property
    def purpose(self) -> str:
        """The reason of its lock and its drain."""
        return "security updates" if self.installs else "reboot"


class Quarantine(Record, frozen=True):
    """An update that cannot be rolled back has failed, so the machine takes only units that no other one can run."""

    update: str  # with its packages or its version
    reason: str
    probes: tuple[str, ...] = ()  # those that have failed
    way_back: WayBack | None = None
    #: It ends by itself if these probes pass for a whole soak, and the system still has this fingerprint.
    required: tuple[str, ...] = ()
    fingerprint: str = ""


class Orders(Record, frozen=True):
    """What operators and its updater have requested for a machine."""

    metadata: dict[str, str] = {}  # overrides its own; an empty value removes a key
    drain: Drain | None = None
    rebooting: str | None = None  # the version that it reboots into
    turn: Turn | None = None  # the current or last one
    request: DrainRequest | None = None  # of its updater
    clearance: Clearance | None = None  # only the leader changes it
    quarantine: Quarantine | UnsetType = UNSET
    #: Until then, in seconds since 1970, it may reboot although a full disk or a broken link would cost the quorum.
    may_reboot_until: float | UnsetType = UNSET

    @property
    def is_drain_held(self) -> bool:
        """Whether its updater's drain moves nothing, because there is work, or its services are not listed yet."""
        if self.drain is None or self.drain.by != BY_UPDATER or not self.request or not self.clearance:
            return False
        return bool(self.clearance.work) or self.clearance.drain_since != self.drain.since

    @property
    def is_on_probation(self) -> bool:
        """Whether probes keep failing, or the drain has ended before them. It is avoided as if in quarantine."""
        if self.drain is not None or self.turn is None or self.turn.is_over:
            return False
        return bool(self.turn.failing) or (self.turn.has_stopped_units and bool(self.turn.deadline))

    @property
    def failed_probes(self) -> tuple[str, ...] | None:
        """The probes behind a quarantine, or those that keep failing in a turn. None means that there is neither."""
        if self.quarantine:
            return self.quarantine.probes
        return self.turn.failing if self.turn is not None and self.turn.failing and not self.turn.is_over else None

    @property
    def is_updating(self) -> bool:
        """Whether its updater is draining or rebooting it."""
        return self.rebooting is not None or (self.drain is not None and self.drain.by == BY_UPDATER)

    @property
    def is_retiring(self) -> bool:
        """Whether the machine is being retired, so that it must neither reboot nor get another drain."""
        return self.drain is not None and self.drain.retires is True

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
