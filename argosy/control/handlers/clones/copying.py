"""Fills a recorded clone and begins its first release, in the background on the voter that has planned it.

Whatever goes wrong, the clone is removed: by this task, or by the leader if this host is lost.

An interrupted copy is not resumed, because that would mix data of two moments. A copy is not a volume operation, so it
takes no slot from a restore of production.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from actors.backups.repositories import open_repository
from actors.images.messages import UNAVAILABLE
from actors.leader.volumes import storage_ledger
from actors.operator.verbs.apps.clone import Clone
from actors.storage import moments
from actors.volume_steps import Action, Mounted, Progress, Step
from argosy_core.rules.apps.clones import room
from argosy_core.rules.apps.clones.records import ClonePhase, CopyProgress
from argosy_core.rules.apps.records import APPS, AppRecord, release_key
from argosy_core.rules.conflicts import Conflict, Kind, Request
from argosy_core.rules.records import VOLUMES, VolumeCopy, key_of
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.volumes import CLIENTS, USAGE, Clients, ReplicatedVolume, VolumeState
from argosy_core.rules.troubles.report import some
from argosy_core.rules.volumes import writers
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from kernel.defects import report_if_defect
from kernel.errors import Failed, code_of

from ...call import Call
from ...changes.admission import admit
from ...state.app_records import find_app
from ...state.volumes import all_copies, is_replicated
from ..deployment import app_releases
from .evictions import Freed, require_room
from .planning import Plan, require_storage
from .records import as_host, begin_removal, confirm, update
from .steps import StepFailed, delete_snapshot, patiently, run_step, snapshot_name, workers_of
from .supplies import copy_supplies, copy_tags

logger = logging.getLogger("argosy.clones")

#: Seconds between two attempts to store why a copy has failed.
_GIVE_UP_RETRY_S = 2.0
#: Seconds between two writes of the progress to the clone's record.
_PROGRESS_S = 5.0


class Copy:
    """The making of one clone.  From a backup, ``backups`` has the id of each of the source's volumes in it."""

    def __init__(
        self, call: Call, clone: Clone, plan: Plan, repository: str = "", backups: Mapping[str, str] | None = None
    ) -> None:
        self._call = as_host(call)
        self._clone = clone
        self._plan = plan
        self._repository = repository
        self._backups = backups or {}
        self._sizes: dict[str, int] = {}  # by the clone's volume, as far as they are measured
        self._progress_at = 0.0

    async def run(self) -> None:
        """Make the clone ready, or begin its removal."""
        call = self._call
        clone = self._clone
        plan = self._plan
        try:
            if not self._repository:
                await patiently(call, lambda: copy_supplies(call, clone, plan.inventory.secrets, plan.inventory.files))
            if clone.record.preview is not None:
                await patiently(call, lambda: copy_tags(call, clone, plan.inventory.images))
            # a stored release keeps its images, files and versions of secrets, however long the copy takes
            await self._write(commands.put(release_key(clone.name, 1), plan.contents.dump()))
            await (self._from_backup() if self._repository else self._from_source())
            await patiently(call, self._release)
        except Exception as error:  # nothing about a clone may end the control actor
            report_if_defect(error)
            logger.warning("the clone %s could not be made: %s", clone.name, error)
            await self._give_up(error)
        finally:
            call.host.copied_clones.discard(clone.record.id)

    async def _give_up(self, error: Exception) -> None:
        """Begin the clone's removal.  Only this host knows the cause, so it keeps trying until that is stored."""
        call = self._call
        clone = self._clone
        reason = f"it could not be made: {str(error) or 'there was no answer'}"
        copy_failed = isinstance(error, StepFailed)
        preview = error.preview if isinstance(error, room.NoRoom) else ""
        was_overtaken = isinstance(error, Conflict) or self._is_source_deployed()
        while call.wall() < clone.record.expires:
            try:
                await begin_removal(
                    call, clone, reason, copy_failed, crowded_out_by=preview, was_overtaken=was_overtaken
                )
                return
            except UNAVAILABLE as obstacle:
                if code_of(obstacle) == Failed.code:  # somebody else has begun its removal
                    return
            await call.actor.sleep(_GIVE_UP_RETRY_S)

    def _is_source_deployed(self) -> bool:
        """Return whether the data comes from an application that has begun another release since the plan."""
        source = self._call.fleet.find(AppRecord, APPS, self._clone.record.source)
        if source is None or self._repository:
            return False
        return source.deployment is not None or source.current != self._plan.inventory.release

    async def _ledger(self) -> Ledger:
        stored = await patiently(self._call, lambda: self._call.read(storage_ledger.read))
        return stored.ledger

    async def _release(self) -> None:
        call = self._call
        clone = self._clone
        await confirm(call, clone)
        if key_of(APPS, clone.name) not in call.fleet.items(APPS):
            await app_releases.begin_cloned(call, clone.name, self._plan.contents, clone.record)
        await update(call, clone, lambda record: replace(record, phase=ClonePhase.READY, progress=None))

    # -- from the present data ---------------------------------------------------------------------

    async def _from_source(self) -> None:
        plan = self._plan
        fleet = self._call.fleet
        groups = dict[str, dict[str, str]]()
        for volume in sorted(plan.volumes.keys() - plan.replicated.keys()):
            groups.setdefault(plan.machines[volume], {})[volume] = plan.volumes[volume]
        for group in groups.values():
            needed = 0
            for volume, origin in group.items():
                self._sizes[volume] = (await self._run(replace(self._step(volume, "measure"), copy_of=origin))).size
                needed += self._sizes[volume]
                await self._prepare(volume, needed)
        if plan.replicated:
            await self._from_snapshots()
        for machine, group in groups.items():
            specs = filter(None, map(fleet.stored_units().spec, sorted(fleet.units_on(machine))))
            units = tuple(one.name.full for one in specs if any(map(partial(writers.writes_to, one), group.values())))
            await self._copy(replace(self._step(min(group), "capture"), copies=group, units=units))
            for volume, origin in group.items():
                admit(self._call, Request(Kind.CLONE, volumes=(origin,)))  # the copy yields to a later operation
                if (origin, machine) not in all_copies(fleet) or is_replicated(fleet, origin):
                    raise Failed(f"the volume {origin} was moved during the copy")
                await self._switch(volume)
        find_app(fleet, self._clone.record.source)  # It raises an error if the source was removed.
        if plan.volumes and self._is_source_deployed():
            raise Failed(
                f"{self._clone.record.source} was deployed during the copy, so its data may not fit the release"
            )

    async def _from_snapshots(self) -> None:
        call = self._call
        plan = self._plan
        workers = workers_of(self._call)
        ledger = await self._ledger()
        originals = {plan.volumes[one]: found for one in plan.replicated if (found := ledger.active(plan.volumes[one]))}
        if len(originals) < len(plan.replicated):
            raise Failed("a volume of the source is no longer replicated")
        name = snapshot_name(self._clone)
        taker = plan.machines[min(plan.replicated)]
        users = moments.users_of(call.fleet.items, originals.values())
        if problem := await moments.take(workers, taker, name, originals, users):
            raise Failed(f"the snapshots are inconsistent: {problem}")
        for volume, record in plan.replicated.items():
            original = originals[plan.volumes[volume]]
            used = ledger.usage.get(original.name)
            await self._reserve(
                volume, record, *[commands.put(key_of(USAGE, record.name), used.dump())] if used else []
            )
            if record.kind == "block":
                mounted = Mounted(volume, original.stored, "", record.name)
                await self._run(replace(self._step(volume, "fork"), snapshot=name, mounted=mounted))
                # with this record, a missing image is an error instead of a new, empty volume
                await self._activate(volume, record, commands.put(key_of(CLIENTS, record.name), Clients().dump()))
            else:
                await self._fill(
                    record, replace(self._step(volume, "copy-snapshot"), snapshot=name, copy_of=plan.volumes[volume])
                )
        for origin in originals:  # Ceph keeps a deleted snapshot for as long as a clone reads it
            await delete_snapshot(call, self._clone, origin)

    # -- from a backup -----------------------------------------------------------------------------

    async def _from_backup(self) -> None:
        call = self._call
        plan = self._plan
        repository = await patiently(call, lambda: open_repository(call.actor, self._repository))
        for volume, origin in sorted(plan.volumes.items()):
            find = replace(self._step(volume, "find"), repository=repository, snapshot=self._backups[origin])
            await self._prepare(volume, size := (await self._run(find)).size)
            self._sizes[volume] = size
            await self._copy(replace(find, action="fetch"))
            if (record := plan.replicated.get(volume)) is None:
                await self._switch(volume)
                continue
            ledger = await self._ledger()
            record = replace(record, size=ledger.size_for(size, record.size))
            await self._require_storage(ledger, {volume: record})
            await self._reserve(volume, record)
            await self._fill(record, self._step(volume, "copy-staged"))
            await self._run(self._step(volume, "delete"))  # the local volume in which the backup was staged

    # -- steps -------------------------------------------------------------------------------------

    async def _prepare(self, volume: str, needed: int) -> None:
        machine = self._plan.machines[volume]
        await self._run(self._step(volume, "prepare"))
        space = (await patiently(self._call, lambda: workers_of(self._call).inspect(machine, volume))).space
        reserve = room.disk_reserve(space.size)
        sizes: dict[str, int] = {}  # of the previews' volumes

        async def check(freed: Freed) -> None:
            for other in sorted(freed.volumes - sizes.keys()):
                sizes[other] = await self._size_beside(volume, other)
            free = space.free + sum(sizes[other] for other in freed.volumes)
            if free - needed < reserve:
                raise room.NoRoom(
                    f"it needs {format_size(needed)} on {self._call.fleet.machine_name(machine)}, where "
                    f"{format_size(free)} are free and {format_size(reserve)} must stay free"
                )

        await require_room(self._call, self._clone, check)

    async def _size_beside(self, volume: str, other: str) -> int:
        """Return the bytes that another volume takes on the disk which gets the copy of ``volume``."""
        fleet = self._call.fleet
        if key_of(VOLUMES, self._plan.machines[volume], other) in fleet.items(VOLUMES) and not is_replicated(
            fleet, other
        ):
            with suppress(StepFailed):  # It has not been created yet, or has just been deleted.
                return (await self._run(replace(self._step(volume, "measure"), copy_of=other))).size
        return 0

    async def _require_storage(self, ledger: Ledger, new: Mapping[str, ReplicatedVolume]) -> None:
        async def check(freed: Freed) -> None:
            require_storage(self._call.fleet, ledger, new, freed.volumes)

        await require_room(self._call, self._clone, check)

    async def _switch(self, volume: str) -> None:
        await self._run(self._step(volume, "switch"))
        await self._run(self._step(volume, "clean"))
        machine = self._plan.machines[volume]
        home = VolumeCopy(self._call.fleet.machine_name(machine), ())
        await self._write(commands.put(key_of(VOLUMES, machine, volume), home.dump()))

    async def _reserve(self, volume: str, record: ReplicatedVolume, *more: commands.Operation) -> None:
        await self._write(storage_ledger.put_volume(volume, replace(record, state=VolumeState.PENDING)), *more)

    async def _fill(self, record: ReplicatedVolume, copy: Step) -> None:
        copy = replace(copy, mounted=Mounted(copy.volume, record.stored, ""))
        await self._run(replace(copy, action="mount"))
        await self._copy(copy)
        await self._run(replace(copy, action="unmount"))
        await self._activate(copy.volume, record)

    async def _activate(self, volume: str, record: ReplicatedVolume, *more: commands.Operation) -> None:
        await self._write(storage_ledger.put_volume(volume, record), *more)

    def _step(self, volume: str, action: Action) -> Step:
        return Step(volume, self._clone.record.id, action)

    async def _run(self, step: Step) -> Progress:
        return await run_step(self._call, self._clone, self._plan.machines[step.volume], step)

    async def _copy(self, step: Step) -> None:
        """Run a step that copies data, and keep its progress in the clone's record."""
        call = self._call
        volumes = list(step.copies) or [step.volume]
        originals = some([self._plan.volumes[volume] for volume in volumes])
        total = sum(self._sizes.get(volume, 0) for volume in volumes)

        async def record_progress(done: int) -> None:
            if call.actor.now() < self._progress_at:
                return
            self._progress_at = call.actor.now() + _PROGRESS_S
            progress = CopyProgress(originals, min(done, total or done), total)
            with suppress(*UNAVAILABLE):  # the copy does not depend on it
                await update(call, self._clone, lambda record: replace(record, progress=progress))

        await run_step(call, self._clone, self._plan.machines[step.volume], step, record_progress)

    async def _write(self, *steps: commands.Operation) -> None:
        await patiently(self._call, lambda: update(self._call, self._clone, steps=steps))
