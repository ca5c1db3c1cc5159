"""Checks whether an application has room after the loss of a machine or site, by playing the losses that may matter.

Playing the loss of each machine is too expensive for a large service, and a sample could miss the one machine with a
large database. So a loss is skipped only if it is certain to leave room.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from actors.pace import Pace
from argosy_core.rules.cluster.failure_domains import Domain
from argosy_core.rules.scheduling.footprints import service_of
from argosy_core.rules.scheduling.load import holds_room
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.preemption import PREEMPT_BY, eviction_priority
from argosy_core.rules.scheduling.reserve import Evacuation, has_ample_room
from argosy_core.rules.scheduling.trial import Trial
from argosy_core.rules.troubles.failover.absence import Facts, Machine, judge, obstacles
from argosy_core.rules.troubles.failover.room import Room
from argosy_core.rules.troubles.failover.survival import Obstacle, ObstacleKind
from argosy_core.rules.troubles.trouble import argosy

#: The most units that are moved on trial for one answer.
_MOVED_MAX = 2_000
_ONLY_ROOM = Facts()


@dataclass(slots=True)
class Capacity:
    """The result of the check."""

    obstacles: list[Obstacle] = field(default_factory=list)
    is_checked: bool = False
    is_memory_checked: bool = False
    #: The units whose rules of placement were tried.
    judged: set[str] = field(default_factory=set)


def unchecked(why: str) -> Capacity:
    """Return the result for a cluster that is too large to check."""
    reason = f"spare capacity was not checked: {why}"
    remedy = "Compare the load of the machines with their size"
    return Capacity([Obstacle(ObstacleKind.CAPACITY, "", reason, remedy, argosy("machine", "list"), is_certain=False)])


class CapacityCheck:
    """Examines the units of one application that are meant to run. The state is restored afterwards."""

    def __init__(self, units: set[str], state: Placements, pace: Pace) -> None:
        self._state = state
        self._pace = pace
        rules = {unit: state.rules(unit) for unit in units}
        self._services = {unit: spec for unit, spec in rules.items() if spec and not (spec.is_global or spec.is_job)}

    async def run(self) -> Capacity:
        """Place the units that are waiting for a machine, and then find the first loss that harms the application."""
        state = self._state
        waiting = self._services.keys() - state.where.keys()
        if len(waiting) > _MOVED_MAX:
            return unchecked(f"more than {_MOVED_MAX:,} of its units are waiting for a machine")
        with Trial(state) as trial:
            await self._play(trial.place(state.units[unit] for unit in waiting))
            found = await self._play(Room(state, self._services).now(trial))
            result = Capacity(found, is_checked=True) if found else await self._play_losses()
        if result.is_checked:
            result.judged = set(self._services)
        return result

    async def without(self, domain: Domain, facts: Facts = _ONLY_ROOM) -> list[Obstacle]:
        """Judge the loss of a whole site or provider."""
        state = self._state
        waiting = self._services.keys() - state.where.keys()
        if len(waiting) + sum(len(state.on.get(machine, ())) for machine in domain.machines) > _MOVED_MAX:
            return obstacles(facts, domain) + unchecked(f"{domain} runs more than {_MOVED_MAX:,} units").obstacles
        with Trial(state) as trial:
            await self._play(trial.place(state.units[unit] for unit in waiting))
            return await self._play(judge(facts._replace(room=Room(state, self._services)), domain))

    async def _play(self, steps: Iterator[Obstacle | None]) -> list[Obstacle]:
        found = []
        for obstacle in steps:
            if obstacle is not None:
                found.append(obstacle)
            await self._pace.count(len(self._state.machines))
        return found

    async def _play_losses(self) -> Capacity:
        state = self._state
        hosts = {machine for unit in self._services for machine in state.where.get(unit, ())}
        tight = await self._with_little_room({*self._services, *await self._rivals()})
        heavy = await self._with_much_memory(hosts)
        result = Capacity(is_checked=True, is_memory_checked=self._is_measured())
        facts = Facts(room=Room(state, self._services))
        moved = 0
        for machine in sorted(tight | heavy, key=lambda key: (key not in tight, key not in hosts, key)):
            moved += len(state.on.get(machine, ()))
            if moved > _MOVED_MAX and machine in tight:
                return unchecked(f"little room is left, and its machines run more than {_MOVED_MAX:,} units")
            if moved > _MOVED_MAX:
                result.is_memory_checked = False
                break
            found = await self._play(judge(facts, Machine(machine, state.machines[machine].name)))
            certain = [obstacle for obstacle in found if obstacle.is_certain]
            result.obstacles = (certain or result.obstacles or found)[:1]
            if certain:
                break
        return result

    def _is_measured(self) -> bool:
        """Return whether the memory of all machines and of all the application's services is known."""
        state = self._state
        lasting = {service_of(spec) for spec in self._services.values() if spec.type != "oneshot"}
        are_machines_known = all(machine.memory and machine.id in state.usage for machine in state.machines.values())
        return are_machines_known and lasting <= state.estimates.keys()

    # -- which losses may matter -------------------------------------------------------------

    async def _rivals(self) -> list[str]:
        """Return the units whose failover could evict one of the application's."""
        state = self._state
        priorities = [eviction_priority(spec) for spec in self._services.values() if holds_room(spec)]
        if not priorities:
            return []
        lowest = min(priorities) + PREEMPT_BY
        rivals = []
        for machine in state.machines:
            has_rivals = any(priority >= lowest for priority in state.load(machine).priorities)
            for unit in state.on[machine] if has_rivals else ():
                spec = state.rules(unit)
                if spec is not None and spec.priority >= lowest and holds_room(spec):
                    rivals.append(unit)
            await self._pace.count(len(state.on[machine]) if has_rivals else 1)
        return rivals

    async def _with_little_room(self, units: set[str]) -> set[str]:
        """Return the machines of these units, without those whose loss leaves ample room for them."""
        state = self._state
        machines = {machine for unit in units for machine in state.where.get(unit, ())}
        if not machines:
            return set()
        evacuation = Evacuation.of(machines, state)
        is_safe: dict[int, bool] = {}  # by the identity of the rules, which the instances of a template share
        doubtful: set[str] = set()
        for unit in sorted(unit for unit in units if unit in state.where):
            rules = id(state.rules(unit))
            if rules not in is_safe:
                is_safe[rules] = has_ample_room(state.units[unit], evacuation, state)
                await self._pace.count(len(state.machines))
            if not is_safe[rules]:
                doubtful.update(state.where[unit])
        return doubtful

    async def _with_much_memory(self, hosts: set[str]) -> set[str]:
        """Return the machines whose units might not fit where the application runs, or where it would move."""
        state = self._state
        if not hosts:
            return set()
        unused = {}
        for machine, candidate in state.machines.items():
            unused[machine] = state.unused_memory(candidate)
            await self._pace.count()
        least_anywhere = min(unused.values())
        least_on_hosts = min(unused[machine] for machine in hosts)
        own = {machine for machine in hosts if state.footprint(machine).claimed > least_anywhere}
        return own.union(machine for machine in unused if state.footprint(machine).used > max(least_on_hosts, 0))
