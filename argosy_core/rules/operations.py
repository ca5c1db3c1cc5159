"""One view of the long operations, for commands, the console and events.

Each kind keeps its own record.  A new kind needs a function that describes that record, a row in :data:`SOURCES`,
and one in the table of ``argosy_core/rules/conflicts.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from shlex import quote

from . import records
from .apps.clones.records import CLONES, ClonePhase, CloneRecord
from .apps.records import APPS, AppRecord, Phase
from .apps.rehearsals.records import REHEARSALS, Purpose, Rehearsals
from .deploy.restart import RESTARTS, RestartRecord
from .ingress.certificates import records as certificates
from .operation_row import Operation
from .records import Orders, RebalancePlan, Record, RolloutPhase, RolloutRecord, UpdateStatus, VolumeOperation
from .records.updates import State
from .retirement import records as retirement
from .standby.takeover import TAKEOVER, Stage, Takeover
from .steering.records import TOUR, Tour
from .storage import cluster as storage
from .storage.membership import CREATE_S
from .updates import rounds
from .volumes import operations as volumes
from .wording import first_of


def of_release(app: str, record: AppRecord) -> Operation | None:
    """The deployment or removal of an application."""
    if record.deployment is None:
        return None
    phase = record.deployment.phase
    release = record.releases[-1]
    if phase is Phase.REMOVING:
        return Operation("release", app, phase.value, application=app)
    cancel = f"argosy app rollback {quote(app)}" if phase in (Phase.FETCHING, Phase.ROLLING) else ""
    shown = RolloutPhase.ROLLING_BACK if phase is Phase.RETURNING else phase
    progress = f"release {release.number}"
    return Operation(
        kind="release",
        subject=app,
        phase=shown.value,
        reason=release.failure,
        deadline=None,
        cancel=cancel,
        progress=progress,
        application=app,
    )


def of_rehearsal(app: str, record: Rehearsals) -> Operation | None:
    """Describe the newest rehearsal or backup verification of an application."""
    if not record.runs:
        return None
    run = record.runs[-1]
    kind = "verification" if run.purpose is Purpose.DRILL else "rehearsal"
    if run.outcome is not None:  # its reason may quote the application's output
        return Operation(kind, app, run.outcome.value, is_over=True, application=app)
    return Operation(
        kind=kind,
        subject=app,
        phase="deploying" if run.release else "running",
        reason=run.restarts[-1] if run.restarts else "",
        cancel=f"argosy app rollback {quote(app)}" if run.release else f"argosy app rehearsals {quote(app)} --cancel",
        progress=run.step,
        application=app,
        attempt=len(run.restarts) + 1,
    )


def of_clone(name: str, clone: CloneRecord) -> Operation | None:
    """Describe the copy that makes a clone.  Its releases and its removal are those of any application."""
    if clone.phase is not ClonePhase.COPYING:
        return None
    return Operation(
        kind="clone",
        subject=name,
        phase=clone.phase.value,
        deadline=clone.expires,
        cancel=f"argosy app remove {quote(name)}",
        progress=f"from backup {clone.backup[:8]} of {clone.source}" if clone.backup else f"from {clone.source}",
        application=clone.source,
        volumes=tuple(sorted(filter(None, clone.volumes.values()))),
    )


def of_rollout(unit: str, record: RolloutRecord) -> Operation:
    """A rollout; its deadline is that of the first changed target that has yet to become healthy."""
    phase = record.phase
    deadline = None
    if phase in (RolloutPhase.CANARY, RolloutPhase.ROLLING):
        starting = record.changed.keys() - {*record.healthy, *record.failed}
        deadline = min((record.changed[target] + record.policy.deadline for target in starting), default=None)
    cancel = "" if phase.is_over or phase is RolloutPhase.ROLLING_BACK else f"argosy unit rollback {quote(unit)}"
    return Operation(
        kind="rollout",
        subject=unit,
        phase=phase.value,
        reason=record.reason,
        deadline=deadline,
        cancel=cancel,
        is_over=phase.is_over,
    )


def of_restart(unit: str, record: RestartRecord) -> Operation:
    """A rolling restart."""
    phase = "failed" if record.failure else "rolling"
    left = f"{len(record.units)} left"
    return Operation("restart", unit, phase, record.failure, progress=left, is_over=bool(record.failure))


def of_volume(_: str, record: VolumeOperation) -> Operation:
    """An operation on a volume."""
    cancel = f"argosy volume cancel {quote(record.volume)}" if volumes.may_cancel(record) else ""
    phase = record.phase
    deadline = volumes.deadline(record)
    progress = volumes.summary(record)
    return Operation(
        kind="volume",
        subject=record.volume,
        phase=phase.value,
        reason=record.reason,
        deadline=deadline,
        cancel=cancel,
        progress=progress,
        is_over=phase.is_over,
        application=record.application,
        volumes=record.volumes,
    )


def of_drain(machine: str, orders: Orders) -> Operation | None:
    """The order to drain a machine, which stays when the machine is empty."""
    if (drain := orders.drain) is None:
        return None
    cancel = "" if drain.by else f"argosy machine undrain {quote(machine)}"
    detail = "; ".join(filter(None, (drain.reason, drain.images.summary if drain.images is not None else "")))
    return Operation("drain", machine, "draining", detail, None if drain.is_paused else drain.deadline, cancel)


def of_retirement(_: str, record: retirement.Retirement) -> Operation:
    """Describe the retirement of a machine."""
    phase = record.phase
    if phase.is_over:
        return Operation("retirement", record.name, phase.value, record.activity, is_over=True)
    cancel = "" if phase is retirement.Phase.REMOVAL else f"argosy machine undrain {quote(record.name)}"
    return Operation("retirement", record.name, phase.value, cancel=cancel, progress=record.activity)


def of_rebalance(_: str, plan: RebalancePlan) -> Operation:
    """The moves that even out the machines."""
    return Operation("rebalance", "cluster", "moving", progress=f"{len(plan.moves)} left")


def of_certificate(host: str, order: certificates.OrderRecord) -> Operation:
    """The attempts to get a certificate from an ACME server."""
    return Operation("certificate-order", host, "ordering" if order.url else "waiting", order.problem or order.doubt)


def of_update(_: str, status: UpdateStatus) -> Operation | None:
    """The system update of a machine."""
    if status.state in (State.IDLE, State.REFUSED, State.HALTED):
        return None
    is_too_late = status.state in (State.REBOOTING, State.TRIAL, State.SETTLING)
    command = f"halt --channel {quote(status.channel)}"
    if status.is_rollback:
        command = f"rollback --cancel {quote(status.name)}"
    cancel = "" if is_too_late else f"argosy release {command}"
    return Operation("update", status.name, status.state, status.reason, cancel=cancel)


def of_reboots(_: str, current: rounds.RebootRound) -> Operation:
    """A round of reboots or security updates."""
    cancel = rounds.CANCEL if current.left else ""
    left = f"{len(current.left)} left"
    reason = current.failure or current.subject
    return Operation(
        kind="reboot",
        subject="cluster",
        phase=current.state,
        reason=reason,
        deadline=None,
        cancel=cancel,
        progress=left,
        is_over=not current.left,
    )


def of_storage(_: str, cluster: storage.StorageCluster) -> Operation | None:
    """The creation or removal of the storage's servers."""
    if not (changing := [one for one in cluster.members if one.phase is not storage.Phase.READY]):
        return None
    phase = changing[0].phase
    names = ", ".join(one.name for one in changing)
    if phase is storage.Phase.REMOVING:
        return Operation("storage", "cluster", phase.value, cluster.failure, progress=names)
    cancel = "argosy storage disable" + (f" --machine {quote(changing[0].name)}" if cluster.is_ready else "")
    return Operation(
        kind="storage",
        subject="cluster",
        phase=phase.value,
        reason="",
        deadline=cluster.since + CREATE_S,
        cancel=cancel,
        progress=names,
    )


