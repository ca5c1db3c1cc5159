"""A run from its beginning to its outcome: a rehearsed deployment, an update, or the drill of a backup."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from fleet.apps import failed_images
from fleet.apps.backups.catalog import IMAGE, AppBackup
from fleet.apps.records import Contents, release_key
from fleet.apps.rehearsals import updates
from fleet.apps.rehearsals.comparison import Subject
from fleet.apps.rehearsals.records import CANDIDATES, Candidate, DataHold, Outcome, Proof, Purpose, Rehearsals, Verdict
from fleet.causes import Cause, cause_of_old_message, cause_of_pull
from fleet.images import names
from fleet.notify.messages import one_line
from fleet.records import key_of
from kernel.errors import ArgosyError, Failed

from ..operator.commands.apps import AppStatus
from ..operator.verbs import app as app_verbs
from ..operator.verbs import app_backup, app_rehearsal
from ..operator.verbs.app import ReleaseRow
from ..operator.verbs.app_rehearsal import UpdatePlan, deployment_of
from . import updating
from .comparing import Comparison
from .trial import POLL_S, Trial, culprit_of, is_image_deleted, remove_clone
from .work import Ended, RunWork

#: How often a run is started, if leaders are lost or the cluster is unavailable.
ATTEMPTS_MAX = 3
#: Seconds that a scheduled run leaves a backup to start; ``daily`` and ``weekly`` both mean midnight.
BACKUP_START_S = 10.0
_VERDICTS = {
    Outcome.FAILED: Verdict.FAILED,
    Outcome.INCONCLUSIVE: Verdict.INCONCLUSIVE,
    Outcome.VERIFIED: Verdict.PASSED,
}


async def carry_out(work: RunWork) -> None:
    """Begin the active run, or take it over from an earlier leader, and record its outcome."""
    try:
        if not work.release:
            await _attempt(work)
        end = Ended(Outcome.VERIFIED, "") if work.run.purpose is Purpose.DRILL else await _follow_release(work)
    except Ended as ended:
        end = ended
    except ArgosyError as error:
        is_in_clone = work.run.purpose is Purpose.DRILL or (work.record.clone and work.run.verdict is None)
        end = Ended(Outcome.INCONCLUSIVE if is_in_clone else Outcome.HELD, str(error))
    await _finish(work, end)


async def _attempt(work: RunWork) -> None:
    run = work.run
    if run.attempts >= ATTEMPTS_MAX:
        raise Ended(Outcome.INCONCLUSIVE, f"it was interrupted {run.attempts} times, last while {run.step}")
    await work.begin_attempt(ATTEMPTS_MAX)
    if run.is_scheduled:
        await work.step("waiting for any backup that is due at the same time")
        await work.pause(BACKUP_START_S)
        await updating.await_backup(work)
    await {Purpose.DEPLOY: _deploy, Purpose.UPDATE: _update, Purpose.DRILL: _drill}[run.purpose](work)


async def _deploy(work: RunWork) -> None:
    if (item := await work.read(key_of(CANDIDATES, work.name))) is None:
        raise Failed("its files are no longer stored; deploy again")
    candidate = Candidate.load(item.value)
    try:
        await _rehearse(work, candidate)
    except Ended as end:
        if end.outcome is Outcome.FAILED and not is_image_deleted(end):
            end.rejects = await _suspects(work, candidate, culprit_of(end))
        raise
    await _release(work, candidate, (await updating.back_up(work)).id if candidate.backs_up else "")


async def _suspects(work: RunWork, candidate: Candidate, culprit: str) -> dict[str, str]:
    """The images that the failed rehearsal of a person's release counts against, each with the reason."""
    item = await work.read(release_key(work.name, work.app.current))
    live = Contents.load(item.value) if item is not None else Contents()
    images = failed_images.suspects(live.by_name(), candidate.texts, culprit)
    return dict.fromkeys(images, f"it has failed rehearsal {work.run.number}")


async def _update(work: RunWork) -> None:
    if not work.run.images:
        await updating.choose_images(work)
    planning = app_rehearsal.PLAN_UPDATE(work.name, work.run.images)
    plan = await work.do(planning, UpdatePlan)
    await updating.compare_images(work, plan.candidate)
    await updating.way_back(work, plan.local, only_checks=True)
    subjects = await updating.select_checked(work, plan.candidate)
    if work.run.held:
        planning = app_rehearsal.PLAN_UPDATE(work.name, work.run.images)
        plan = await work.do(planning, UpdatePlan)
    await _rehearse(work, plan.candidate, subjects if work.run.compares else ())
    backup = await updating.way_back(work, plan.local)
    plan = await work.do(planning, UpdatePlan)  # somebody may have stopped or scaled a service meanwhile
    await _release(work, plan.candidate, backup)


async def _rehearse(work: RunWork, candidate: Candidate, subjects: Sequence[Subject] = ()) -> None:
    """Returns only if the release passes.  ``subjects``: the services to compare."""
    trial = Trial(work)
    await trial.start_live(deployment_of(work.name, candidate) if work.run.purpose is Purpose.DEPLOY else None)
    comparison = Comparison(work, trial, subjects)
    await comparison.observe_live()
    before = await trial.test("testing the live release")
    work.run = replace(work.run, report=replace(work.run.report, seconds=0.0))
    if failure := await trial.deploy(candidate) or await comparison.check_new():
        raise failure
    after = await trial.test("testing the new release")
    services = await trial.examine()
    if failure := next((one for test, one in after.items() if test not in before), None) or await trial.settle():
        raise failure
    if failure := next(iter(after.values()), None):
        raise Ended(Outcome.INCONCLUSIVE, f"{failure.reason}, and it fails with the live release too", failure.log)
    if work.run.purpose is Purpose.UPDATE:
        updating.require_checks(work, services, subjects)
    compared = {subject.name for subject in subjects if subject.is_comparable}
    unchecked = tuple(name for name in work.run.report.unchecked if name not in compared)
    work.run = replace(work.run, report=replace(work.run.report, unchecked=unchecked))
    await work.save(replace(work.run, verdict=Verdict.PASSED, step="removing the clone"))
    await remove_clone(work)


