"""Decides when a clone must go, and deletes what its record lists.  The leader repeats this until nothing is left."""

from __future__ import annotations

import logging

from msgspec.structs import replace

from actors.images.messages import UNAVAILABLE
from actors.leader.volumes import storage_ledger
from actors.operator.verbs.apps import clone as verbs
from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.apps.clone import Clone
from actors.operator.verbs.volume import VolumeArguments
from actors.volume_steps import Mounted, Step
from argosy_core.rules.apps.clones import room
from argosy_core.rules.apps.clones.records import ClonePhase, CloneRecord
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Deployment, Phase
from argosy_core.rules.backups import tasks
from argosy_core.rules.files.records import ARCHIVES, PIECES, SECRET_VERSIONS
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord
from argosy_core.rules.records import SECRETS, UNITS, VOLUMES, key_of, name_in
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume, VolumeState
from argosy_core.rules.unitfile import secrets
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.errors import Failed

from ...call import Call
from ...clone_guard import all_clones
from ...state.app_records import catch_up
from ...state.clones import find_clone
from ...state.task_states import task_of
from ...state.volumes import all_copies, running_on
from ..volume import volume_operations
from .planning import disk_shortage
from .preview_plans import why_outdated
from .records import REASON_CHARS_MAX, begin_removal, change_past, units_of, update
from .steps import delete_snapshot, run_step

logger = logging.getLogger("argosy.clones")


async def tend(call: Call, args: AppArguments) -> None:
    """Begin the removal of a clone if that is due, or take it further."""
    await catch_up(call, args.name)
    clone = find_clone(call.fleet, args.name)
    if clone.record.phase is ClonePhase.REMOVING:
        await _remove(call, clone)
    elif clone.record.is_live and (reason := await _reason_to_go(call, clone)):
        logger.info("removing the clone %s: %s", clone.name, reason)
        await begin_removal(call, clone, reason)


def is_copying_here(call: Call, args: verbs.JobArguments) -> bool:
    """Whether this host is at work on a clone."""
    return args.id in call.host.copied_clones


async def _reason_to_go(call: Call, clone: Clone) -> str:
    if call.wall() >= clone.record.expires:
        return "it has expired"
    if clone.record.phase is ClonePhase.COPYING and (why := await _interruption(call, clone)):
        return f"it could not be made: {why}"
    if why := await why_outdated(call, clone.name, clone.record):
        return why
    if (why := await _shortage(call, clone)) and not await _waits_for_previews(call, clone):
        return f"it was evicted, because {why}"
    return ""


async def _waits_for_previews(call: Call, clone: Clone) -> bool:
    """Whether previews are about to make room.  They go first, so that they do not cost a rehearsal its clone."""
    for name, other in all_clones(call.fleet).items() if clone.record.preview is None else ():
        is_leaving = other.phase is ClonePhase.REMOVING and not other.problem
        if other.preview is not None and (is_leaving or (other.is_live and await _shortage(call, Clone(name, other)))):
            return True
    return False


async def _interruption(call: Call, clone: Clone) -> str:
    fleet = call.fleet
    copier = clone.record.copier
    if not copier:
        job = task_of(fleet, tasks.clone_unit(clone.name))
        return f"{job.unit} has ended: {job.reason}" if job.is_over else ""
    if not fleet.is_alive(copier):
        return f"{fleet.machine_name(copier)} was lost during the copy"
    is_copying = await call.on(copier, verbs.COPYING_HERE(clone.name, clone.record.id))
    return "" if is_copying else f"the copy was interrupted on {fleet.machine_name(copier)}"


async def _shortage(call: Call, clone: Clone) -> str:
    """Why production needs what a clone has; empty if it does not."""
    fleet = call.fleet
    record = clone.record
    machines = {machine for unit in await units_of(call, clone.name) for machine in fleet.machines_of(unit)}
    machines |= {machine for volume, machine in all_copies(fleet) if volume in record.volumes}
    for machine in sorted(machines.union(record.machines.values() if record.phase is ClonePhase.COPYING else ())):
        if (figures := fleet.figures.machine(machine)) is not None and (what := room.pressure(figures)):
            return f"{fleet.machine_name(machine)} was running out of {what}"
    if not any(key_of(REPLICATED, volume) in fleet.items(REPLICATED) for volume in record.volumes):
        return ""
    ledger = storage_ledger.of_items(fleet.items).ledger
    for volume, origin in record.volumes.items():
        own = ledger.active(volume)
        if origin and own is not None and own.yields and own.kind == "block" and ledger.active(origin) is None:
            return f"it shares its blocks with the replicated volume {origin}, which is being deleted"
    others = [one for one in all_clones(fleet).values() if any(map(ledger.active, one.volumes))]
    is_next = all(_eviction_rank(one) <= _eviction_rank(record) and (one.is_live or one.problem) for one in others)
    is_full = disk_shortage(fleet) or (is_next and room.spare_storage(ledger) < 0)
    return "the replicated storage was running out of space" if is_full else ""


def _eviction_rank(clone: CloneRecord) -> tuple[bool, float]:
    """The clone with the highest rank gives up its replicated storage first."""
    return clone.preview is not None, clone.created