def of_tour(_: str, tour: Tour) -> Operation:
    """Describe a test of the floating address.  It ends by itself when its command does."""
    return Operation("ingress-test", "cluster", "testing" if tour.machine else "returning")


def of_takeover(_: str, takeover: Takeover) -> Operation:
    """Describe a standby's takeover."""
    stages = [group.stage for group in takeover.groups]
    phase = next((stage for stage in (Stage.RESTORING, Stage.STARTING, Stage.FAILED) if stage in stages), Stage.DONE)
    left = [group.name for group in takeover.groups if group.stage in (Stage.FAILED, Stage.STOPPED)]
    return Operation(
        kind="takeover",
        subject=takeover.first,
        phase=phase.value,
        reason=f"not running: {first_of(left, 5)}" if left else "",
        progress=f"{stages.count(Stage.DONE)} of {len(stages)} done",
        is_over=phase.is_over,
    )


#: Describes a stored value, given the name in its key; None if it stands for no operation.
Source = Callable[[str, bytes], Operation | None]


def _source[R: Record](record: type[R], describe: Callable[[str, R], Operation | None]) -> Source:
    return lambda name, value: describe(name, record.load(value))


#: By the prefix of the records, in the order of listings.
SOURCES: dict[bytes, Source] = {
    TAKEOVER: _source(Takeover, of_takeover),
    APPS: _source(AppRecord, of_release),
    REHEARSALS: _source(Rehearsals, of_rehearsal),
    CLONES: _source(CloneRecord, of_clone),
    records.ROLLOUTS: _source(RolloutRecord, of_rollout),
    RESTARTS: _source(RestartRecord, of_restart),
    records.VOLUME_OPERATIONS: _source(VolumeOperation, of_volume),
    storage.CLUSTER: _source(storage.StorageCluster, of_storage),
    records.ORDERS: _source(Orders, of_drain),
    retirement.RETIREMENT: _source(retirement.Retirement, of_retirement),
    records.REBALANCE: _source(RebalancePlan, of_rebalance),
    certificates.ORDERS: _source(certificates.OrderRecord, of_certificate),
    records.UPDATES: _source(UpdateStatus, of_update),
    rounds.ROUND: _source(rounds.RebootRound, of_reboots),
    TOUR: _source(Tour, of_tour),
}