async def _release(work: RunWork, candidate: Candidate, backup: str) -> None:
    arguments = replace(deployment_of(work.name, candidate), backed_up=backup, rehearsal=work.run.number)
    arguments = replace(arguments, maintenance=candidate.maintenance or work.run.maintenance)
    await work.do(app_verbs.DEPLOY.of(arguments), object, tries=1)
    await work.actor.events_taken()
    if not work.release:
        raise Ended(Outcome.UNCHANGED, f"{work.name} has these files already")


async def _follow_release(work: RunWork) -> Ended:
    number, token = work.release, ""
    used = {one.new: f"release {number} had it, and was rolled back or replaced" for one in work.run.images}
    await work.save(replace(work.run, release=number, step=f"deploying release {number} to production"))
    while True:
        status = await work.send(None, app_verbs.STATUS(work.name, token, POLL_S), AppStatus)
        token, release = status.token, next((one for one in status.releases if one.release == number), None)
        if release is None or (release.ended and not release.reason):
            return Ended(Outcome.LIVE, "", rejects=used)
        if release.ended:
            if status.maintenance_advice:
                work.note(*status.maintenance_advice.split(". "))  # a note is cut to one line
            work.run = replace(work.run, relapse=one_line(names.shortened(release.relapse)))
            return Ended(Outcome.ROLLED_BACK, release.reason, rejects=used if _rejects_images(release) else None)
        if canary := next((row.unit for row in status.services if row.state == "canary"), ""):
            await work.step(f"the canaries are healthy; continue with 'argosy unit rollout {canary} promote'")


def _rejects_images(release: ReleaseRow) -> bool:
    """Whether a failed release counts against its images.  Without a cause, any unit's failure does."""
    if release.cause is not None:
        return release.cause.rejects_images
    return bool(release.culprit) or cause_of_old_message(release.reason) is Cause.CANCELED


async def _drill(work: RunWork) -> None:
    await work.step("reading the repository")
    try:
        backup = updating.newest(await work.do(app_backup.BACKUPS(work.name), list[AppBackup]))
    except Failed as error:
        raise Ended(Outcome.FAILED, f"the repository cannot be read: {error}") from None
    if backup is None:
        raise Ended(Outcome.FAILED, f"the repository has no backup of {work.name} from this cluster")
    work.run = replace(work.run, backup=backup.id)
    if not backup.is_complete:
        gone = ", ".join(backup.missing).replace(IMAGE, "a pushed image")
        raise Ended(Outcome.FAILED, f"the backup is incomplete: the repository no longer has its snapshot of {gone}")
    if backup.omits_data:
        raise Ended(Outcome.FAILED, "the backup is incomplete: it leaves out data, such as paths of a machine")
    if backup.unsafe:
        work.note(f"the backup is unsafe ({backup.unsafe})")
    trial = Trial(work)
    if why := await trial.create(backup.id):
        raise Ended(Outcome.FAILED, f"the backup cannot be restored: {why}")
    await work.step("starting the backup's release in the clone")
    if failure := await trial.settle():
        if not is_image_deleted(failure):
            await Trial(work).start_live()  # the seal may be the cause
        raise failure
    failures = await trial.test("testing the restored application")
    services = await trial.examine()
    if failure := next(iter(failures.values()), None) or await trial.settle():
        raise failure
    lost = await work.do(app_rehearsal.LOST_IMAGES(trial.clone), dict[str, str])  # the machines have them cached
    deleted = [image for image, answer in lost.items() if cause_of_pull(image, answer) is Cause.IMAGE_DELETED]
    if image := next(iter(deleted or lost), ""):
        why = f"on a new machine, image {image} could not be pulled: {lost[image]}"
        raise Ended(Outcome.FAILED if deleted else Outcome.INCONCLUSIVE, why)
    if not any(one.is_checked for one in services):
        raise Ended(Outcome.INCONCLUSIVE, "it starts, but no service has a health check; add one, or give --test")


async def _finish(work: RunWork, end: Ended) -> None:
    holds = end.holds if isinstance(end, updating.Unfit) else {}
    if end.outcome is Outcome.FAILED and not is_image_deleted(end):
        end.rejects |= {one.new: f"it has failed rehearsal {work.run.number}" for one in work.run.images}
    if end.rejects and end.outcome is not Outcome.LIVE and work.run.purpose is Purpose.UPDATE:
        work.note(*map(updates.remedy, holds.values() or [None]))
    run = replace(
        work.run,
        outcome=end.outcome,
        verdict=_VERDICTS.get(end.outcome, work.run.verdict),
        reason=one_line(names.shortened(end.reason)),
        report=replace(work.run.report, log=end.log),
        ended=work.wall(),
        hold=max(holds.values(), key=lambda hold: hold is DataHold.FORMAT, default=None),
    )

    def conclude(record: Rehearsals) -> Rehearsals:
        return (
            replace(record, proof=Proof(run.backup, run.ended))
            if run.outcome is Outcome.VERIFIED
            else record.rejecting(end.rejects, holds)
        )

    schedule = work.record.schedules.get(Purpose.UPDATE)
    every = schedule.every if schedule is not None else ""
    news = updating.news_of(work.name, run, every) if updates.is_news(work.record, run) else None
    await work.save(run, conclude, news)
