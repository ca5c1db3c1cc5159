"""Finds a machine for each local volume and unit of a retiring machine, by the scheduler's own rules. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Container, Iterator, Mapping

from msgspec.structs import replace

from kernel.errors import BadRequest, Failed

from ..scheduling import placement
from ..scheduling import volume_homes as homes
from ..scheduling import volume_plans as plans
from ..scheduling.placement import Candidate, Placements
from ..troubles.report import some
from ..troubles.trouble import argosy
from ..unitfile.spec import UnitSpec
from ..wording import format_size
from .records import Blocker, VolumeMove

#: The most machines on which the move of one volume is tried, and the most refusals that a message quotes.
_TRIES_MAX = 20
_REFUSALS_SHOWN = 3


@dataclasses.dataclass(slots=True)
class DiskRoom:
    """The bytes in each volume, and the free bytes of each machine. What is not known refuses nothing."""

    sizes: dict[str, int] = dataclasses.field(default_factory=dict)
    free: dict[str, int] = dataclasses.field(default_factory=dict)

    def reserve(self, volumes: Collection[str], machine: str) -> int:
        """Take the room for some volumes from a machine and return their size, or raise :class:`Failed`."""
        size = sum(self.sizes.get(volume, 0) for volume in volumes)
        if machine in self.free:
            if size > self.free[machine]:
                raise Failed(f"{format_size(size)} are needed, and its disk has {format_size(self.free[machine])} left")
            self.free[machine] -= size
        return size


class Evacuation:
    """Empties a machine in a picture of the cluster, which it leaves changed."""

    def __init__(
        self, machine: str, state: Placements, wanted: Container[str], with_volumes: Collection[str], room: DiskRoom
    ) -> None:
        """``wanted`` has the units that should be placed, and ``with_volumes`` all units that have volumes."""
        self._machine = machine
        self._state = state
        self._room = room
        #: The units that each machine has taken over.
        self._arrivals: dict[str, list[str]] = {}
        self._wanted = wanted
        self._with_volumes = with_volumes
        state.set_machine(dataclasses.replace(state.machines[machine], draining=True, drain_deadline=0.0))

    def move_volumes(self, destination: str, preferred: Mapping[str, str]) -> Iterator[VolumeMove | Blocker]:
        """Move each group of local volumes with its units, and yield that move or what prevents it.

        ``destination`` is the only acceptable machine, if given. ``preferred`` has the one to try first, by volume.
        """
        volumes = self._state.volumes
        for volume in sorted(volumes.on(self._machine)):
            if volumes.kind(volume) == "local" and self._machine in volumes.copies(volume):
                yield self._move_group(volume, destination, preferred.get(volume, ""))

    def loose_data(self) -> Iterator[Blocker]:
        """Yield a blocker for each unit with data on the machine that is in no named volume, and so cannot move."""
        ties = self._state.ties
        name = self._state.machines[self._machine].name
        for unit in sorted({*ties.loose_data, *ties.open_moves}):
            rules = self._state.rules(unit)
            if rules is None or rules.is_global or ties.data_home(unit) != self._machine:
                continue
            what = "an unnamed volume or a written file"
            remedy = f"run '{argosy('machine', 'undrain', name)}', which takes it back, and then this command again"
            if unit in ties.loose_data:
                _, kind = ties.loose_data[unit]
                what = kind.noun
                remedy = kind.remedy
            unload = argosy("unit", "unload", unit)
            yield Blocker(
                f"{unit} keeps data in {what} on {name}",
                f"To keep the data, {remedy}. To give it up, run '{unload}', and start the service afterwards",
            )

    def move_units(self) -> Iterator[str | Blocker]:
        """Move the units that have no local volumes, and yield the name of each, or what keeps it."""
        state = self._state
        specs = [state.units[unit] for unit in sorted(state.on.get(self._machine, ())) if unit in state.units]
        specs = [spec for spec in specs if not spec.is_global and not self._has_local_data(spec)]
        for spec in specs:
            state.remove(spec.name.full, self._machine)
        for spec in sorted(specs, key=lambda spec: (bool(spec.machine_of), -spec.priority)):
            yield self._move_unit(spec)

    def overloads(self) -> Iterator[Blocker]:
        """Yield a blocker for each machine that lacks the memory which the units that it has taken over now use."""
        for target, units in sorted(self._arrivals.items()):
            machine = self._state.machines[target]
            unused = self._state.unused_memory(machine)
            if units and unused < 0:
                yield Blocker(
                    f"{machine.name} would take over {some(units)}, and lack {format_size(int(-unused))} of memory",
                    "Make room, or add a larger machine. If the services can run with less, add --ignore-memory",
                )

    def _has_local_data(self, spec: UnitSpec) -> bool:
        state = self._state
        if any(state.ties.data_home(user.name.full) == self._machine for user in (spec, *state.in_pod(spec))):
            return True
        volumes = state.volumes
        local = (volume for volume in spec.volumes if volumes.kind(volume) == "local")
        return any(volumes.home(volume, spec.name.full) == self._machine for volume in local)

    def _move_unit(self, spec: UnitSpec) -> str | Blocker:
        state = self._state
        unit = spec.name.full
        mounted = {name for name in homes.block_volumes(spec, state) if self._machine in state.volumes.copies(name)}
        with state.volumes.without({self._machine: mounted}):
            target, refusals = placement.choose(spec, state)
        if not target:
            return Blocker(
                f"{unit} can run on no other machine ({self._quote(refusals)})",
                "Add a machine that can run it, change its constraints or its number of replicas, or stop it",
            )
        self._reassign(mounted, target)
        state.place(unit, target)
        self._arrivals.setdefault(target, []).append(unit)
        return unit

    def _move_group(self, volume: str, destination: str, preferred: str) -> VolumeMove | Blocker:
        state = self._state
        copy = state.volumes.copies(volume)[self._machine]
        users = [state.units[unit] for unit in copy.units if unit in state.units and unit in self._wanted]
        user = replace(users[0], volumes=(), machine_of=[]) if users else None
        ranked = placement.ranked(user, state) if user is not None else state.by_load()
        refusals: dict[str, str] = {}
        tries = 0
        for target in [destination] if destination else dict.fromkeys([preferred, *ranked]):
            if target == self._machine or target not in state.machines:
                continue
            refusals[target] = self._refusal(volume, user, state.machines[target])
            if refusals[target]:
                continue
            try:
                return self._try_move(volume, target)
            except (BadRequest, Failed) as error:
                refusals[target] = str(error)
            tries += 1
            if tries == _TRIES_MAX:
                break
        return Blocker(
            f"no other machine can take the volume {volume} ({self._quote(refusals)})",
            "Make room, add a machine, or change the constraints of its services. If you no longer need its data, "
            f"'{argosy('volume', 'forget', volume, copy.machine)}' gives that up",
        )

    def _refusal(self, volume: str, user: UnitSpec | None, target: Candidate) -> str:
        """Return why a machine is not worth a full trial, or an empty string."""
        if target.draining or target.shuts_down:
            return "it is being drained"
        if not volume.startswith("/") and not target.has_engine:
            return "it has no container engine"
        return placement.refusal(user, target, self._state) if user is not None else ""

    def _try_move(self, volume: str, target: str) -> VolumeMove:
        """Move a volume's group to one machine. If that is refused, put the units back and raise the refusal."""
        state = self._state
        on_source = {unit: state.units.get(unit) for unit in state.on.get(self._machine, ())}
        on_target = set(state.on.get(target, ()))
        try:
            plan = plans.move(state, self._wanted, volume, self._machine, target, self._with_volumes)
            size = self._room.reserve(plan.copied, target)
        except BadRequest, Failed:
            for unit in set(state.on.get(target, ())) - on_target:
                state.remove(unit, target)
            for unit in on_source.keys() - state.on.get(self._machine, set()):
                state.set_spec(unit, on_source[unit])
                state.place(unit, self._machine)
            raise
        self._reassign(plan.volumes, target)
        self._arrivals.setdefault(target, []).extend(plan.placed)
        running = [spec for unit in plan.placed if (spec := on_source.get(unit)) is not None]
        movable = {name for spec in running for name in spec.movable_volumes}
        return VolumeMove(
            volumes=tuple(name for name in plan.copied if state.volumes.kind(name) == "local"),
            target=target,
            target_name=state.machines[target].name,
            stopped=plan.placed,
            size=size,
            is_automatic=movable.issuperset(plan.volumes) and not any(map(state.volumes.fixed, running)),
        )

    def _reassign(self, volumes: Collection[str], target: str) -> None:
        known = self._state.volumes
        for volume in volumes:
            copy = known.copies(volume)[self._machine]
            known.set(volume, self._machine, None)
            known.set(volume, target, replace(copy, machine=self._state.machines[target].name))

    def _quote(self, refusals: Mapping[str, str]) -> str:
        others = {machine: why for machine, why in refusals.items() if machine != self._machine}
        texts = sorted(f"{self._state.machines[machine].name}: {why}" for machine, why in others.items())
        return "; ".join(texts[:_REFUSALS_SHOWN]) or "none is running"
