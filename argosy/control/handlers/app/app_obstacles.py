"""The command that says what will stop the updates or drills of an application, before any of them has run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from actors.operator.verbs.apps.rehearsal import ImagesArguments, ObstaclesArguments, SubjectsArguments
from actors.pace import Pace
from argosy_core.rules.apps import replicas
from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.apps.rehearsals import comparison, updates
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.apps.rehearsals.records import Purpose, Schedule
from argosy_core.rules.backups import storage, tasks
from argosy_core.rules.images.names import shortened
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import Failed

from ...call import Call
from ...state.app_records import contents, rehearsals_of
from ...state.app_services import name_of_service, specs_of
from ...state.volumes import known_volumes
from .app_observations import list_subjects
from .app_rehearsals import live_app
from .app_updates import plan_update


async def list_obstacles(call: Call, args: ObstaclesArguments) -> list[str]:
    """Each lasting obstacle with its remedy.  Settings that are not given are those of the schedule."""
    name = args.name
    app = await live_app(call, args.name)
    live = contents(call.fleet, name, app.current)
    against_clones = dict.fromkeys(_against_clones(call, name, await specs_of(call, live)))
    found = [f"{name} cannot be rehearsed: {why}" for why in against_clones]
    if args.purpose is Purpose.DRILL:
        return found
    schedule = rehearsals_of(call.fleet, name).schedules.get(Purpose.UPDATE) or Schedule("", call.sponsor, 0.0, None)
    if not (tags := await _tags(call, live)):
        return [*found, f"no image of {name} follows a tag: each is built, is local, or is named by its digest"]
    compares = schedule.compares if args.compares is None else args.compares
    tested = {test.service for test in (schedule.tests if args.tests is None else args.tests)}
    try:
        subjects = await list_subjects(call, SubjectsArguments(name, compares and not found))
        if not (found and compares):  # a container that cannot be sealed may see the ports of its machine
            found += _against_images(tags, comparison.with_checks(subjects, tested), compares)
        local = (await plan_update(call, ImagesArguments(name, ()))).local
    except Failed as error:
        return [*found, f"at the moment, {name} could not be updated: {error}"]
    if local and call.fleet.unit(tasks.backup_unit(name)) is None:
        remedy = f"set up backups with 'argosy app backup {name} REPOSITORY'"
        found.append(f"{name} will not be updated, because there would be no way back for {some(local)}; {remedy}")
    return found


def _against_clones(call: Call, name: str, specs: Sequence[UnitSpec]) -> Iterator[str]:
    sealable = []
    for spec in specs:
        if why := isolation.obstacle(spec):
            remedy = "Move its data into a named volume, or the service into another application"
            yield f"the service {name_of_service(call.fleet, spec)} cannot be sealed: {why}. {remedy}"
        else:
            sealable.append(spec)
    for omitted in storage.coverage(sealable, known_volumes(call.fleet), call.host.machine).omitted:
        yield f"a clone would lack {omitted}. Keep that data in a named volume on one machine, or replicate it"
    foreign = next((what for spec in specs for what in isolation.foreign_data(name, spec)), "")
    if foreign and call.keeps_rights:
        yield f"{foreign} does not belong to it. Ask an administrator to set the schedule"


async def _tags(call: Call, live: Contents) -> dict[str, str]:
    """The tag of each image that follows one."""
    pace = Pace(call.actor)
    found = {}
    for unit, part in live.parts.items():
        container = replicas.instance_spec(unit, part.content).container if part.has_image else None
        if container is not None and (tag := updates.tag_of(part.content, container.image)):
            found[container.image] = tag
        await pace.spend(2 * len(part.content))
    return found


def _against_images(tags: dict[str, str], subjects: Sequence[Subject], compares: bool) -> list[str]:
    users: dict[str, list[Subject]] = {}
    for subject in subjects:
        if subject.image in tags:
            users.setdefault(tags[subject.image], []).append(subject)
    held = comparison.held_back(users, compares)
    return [
        shortened(f"{tag} {'will' if comparison.unchecked(users[tag], compares) else 'may'} not be updated: {why}")
        for tag, why in held.items()
    ]
