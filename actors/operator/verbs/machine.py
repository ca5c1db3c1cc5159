"""Verbs about machines, including the one that lists what a stolen machine may know."""

from __future__ import annotations

from msgspec import UNSET, Struct, UnsetType

from argosy_core.rules.figures.values import Disk
from argosy_core.rules.records import DistributionState
from argosy_core.rules.updates.probes import MachineProbe

from ..arguments import Arguments, MachineArguments, PageArguments, SentAgo
from ..verb import Verb

#: Seconds after which a drain stops the remaining units, by default.
DRAIN_DEADLINE_S = 3600.0


class RemoveArguments(MachineArguments, frozen=True):
    """``force``: also a machine that is alive."""

    force: bool = False


class DrainArguments(MachineArguments, frozen=True):
    """``deadline_s``: when the remaining units are stopped, even if they can run nowhere else.

    ``within``: seconds to wait until the machine is empty; ``no_block``: do not wait.
    ``starts_within``: further seconds to wait, for as long as services are starting on their next machines.
    """

    deadline_s: float = DRAIN_DEADLINE_S
    reason: str = ""
    within: float = 60.0
    no_block: bool = False
    starts_within: float = 0.0
    sent_s_ago: SentAgo = 0.0


class EndGraceArguments(MachineArguments, frozen=True):
    """``within``: seconds to wait until the lease has run out."""

    within: float = 30.0


class MetadataArguments(MachineArguments, frozen=True):
    """``metadata``: keys to set over those of the machine's configuration; an empty value removes one."""

    metadata: dict[str, str]


class RebootArguments(Arguments, frozen=True):
    """Machines in the order of their reboots, or ``all``."""

    machines: list[str] = []
    all: bool = False
    is_automatic: bool = False  # for ``machine.outages``: the question is about reboots that wait for work
    force: bool = False  # without the second test
    for_updates: bool = False  # begin a round of security updates instead


class RoundStatus(Struct):
    """The current or last round."""

    number: int
    subject: str
    state: str  # running, halted, canceled or done
    left: list[str]  # it is the turn of the first
    reason: str


class SystemRow(Struct):
    """A machine's system; ``distribution`` is None if its host cannot reboot it."""

    machine: str
    engine: str
    distribution: DistributionState | None


class Updates(Struct):
    """The distributions' updates."""

    enabled: bool
    round: RoundStatus
    machines: list[SystemRow]
    alike: list[list[str]] = []  # the groups of machines with the same packages, the largest first
    next_round_at: float | None = None  # in seconds since 1970; None during a round, and if none is due
    quarantined: list[str] = []  # the machines because of which none begins


class ProbeArguments(Arguments, frozen=True):
    """``suspect``: the id of the updated machine on which the probe has failed, if this one is asked as a witness."""

    probe: MachineProbe
    suspect: str = ""


class ProbeResult(Struct):
    """``applies``: whether the machine has what the probe tests."""

    applies: bool
    failure: str


class MachineRow(Struct):
    """A machine, as listings show it."""

    id: str
    name: str
    address: str
    metadata: dict[str, str]
    state: str
    voter: bool | UnsetType = UNSET
    role: str = ""
    units: int = 0
    version: str = ""
    slot: str = ""
    system: str = ""
    last_seen_s: float | None = None  # None: it is lost
    endpoint: str = ""
    #: A lost machine has those that it reported last.
    problems: list[str] = []
    cannot_write: bool = False
    # None where they were not seen; see :class:`MachineFigures`
    cpu: float | None = None
    cpus: float | None = None
    memory_bytes: int | None = None
    memory_total_bytes: int | None = None
    load: float | None = None
    disk_free_bytes: int | None = None
    disk_used: float | None = None
    argosy: str = ""  # the version of the program; ``version`` may be that of a system release
    stalled: bool = False  # it is up, but its host process does not renew its lease


class MachineDetails(MachineRow, kw_only=True):
    """A machine with everything that is known of it; times are Unix times, memory in bytes.

    Here ``cpus``, like ``memory``, is what units may reserve.
    """

    architecture: str
    systemd: str
    supervisor: str
    engine: str
    memory: int
    reserved_cpus: float
    reserved_memory: int
    drain_reason: str | UnsetType = UNSET
    drain_deadline: float | UnsetType = UNSET
    leaving: list[str] | UnsetType = UNSET
    running: list[str]
    disks: tuple[Disk, ...] = ()
    cannot: list[str] | UnsetType = UNSET  # what it is unable to do; absent if it is lost


class Drained(Struct):
    """A machine, and the units that it still has."""

    machine: str
    left: list[str]
    warnings: list[str] = []


class EndedGrace(Struct):
    """The machine whose lease has ended."""

    machine: str


LIST = Verb("machine.list", Arguments).answering(list[MachineRow])
PAGE = Verb("machine.page", PageArguments)
SHOW = Verb("machine.show", MachineArguments).answering(MachineDetails)
DRAIN = Verb("machine.drain", DrainArguments).answering(Drained)
UNDRAIN = Verb("machine.undrain", MachineArguments).answering(Drained)
END_GRACE = Verb("machine.end-grace", EndGraceArguments).answering(EndedGrace)
METADATA = Verb("machine.metadata", MetadataArguments).answering(dict[str, str])
REBOOT = Verb("machine.reboot", RebootArguments).answering(RoundStatus)
OUTAGES = Verb("machine.outages", RebootArguments).answering(list[str])
REBOOT_OUTAGE_HERE = Verb("host.reboot-outage", MachineArguments).answering(str)
CANCEL_REBOOTS = Verb("machine.cancel-reboots", Arguments).answering(RoundStatus)
UPDATES = Verb("machine.updates", Arguments).answering(Updates)
SELF_TEST_HERE = Verb("host.self-test", ProbeArguments).answering(ProbeResult)
REMOVE = Verb("machine.remove", RemoveArguments).answering(bool)


class Exposure(Struct, frozen=True, kw_only=True):
    """What a machine may know.  ``units`` are on it, or have left it lately; the other lists name stored secrets."""

    is_voter: bool
    units: list[str]
    secrets: list[str]
    backup_secrets: list[str]
    logins: list[str]  # by registry
    certificates: list[str]
    has_storage_key: bool


EXPOSURE = Verb("machine.exposure", MachineArguments).answering(Exposure)
