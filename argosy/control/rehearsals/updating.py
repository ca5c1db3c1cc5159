"""The steps of an image update that come before and after its rehearsal.

They find new images, check that those fit the existing data and can be tested, make sure that a backup allows a way
back, and word the notification of the outcome. An update that a rule stops is *held*.

The backup is made after the rehearsal, so that a rollback loses fewer writes. An operator's update makes none, because
whoever can make backups can push older ones out.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import rehearsal
from actors.operator.verbs.apps.app import AppRow
from actors.operator.verbs.apps.rehearsal import Service
from actors.operator.verbs.backups import app_backup
from actors.operator.verbs.backups.app_backup import Task
from actors.operator.verbs.image import Declared
from argosy_core.rules.apps import replicas
from argosy_core.rules.apps.rehearsals import comparison, updates
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.apps.rehearsals.data_formats import data_change, library_change
from argosy_core.rules.apps.rehearsals.records import Candidate, DataHold, NewImage, Outcome, Purpose, Rehearsals, Run
from argosy_core.rules.apps.rehearsals.updates import Tag
from argosy_core.rules.apps.service_names import stem_of
from argosy_core.rules.backups.catalog import AppBackup, backup_flaw
from argosy_core.rules.backups.tasks import backup_unit
from argosy_core.rules.images.names import shortened
from argosy_core.rules.notify.messages import UPDATE_LIVE, UPDATE_STOPPED, one_line
from argosy_core.rules.notify.records import Entry, Group
from argosy_core.rules.troubles.data import rehearsals as wording
from argosy_core.rules.troubles.report import Problem, some
from kernel.errors import ArgosyError, Failed, Missing

from .work import PAUSE_S, Ended, Interrupted, RunWork, Work


class Unfit(Ended):
    """The outcome of an update that is held because its images may not fit the existing data.

    ``reasons`` has the explanation for each such image, and ``holds`` the kind of the mismatch.
    """

    def __init__(self, reasons: dict[str, str], holds: dict[str, DataHold]) -> None:
        super().__init__(Outcome.HELD, "; ".join(reasons.values()), rejects=reasons)
        self.holds = holds


async def search(work: Work) -> None:
    """Ask the registries for new images, on behalf of the application's update schedule.

    The time at which each image was first seen is recorded, so that its minimum age can be enforced. If the schedule is
    due and an image is old enough, a run is added. When a due search starts to fail, a notification is sent.
    A stopped application skips its turn: the update would start it, and holding the update would raise an alarm.
    """
    schedule = work.record.schedules[Purpose.UPDATE]
    newest_release = work.app.releases[-1].number
    try:
        status = await work.send(schedule.sponsor, app_verbs.STATUS(work.name), AppRow)
        is_stopped = status.state == "stopped"
        tags = [] if is_stopped else await work.send(schedule.sponsor, rehearsal.CHECK(work.name), list[Tag])
        problem = updates.problem_of(tags)
    except ArgosyError as error:
        tags = []
        problem = str(error)
    now = work.wall()
    problem = one_line(shortened(problem))
    is_due = schedule.due is not None and schedule.due <= now
    run = Run(
        purpose=Purpose.UPDATE,
        sponsor=schedule.sponsor,
        began=now,
        after=newest_release,
        tests=schedule.tests,
        is_scheduled=True,
        images=_new_images(tags),
        compares=schedule.compares,
        maintenance=schedule.maintenance,
    )

    def change(record: Rehearsals) -> Rehearsals:
        if record.schedules.get(Purpose.UPDATE) != schedule or record.active is not None:
            raise Interrupted("a command has come first")
        record = updates.noting(record, tags, now) if tags else replace(record, looked=now)
        if not is_due:
            return record
        record = record.with_schedule(Purpose.UPDATE, replace(updates.advanced(schedule, now), problem=problem))
        return record.adding(run) if run.images and not updates.is_too_soon(record, run) else record

    is_news = is_due and problem and not schedule.problem
    await work.edit(change, _bad_news(work.name, wording.of_search(work.name, problem)) if is_news else None)


def _new_images(tags: list[Tag]) -> tuple[NewImage, ...]:
    """Return the images of the tags that have moved, and that an update may take now."""
    return tuple(tag.image for tag in tags if tag.state == "new")


async def choose_images(work: RunWork) -> None:
    """Find the new images for an update that a person has requested, and end the run if there are none."""
    await work.step("looking for new images")
    tags = await work.do(rehearsal.CHECK(work.name, min_age=work.run.min_age), list[Tag])
    work.note(*(f"{tag.image.tag} is not updated: {tag.detail}" for tag in tags if tag.detail))
    work.note(*(updates.remedy(tag.hold) for tag in tags if tag.state == "rejected"))
    await work.save(
        replace(work.run, images=_new_images(tags)), lambda record: updates.noting(record, tags, work.wall())
    )
    if not work.run.images:
        problem = updates.problem_of(tags)
        raise Ended(Outcome.HELD if problem else Outcome.UNCHANGED, problem or "there is no image to update")


async def compare_images(work: RunWork, candidate: Candidate) -> None:
    """Raise :class:`Unfit` if a new image may not fit the existing data, as after a major upgrade of a database.

    The rehearsal cannot be trusted to find that: a database that ignores its old data and starts empty looks healthy.
    """
    unfit: dict[str, str] = {}
    holds: dict[str, DataHold] = {}
    for image in work.run.images:
        await work.step(f"pulling {shortened(image.new)}")
        platform = _platform(image, candidate)
        old = await _inspect_image(work, image.old, image.units, platform)
        new = await _inspect_image(work, image.new, image.units, platform)
        format_change = data_change(image.tag, old.paths, new.paths, old.data_format, new.data_format)
        if format_change:
            unfit[image.new] = one_line(format_change)
            holds[image.new] = DataHold.FORMAT
            continue
        c_library_change = library_change(image.tag, old.c_library, new.c_library)
        if c_library_change:
            unfit[image.new] = one_line(c_library_change)
            holds[image.new] = DataHold.C_LIBRARY
    if unfit:
        raise Unfit(unfit, holds)


async def _inspect_image(work: RunWork, image: str, units: Sequence[str], platform: str) -> Declared:
    """Return what an image declares, such as its volumes and health check, waiting while a machine pulls it."""
    command = image_verbs.VOLUMES(work.name, image=image, units=list(units), platform=platform)
    declared = await work.do(command, Declared)
    while declared.pulled_by:
        declared = await work.do(command, Declared)
    if declared.reason:
        raise Failed(f"{image} cannot be examined: {declared.reason}")
    return declared


async def select_checked(work: RunWork, candidate: Candidate) -> list[Subject]:
    """Remove the images from the update whose services a rehearsal could not check, and return all services.

    The whole update is held if no image is left. It is also held for a single such image unless the run compares the
    releases' behavior.
    """
    run = work.run
    subjects = await work.do(rehearsal.SUBJECTS(work.name, run.compares), list[Subject])
    subjects = comparison.with_checks(subjects, {test.service for test in run.tests})
    for image in run.images:
        users = _services_using(work, image, subjects)
        if comparison.unchecked(users, run.compares):
            # The new image may bring the health check that the live one lacks.
            declared = await _inspect_image(work, image.new, image.units, _platform(image, candidate))
            if declared.has_health_check:
                subjects = comparison.with_checks(subjects, {user.name for user in users if user.is_started})
    reasons = _held_back(work, subjects)
    held = tuple(image for image in run.images if image.tag in reasons)
    if held and (not run.compares or held == run.images):
        raise _hold_for_lack_of_checks(work, reasons)
    if held:
        work.note(*(f"{tag} is not updated: {why}" for tag, why in reasons.items()))
        taken = tuple(image for image in run.images if image not in held)
        step = f"holding back {some(reasons)}: {next(iter(reasons.values()))}"
        await work.save(replace(work.run, images=taken, held=(*run.held, *held), step=one_line(shortened(step))))
        await work.pause(PAUSE_S)  # This gives clients that follow the run time to show the message.
    return subjects


def require_checks(work: RunWork, services: list[Service], compared: Sequence[Subject] = ()) -> None:
    """Hold the update unless the rehearsal has in fact checked each changed service.

    This is tested again afterwards because a new image may have lost the health check of the old one.
    """
    before = {subject.name: subject for subject in compared}
    subjects = [
        replace(
            before.get(service.name) or Subject(service.name, service.image, False, stem=service.stem),
            is_checked=service.is_checked,
            is_started=not service.is_idle,
        )
        for service in services
    ]
    reasons = _held_back(work, subjects)
    if reasons:
        raise _hold_for_lack_of_checks(work, reasons)


def _services_using(work: RunWork, image: NewImage, subjects: Sequence[Subject]) -> list[Subject]:
    """Return those of ``subjects`` that run this image."""
    services = {stem_of(work.name, unit) for unit in image.units}
    return [subject for subject in subjects if subject.is_among(services)]


def _held_back(work: RunWork, subjects: Sequence[Subject]) -> dict[str, str]:
    """Return the reason for each tag of the update that must be left out, because its services cannot be checked."""
    users: dict[str, list[Subject]] = {}
    for image in work.run.images:
        users.setdefault(image.tag, []).extend(_services_using(work, image, subjects))
    return comparison.held_back(users, work.run.compares)


def _hold_for_lack_of_checks(work: RunWork, reasons: dict[str, str]) -> Ended:
    """Return the outcome of an update that is held because its services cannot be checked.

    The outcome has the reason of the first image. Those of the others are added to the report as notes.
    """
    (_, first_reason), *others = reasons.items()
    work.note(*(f"{tag} is not updated: {why}" for tag, why in others))
    work.run = replace(work.run, lacks_checks=True)
    return Ended(Outcome.HELD, first_reason)


def _platform(image: NewImage, candidate: Candidate) -> str:
    """Return the platform that the image's first unit asks for, such as ``linux/amd64``, or an empty string."""
    container = replicas.instance_spec(image.units[0], candidate.texts[image.units[0]]).container
    return container.platform if container is not None else ""


