"""The course of a run, from its first step to its recorded outcome.

A run has one of three purposes: to rehearse a deployment, to rehearse and apply an image update, or to verify a backup,
which the code calls a *drill*. The first two deploy to production if the rehearsal passes. A step ends the run early by
raising :class:`Ended`.

The unit files are stored once and deployed twice, so a tag that moves meanwhile cannot reach production. The
transaction that begins the release checks the run, so a canceled run deploys nothing, and a new leader cannot deploy
twice. A new leader makes a new clone, because it cannot know what an interrupted test has done.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import rehearsal
from actors.operator.verbs.apps.app import AppStatus, ReleaseRow
from actors.operator.verbs.apps.rehearsal import UpdatePlan, deployment_of
from actors.operator.verbs.backups import app_backup
from argosy_core.rules.apps import maintenance
from argosy_core.rules.apps.records import APPS, AppRecord, Contents, release_key
from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.apps.rehearsals.records import (
    CANDIDATES,
    Candidate,
    DataHold,
    Outcome,
    Proof,
    Purpose,
    Rehearsals,
    Verdict,
)
from argosy_core.rules.apps.releases import failed_images
from argosy_core.rules.backups.catalog import IMAGE, AppBackup
from argosy_core.rules.causes import Cause, cause_of_old_message, cause_of_pull
from argosy_core.rules.images import names
from argosy_core.rules.notify.messages import one_line
from argosy_core.rules.records import key_of
from kernel.errors import ArgosyError, Failed

from . import updating
from .comparing import Comparison
from .trial import POLL_S, Trial, culprit_of, is_image_deleted, remove_clone
from .work import Ended, EndedByUnit, RunWork

#: How often a run is started before it is given up, if it keeps being interrupted, as by the loss of the leader.
ATTEMPTS_MAX = 3
#: The seconds that a scheduled run waits for a backup to start first. ``daily`` and ``weekly`` are both due at
#: midnight.
BACKUP_START_S = 10.0
#: The outcomes that imply a verdict on the clone. With any other, the run keeps the verdict that it has.
_VERDICTS = {
    Outcome.FAILED: Verdict.FAILED,
    Outcome.INCONCLUSIVE: Verdict.INCONCLUSIVE,
    Outcome.VERIFIED: Verdict.PASSED,
}


async def carry_out(work: RunWork) -> None:
    """Carry out the active run, or take it over from an earlier leader, and record its outcome.

    A run that has already begun its release in production only follows that release; any other starts from the
    beginning. If a command is refused, the run is inconclusive while the clone has given no verdict, and otherwise
    held.
    """
    try:
        if not work.release:
            await _attempt(work)
        if work.run.purpose is Purpose.DRILL:
            end = Ended(Outcome.VERIFIED, "")
        else:
            end = await _follow_release(work)
    except Ended as ended:
        end = ended
    except ArgosyError as error:
        is_in_clone = work.run.purpose is Purpose.DRILL or (work.record.clone and work.run.verdict is None)
        end = Ended(Outcome.INCONCLUSIVE if is_in_clone else Outcome.HELD, str(error))
    await _finish(work, end)


async def _attempt(work: RunWork) -> None:
    """Make one attempt at the run, up to the start of its release in production or the end of its drill."""
    run = work.run
    if run.attempts >= ATTEMPTS_MAX:
        raise Ended(Outcome.INCONCLUSIVE, f"it was interrupted {run.attempts} times, last while {run.step}")
    await work.begin_attempt(ATTEMPTS_MAX)
    if run.is_scheduled:
        await work.step("waiting for any backup that is due at the same time")
        await work.pause(BACKUP_START_S)
        await updating.await_backup(work)
    procedures = {Purpose.DEPLOY: _deploy, Purpose.UPDATE: _update, Purpose.DRILL: _drill}
    await procedures[run.purpose](work)


async def _deploy(work: RunWork) -> None:
    """Rehearse the release that a person has submitted.

    If it passes, deploy it, after a backup if that was asked for.
    """
    item = await work.read(key_of(CANDIDATES, work.name))
    if item is None:
        raise Failed("its files are no longer stored; deploy again")
    candidate = Candidate.load(item.value)
    try:
        await _rehearse(work, candidate)
    except Ended as end:
        if end.outcome is Outcome.FAILED and not is_image_deleted(end):
            end.rejects = await _suspects(work, candidate, culprit_of(end))
        raise
    backup_id = ""
    if candidate.backs_up:
        backup = await updating.back_up(work)
        backup_id = backup.id
    await _release(work, candidate, backup_id)


async def _suspects(work: RunWork, candidate: Candidate, culprit: str) -> dict[str, str]:
    """Return the new images that are blamed for a failed rehearsal, each with the reason, so that updates avoid them.

    ``culprit`` is the unit that has failed, or an empty string if that is not known.
    """
    item = await work.read(release_key(work.name, work.app.current))
    live = Contents.load(item.value) if item is not None else Contents()
    images = failed_images.suspects(live.by_name(), candidate.texts, culprit)
    return dict.fromkeys(images, f"it has failed rehearsal {work.run.number}")


async def _update(work: RunWork) -> None:
    """Rehearse an update to newer images, and deploy it to production if it passes.

    Before the rehearsal, the update is held if an image does not fit the data, if no backup would allow a way back, or
    if nothing would check the changed services.
    """
    if not work.run.images:
        await updating.choose_images(work)
    plan_command = rehearsal.PLAN_UPDATE(work.name, work.run.images)
    plan = await work.do(plan_command, UpdatePlan)
    await updating.compare_images(work, plan.candidate)
    await updating.way_back(work, plan.local, only_checks=True)
    subjects = await updating.select_checked(work, plan.candidate)
    if work.run.held:  # Some images were left out, so the plan is out of date.
        plan_command = rehearsal.PLAN_UPDATE(work.name, work.run.images)
        plan = await work.do(plan_command, UpdatePlan)
    await _rehearse(work, plan.candidate, subjects if work.run.compares else ())
    backup = await updating.way_back(work, plan.local)
    plan = await work.do(plan_command, UpdatePlan)  # Somebody may have stopped or scaled a service in the meantime.
    await _release(work, plan.candidate, backup)


async def _rehearse(work: RunWork, candidate: Candidate, subjects: Sequence[Subject] = ()) -> None:
    """Try a release in a clone of the application. Return only if it passes, and otherwise raise :class:`Ended`.

    The clone first runs the live release, so that a test that fails with both releases is not blamed on the new one.
    ``subjects`` are the services whose behavior is compared between the two.
    """
    trial = Trial(work)
    deployment = deployment_of(work.name, candidate) if work.run.purpose is Purpose.DEPLOY else None
    await trial.start_live(deployment)
    comparison = Comparison(work, trial, subjects)
    await comparison.observe_live()
    failed_before = await trial.test("testing the live release")

    work.run = replace(work.run, report=replace(work.run.report, seconds=0.0))
    failure = await trial.deploy(candidate) or await comparison.check_new()
    if failure:
        raise failure
    failed_after = await trial.test("testing the new release")
    services = await trial.examine()
    regressions = [test_failure for test, test_failure in failed_after.items() if test not in failed_before]
    failure = regressions[0] if regressions else await trial.settle()
    if failure:
        raise failure
    if failed_after:
        failure = next(iter(failed_after.values()))
        raise EndedByUnit(
            Outcome.INCONCLUSIVE, f"{failure.reason}, and it fails with the live release too", failure.log
        )

    if work.run.purpose is Purpose.UPDATE:
        updating.require_checks(work, services, subjects)
    compared = {subject.name for subject in subjects if subject.is_comparable}
    unchecked = tuple(name for name in work.run.report.unchecked if name not in compared)
    work.run = replace(work.run, report=replace(work.run.report, unchecked=unchecked))
    await work.save(replace(work.run, verdict=Verdict.PASSED, step="removing the clone"))
    await remove_clone(work)


async def _release(work: RunWork, candidate: Candidate, backup: str) -> None:
    """Begin the rehearsed release in production. ``backup`` is the id of the backup made for it, if there is one."""
    arguments = replace(deployment_of(work.name, candidate), backed_up=backup, rehearsal=work.run.number)
    arguments = replace(arguments, maintenance=candidate.maintenance or work.run.maintenance)
    arguments = replace(arguments, ignore_obstacles=candidate.ignore_obstacles)
    arguments = replace(arguments, no_backup=candidate.no_backup)
    await work.do(app_verbs.DEPLOY.of(arguments), object, tries=1)
    await work.actor.events_taken()
    if not work.release:
        raise Ended(Outcome.UNCHANGED, f"{work.name} has these files already")


async def _follow_release(work: RunWork) -> Ended:
    """Wait until the run's release in production has gone live or was rolled back, and return that outcome.

    The outcome rejects the update's images, so that no later update brings them back, unless the release failed for a
    reason that says nothing about them.
    """
    number = work.release
    token = ""
    used_images = {image.new: f"release {number} had it, and was rolled back or replaced" for image in work.run.images}
    await work.save(replace(work.run, release=number, step=f"deploying release {number} to production"))
    while True:
        status = await work.send(None, app_verbs.STATUS(work.name, token, POLL_S), AppStatus)
        token = status.token
        release = next((row for row in status.releases if row.release == number), None)
        if release is not None and release.ended:
            work.run = replace(work.run, relapse=one_line(names.shortened(release.relapse)))
        if release is None or (release.ended and not release.reason):
            return Ended(Outcome.LIVE, "", rejects=used_images)
        if release.ended:
            if status.maintenance is not None:
                await _note_open_window(work)
            rejects = used_images if _rejects_images(release) else None
            return EndedByUnit(Outcome.ROLLED_BACK, release.reason, rejects=rejects)
        canary = next((row.unit for row in status.services if row.state == "canary"), "")
        if canary:
            await work.step(f"the canaries are healthy; continue with 'argosy unit rollout {canary} promote'")


async def _note_open_window(work: RunWork) -> None:
    """Add to the report why the application is still in maintenance, and what to do about it.

    Each item of the advice gets its own note, because notes are limited in length.
    """
    item = await work.read(key_of(APPS, work.name))  # The actor's mirror may not have the end of the release yet.
    if item is not None:
        work.note(*maintenance.advice_items(work.name, AppRecord.load(item.value), work.wall()))


def _rejects_images(release: ReleaseRow) -> bool:
    """Return whether the failure of a release is blamed on its images, so that updates should not try them again.

    A record from before 0.6.0 has no cause. Then the failure of any unit counts, and so does a cancellation.
    """
    if release.cause is not None:
        return release.cause.rejects_images
    return bool(release.culprit) or cause_of_old_message(release.reason) is Cause.CANCELED


async def _drill(work: RunWork) -> None:
    """Verify the newest backup: restore it into a clone, start the application there, and run the tests.

    Return only if the backup works, and otherwise raise :class:`Ended`.
    """
    await work.step("reading the repository")
    try:
        backup = updating.newest(await work.do(app_backup.BACKUPS(work.name), list[AppBackup]))
    except Failed as error:
        raise Ended(Outcome.FAILED, f"the repository cannot be read: {error}") from None
    if backup is None:
        raise Ended(Outcome.FAILED, f"the repository has no backup of {work.name} from this cluster")
    work.run = replace(work.run, backup=backup.id)
    if not backup.is_complete:
        missing = ", ".join(backup.missing).replace(IMAGE, "a pushed image")
        raise Ended(Outcome.FAILED, f"the backup is incomplete: the repository no longer has its snapshot of {missing}")
    if backup.omits_data:
        raise Ended(Outcome.FAILED, "the backup is incomplete: it leaves out data, such as paths of a machine")
    if backup.unsafe:
        work.note(f"the backup is unsafe ({backup.unsafe})")
    trial = Trial(work)
    copy_error = await trial.create(backup.id)
    if copy_error:
        raise Ended(Outcome.FAILED, f"the backup cannot be restored: {copy_error}")
    await work.step("starting the backup's release in the clone")
    failure = await trial.settle()
    if failure:
        if not is_image_deleted(failure):
            # The clone's network isolation may be the cause. If the live release fails too, this ends as inconclusive.
            await Trial(work).start_live()
        raise failure
    failed_tests = await trial.test("testing the restored application")
    services = await trial.examine()
    failure = next(iter(failed_tests.values()), None) or await trial.settle()
    if failure:
        raise failure

    # The clone may have started from cached images, which a new machine would have to pull.
    pull_errors = await work.do(rehearsal.LOST_IMAGES(trial.clone), dict[str, str])
    deleted = [image for image, error in pull_errors.items() if cause_of_pull(image, error) is Cause.IMAGE_DELETED]
    image = next(iter(deleted or pull_errors), "")
    if image:
        why = f"on a new machine, image {image} could not be pulled: {pull_errors[image]}"
        raise Ended(Outcome.FAILED if deleted else Outcome.INCONCLUSIVE, why)
    if not any(service.is_checked or service.only_connects for service in services):
        remedy = "make a new backup once one has, or give --test"
        raise Ended(Outcome.INCONCLUSIVE, f"it starts, but no service has a health check in this backup; {remedy}")


async def _finish(work: RunWork, end: Ended) -> None:
    """Store the outcome of the run, together with its consequences, in one transaction.

    A verified backup is recorded as proof, rejected images are excluded from later updates, and a notification is
    queued if the outcome is news.
    """
    holds = end.holds if isinstance(end, updating.Unfit) else {}
    if end.outcome is Outcome.FAILED and not is_image_deleted(end):
        end.rejects |= {image.new: f"it has failed rehearsal {work.run.number}" for image in work.run.images}
    if end.rejects and end.outcome is not Outcome.LIVE and work.run.purpose is Purpose.UPDATE:
        work.note(*map(updates.remedy, holds.values() or [None]))
    run = replace(
        work.run,
        outcome=end.outcome,
        verdict=_VERDICTS.get(end.outcome, work.run.verdict),
        reason=one_line(names.shortened(end.reason)),
        is_quotable=not isinstance(end, EndedByUnit) or is_image_deleted(end),
        report=replace(work.run.report, log=end.log),
        ended=work.wall(),
        hold=max(holds.values(), key=lambda hold: hold is DataHold.FORMAT, default=None),
    )

    def conclude(record: Rehearsals) -> Rehearsals:
        if run.outcome is Outcome.VERIFIED:
            return replace(record, proof=Proof(run.backup, run.ended))
        return record.rejecting(end.rejects, holds)

    schedule = work.record.schedules.get(Purpose.UPDATE)
    every = schedule.every if schedule is not None else ""
    news = updating.news_of(work.name, run, every) if updates.is_news(work.record, run) else None
    await work.save(run, conclude, news)
