"""A trouble: something that is wrong now, with its reason and its remedy."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
lazy import shlex

from msgspec import Struct

#: Characters of a summary or reason; the rest is cut.
TEXT_CHARS_MAX = 500


class Kind(StrEnum):
    """What is wrong.  Causes come before their effects, and listings keep this order.  See ``kinds.py``."""

    NO_QUORUM = "no-quorum"
    MACHINE_LOST = "machine-lost"
    DISK_FULL = "disk-full"
    DISK_LOW = "disk-low"  # nearly full
    MEMORY_LOW = "memory-low"
    STORE_FULL = "store-full"  # or nearly
    MACHINE_PROBLEM = "machine-problem"  # any other that a host reports of itself
    STORAGE = "storage"  # the replicated one lacks copies or room
    VOLUME_FULL = "volume-full"  # a replicated one, or nearly
    RELEASE_FAILED = "release-failed"  # of an application, or the update of a unit
    RESTART_LOOP = "restart-loop"
    UNIT_FAILED = "unit-failed"
    UNIT_UNPLACED = "unit-unplaced"
    UNIT_UNHEALTHY = "unit-unhealthy"
    ROUTE_DOWN = "route-down"
    SECRET_MISSING = "secret-missing"  # noqa: S105 - not a password
    VOLUME_LEFT = "volume-left"  # on a lost machine, by a unit that has started empty on another
    LATE_WRITES = "late-writes"  # by a machine that a recovery has left behind
    BACKUP_FAILED = "backup-failed"
    BACKUP_OVERDUE = "backup-overdue"
    CERTIFICATE = "certificate"  # of a host or of the ingress: it cannot be renewed, or has expired
    LOCK_OVERDUE = "lock-overdue"
    REBOOTS_HALTED = "reboots-halted"  # or security updates
    ROLLOUT_HALTED = "rollout-halted"  # of a system release
    UPDATES_FAILING = "updates-failing"
    UPDATES_OVERDUE = "updates-overdue"
    HEARTBEAT = "heartbeat"


class Severity(StrEnum):
    """How urgent a trouble is."""

    CRITICAL = "critical"  # something does not work
    WARNING = "warning"  # something will stop working, or was not done


class Subject(StrEnum):
    """What has a trouble."""

    CLUSTER = "cluster"
    MACHINE = "machine"
    APP = "app"
    UNIT = "unit"  # a template stands for its instances
    VOLUME = "volume"
    ROUTE = "route"
    CERTIFICATE = "certificate"
    LOCK = "lock"


class Trouble(Struct, frozen=True, kw_only=True):
    """Every text may contain what users, units and agents have written."""

    id: str  # the same on every host, for as long as the trouble lasts; any other field may change meanwhile
    kind: Kind
    severity: Severity
    subject: Subject
    name: str  # of the subject
    app: str = ""
    unit: str = ""  # the unit to look at: one of the affected instances, or the one that has failed a release
    machine: str = ""  # the name of its machine
    count: int = 1  # affected instances, or machines of a global unit
    summary: str
    reason: str
    since: float | None = None  # seconds since 1970; None: not known
    remedy: str  # a sentence that introduces ``fix``
    fix: str  # a command; words in capitals are for the operator to fill in
    fix_on: str = ""  # the machine on which root runs it; empty: wherever the command line works
    details: str = ""  # a command that shows more
    is_planned: bool = False  # it is the expected result of what a person has asked for, so it raises no alarm
    alert_reason: str = ""  # replaces ``reason`` in notifications, if that may quote an application's output
    sites: tuple[str, ...] = ()  # the first routes of its application, if it may affect them
    excused_until: float | None = None  # when planned work stops explaining it; see ``excuses.py``


class Incident(Struct, frozen=True, kw_only=True):
    """The common cause of several problems, which are shown below it.  The texts are as in :class:`Trouble`."""

    id: str
    summary: str
    reason: str
    remedy: str
    fix: str
    details: str = ""
    consequences: tuple[str, ...] = ()  # the ids of the troubles and findings that it explains, if they occur


class Troubles(Struct, frozen=True):
    """The current troubles, the critical ones first."""

    troubles: list[Trouble]
    #: by kind: how many more there are
    omitted: dict[Kind, int] = {}
    #: by kind: why the list may be wrong or incomplete
    unchecked: dict[Kind, str] = {}
    incidents: list[Incident] = []

    def is_complete(self, kind: Kind) -> bool:
        """Whether a trouble of this kind that is not listed has ended."""
        return kind not in self.omitted and kind not in self.unchecked


def by_consequence(incidents: Sequence[Incident]) -> dict[str, Incident]:
    """Return the first incident that explains each id."""
    return {consequence: incident for incident in reversed(incidents) for consequence in incident.consequences}


def id_of(kind: Kind, *names: str) -> str:
    """The id of a trouble."""
    return "/".join((kind, *names))


def argosy(*words: str) -> str:
    """A command line, quoted for a shell."""
    return shlex.join(("argosy", *words))


def deploy_again(app: str) -> str:
    """The command that gives a unit a corrected file; ``app``: its application, if it has one."""
    return argosy("app", "deploy", "PATH", "--name", app) if app else argosy("unit", "update", "FILE")


def urgency(trouble: Trouble) -> tuple[bool, int, str]:
    """The key by which troubles are sorted."""
    return trouble.severity is not Severity.CRITICAL, _RANKS[trouble.kind], trouble.id


_RANKS = {kind: rank for rank, kind in enumerate(Kind)}
