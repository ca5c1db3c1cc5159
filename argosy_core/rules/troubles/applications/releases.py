"""Releases of applications, and updates of units, that have failed."""

from __future__ import annotations

from msgspec.structs import replace

from ...apps import maintenance, way_back
from ...apps.data import partial_restores
from ...apps.records import ROLLBACK_RISK, AppRecord, Release
from ...causes import Cause
from ...records import RolloutPhase, RolloutRecord
from ...records.rollouts import failure_in
from ..discretion import failure_in_words
from ..trouble import Kind, Severity, Subject, Trouble, argosy, deploy_again, id_of
from .maintenance import left_open

#: Seconds for which a failure counts after it was undone: its author may have given the change up.
UNDONE_S = 86400.0
#: Seconds after a rollback in which a failure of the live release is put down to the release that was undone.
_RELAPSE_S = 600.0


def of_app(name: str, record: AppRecord, now: float) -> tuple[Trouble, float | None] | None:
    """The last failure unless a later release has succeeded, and when it stops counting by itself."""
    if record.half_restored is not None:
        return _half_restored(name, record), None
    if record.deployment is not None and record.deployment.overdue:
        return _overdue(name, record.releases[-1], record.deployment.overdue[0]), None
    if record.window is not None and maintenance.is_left_open(record):
        return left_open(name, record, record.window, now), None
    newest = record.releases[-1]
    if not newest.failure and (newest.relapse or (newest.retried and not newest.ended)):
        return _without_way_back(name, record, now), None
    settled = [
        one for one in record.releases if one.is_given_up or (not one.is_canceled and (one.failure or one.ended))
    ]
    if not settled or not (last := settled[-1]).failure or last.is_given_up:
        return None
    until = last.ended + UNDONE_S if last.ended and record.current and not last.relapse else None
    if until is not None and now >= until:
        return None
    outcome = f"release {record.current} is live" if record.current else "no release is live"
    trouble = Trouble(
        id=id_of(Kind.RELEASE_FAILED, name, str(last.number)),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.WARNING if record.current else Severity.CRITICAL,
        subject=Subject.APP,
        name=name,
        app=name,
        unit=last.culprit,
        summary=last.with_commit(
            f"release {last.number} of {name} has failed; {outcome if last.ended else 'it is rolling back'}"
        ),
        reason=last.failure,
        alert_reason=failure_in_words(last.cause, last.culprit),
        since=last.ended or None,
        remedy="Fix the cause or revert the change, and deploy again",
        fix=deploy_again(name),
        details=argosy("app", "status", name),
    )
    return trouble, until


def _overdue(name: str, release: Release, part: str) -> Trouble:
    return Trouble(
        id=id_of(Kind.RELEASE_FAILED, name, str(release.number), "overdue"),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.WARNING,
        subject=Subject.APP,
        name=name,
        app=name,
        summary=release.with_commit(
            f"release {release.number} of {name} has passed its deadline, and waits for {part}"
        ),
        reason="its start is still at work, and may be changing data",
        remedy=f"Let it finish if its log shows progress. {ROLLBACK_RISK}",
        fix=argosy("app", "rollback", name),
        details=argosy("app", "logs", name),
    )


def _without_way_back(name: str, record: AppRecord, now: float) -> Trouble:
    """The trouble of a release that is not rolled back although it fails, or that is on its way forward."""
    release = record.releases[-1]
    remedy, fix = way_back.advice(name, record, now)
    state = "is live, but does not work" if release.ended else "is put back, because the old version does not come back"
    return Trouble(
        id=id_of(Kind.RELEASE_FAILED, name, str(release.number), "kept"),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.CRITICAL,
        subject=Subject.APP,
        name=name,
        app=name,
        summary=release.with_commit(f"release {release.number} of {name} {state}"),
        reason=release.relapse or "; ".join(release.detour or ()),
        alert_reason="no version of the application is known to work with its data",
        since=release.ended or None,
        remedy=remedy,
        fix=fix,
        details=argosy("app", "status", name),
    )


def _half_restored(name: str, record: AppRecord) -> Trouble:
    trouble = Trouble(
        id=id_of(Kind.RELEASE_FAILED, name, "half-restored"),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.CRITICAL,
        subject=Subject.APP,
        name=name,
        app=name,
        summary=f"{name} is stopped, because a rollback has restored only some of its volumes",
        reason=next((release.failure for release in reversed(record.releases) if release.failure), ""),
        alert_reason="the restore of a volume has failed, so the volumes do not fit each other",
        remedy="Fix the cause, and run the rollback again",
        fix=way_back.command(name, before=record.releases[-1].undoes),
        details=argosy("app", "releases", name),
    )
    if partial_restores.follows_failed_rollback(record):
        return trouble
    return replace(
        trouble,
        summary=f"{name} is stopped, because a restore has replaced only some of its volumes",
        reason=trouble.alert_reason,
        remedy="Fix the cause, and restore the same backup again",
        fix=argosy("app", "restore", name),
        details=argosy("volume", "list"),
    )


def with_relapse(trouble: Trouble, record: AppRecord, failing: str, now: float) -> Trouble | None:
    """The trouble of :func:`of_app`, given how a service of the live release is ``failing`` now, if one is."""
    last = record.releases[-1]
    if not last.failure or not last.ended or not record.current or record.half_restored is not None:
        return trouble
    if maintenance.is_left_open(record):
        return trouble
    if not failing or not (last.relapse or now < last.ended + _RELAPSE_S):
        return trouble if now < last.ended + UNDONE_S else None
    remedy, fix = way_back.advice(trouble.app, record, now)
    return replace(
        trouble,
        id=id_of(Kind.RELEASE_FAILED, trouble.app, str(last.number), "relapse"),  # so that it is notified, too
        severity=Severity.CRITICAL,
        summary=last.with_commit(
            f"release {last.number} of {trouble.app} has failed, and the old release {record.current} fails too"
        ),
        reason=f"{failing}; release {last.number}: {last.failure}",
        remedy=remedy,
        fix=fix,
    )


def of_rollout(unit: str, record: RolloutRecord, now: float) -> tuple[Trouble, float | None] | None:
    """As :func:`of_app`, for the last update of a unit that belongs to no application."""
    is_paused = record.phase is RolloutPhase.PAUSED
    if not is_paused and record.phase not in (RolloutPhase.ROLLING_BACK, RolloutPhase.ROLLED_BACK, RolloutPhase.FAILED):
        return None
    reason = record.reason if is_paused or record.phase.is_over else record.cause
    until = record.ended + UNDONE_S if record.ended else None
    is_canceled = (
        not is_paused and record.phase is not RolloutPhase.FAILED and failure_in(record).cause is Cause.CANCELED
    )
    if is_canceled or record.is_given_up or (until is not None and now >= until):
        return None
    remedy = "Fix the cause or revert the change, and update the unit again"
    fix = deploy_again("")
    if is_paused:
        remedy = "Fix the cause and resume the rollout, or roll it back"
        fix = argosy("unit", "rollback", unit)
    trouble = Trouble(
        id=id_of(Kind.RELEASE_FAILED, unit, f"{record.began:.0f}"),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.CRITICAL if record.phase is RolloutPhase.FAILED else Severity.WARNING,
        subject=Subject.UNIT,
        name=unit,
        unit=unit,
        summary=f"the update of {unit} has failed",
        reason=reason,
        alert_reason=failure_in_words(failure_in(record).cause, unit),
        since=record.ended or None,
        remedy=remedy,
        fix=fix,
        details=argosy("unit", "rollout", unit, "status"),
    )
    return trouble, until
