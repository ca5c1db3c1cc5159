"""What an update does around its rehearsal: it finds images, compares them, secures a way back, and notifies."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from fleet.apps import replicas
from fleet.apps.backups.catalog import AppBackup
from fleet.apps.backups.tasks import backup_unit
from fleet.apps.rehearsals import comparison, updates
from fleet.apps.rehearsals.comparison import Subject
from fleet.apps.rehearsals.data_formats import data_change, library_change
from fleet.apps.rehearsals.records import Candidate, DataHold, NewImage, Outcome, Purpose, Rehearsals, Run
from fleet.apps.rehearsals.updates import Tag
from fleet.images.names import shortened
from fleet.notify.messages import UPDATE_LIVE, UPDATE_STOPPED, one_line
from fleet.notify.records import Entry, Group
from fleet.troubles import rehearsals as wording
from fleet.troubles.report import Problem, some
from kernel.errors import ArgosyError, Failed, Missing

from ..operator.commands.app_rehearsals import service_of
from ..operator.verbs import app_backup, app_rehearsal
from ..operator.verbs import image as image_verbs
from ..operator.verbs.app_backup import Task
from ..operator.verbs.app_rehearsal import Service
from ..operator.verbs.image import Declared
from .work import PAUSE_S, Ended, Interrupted, RunWork, Work


class Unfit(Ended):
    """An update is held, because images do not fit the data."""

    def __init__(self, reasons: dict[str, str], holds: dict[str, DataHold]) -> None:
        super().__init__(Outcome.HELD, "; ".join(reasons.values()), rejects=reasons)
        self.holds = holds


async def search(work: Work) -> None:
    """Ask the registries for a schedule, and add a run if its time has come and an image is old enough."""
    schedule, after = work.record.schedules[Purpose.UPDATE], work.app.releases[-1].number
    try:
        tags = await work.send(schedule.sponsor, app_rehearsal.CHECK(work.name), list[Tag])
        problem = updates.problem_of(tags)
    except ArgosyError as error:
        tags, problem = [], str(error)
    now, problem = work.wall(), one_line(shortened(problem))
    is_due = schedule.due is not None and schedule.due <= now
    run = Run(
        Purpose.UPDATE,
        schedule.sponsor,
        now,
        after,
        schedule.tests,
        is_scheduled=True,
        images=_new(tags),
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


def _new(tags: list[Tag]) -> tuple[NewImage, ...]:
    return tuple(tag.image for tag in tags if tag.state == "new")


async def choose_images(work: RunWork) -> None:
    """Find the images of an update that a command has requested."""
    await work.step("looking for new images")
    tags = await work.do(app_rehearsal.CHECK(work.name, min_age=work.run.min_age), list[Tag])
    work.note(*(f"{tag.image.tag} is not updated: {tag.detail}" for tag in tags if tag.detail))
    work.note(*(updates.remedy(tag.hold) for tag in tags if tag.state == "rejected"))
    await work.save(replace(work.run, images=_new(tags)), lambda record: updates.noting(record, tags, work.wall()))
    if not work.run.images:
        problem = updates.problem_of(tags)
        raise Ended(Outcome.HELD if problem else Outcome.UNCHANGED, problem or "there is no image to update")


async def compare_images(work: RunWork, candidate: Candidate) -> None:
    """Hold an update that may not fit the data.  A database that starts empty would pass its rehearsal."""
    unfit: dict[str, str] = {}
    holds: dict[str, DataHold] = {}
    for image in work.run.images:
        await work.step(f"pulling {shortened(image.new)}")
        platform = _platform(image, candidate)
        old, new = [await _declared(work, one, image.units, platform) for one in (image.old, image.new)]
        if why := data_change(image.tag, old.paths, new.paths, old.data_format, new.data_format):
            unfit[image.new], holds[image.new] = one_line(why), DataHold.FORMAT
        elif why := library_change(image.tag, old.c_library, new.c_library):
            unfit[image.new], holds[image.new] = one_line(why), DataHold.C_LIBRARY
    if unfit:
        raise Unfit(unfit, holds)


async def _declared(work: RunWork, image: str, units: Sequence[str], platform: str) -> Declared:
    command = image_verbs.VOLUMES(work.name, image=image, units=list(units), platform=platform)
    found = await work.do(command, Declared)
    while found.pulled_by:
        found = await work.do(command, Declared)
    if found.reason:
        raise Failed(f"{image} cannot be examined: {found.reason}")
    return found


async def select_checked(work: RunWork, candidate: Candidate) -> list[Subject]:
    """Leave out the images that a rehearsal could not check, and return the services.

    Without a comparison, one such image holds the whole update.
    """
    run = work.run
    subjects = await work.do(app_rehearsal.SUBJECTS(work.name, run.compares), list[Subject])
    subjects = comparison.with_checks(subjects, {test.service for test in run.tests})
    for image in run.images:  # the new image may bring the health check that the live one lacks
        if comparison.unchecked(users := _users(work, image, subjects), run.compares):
            if (await _declared(work, image.new, image.units, _platform(image, candidate))).has_health_check:
                subjects = comparison.with_checks(subjects, {user.name for user in users if user.is_started})
    reasons = _held_back(work, subjects)
    held = tuple(image for image in run.images if image.tag in reasons)
    if held and (not run.compares or held == run.images):
        raise _unchecked(work, reasons)
    if held:
        work.note(*(f"{tag} is not updated: {why}" for tag, why in reasons.items()))
        taken = tuple(image for image in run.images if image not in held)
        step = f"holding back {some(reasons)}: {next(iter(reasons.values()))}"
        await work.save(replace(work.run, images=taken, held=(*run.held, *held), step=one_line(shortened(step))))
        await work.pause(PAUSE_S)  # so that those who follow the run see it
    return subjects


def require_checks(work: RunWork, services: list[Service], compared: Sequence[Subject] = ()) -> None:
    """Hold an update unless each changed service was in fact checked; a new image may have lost its health check."""
    before = {subject.name: subject for subject in compared}
    subjects = [
        replace(
            before.get(service.name) or Subject(service.name, service.image, False),
            is_checked=service.is_checked,
            is_started=not service.is_idle,
        )
        for service in services
    ]
    if reasons := _held_back(work, subjects):
        raise _unchecked(work, reasons)


def _users(work: RunWork, image: NewImage, subjects: Sequence[Subject]) -> list[Subject]:
    services = {service_of(work.name, unit) for unit in image.units}
    return [subject for subject in subjects if subject.name in services]


def _held_back(work: RunWork, subjects: Sequence[Subject]) -> dict[str, str]:
    users: dict[str, list[Subject]] = {}
    for image in work.run.images:
        users.setdefault(image.tag, []).extend(_users(work, image, subjects))
    return comparison.held_back(users, work.run.compares)


def _unchecked(work: RunWork, reasons: dict[str, str]) -> Ended:
    """The end of an update that has too few checks.  The reason is that of the first image; notes name the others."""
    (_, first), *others = reasons.items()
    work.note(*(f"{tag} is not updated: {why}" for tag, why in others))
    work.run = replace(work.run, lacks_checks=True)
    return Ended(Outcome.HELD, first)


def _platform(image: NewImage, candidate: Candidate) -> str:
    container = replicas.instance_spec(image.units[0], candidate.texts[image.units[0]]).container
    return container.platform if container is not None else ""


async def way_back(work: RunWork, local: Sequence[str], only_checks: bool = False) -> str:
    """The id of a fresh, safe backup of the local volumes.  The release itself takes snapshots of replicated ones."""
    if not local:
        return ""
    lack, may_back_up = f"there would be no way back for {some(local)}", work.run.sponsor.is_administrator
    try:
        backup = await back_up(work) if may_back_up and not only_checks else await _newest_backup(work)
    except Missing:
        raise Failed(f"{lack}; set up backups with 'argosy app backup {work.name} REPOSITORY'") from None
    if may_back_up and only_checks:
        return ""
    if why := updates.backup_flaw(backup, local, work.app.current, work.wall() - updates.FRESH_S):
        rule = f"; an operator's update makes no backup, and needs one of the last {updates.FRESH_S / 3600:g} hours"
        raise Failed(f"{lack}: {why}" + rule * (not may_back_up))
    assert backup is not None
    return backup.id


async def back_up(work: RunWork) -> AppBackup:
    """Make a backup, after one that is under way; raises :class:`Failed`."""
    await await_backup(work)
    await work.step(f"backing up {work.name}")
    before = await _newest_backup(work)
    await work.do(app_backup.BACKUP(work.name), Task, tries=1)
    task, made = await _end_of_backup(work), await _newest_backup(work)
    if task.state == "failed" or made is None or (before is not None and made.id == before.id):
        raise Failed(f"{task.unit} has made no backup: {task.reason or 'see its log'}")
    return made


async def await_backup(work: RunWork) -> None:
    """Wait while a backup runs: it pauses the same services as a clone does, and may lock the repository."""
    while (await work.send(None, app_backup.TASK(backup_unit(work.name)), Task)).state == "running":
        await work.step(f"waiting for the backup of {work.name} that is under way")
        await work.pause(PAUSE_S)


async def _end_of_backup(work: RunWork) -> Task:
    while not (task := await work.do(app_backup.TASK(backup_unit(work.name)), Task)).is_over:
        await work.actor.sleep(PAUSE_S)
    return task


async def _newest_backup(work: RunWork) -> AppBackup | None:
    """Listed with the host's rights: an operator learns only whether it is fresh and safe."""
    return newest(await work.send(None, app_backup.BACKUPS(work.name), list[AppBackup]))


def newest(backups: list[AppBackup]) -> AppBackup | None:
    """The last of the backups that no other cluster has made."""
    return next((one for one in reversed(backups) if one.is_own or not one.cluster), None)


def news_of(name: str, run: Run, every: str = "") -> Group:
    """The notification of an update's outcome.  ``every``: the calendar of its schedule."""
    if run.outcome is not Outcome.LIVE:
        return _bad_news(name, wording.of_update(name, run, every))
    summary = one_line(f"release {run.release} of {name} is live, with {wording.images_of(run)}")
    return Group(
        UPDATE_LIVE, False, 1, (Entry(summary, details=f"argosy app rehearsals {name} {run.number}"),), (name,)
    )


def _bad_news(name: str, problem: Problem) -> Group:
    entry = Entry(one_line(problem.summary), problem.reason, f"{problem.remedy}: {problem.fix}", problem.details)
    return Group(UPDATE_STOPPED, False, 1, (entry,), (name,))
