"""The table of which operations may overlap (docs/decisions/command-line.md#one-table-admits-operations).

A new kind of operation needs a member of :class:`Kind` and a row in :data:`TABLE`.  If it refuses or is canceled by
anything, it also needs a function in ``argosy_core/rules/claims.py`` and a reader in
``argosy/control/changes/admission.py``.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from kernel.errors import Failed


class Kind(StrEnum):
    """A kind of operation, or a stage of one that has rules of its own.  The value is its name in the manual."""

    DEPLOYMENT = "deployment"
    MONITORED_ROLLBACK = "monitored rollback"
    FAILED_RELEASE = "failed release"
    DATA_ROLLBACK = "data rollback"
    PARTIAL_ROLLBACK = "partial data rollback"
    FAILED_MIGRATION = "failed migration"
    REMOVAL = "removal"
    REHEARSAL = "rehearsal"
    REHEARSED_RELEASE = "rehearsed release"
    DRILL = "backup verification"
    SCHEDULED_UPDATE = "scheduled update"
    SCHEDULED_DRILL = "scheduled verification"
    CLONE = "clone"
    BACKUP_CLONE = "clone of a backup"
    BACKUP = "backup"
    RESTORE = "application restore"
    TAKEOVER = "takeover"
    START = "start"
    STOP = "stop"
    RESTART = "rolling restart"
    ROLLOUT = "rollout"
    FAILED_ROLLOUT = "failed rollout"
    REPLACEMENT = "file replacement"
    VOLUME_RESTORE = "volume restore"
    VOLUME_MOVE = "volume move"
    STRANDED_RESTORE = "stranded restore"
    VOLUME_MAINTENANCE = "volume maintenance"
    DRAIN = "drain"
    REBALANCE = "rebalance"
    REBOOT = "reboot round"
    PENDING_UPDATES = "pending security updates"
    SYSTEM_UPDATE = "system update"
    STORAGE_CHANGE = "storage change"
    CERTIFICATE_ORDER = "certificate order"
    INGRESS_TEST = "ingress test"


class Decision(StrEnum):
    """What happens when an operation is requested while another one runs."""

    ALLOW = "allow"
    REFUSE = "refuse"  # the requested one
    WAIT = "wait"  # the requested one, briefly
    CANCEL = "cancel"  # the running one


class Scope(StrEnum):
    """What two operations must have in common for a rule to apply."""

    APPLICATION = "application"
    VOLUME = "volume"
    UNIT = "unit"
    CLUSTER = "cluster"


@dataclass(frozen=True, slots=True)
class Rule:
    """The decision about a pair of operations, and the reason for it."""

    decision: Decision
    reason: str
    scope: Scope = Scope.APPLICATION


@dataclass(frozen=True, slots=True)
class Row:
    """The rules that hold while an operation of one kind runs."""

    description: str  # in Markdown
    otherwise: str  # why the kinds without a rule are allowed
    rules: Mapping[Kind, Rule] = field(default_factory=dict)  # by the requested kind


@dataclass(frozen=True, slots=True)
class Request:
    """An operation that is about to begin, and what it concerns."""

    kind: Kind
    applications: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    #: the kinds of running operations that it is a step of, and so cannot conflict with
    part_of: frozenset[Kind] = frozenset()


@dataclass(frozen=True, slots=True)
class Claim:
    """A running operation, and what it concerns."""

    kind: Kind
    name: str  # such as "rehearsal 1 of shop"
    refusal: str  # the error message for a request that must wait for it
    applications: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    units: tuple[str, ...] = ()


class Conflict(Failed):
    """A running operation prevents the requested one."""

    def __init__(self, *args: object, claim: Claim | None = None) -> None:
        super().__init__(*args)
        #: The running operation, if the table has refused the request.
        self.claim = claim


class Postponed(Conflict):
    """The running operation is about to end, so the host repeats the requested one after it."""


def _refuse(reason: str, *kinds: Kind, scope: Scope = Scope.APPLICATION) -> dict[Kind, Rule]:
    return dict.fromkeys(kinds, Rule(Decision.REFUSE, reason, scope))


def _wait(reason: str, *kinds: Kind) -> dict[Kind, Rule]:
    return dict.fromkeys(kinds, Rule(Decision.WAIT, reason))


def _cancel(reason: str, *kinds: Kind, scope: Scope = Scope.APPLICATION) -> dict[Kind, Rule]:
    return dict.fromkeys(kinds, Rule(Decision.CANCEL, reason, scope))


_SCHEDULED = (Kind.SCHEDULED_UPDATE, Kind.SCHEDULED_DRILL)
_REQUESTED_RUNS = (Kind.REHEARSAL, Kind.DRILL)
_CONTROLS = (Kind.START, Kind.STOP, Kind.RESTART, Kind.RESTORE)

_DURING_RELEASE = {
    **_refuse("The data may fit neither the old release nor the new one.", Kind.CLONE, *_REQUESTED_RUNS, *_SCHEDULED),
    **_refuse("The release decides which services run.", *_CONTROLS),
}
_ONE_RELEASE = "An application has one release in progress at a time."
_ENDED_BY_REMOVAL = _cancel("The application is going away.", Kind.REMOVAL)
_ONE_RUN = "An application has one rehearsal or backup verification at a time."
_SCHEDULE_WAITS = _refuse("The schedule waits for its turn.", *_SCHEDULED)
_SCHEDULE_YIELDS = _cancel("A person's command comes first. The scheduled run is repeated after it.", *_REQUESTED_RUNS)
_OUTDATES_REHEARSAL = {
    **_cancel("The rehearsal did not start from the new release.", Kind.DEPLOYMENT),
    **_cancel(
        "The release would reach data that was never rehearsed, and a recovery must not wait.",
        Kind.DATA_ROLLBACK,
        Kind.RESTORE,
        Kind.VOLUME_RESTORE,
    ),
}
_NEEDS_SETTLED_VOLUME = _refuse(
    "The volume's data or location is about to change.", Kind.CLONE, Kind.VOLUME_MAINTENANCE, scope=Scope.VOLUME
)
_DURING_VOLUME_OPERATION = {
    **_NEEDS_SETTLED_VOLUME,
    **_refuse(
        "A volume has one operation at a time.",
        Kind.VOLUME_RESTORE,
        Kind.VOLUME_MOVE,
        Kind.DATA_ROLLBACK,
        scope=Scope.VOLUME,
    ),
}
_OWNS_UNIT = _refuse(
    "The rollout decides which file each instance runs.", Kind.RESTART, Kind.REPLACEMENT, scope=Scope.UNIT
)
_UNITS_WAIT = "Units that need the volume wait until the operation has ended."
_WORKS_IN_CLONE = "It works in a clone, so production can be operated as usual."
_IS_BRIEF = "It leaves no operation running."
_MOVES_UNITS = "Every operation must already cope with units that change machines."

#: By the kind of the running operation.
TABLE: dict[Kind, Row] = {
    Kind.DEPLOYMENT: Row(
        "`app deploy`, `app rollback`, or the release that turns a host path into a volume",
        "A backup waits for the end of the release, and the release waits for volumes. Deploying the same files again "
        "follows the running release, and `app rollback` without `--to` cancels it.",
        {
            **_DURING_RELEASE,
            **_refuse(_ONE_RELEASE, Kind.DEPLOYMENT),
            **_cancel("The release is undone together with its data.", Kind.DATA_ROLLBACK),
            **_ENDED_BY_REMOVAL,
        },
    ),
    Kind.MONITORED_ROLLBACK: Row(
        "the rest of a rollback's `monitor` time, after its command has returned",
        "Another `app rollback`, and `app stop` without a service, end the monitoring at once.",
        {
            **_wait(
                "The previous release may yet come back.", Kind.DEPLOYMENT, Kind.CLONE, *_REQUESTED_RUNS, *_CONTROLS
            ),
            **_SCHEDULE_WAITS,
            **_cancel("A recovery must not wait.", Kind.DATA_ROLLBACK),
            **_ENDED_BY_REMOVAL,
        },
    ),
    Kind.FAILED_RELEASE: Row(
        "a release that has failed or was canceled, while it is rolled back",
        "A new release takes over from the rollback, because it may be the repair.",
        {**_DURING_RELEASE, **_ENDED_BY_REMOVAL},
    ),
    Kind.DATA_ROLLBACK: Row(
        "`app rollback --data`",
        "The rules of a volume restore also apply to each of its volumes.",
        {**_DURING_RELEASE, **_refuse(_ONE_RELEASE, Kind.DEPLOYMENT, Kind.DATA_ROLLBACK), **_ENDED_BY_REMOVAL},
    ),
    Kind.PARTIAL_ROLLBACK: Row(
        "a data rollback, a restore or a takeover that has failed after replacing some of the volumes",
        "Another data rollback or an application restore repairs it.",
        _refuse(
            "The volumes do not fit each other.", Kind.DEPLOYMENT, Kind.REHEARSAL, Kind.CLONE, Kind.BACKUP, Kind.START
        ),
    ),
    Kind.FAILED_MIGRATION: Row(
        "a release that has failed in a maintenance window after it may have changed the data, until the window closes",
        "A deployment, a data rollback or a restore may be the repair. Backups go on, and are marked.",
        _refuse("New images do not repair the data. `app update` is refused too.", Kind.SCHEDULED_UPDATE),
    ),
    Kind.REMOVAL: Row(
        "`app remove`",
        "The volumes outlive the application.",
        {**_DURING_RELEASE, **_refuse("The units are being destroyed.", Kind.DEPLOYMENT, Kind.DATA_ROLLBACK)},
    ),
    Kind.REHEARSAL: Row(
        "`app deploy --rehearse` or `app update`, until the release begins",
        _WORKS_IN_CLONE,
        {**_OUTDATES_REHEARSAL, **_refuse(_ONE_RUN, *_REQUESTED_RUNS), **_SCHEDULE_WAITS, **_ENDED_BY_REMOVAL},
    ),
    Kind.REHEARSED_RELEASE: Row(
        "a rehearsal whose release has begun in production",
        "The rules of a deployment apply to its release.",
        {**_refuse(_ONE_RUN, *_REQUESTED_RUNS), **_SCHEDULE_WAITS},
    ),
    Kind.DRILL: Row(
        "`app backup --verify now`",
        "It tests a backup, which changes in production do not affect.",
        {**_refuse(_ONE_RUN, *_REQUESTED_RUNS), **_SCHEDULE_WAITS, **_ENDED_BY_REMOVAL},
    ),
    Kind.SCHEDULED_UPDATE: Row(
        "a run of `app update --every`, until the release begins",
        _WORKS_IN_CLONE,
        {**_OUTDATES_REHEARSAL, **_SCHEDULE_YIELDS, **_SCHEDULE_WAITS, **_ENDED_BY_REMOVAL},
    ),
    Kind.SCHEDULED_DRILL: Row(
        "a run of `app backup --verify` on a schedule",
        "It tests a backup, which changes in production do not affect.",
        {**_SCHEDULE_YIELDS, **_SCHEDULE_WAITS, **_ENDED_BY_REMOVAL},
    ),
    Kind.CLONE: Row(
        "`app clone`, while the data is copied",
        "A clone never holds up production. The copy fails if a release or a volume operation gets in its way.",
    ),
    Kind.BACKUP_CLONE: Row("`app clone --from-backup`, while the data is copied", "It reads only the repository."),
    Kind.BACKUP: Row("`app backup`", "A backup never holds up production."),
    Kind.RESTORE: Row(
        "`app restore`",
        "The rules of a volume restore also apply to each volume, from the time that its download begins.",
        {
            **_refuse(
                "The restore decides which release and which services run.",
                Kind.DEPLOYMENT,
                Kind.DATA_ROLLBACK,
                Kind.RESTORE,
                Kind.REMOVAL,
                Kind.START,
                Kind.STOP,
            ),
            **_refuse("Some volumes may be restored already, and others not.", Kind.REHEARSAL, Kind.CLONE, Kind.BACKUP),
        },
    ),
    Kind.TAKEOVER: Row(
        "`cluster takeover`, while it restores and starts an application",
        "A scheduled backup waits for it. Once it has given an application up, any command may repair that.",
        {
            **_refuse(
                "The takeover decides which data the application has, and which services run.",
                Kind.DEPLOYMENT,
                Kind.DATA_ROLLBACK,
                Kind.RESTORE,
                Kind.REMOVAL,
                Kind.START,
                Kind.STOP,
                Kind.RESTART,
            ),
            **_refuse("The data is not complete yet.", Kind.CLONE, Kind.BACKUP, *_REQUESTED_RUNS, *_SCHEDULED),
        },
    ),
    Kind.START: Row("`app start`, `app scale` or `app run`", _IS_BRIEF),
    Kind.STOP: Row("`app stop`", _IS_BRIEF),
    Kind.RESTART: Row(
        "`app restart` or `unit restart --rolling`; only the first counts as an operation on the application",
        "It changes no file and no data. A second restart adds its units to the first.",
    ),
    Kind.ROLLOUT: Row(
        "`unit update` or `unit rollback`",
        "Another update takes over from the running one.",
        {
            **_OWNS_UNIT,
            **_refuse(
                "The release would have no known file to return to.",
                Kind.DEPLOYMENT,
                Kind.DATA_ROLLBACK,
                Kind.REHEARSAL,
                scope=Scope.UNIT,
            ),
        },
    ),
    Kind.FAILED_ROLLOUT: Row(
        "a rollout that has failed or was canceled, while it is rolled back",
        "An update or a release takes over from the rollback, because it may be the repair.",
        _OWNS_UNIT,
    ),
    Kind.REPLACEMENT: Row("`unit submit --replace`", _IS_BRIEF),
    Kind.VOLUME_RESTORE: Row("`volume restore`", _UNITS_WAIT, _DURING_VOLUME_OPERATION),
    Kind.VOLUME_MOVE: Row(
        "`volume move`, `volume replicate`, `volume localize` or an import", _UNITS_WAIT, _DURING_VOLUME_OPERATION
    ),
    Kind.STRANDED_RESTORE: Row(
        "the restore of a local volume whose machine was lost while the data was being replaced",
        "A restore on another machine is the way out.",
        _NEEDS_SETTLED_VOLUME,
    ),
    Kind.VOLUME_MAINTENANCE: Row("repairing, forgetting or deleting a volume, or deleting a snapshot", _IS_BRIEF),
    Kind.DRAIN: Row("`machine drain` or `machine retire`", _MOVES_UNITS),
    Kind.REBALANCE: Row("`cluster rebalance --apply`", _MOVES_UNITS),
    Kind.REBOOT: Row(
        "`machine reboot`, or a round of security updates that has begun or halted",
        _MOVES_UNITS,
        _refuse("A cluster has one round at a time.", Kind.REBOOT, scope=Scope.CLUSTER),
    ),
    Kind.PENDING_UPDATES: Row(
        "a round of security updates, while no machine has its turn",
        _MOVES_UNITS,
        _cancel("A person's command comes first.", Kind.REBOOT, scope=Scope.CLUSTER),
    ),
    Kind.SYSTEM_UPDATE: Row("a machine's update to a new system image", "The reboot lock makes machines take turns."),
    Kind.STORAGE_CHANGE: Row(
        "the creation or removal of storage servers", "Commands that need the storage check its state themselves."
    ),
    Kind.CERTIFICATE_ORDER: Row("the order of a certificate from an ACME server", "It changes no unit and no volume."),
    Kind.INGRESS_TEST: Row(
        "`ingress test`",
        "It changes no unit and no volume, and the address leaves a machine that is drained or lost. A second test is "
        "refused, and a change of the floating address's settings ends the test.",
    ),
}


def rule_for(running: Kind, requested: Kind) -> Rule:
    """Look up the rule for a pair of operations."""
    row = TABLE[running]
    return row.rules.get(requested) or Rule(Decision.ALLOW, row.otherwise)


def relevant_kinds(request: Request) -> set[Kind]:
    """Return the kinds of running operations that a request may be refused by, or may cancel."""
    return {kind for kind, row in TABLE.items() if request.kind in row.rules} - request.part_of


def decide(running: Iterable[Claim], request: Request) -> list[Claim]:
    """Return the running operations that a request cancels, or raise :class:`Conflict` if it cannot begin now."""
    canceled = []
    for claim in running:
        rule = rule_for(claim.kind, request.kind)
        if claim.kind in request.part_of or not _overlaps(claim, request, rule.scope):
            continue
        if rule.decision is Decision.REFUSE:
            raise Conflict(claim.refusal, claim=claim)
        if rule.decision is Decision.WAIT:
            raise Postponed(claim.refusal, claim=claim)
        if rule.decision is Decision.CANCEL:
            canceled.append(claim)
    return canceled


def _overlaps(claim: Claim, request: Request, scope: Scope) -> bool:
    match scope:
        case Scope.APPLICATION:
            return not set(claim.applications).isdisjoint(request.applications)
        case Scope.VOLUME:
            return not set(claim.volumes).isdisjoint(request.volumes)
        case Scope.UNIT:
            return not set(claim.units).isdisjoint(request.units)
        case Scope.CLUSTER:
            return True
