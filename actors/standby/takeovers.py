"""The leader's actor that carries out a takeover; ``argosy_core/rules/standby/steps.py`` has its decisions.

Each round changes one group, in one transaction with the operation or the starts that follow from it.  So after a crash
the takeover continues from its record.
"""

from __future__ import annotations

from contextlib import suppress
from typing import ClassVar

import msgspec
from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents
from argosy_core.rules.deploy import health
from argosy_core.rules.deploy.health import Run
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.ingress.records import CONFIG, UNIT
from argosy_core.rules.records import (
    ALIVE,
    DONE,
    LAST_VOLUME_OPERATION,
    MACHINES,
    ORDERS,
    PLACES,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    JobEnd,
    PlaceRecord,
    Record,
    StateRecord,
    VolumeCopy,
    VolumeOperation,
    key_of,
    names_in,
)
from argosy_core.rules.standby import steps
from argosy_core.rules.standby.takeover import TAKEOVER, Group, Return, Stage, Takeover
from argosy_core.rules.steering.records import DNS_STATE, HOLDER, STEERING, DnsState, Holder
from argosy_core.rules.volumes.operations import RUNNING_MAX
from argosy_core.store import commands
from kernel.actor import Ref
from kernel.defects import suppress_and_report
from transport.router import Router

from ..leader.indexed import IndexedActor
from ..leader.ingress_polls import ask_ingresses
from ..leader.leader_actor import Round, Transaction
from ..leader.scheduling import inventory
from ..leader.scheduling.scheduler import Unplaced
from ..operator.verbs.traffic.ingress import COUNT_HERE
from ..ports import Ports

#: The most units that one transaction starts.
_BATCH_MAX = 50

#: A changed group, and what must be written with it.
type _Step = tuple[Group, Transaction]


