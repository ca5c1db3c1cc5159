"""Plans a move or a restore of a volume, and refuses one after which a unit could run nowhere.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Container
from dataclasses import dataclass

from msgspec.structs import replace

from kernel.errors import BadRequest, Failed

from ..unitfile.spec import UnitSpec
from ..unitfile.volumes import mounted_volumes, used_volumes
from ..volumes.operations import VOLUMES_MAX
from ..volumes.usage import contains
from . import impairments, placement
from .placement import Placements


@dataclass(frozen=True, slots=True)
class Plan:
    """What an operation involves; see the fields of :class:`~argosy_core.rules.records.VolumeOperation`."""

    volumes: tuple[str, ...]
    copied: tuple[str, ...]
    units: tuple[str, ...]
    placed: tuple[str, ...]
    private: tuple[str, ...]


def move(
    state: Placements,
    wanted: Container[str],
    volume: str,
    source: str,
    target: str,
    among: Collection[str] | None = None,
) -> Plan:
    """Plan the move of a volume and all others that its units use.

    ``wanted``: the units that should be placed.  ``among``: the units that have volumes, if the caller knows them.
    """
    there = state.volumes.on(source)
    group = {volume}
    while True:
        users = _users(state, group, source, among)
        more = _overlapping(there, group).union(*(spec.volumes for spec in users)).intersection(there) - group
        if not more:
            break
        group |= more
    if len(group) > VOLUMES_MAX:
        raise BadRequest(
            f"volumes_max: at most {VOLUMES_MAX} volumes can move together, but the units of {volume} use {len(group)}"
        )
    copied = [one for one in group if not any(contains(other, one) for other in group - {one})]
    plan = _plan(state, group, copied, users, (source, target))
    _check_target(state, group, [spec for spec in users if spec.name.full in wanted], source, target)
    return plan


def move_exactly(state: Placements, group: set[str], source: str, target: str, among: Collection[str]) -> Plan:
    """Plan the move of these volumes of the engine to a machine that takes their units; ``state`` stays as it is."""
    users = _users(state, group, source, among)
    for spec in users:
        if any(state.volumes.home(volume, spec.name.full) == source for volume in set(spec.volumes) - group):
            raise Failed(f"{spec.name.full} has further volumes on {state.machines[source].name}")
    if len(group) > VOLUMES_MAX:
        raise BadRequest(f"volumes_max: at most {VOLUMES_MAX} volumes can move together, not {len(group)}")
    return _plan(state, group, sorted(group), users, (source, target))


def restore(
    state: Placements,
    wanted: Container[str],
    volume: str,
    source: str,
    target: str,
    among: Collection[str] | None = None,
) -> Plan:
    """A backup replaces one volume, on its machine or on another; ``source`` is empty if no machine has it."""
    group = _overlapping(state.volumes.on(source), {volume}) | {volume}
    if source != target:
        group = {one for one in group if contains(volume, one)}
    users = _users(state, group, source, among)
    plan = _plan(state, group, [volume], users, (source, target))
    if source != target:
        _check_other_volumes(state, group, users, target)
        _check_target(state, group, [spec for spec in users if spec.name.full in wanted], source, target)
    return plan


def of_shared(state: Placements, wanted: Container[str], volume: str, home: str, among: Collection[str]) -> Plan:
    """An operation on a shared volume stops its units everywhere.  ``home``: where it becomes local, if it does."""
    specs = (state.units[unit] for unit in sorted(among))
    users = [spec for spec in specs if not spec.name.is_template and volume in mounted_volumes(spec)]
    units = tuple(spec.name.full for spec in users)
    for spec in users if home else ():
        unit, machine = spec.name.full, state.machines[home]
        if volume not in spec.volumes:
            raise Failed(f"{unit} needs {volume} on several machines (Global=, SharedVolumes=); destroy it first")
        if unit in wanted and home not in state.where.get(unit, ()):
            for other in list(state.where.get(unit, ())):
                state.remove(unit, other)
            if why := placement.refusal(spec, machine, state):
                raise impairments.refusal_of(
                    [machine], f"{unit} could not run on {machine.name}: {why}; --machine names another"
                )
            state.place(unit, home)
    return Plan((volume,), (volume,), units, (), ())


def fill(
    state: Placements,
    wanted: Container[str],
    volume: str,
    source: str,
    target: str,
    among: Collection[str] | None = None,
) -> Plan:
    """An import creates a volume, and replaces none."""
    if volume in state.volumes.replicated:
        raise Failed(f"volume {volume} exists in the replicated storage; it is not replaced")
    if copies := state.volumes.copies(volume):
        raise Failed(f"volume {volume} exists on {min(copy.machine for copy in copies.values())}; it is not replaced")
    return restore(state, wanted, volume, source, target, among)


def first_home(state: Placements, specs: list[UnitSpec], volume: str) -> str:
    """A machine for a new volume: its units can run there, and so can all that must run beside them."""
    group = [spec for spec in specs if volume in spec.volumes]
    if not group:
        raise BadRequest(f"no unit keeps {volume} on one machine: it is unused, shared, or of a global unit")
    for member in group:  # it grows
        group += [spec for spec in specs if not any(spec is one for one in group) and _are_tied(spec, member)]
    for spec in specs:  # the volume belongs beside the others of its application
        state.set_spec(spec.name.full, spec)
    inside = {spec.name.full for spec in group}
    group = [replace(spec, machine_of=[peer for peer in spec.machine_of if peer not in inside]) for spec in group]
    preferred = placement.choose(group[0], state).machine
    reasons = []
    for machine in sorted(state.machines.values(), key=lambda machine: (machine.id != preferred, machine.name)):
        refusals = ((spec, placement.refusal(spec, machine, state)) for spec in group)
        reason = next((f"{spec.name.full} on {machine.name}: {why}" for spec, why in refusals if why), "")
        if not reason:
            return machine.id
        reasons.append(reason)
    raise Failed(f"no machine can run the units of the volume {volume}: {'; '.join(reasons[:3])}")


def _are_tied(one: UnitSpec, other: UnitSpec) -> bool:
    shares_volume = not set(one.volumes).isdisjoint(other.volumes)
    return shares_volume or one.name.full in other.machine_of or other.name.full in one.machine_of


def _overlapping(known: Collection[str], group: Collection[str]) -> set[str]:
    return {one for one in known if any(contains(one, other) or contains(other, one) for other in group)}


def _users(state: Placements, group: set[str], source: str, among: Collection[str] | None) -> list[UnitSpec]:
    """The units that have their data in these volumes on a machine, or would put it there, with their pods."""
    found = [
        spec
        for unit in sorted(state.units if among is None else among)
        if not (spec := state.units[unit]).name.is_template
        and any(
            state.volumes.home(volume, unit) == source or state.volumes.would_join(spec, volume, source)
            for volume in group.intersection(spec.volumes)
        )
    ]
    pods = [state.units[pod] for pod in sorted(state.pods_of(spec.name.full for spec in found))]
    together = [*found, *pods, *(member for pod in pods for member in state.in_pod(pod))]
    return list({spec.name.full: spec for spec in together}.values())


def _plan(
    state: Placements, group: set[str], copied: list[str], users: list[UnitSpec], machines: tuple[str, str]
) -> Plan:
    for machine in machines:
        for unit in sorted(state.on.get(machine, ())):
            spec = state.units.get(unit)
            if spec is not None and (unbound := _overlapping(set(used_volumes(spec)).difference(spec.volumes), copied)):
                why = "Global=" if spec.is_global else "SharedVolumes="
                where = state.machines[machine].name
                raise Failed(f"{unit} uses {min(unbound)} on {where} with {why}; 'argosy unit unload {unit}' first")
    dynamic = {volume for spec in users if spec.has_dynamic_user for volume in spec.volumes}
    private = sorted(dynamic.intersection(copied))
    units = tuple(spec.name.full for spec in users)
    placed = tuple(unit for unit in units if unit in state.where)
    return Plan(tuple(sorted(group)), tuple(sorted(copied)), units, placed, tuple(private))


def _check_other_volumes(state: Placements, group: set[str], users: list[UnitSpec], target: str) -> None:
    """Other volumes of the same units must be on the target, or on a lost machine: they are restored next."""
    for spec in users:
        for volume in sorted(set(spec.volumes).difference(group, spec.movable_volumes)):
            home = state.volumes.home(volume, spec.name.full)
            if home != target and home in state.machines:
                name = state.machines[home].name
                raise Failed(
                    f"{spec.name.full} also uses {volume}, which is on {name}: restore with --machine {name}, "
                    "then move the volumes together"
                )


def _check_target(state: Placements, group: set[str], users: list[UnitSpec], source: str, target: str) -> None:
    """The target must take the volumes and all their units.  ``state`` is changed as if they had left the source."""
    machine = state.machines[target]
    if machine.cannot_write:
        raise Failed(f"{machine.name} is refused: {placement.CANNOT_WRITE}")
    for volume in sorted(group):
        if state.volumes.awaits_renaming(volume, target):
            raise Failed(f"{machine.name} is setting an old copy of {volume} aside; try again")
    for volume in sorted(state.volumes.on(target)):
        if any(contains(outer, volume) for outer in group):
            raise BadRequest(f"{machine.name} has a volume {volume} of its own; 'volume forget' it first")
    for pod in users:  # it is placed with regard to the volumes of its containers
        for member in state.in_pod(pod):
            state.set_spec(member.name.full, replace(member, volumes=()))
    for spec in sorted(users, key=lambda spec: bool(spec.machine_of)):
        state.remove(spec.name.full, source)
        if why := placement.refusal(replace(spec, volumes=()), machine, state):
            raise Failed(f"{spec.name.full} could not run on {machine.name}: {why}")
        state.place(spec.name.full, target)