async def way_back(work: RunWork, local: Sequence[str], only_checks: bool = False) -> str:
    """Make sure that a fresh, safe backup of the ``local`` volumes exists, and return its id.

    It allows the data to be restored if the update damages it. Replicated volumes need none, because the release takes
    snapshots of them. An administrator's update makes a new backup, while an operator's needs a recent one. Raise
    :class:`Failed` if there would be no way back.

    With ``only_checks``, no backup is made yet, so that an update without a way back can fail before its rehearsal.
    """
    if not local:
        return ""
    lack = f"there would be no way back for {some(local)}"
    may_back_up = work.run.sponsor.is_administrator
    try:
        backup = await back_up(work) if may_back_up and not only_checks else await _newest_backup(work)
    except Missing:
        raise Failed(f"{lack}; set up backups with 'argosy app backup {work.name} REPOSITORY'") from None
    if may_back_up and only_checks:
        return ""
    flaw = backup_flaw(backup, local, work.app.current, work.wall() - updates.FRESH_S)
    if flaw:
        message = f"{lack}: {flaw}"
        if not may_back_up:
            hours = updates.FRESH_S / 3600
            message += f"; an operator's update makes no backup, and needs one of the last {hours:g} hours"
        raise Failed(message)
    assert backup is not None
    return backup.id


