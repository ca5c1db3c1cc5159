"""Describes the records of running operations in the terms of the table in ``argosy_core/rules/conflicts.py``."""

from __future__ import annotations

from .apps import way_back
from .apps.data import partial_restores
from .apps.data_jobs import restore_unit
from .apps.records import ROLLBACK_RISK, AppRecord, Phase
from .apps.rehearsals.records import Purpose, Run
from .conflicts import Claim, Kind
from .records import RolloutPhase, RolloutRecord, VolumeOperation
from .volumes import operations as volumes

#: The most machines or volumes that a refusal names.
_NAMED_MAX = 5


def of_release(name: str, app: AppRecord) -> Claim | None:
    """Describe an application's release or removal."""
    if app.deployment is None and app.monitoring is not None:
        refusal = (
            f"release {app.current} of {name} is still being monitored, and nothing was changed. Try again, or return "
            f"to release {app.monitoring.former} with 'argosy app rollback {name} --to {app.monitoring.former}'"
        )
        return Claim(Kind.MONITORED_ROLLBACK, f"the monitoring of release {app.current} of {name}", refusal, (name,))
    if app.deployment is None:
        return None
    if app.deployment.phase is Phase.REMOVING:
        refusal = f"{name} is being removed; try again when 'argosy app list' no longer shows it"
        return Claim(Kind.REMOVAL, f"the removal of {name}", refusal, (name,))
    newest = app.releases[-1]
    release = f"release {newest.number} of {name}"
    watch = f"'argosy app status {name}' shows the progress"
    if newest.failure:
        kind = Kind.FAILED_RELEASE
        refusal = f"{release} is being rolled back; {watch}"
    elif newest.undoes:
        kind = Kind.DATA_ROLLBACK
        refusal = f"{name} is being rolled back with its data; {watch}"
    else:
        kind = Kind.DEPLOYMENT
        refusal = f"{release} is being deployed; wait for it, or cancel it with 'argosy app rollback {name} --no-block'"
        refusal += f". {ROLLBACK_RISK}"
    return Claim(kind, release, refusal, (name,))


def of_partial_rollback(name: str, app: AppRecord) -> Claim | None:
    """Describe a data rollback or a restore that has replaced only some of an application's volumes."""
    if app.half_restored is None:
        return None
    if not partial_restores.follows_failed_rollback(app):
        refusal = (
            f"a restore has ended halfway, so the volumes of {name} do not fit each other. Repeat "
            f"'argosy app restore {name}'. To use them as they are, run 'argosy app remove {name}', which keeps "
            "them, and deploy again"
        )
        return Claim(Kind.PARTIAL_ROLLBACK, f"the partial restore of {name}", refusal, (name,))
    restored = ", ".join(list(app.half_restored.copies)[:_NAMED_MAX])
    repeat = way_back.command(name, before=app.releases[-1].undoes)
    refusal = (
        f"a rollback has restored only {restored}, so the volumes of {name} do not fit each other. Repeat "
        f"'{repeat}', with --leave VOLUME if one is to stay as it is, or run "
        f"'argosy app restore {name}'"
    )
    return Claim(Kind.PARTIAL_ROLLBACK, f"the data rollback of {name}", refusal, (name,))


def of_failed_migration(name: str, app: AppRecord) -> Claim | None:
    """Describe a failed migration whose maintenance window is still open."""
    if not app.failed_migration:
        return None
    migration = f"the failed migration of release {app.failed_migration}"
    refusal = f"updates wait while {name} is in maintenance after {migration}; 'argosy app status {name}' has advice"
    return Claim(Kind.FAILED_MIGRATION, migration, refusal, (name,))


def of_restore(name: str) -> Claim:
    """Describe the restore of an application."""
    unit = restore_unit(name)
    refusal = (
        f"{name} is being restored: 'argosy unit logs {unit}' shows the progress, "
        f"and 'argosy unit stop {unit}' cancels it"
    )
    return Claim(Kind.RESTORE, f"the restore of {name}", refusal, (name,))


def kind_of_run(purpose: Purpose, is_scheduled: bool) -> Kind:
    """Return the kind of a rehearsal or drill that has not begun a release."""
    if purpose is Purpose.DRILL:
        return Kind.SCHEDULED_DRILL if is_scheduled else Kind.DRILL
    return Kind.SCHEDULED_UPDATE if is_scheduled else Kind.REHEARSAL


def of_run(name: str, run: Run, app: AppRecord) -> Claim:
    """Describe an application's active rehearsal or drill."""
    rehearsal = f"rehearsal {run.number} of {name}"
    if any(release.rehearsal == run.number for release in app.releases):
        kind = Kind.REHEARSED_RELEASE
        cancel = f"argosy app rollback {name}"
    else:
        kind = kind_of_run(run.purpose, run.is_scheduled)
        cancel = f"argosy app rehearsals {name} --cancel"
    return Claim(kind, rehearsal, f"{rehearsal} is under way; wait for it, or end it with '{cancel}'", (name,))


def of_rollout(unit: str, rollout: RolloutRecord) -> Claim | None:
    """Describe a unit's rollout."""
    if rollout.phase.is_over:
        return None
    kind = Kind.FAILED_ROLLOUT if rollout.phase is RolloutPhase.ROLLING_BACK else Kind.ROLLOUT
    refusal = (
        f"{unit} is being rolled out ({rollout.phase}); 'argosy unit rollout {unit}' shows the progress, "
        "'argosy unit update' gives it another file, and 'argosy unit rollback' ends it"
    )
    return Claim(kind, f"the rollout of {unit}", refusal, units=(unit,))


def kind_of_volume_operation(operation: VolumeOperation) -> Kind:
    """Return whether an operation replaces a volume's data, or only brings data to another place."""
    return Kind.VOLUME_RESTORE if volumes.title(operation) == "restore" else Kind.VOLUME_MOVE


def is_stranded(operation: VolumeOperation, is_target_alive: bool) -> bool:
    """Return whether an operation can neither go on nor be canceled, because the volume's machine is lost."""
    is_local_in_place = not operation.stored and volumes.is_in_place(operation)
    return is_local_in_place and not volumes.may_cancel(operation) and not is_target_alive


def of_volume(operation: VolumeOperation, is_target_alive: bool = True) -> Claim:
    """Describe an unfinished operation on a volume."""
    volume = operation.volume
    kind = Kind.STRANDED_RESTORE if is_stranded(operation, is_target_alive) else kind_of_volume_operation(operation)
    remedy = f"'argosy volume cancel {volume}' ends it" if volumes.may_cancel(operation) else "wait for it"
    refusal = f"volume {volume} is busy ({volumes.summary(operation)}); {remedy}"
    return Claim(kind, f"the {volumes.title(operation)} of {volume}", refusal, volumes=operation.volumes)