class Takeovers(IndexedActor):
    """Restores and starts the groups of the stored takeover, each by itself."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (TAKEOVER,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (
        APPS,
        RELEASES,
        UNITS,
        PLACES,
        STATES,
        DONE,
        ALIVE,
        MACHINES,
        ORDERS,
        VOLUMES,
        VOLUME_OPERATIONS,
        LAST_VOLUME_OPERATION,
        CONFIG,
        STEERING,
    )
    OBSERVE_S: ClassVar[float] = 0.25
    gather_s = 0.02

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self._unplaced: dict[str, str] = {}  # the scheduler's reasons, by unit
        self._reached: dict[str, int] = {}  # the instances to which the standby's HAProxy can connect, by route

    def _find[R: Record](self, kind: type[R], prefix: bytes, key: bytes = b"") -> R | None:
        item = self.items(prefix).get(key or prefix)
        return kind.load(item.value) if item is not None else None

    @property
    def is_busy(self) -> bool:
        """Whether a group is under way, or is held until a person has dealt with it."""
        takeover = self._find(Takeover, TAKEOVER)
        return takeover is not None and any(not one.stage.is_over or one.is_held for one in takeover.groups)

    async def observe(self) -> None:
        """Ask the scheduler and the standby's ingress about the units that are starting."""
        takeover = self._find(Takeover, TAKEOVER)
        if takeover is None or not any(group.stage is Stage.STARTING for group in takeover.groups):
            self._unplaced, self._reached = {}, {}
            return
        with suppress_and_report():  # The scheduler is busy or restarting.
            self._unplaced = dict(await self.ask(self.system.find("scheduler"), Unplaced(), 1.0))
        (answer,) = await ask_ingresses(self, self._router, self._machine, [takeover.machine], COUNT_HERE())
        self._reached = {}
        with suppress(msgspec.ValidationError):  # The answer is an error.
            self._reached = msgspec.convert(answer, dict[str, int])
        self.wake()

    async def reconcile(self) -> Round:
        """Take the next step of the first group that has one."""
        takeover = self._find(Takeover, TAKEOVER)
        if takeover is None or key_of(ALIVE, takeover.machine) not in self.items(ALIVE):
            return Round()
        now = round(self._ports.clock.wall(), 3)
        for group in takeover.groups:
            changed, (guards, writes) = self._step(takeover, group, now)
            if changed != group or writes:
                guards.append(commands.modified_at(TAKEOVER, self.items(TAKEOVER)[TAKEOVER].mod))
                writes.append(commands.put(TAKEOVER, takeover.with_group(changed, now).dump()))
                return Round([(guards, writes)])
        return Round()

    def _step(self, takeover: Takeover, group: Group, now: float) -> _Step:
        if group.is_held and self._is_dealt_with(group):
            group = steps.entered(group, Stage.DONE, now)
        elif group.stage is Stage.STARTING:
            if group.caveat and all(run.state.well for run in self._runs(group.excused).values()):
                group = replace(group, caveat="")
            jobs = {unit for unit in group.awaited if (spec := self.stored.spec(unit)) and spec.type == "oneshot"}
            group = steps.judged(group, self._runs(group.awaited), jobs, self._silence(takeover, group), now)
        elif group.stage is Stage.RESTORING:
            return self._start(group, now) if group.has_data else self._restore(takeover, group, now)
        return group, ([], [])

    def _is_dealt_with(self, group: Group) -> bool:
        """Return whether a person has removed a held group, or has started it in another way."""
        app = self._find(AppRecord, APPS, key_of(APPS, group.name))
        if app is None and (group.release or (group.to_start and group.name not in self.stored)):
            return True
        copies = self._copies(group)
        if any((one.source.volume, one.source.machine) in copies for one in group.volumes if not one.has_survived):
            return False
        is_released = app is not None and app.releases[-1].number > group.release
        return is_released or bool(self.stored.launched(list(group.to_start)))

    # -- the data ----------------------------------------------------------------------------------

    def _copies(self, group: Group) -> dict[tuple[str, str], VolumeCopy]:
        own = {name for volume in group.volumes for name in (volume.source.volume, *volume.inner)}
        named = ((*names_in(VOLUMES, key), item) for key, item in self.items(VOLUMES).items()) if own else ()
        return {(volume, machine): VolumeCopy.load(item.value) for machine, volume, item in named if volume in own}

    def _restore(self, takeover: Takeover, group: Group, now: float) -> _Step:
        operations = inventory.volume_operations(self.items)
        copies = self._copies(group)
        observed = steps.observed(group, copies, {operation.id: operation for operation in operations}, now)
        if observed != group:
            return observed, ([], [])
        if not group.pending:
            return self._with_data(group), ([], [])
        running = [operation for operation in operations if not operation.phase.is_over]
        # Another group's restore of the same volume, or the files of an earlier attempt, are waited for.
        busy = {
            name
            for one in operations
            if not one.phase.is_over or takeover.machine in one.leftovers
            for name in one.volumes
        }
        volume = next((one for one in steps.next_volumes(group) if one.source.volume not in busy), None)
        if volume is None or len(running) >= RUNNING_MAX:
            return group, ([], [])
        if (volume.source.volume, volume.source.machine) not in copies:  # A person has deleted the survivor.
            return replace(group, volumes=tuple(one for one in group.volumes if one != volume)), ([], [])
        began = max([now, *(other.began + 0.001 for other in operations)])
        return self._begin(group, volume, steps.operation_for(takeover, group, volume, copies, began))

    def _begin(self, group: Group, volume: Return, draft: VolumeOperation) -> _Step:
        specs = filter(None, map(self.stored.spec, draft.units))
        is_private = any(spec.has_dynamic_user and draft.volume in spec.volumes for spec in specs)
        operation = replace(draft, id=self._ports.rng.token()[:16], private=draft.copied if is_private else ())
        last = self.items(LAST_VOLUME_OPERATION).get(LAST_VOLUME_OPERATION)
        guards = [commands.modified_at(LAST_VOLUME_OPERATION, last.mod if last is not None else 0)]
        writes = [
            commands.put(key_of(VOLUME_OPERATIONS, operation.id), operation.dump()),
            commands.put(LAST_VOLUME_OPERATION, operation.id.encode()),
        ]
        volumes = tuple(replace(one, operation=operation.id) if one == volume else one for one in group.volumes)
        return replace(group, volumes=volumes), (guards, writes)

    def _with_data(self, group: Group) -> Group:
        app = self._find(AppRecord, APPS, key_of(APPS, group.name))
        live = self._find(Contents, RELEASES, key_of(RELEASES, group.name, str(app.current))) if app else None
        live = live or Contents()
        units = self.stored.launched([unit for part in live.parts.values() for unit in part.units])
        ends = {unit: end for unit in units if (end := self._end_of(unit)) is not None}
        return steps.with_data(group, app, live, ends)

    def _end_of(self, unit: str) -> JobEnd | None:
        end = self._find(JobEnd, DONE, key_of(DONE, unit))
        return end if end is not None and end.run_id == self.stored[unit].record.run_id else None

    # -- the units ---------------------------------------------------------------------------------

    def _start(self, group: Group, now: float) -> _Step:
        """Give the next units a new run, once the old ones have ended: no job may work beside a former service."""
        if group.to_reset:
            batch = group.to_reset[:_BATCH_MAX]
            return replace(group, to_reset=group.to_reset[_BATCH_MAX:]), self._new_runs(batch, Desired.LOADED)
        if group.hindrance:
            return steps.entered(group, Stage.STOPPED, now, group.hindrance), ([], [])
        if group.to_start:
            stopped = set(group.to_start).difference(self.stored.launched(list(group.to_start)))
            if any(state.is_any_run_busy for unit in stopped for state in self._of(StateRecord, STATES, unit).values()):
                return group, ([], [])
            batch = group.to_start[:_BATCH_MAX]
            jobs = {unit for unit in batch if unit not in stopped and unit not in group.excused}
            started = replace(
                group, to_start=group.to_start[_BATCH_MAX:], awaited=tuple(sorted(jobs.union(group.awaited)))
            )
            return started, self._new_runs(batch, Desired.LAUNCHED)
        failed = tuple(unit for unit, run in self._runs(group.awaited).items() if run.state.failed and run.is_launched)
        return steps.entered(group, Stage.STARTING, now), self._new_runs(failed[:_BATCH_MAX], Desired.LAUNCHED)

    def _new_runs(self, units: tuple[str, ...], desired: Desired) -> Transaction:
        stored = [unit for unit in units if unit in self.stored]
        changes = (self.stored.change(unit, desired, again=True) for unit in stored)
        return [self.stored.guard(unit) for unit in stored], [change for change in changes if change is not None]

    def _of[R: Record](self, kind: type[R], prefix: bytes, unit: str) -> dict[str, R]:
        return {machine: kind.load(item.value) for machine, item in self.items_of(prefix, unit).items()}

    def _runs(self, units: tuple[str, ...]) -> dict[str, Run]:
        return {
            unit: health.judge(
                unit,
                self.stored[unit].record,
                self._of(PlaceRecord, PLACES, unit),
                self._of(StateRecord, STATES, unit),
                self._end_of(unit),
                self._unplaced.get(unit, ""),
            )
            for unit in units
            if unit in self.stored
        }

    def _silence(self, takeover: Takeover, group: Group) -> str:
        """Say why visitors cannot reach a group on the standby yet, or return an empty string."""
        if CONFIG not in self.items(CONFIG):
            return ""
        if group.name == UNIT:
            standby = inventory.candidate(self.items, takeover.machine, is_flapping=False)
            return steps.misdirection(
                standby, self._find(Holder, STEERING, HOLDER), self._find(DnsState, STEERING, DNS_STATE)
            )
        for unit in self.stored.launched(list(group.awaited)):
            for claim in claims_of(unit, self.stored[unit].record.content) if self._end_of(unit) is None else ():
                if not claim.options.redirect and not self._reached.get(claim.route):
                    return f"the route {claim.route} does not answer yet"
        return ""