async def back_up(work: RunWork) -> AppBackup:
    """Back up the application, after waiting for any backup in progress, and return the new backup.

    Raise :class:`Failed` if none was made.
    """
    await await_backup(work)
    await work.step(f"backing up {work.name}")
    previous = await _newest_backup(work)
    await work.do(app_backup.BACKUP(work.name), Task, tries=1)
    task = await _end_of_backup(work)
    latest = await _newest_backup(work)
    if task.state == "failed" or latest is None or (previous is not None and latest.id == previous.id):
        raise Failed(f"{task.unit} has made no backup: {task.reason or 'see its log'}")
    return latest


async def await_backup(work: RunWork) -> None:
    """Wait while a backup runs, because it pauses the same services as cloning, and may lock the repository."""
    while True:
        task = await work.send(None, app_backup.TASK(backup_unit(work.name)), Task)
        if task.state != "running":
            return
        await work.step(f"waiting for the backup of {work.name} that is under way")
        await work.pause(PAUSE_S)


async def _end_of_backup(work: RunWork) -> Task:
    """Poll the application's backup job until it has ended, and return its final state."""
    while True:
        task = await work.do(app_backup.TASK(backup_unit(work.name)), Task)
        if task.is_over:
            return task
        await work.actor.sleep(PAUSE_S)


async def _newest_backup(work: RunWork) -> AppBackup | None:
    """Return the application's newest backup from this cluster, or None.

    The backups are listed with the host's rights. An operator learns from this only whether the newest is fresh and
    safe.
    """
    return newest(await work.send(None, app_backup.BACKUPS(work.name), list[AppBackup]))


def newest(backups: list[AppBackup]) -> AppBackup | None:
    """Return the last of the backups that was not made by another cluster, or None if there is none."""
    dated = (backup for backup in reversed(backups) if not backup.is_ahead)
    return next((backup for backup in dated if backup.is_from_here or not backup.cluster), None)


def news_of(name: str, run: Run, every: str = "") -> Group:
    """Return the notification about the outcome of an update. ``every`` is the calendar expression of its schedule."""
    if run.outcome is not Outcome.LIVE:
        return _bad_news(name, replace(wording.of_update(name, run, every), reason=wording.alert_reason(run)))
    summary = one_line(f"release {run.release} of {name} is live, with {wording.images_of(run)}")
    entry = Entry(summary, details=f"argosy app rehearsals {name} {run.number}")
    return Group(UPDATE_LIVE, False, 1, (entry,), (name,))


def _bad_news(name: str, problem: Problem) -> Group:
    """Return the notification that a problem has stopped an update of the application ``name``."""
    entry = Entry(one_line(problem.summary), problem.reason, f"{problem.remedy}: {problem.fix}", problem.details)
    return Group(UPDATE_STOPPED, False, 1, (entry,), (name,))
