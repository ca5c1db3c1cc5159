"""Plays a failover, and tells whether the services of an application find room afterwards."""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterator, Mapping
from typing import NamedTuple

from ...cluster.failure_domains import Domain
from ...scheduling import placement, site_brake
from ...scheduling.footprints import limit_of
from ...scheduling.placement import Placements
from ...scheduling.reserve import find_stranded
from ...scheduling.trial import Trial
from ...unitfile.spec import UnitSpec
from ..equipment import NO_EQUIPMENT
from ..report import some
from ..trouble import argosy
from .survival import Obstacle, ObstacleKind

_ADD_MACHINE = NO_EQUIPMENT.add_machines()
_MAKE_ROOM = "Make room on another machine, or add one"


class Room(NamedTuple):
    """The scheduler's picture, which is restored after each trial, and the rules of the services by unit."""

    state: Placements
    services: Mapping[str, UnitSpec]

    def without(self, machines: Collection[str], when: str) -> Iterator[Obstacle | None]:
        """Yield None after each unit, and then at most one obstacle, preferably a certain one."""
        with Trial(self.state) as trial:
            yield from trial.lose([machine for machine in sorted(machines) if machine in self.state.machines])
            found = (yield from self._stranded(trial, when)) or list(self._overloads(trial, when))
            found += self._in_quarantine(trial, when)
        yield from sorted(found, key=lambda obstacle: not obstacle.is_certain)[:1]

    def now(self, trial: Trial) -> Iterator[Obstacle | None]:
        """Likewise for the services that a trial has failed to place, although no machine is lost."""
        found = yield from self._stranded(trial, "even now")
        yield from found

    def brake(self, domain: Domain) -> Iterator[Obstacle]:
        """Yield an obstacle if the loss of a domain would suspend the failover of a service."""
        state = self.state
        lost = domain.machines.intersection(state.machines)
        if not placement.brake(len(lost), len(state.machines)):
            return
        units = {unit for machine in lost for unit in state.on.get(machine, ())}
        if units.isdisjoint(self.services):
            return
        holds = f"without {domain}, the brake would suspend failover"
        if shortage := site_brake.shortage(units, lost, state):
            yield Obstacle(ObstacleKind.BRAKE, "", f"{holds}: {shortage}", "", _ADD_MACHINE)

    def _stranded(self, trial: Trial, when: str) -> Generator[None, None, list[Obstacle]]:
        """Return an obstacle for the first unit that is left without a machine, if there is one."""
        stranded: dict[str, str] = {}
        yield from find_stranded(trial, self.services, stranded)
        for unit, why in stranded.items():
            evicted = f", which {trial.evicted[unit]} would evict" if unit in trial.evicted else ""
            reason = f"{when}, no machine can run {unit}{evicted}: {why}"
            return [Obstacle(ObstacleKind.CAPACITY, unit, reason, _MAKE_ROOM, _ADD_MACHINE)]
        return []

    def _in_quarantine(self, trial: Trial, when: str) -> Iterator[Obstacle]:
        """Yield an obstacle for each service that would move to a machine on which it may not work."""
        for unit, machine in trial.targets.items():
            candidate = self.state.machines[machine]
            if unit in self.services and candidate.is_quarantined:
                fault = "cannot run a program of the network" if candidate.lacks_programs else "is in quarantine"
                reason = f"{when}, {unit} would move to {candidate.name}, which {fault}"
                remedy = "Repair that machine. To see what has failed"
                yield Obstacle(ObstacleKind.CAPACITY, unit, reason, remedy, argosy("doctor"), is_certain=False)

    def _overloads(self, trial: Trial, when: str) -> Iterator[Obstacle]:
        """Yield an obstacle for each machine of the application that lacks the memory for the units that arrive."""
        state = self.state
        arrivals: dict[str, list[str]] = {}
        for unit, machine in trial.targets.items():
            arrivals.setdefault(machine, []).append(unit)
        for machine, arrived in sorted(arrivals.items()):
            candidate = state.machines[machine]
            own = [unit for unit in state.on[machine] if unit in self.services]
            unused = state.unused_memory(candidate)
            if own and unused < 0:
                reason = (
                    f"{when}, {candidate.name} would take over {some(arrived)}, and need "
                    f"{_rounded(candidate.memory - unused)} of its {_rounded(candidate.memory)} of memory"
                )
                yield Obstacle(ObstacleKind.MEMORY, min(own), reason, _MAKE_ROOM, _ADD_MACHINE)
                continue
            unmeasured = [unit for unit in arrived if unit in self.services and self._has_only_a_limit(unit)]
            if unmeasured and sum(limit_of(self.services[unit]) for unit in unmeasured) > unused:
                reason = (
                    f"memory was not checked: {when}, the limits of {some(unmeasured)} would exceed the memory that is "
                    f"left on {candidate.name}, and their use has not been measured"
                )
                remedy = "Ask again once they have run for a minute, or set mem_reservation"
                yield Obstacle(ObstacleKind.MEMORY, min(unmeasured), reason, remedy, is_certain=False)

    def _has_only_a_limit(self, unit: str) -> bool:
        spec = self.services[unit]
        return spec.type != "oneshot" and bool(limit_of(spec)) and not self.state.need([spec]).used


def _rounded(size: float) -> str:
    return f"{size / 1024**3:.2f} GiB"
