"""Commands that compare the images of a live release with their registries.  They change nothing."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from actors.leader.volumes import storage_ledger
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.apps.rehearsal import ImagesArguments, ScheduleArguments, UpdatePlan, deployment_of
from actors.operator.verbs.image import Pull, ResolveArguments, Wanted
from actors.pace import Pace
from argosy_core.rules.apps import replicas
from argosy_core.rules.apps.records import Change, Contents
from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.records import Candidate, NewImage, Purpose, Rehearsals
from argosy_core.rules.apps.rehearsals.updates import Tag
from argosy_core.rules.apps.restart_with import as_submitted
from argosy_core.rules.images import names, platforms
from argosy_core.rules.images.platforms import Runnable
from argosy_core.rules.images.usage import images_in
from kernel.errors import Failed

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents, find_app, rehearsals_of, unit_states
from ..deployment.app_contents import read_deployed
from ..deployment.app_data import plan_data
from ..deployment.app_releases import plan
from ..image.image_digests import resolve_tags
from ..image.image_hosts import STEP_S
from ..image.image_platforms import runnable_images
from .app_rehearsals import live_app


async def check(call: Call, args: ScheduleArguments) -> list[Tag]:
    """Each image of the live release, and whether an update would replace it."""
    fleet = call.fleet
    name = args.name
    app = await live_app(call, args.name)
    pace = Pace(call.actor)
    users = dict[tuple[str, str, Pull, str], list[str]]()
    for unit, part in contents(fleet, name, app.current).parts.items():
        container = replicas.instance_spec(unit, part.content).container if part.has_image else None
        if container is not None and not container.is_pod:
            is_local = container.pull == "never" or names.is_reserved(container.image)
            tag = updates.tag_of(part.content, container.image)
            users.setdefault(
                (tag, container.image, Pull.NEVER if is_local else Pull.ALWAYS, container.platform), []
            ).append(unit)
        await pace.spend(2 * len(part.content))
    wanted = [Wanted(units[0], tag, pull) for (tag, _, pull, _), units in users.items() if tag]
    answers = iter((await resolve_tags(call, ResolveArguments(name, wanted))).images)
    live = await _images(call, name, app.current)
    earlier = dict[str, int]()
    for number in sorted(one for one in app.kept if one < app.current):
        earlier |= dict.fromkeys(await _images(call, name, number) - live, number)
    record = rehearsals_of(fleet, name)
    found = []
    record = replace(record, rejected=record.rejected + app.failed_images)
    schedule = record.schedules.get(Purpose.UPDATE)
    min_age = args.min_age if args.min_age is not None else schedule.min_age if schedule else 0.0
    for (tag, old, _, platform), units in users.items():
        image = NewImage(tag or old, tuple(units), old, old)
        if not tag:
            why = "it is built, or its file names the digest" if "@" in old else "it was deployed without a digest"
            found.append(Tag(image, "fixed", why))
        elif (answer := next(answers)).reason or answer.image.partition("@")[0] != old.partition("@")[0]:
            found.append(Tag(image, "unknown", answer.reason or "the tag now names an image from another source"))
        else:
            image = replace(image, new=answer.image)
            try:
                runnable = await _runnable(call, image, platform, record, earlier)
                found.append(updates.judged(image, record, earlier, min_age, call.wall(), runnable))
            except Failed as error:
                found.append(Tag(image, "unknown", str(error)))
    return found


async def _runnable(
    call: Call, image: NewImage, platform: str, record: Rehearsals, earlier: Mapping[str, int]
) -> Mapping[str, Runnable]:
    """Read no more indexes than the verdict on a tag needs."""
    if image.new == image.old:
        return {}
    found = await runnable_images(call, (image.new, image.old), platform)
    if not found[image.new] or platforms.brings_nothing(found[image.new], found[image.old]):
        return found
    return {**found, **await runnable_images(call, updates.relatives(image, record, earlier), platform)}


async def _images(call: Call, name: str, release: int) -> set[str]:
    pace = Pace(call.actor)
    found = set[str]()
    for text in contents(call.fleet, name, release).texts():
        found.update(images_in(text))
        await pace.spend(len(text))
    return found


async def plan_update(call: Call, args: ImagesArguments) -> UpdatePlan:
    """The live release with new images; raises :class:`Failed` if deploying it would change anything else."""
    fleet = call.fleet
    name = args.name
    app = await live_app(call, args.name)
    live = contents(fleet, name, app.current)
    if any(unit not in live.parts for image in args.images for unit in image.units):
        raise Failed(f"{name} was deployed again meanwhile")
    if why := changed_by_hand(fleet, name, live):
        raise Failed(f"{why}, and an update would undo that")
    texts = updates.with_images({unit: as_submitted(part.content) for unit, part in live.parts.items()}, args.images)
    candidate = Candidate(
        texts,
        running_replicas(fleet, name, live),
        app.reading_of(app.current),
        provenance=app.provenance_of(app.current),
    )
    for row in (await plan(call, deployment_of(name, candidate))).rows:
        if row.change == Change.DESTROY:
            raise Failed(f"an update would destroy {row.unit}; put its replicas into the project, and deploy that")
    _, new = await read_deployed(call, deployment_of(name, candidate))
    ledger, _ = await call.read(storage_ledger.read)
    data = (await plan_data(call, name, new, live, None, ledger)).precautions
    if data.replicated and (why := ledger.snapshot_shortage([ledger.volumes[one] for one in data.replicated])):
        raise Failed(f"there is no room for the snapshots that a rollback would need: {why}")
    return UpdatePlan(candidate, data.local)


def changed_by_hand(fleet: FleetMirror, name: str, live: Contents) -> str:
    """Name a unit that no longer is as the live release has left it; empty if there is none."""
    for unit, seen in unit_states(fleet).seen(name, live.parts).items():
        part = live.parts[unit]
        if part.units and not all(run.is_launched for run in seen.runs.values()):
            return f"{unit} was stopped by hand"
        if not seen.hash or seen.differs(part):
            return f"{unit} was changed by hand"
    return ""


def running_replicas(fleet: FleetMirror, name: str, live: Contents) -> dict[str, int]:
    """Return the number of instances that each template has now, which ``app scale`` may have changed."""
    parts = unit_states(fleet).seen(name, live.parts)
    return {unit: seen.replicas for unit, seen in parts.items() if seen.replicas is not None}


async def lost_images(call: Call, args: AppArguments) -> dict[str, str]:
    """The images of the live release that a new machine could not pull, each with the registry's answer."""
    fleet = call.fleet
    lost = {}
    voters = [
        m for m, one in fleet.machines().items() if one.engine_version and one.role != "agent" and fleet.is_alive(m)
    ]
    for image in sorted(await _images(call, args.name, find_app(fleet, args.name).current)):
        if "@" in image and not names.is_reserved(image) and not image.startswith("localhost/"):
            question = (min(voters, default=call.host.machine), image_verbs.FIND_HERE(image, in_registry=True))
            if isinstance(answer := (await call.on_all([question], STEP_S))[0], BaseException):
                lost[image] = str(answer) or "no answer"
    return lost