async def _remove(call: Call, clone: Clone) -> None:
    if not await _remove_units(call, clone):
        return
    await _remove_supplies(call, clone)
    problems = []
    for volume in _volumes(call, clone):
        try:
            await _remove_volume(call, clone, volume)
        except UNAVAILABLE as error:
            problems.append(str(error) or "there was no answer")
    is_deleting = any(key_of(REPLICATED, volume) in call.fleet.items(REPLICATED) for volume in clone.record.volumes)

    def after(record: CloneRecord) -> CloneRecord | None:
        if problems or is_deleting:
            return replace(record, problem="".join(problems[:1])[:REASON_CHARS_MAX])
        ended = replace(record, phase=ClonePhase.ENDED, ended=round(call.wall(), 3), volumes={}, problem="")
        return ended if record.reason else None

    if not problems and not is_deleting:
        await change_past(call, lambda past: past.with_end(clone.name, round(call.wall(), 3), _applications(call)))
    await update(call, clone, after)


def _applications(call: Call) -> set[str]:
    return {name_in(APPS, key) for key in call.fleet.items(APPS)}


async def _remove_units(call: Call, clone: Clone) -> bool:
    """Returns whether all units have ended."""
    fleet = call.fleet
    key = key_of(APPS, clone.name)
    job = tasks.clone_unit(clone.name)
    if (app := fleet.find(AppRecord, APPS, clone.name)) is not None:
        if app.deployment is None or app.deployment.phase is not Phase.REMOVING:
            step = commands.put(key, replace(app, deployment=Deployment(Phase.REMOVING)).dump())
            await call.transaction([commands.modified_at(key, fleet.items(APPS)[key].mod)], [step])
        return False
    left = await units_of(call, clone.name)
    if fleet.unit(job) is not None:
        left = [*left, job]
    for unit in left:
        await update(call, clone, steps=[commands.delete(key_of(UNITS, unit))])
    return not left and not fleet.has_state(job)


async def _remove_supplies(call: Call, clone: Clone) -> None:
    """The cluster later deletes the images that nothing else names."""
    for name in clone.record.secrets:
        versions = [key_of(below, secrets.version_of(name, "")) for below in (SECRETS, SECRET_VERSIONS)]
        steps = [commands.delete_range(prefix, prefix_end(prefix)) for prefix in versions]
        await update(call, clone, steps=[commands.delete(key_of(SECRETS, name)), *steps])
    if clone.record.tags:
        await _disown_images(call, clone.name)
    for tag in clone.record.tags:
        await update(call, clone, steps=[commands.delete(key_of(TAGS, tag))])
    owned = [key_of(below, clone.name, "") for below in (RELEASES, ARCHIVES, PIECES)]
    left = await call.read(lambda store: [one for one in owned if any(store.range(one, prefix_end(one), 0, 1))])
    steps = [commands.delete_range(prefix, prefix_end(prefix)) for prefix in left]
    await update(call, clone, lambda record: replace(record, secrets=(), tags=()), steps)


async def _disown_images(call: Call, name: str) -> None:
    """Whoever takes the name next must not be entitled to the images that were pushed for it."""
    for key, item in await call.read(lambda store: list(store.range(IMAGES, prefix_end(IMAGES)))):
        if name.encode() in item.value and name in (image := ImageRecord.load(item.value)).applications:
            after = replace(image, applications=tuple(one for one in image.applications if one != name))
            if not await call.transaction([commands.modified_at(key, item.mod)], [commands.put(key, after.dump())]):
                raise Failed(f"the image {image.name} is being changed right now")


def _volumes(call: Call, clone: Clone) -> list[str]:
    """The recorded volumes, and those that the scheduler has recorded for the clone's units, such as old copies."""
    found = set(clone.record.volumes)
    for (volume, _), copy in all_copies(call.fleet).items():
        if copy.units and all(unit.startswith(f"{clone.name}-") for unit in copy.units):
            found.add(volume)
    return sorted(volume for volume in found if volume.startswith(scoped(clone.name, "")))


async def _remove_volume(call: Call, clone: Clone, volume: str) -> None:
    fleet = call.fleet
    copier = clone.record.machines.get(volume, "")
    if running_on(fleet, volume):
        await volume_operations.cancel(call, VolumeArguments(volume))
        raise Failed(f"the volume {volume} is being moved or restored")
    homes = {machine for name, machine in all_copies(fleet) if name == volume}
    if (record := fleet.find(ReplicatedVolume, REPLICATED, volume)) is not None and not record.is_deleted:
        if record.state is VolumeState.PENDING and fleet.is_alive(copier):  # this also waits for the end of the copy
            await run_step(
                call,
                clone,
                copier,
                Step(volume, clone.record.id, "unmount", mounted=Mounted(volume, record.stored, "")),
            )
        steps = [commands.delete(key_of(VOLUMES, home, volume)) for home in sorted(homes)]
        await update(
            call, clone, steps=[*steps, storage_ledger.put_volume(volume, replace(record, state=VolumeState.DELETING))]
        )
        homes = set()
    if copier and not clone.record.backup:
        await delete_snapshot(call, clone, clone.record.volumes[volume])
    for machine in sorted(homes.union([copier] if copier else [])):
        if (known := fleet.machines().get(machine)) is not None and known.engine:
            if not fleet.is_alive(machine):
                raise Failed(f"the volume {volume} is on {known.name}, which is lost")
            await run_step(call, clone, machine, Step(volume, clone.record.id, "delete"))
        await update(call, clone, steps=[commands.delete(key_of(VOLUMES, machine, volume))])
    await update(call, clone, lambda one: replace(one, machines={k: v for k, v in one.machines.items() if k != volume}))
