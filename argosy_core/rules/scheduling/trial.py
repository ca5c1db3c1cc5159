"""Plays a failover in the scheduler's picture of the cluster, with the scheduler's rules, and then takes it back."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack
from itertools import islice

from ..unitfile.spec import UnitSpec
from ..volumes.loss import may_give_up
from . import placement
from . import volume_homes as homes
from .criteria import FAILOVER
from .placement import Placements

#: The number of machines whose refusals explain why a unit has none.
_REASONS_MAX = 2


def destinations(machine: str, state: Placements) -> dict[str, str]:
    """Return the machine that each unit would move to after the loss of a live machine. ``state`` is restored."""
    with Trial(state) as trial:
        for _ in trial.lose([machine]):
            pass
        return trial.targets


class Trial(ExitStack):
    """Changes the state as the scheduler would, until it is closed. Its methods yield after each unit."""

    def __init__(self, state: Placements, spares_others: bool = False) -> None:
        """With ``spares_others``, the units that it is given evict only clones."""
        super().__init__()
        self.state = state
        self._spares_others = spares_others
        #: The new machine of each unit that has got one.
        self.targets: dict[str, str] = {}
        #: The units that are left without a machine, each with the reason.
        self.refused: dict[str, str] = {}
        #: The units that were evicted, each with the unit that took its room.
        self.evicted: dict[str, str] = {}
        self._queue: deque[UnitSpec] = deque()
        self._users: dict[str, set[str]] = {}  # The units that need a machine, by volume.

    def lose(self, machines: Collection[str]) -> Iterator[None]:
        """Remove live machines, and find others for their services."""
        state = self.state
        moving: list[UnitSpec] = []
        for machine in machines:
            self.callback(state.set_machine, state.machines[machine])
            state.drop_machine(machine)
            for unit in list(state.on.get(machine, ())):
                spec = state.units.get(unit)
                if spec is not None and not spec.is_global and not spec.is_job:
                    self._remove(unit, machine)
                    moving.append(spec)
        yield from self.place(moving)

    def place(self, specs: Iterable[UnitSpec]) -> Iterator[None]:
        """Find machines for units that have none, and for the units that they evict."""
        self._enqueue(specs)
        while self._queue:
            spec = self._queue.popleft()
            if spec.name.full not in self.state.where:
                self._move_volumes(spec)
                self._place(spec)
            yield

    def _enqueue(self, specs: Iterable[UnitSpec]) -> None:
        for spec in sorted(specs, key=self._turn):
            self._queue.append(spec)
            for volume in spec.volumes:
                self._users.setdefault(volume, set()).add(spec.name.full)

    def _turn(self, spec: UnitSpec) -> tuple[bool, float, bool, int, str]:
        """Sort units as the scheduler gets to them. It frees volumes only after it has placed the other units."""
        has_volumes = bool(spec.movable_volumes or homes.block_volumes(spec, self.state))
        return bool(spec.machine_of), spec.lost_after, has_volumes, -spec.priority, spec.name.full

    def _remove(self, unit: str, machine: str) -> None:
        self.state.remove(unit, machine)
        self.callback(self.state.place, unit, machine)

    def _move_volumes(self, spec: UnitSpec) -> None:
        """Give a unit's block volumes a new home, and free it from the volumes that it takes along or gives up."""
        state = self.state
        for volume in homes.block_volumes(spec, state):
            group = homes.group_of(volume, state, lambda name: self._users.get(name, ()))
            if not group.homes:
                continue
            home = homes.choose(group, state)
            for member, former in group.homes.items() if home else ():
                copy = state.volumes.copies(member)[former]
                self.enter_context(state.volumes.without({former: [member]}))
                state.volumes.set(member, home, copy)
                self.callback(state.volumes.set, member, home, None)
        for volume in spec.movable_volumes:
            if state.volumes.kind(volume) == "local":
                copies = state.volumes.copies(volume).items()
                freed = [
                    home for home, copy in copies if home in state.machines or may_give_up(spec, copy.is_unwritten)
                ]
                self.enter_context(state.volumes.without({home: [volume] for home in freed}))

    def _place(self, spec: UnitSpec) -> None:
        state = self.state
        unit = spec.name.full
        target, refusals = placement.choose(spec, state, FAILOVER)
        if not target:
            target, victims = placement.preempt(spec, state, self._spares_others and unit not in self.evicted)
            for victim in victims:
                self._remove(victim, target)
                self.targets.pop(victim, None)
                self.evicted[victim] = unit
            self._enqueue(state.units[victim] for victim in victims if not state.units[victim].is_job)
        if target:
            state.place(unit, target)
            self.callback(state.remove, unit, target)
            self.targets[unit] = target
            return
        reasons = [f"{state.machines[machine].name}: {why}" for machine, why in islice(refusals.items(), _REASONS_MAX)]
        self.refused[unit] = homes.obstacle(spec, state) or "; ".join(sorted(reasons)) or "there is no other machine"
