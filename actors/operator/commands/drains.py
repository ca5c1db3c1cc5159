"""Commands that drain a machine, and explain why units cannot leave it."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from fleet.records import ORDERS, Drain
from fleet.scheduling import placement
from fleet.scheduling.placement import Placements
from fleet.unitfile.spec import UnitSpec
from kernel.errors import BadRequest, Failed

from ..arguments import MachineArguments
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs.machine import DRAIN_DEADLINE_S, DrainArguments
from .machines import change_orders

#: The longest deadline of a drain, in seconds.
DRAIN_DEADLINE_S_MAX = 30 * 86400
#: The most units, and refusals for each, that a message about a drain names.
UNITS_SHOWN, REFUSALS_SHOWN = 10, 3
#: Seconds between checks whether the remaining units can leave a machine.
STUCK_CHECK_S = 2.0


class Drained(Struct):
    """A machine, and the units that it still has."""

    machine: str
    left: list[str]


async def drain(call: Call, args: DrainArguments) -> Drained:
    """Move all units off a machine; answers when it is empty, or when no unit that is left can leave."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    deadline_s = args.deadline_s or DRAIN_DEADLINE_S
    if not 0 < deadline_s <= DRAIN_DEADLINE_S_MAX:
        raise BadRequest(f"--deadline: must be positive and at most 30 days, not {deadline_s:g} s")
    now = call.wall()
    order = Drain(round(now, 3), round(now + deadline_s, 3), args.reason)
    revision = await change_orders(call, machine, lambda orders: replace(orders, drain=order))
    if not args.no_block:
        check_at = call.actor.now() + STUCK_CHECK_S

        def is_empty() -> bool | None:
            nonlocal check_at
            here = fleet.units_on(machine)
            if not here and fleet.revision(ORDERS) >= revision:
                return True
            if call.actor.now() >= check_at:
                check_at += STUCK_CHECK_S
                if here == _staying(fleet, machine).keys():
                    raise Failed(_still_draining(fleet, machine))
            return None

        await fleet.until(is_empty, args.within, lambda: _still_draining(fleet, machine))
    return Drained(fleet.machine_name(machine), sorted(call.fleet.units_on(machine)))


async def undrain(call: Call, args: MachineArguments) -> Drained:
    """End a drain; the units that left the machine do not return by themselves."""
    machine = call.fleet.find_machine(args.machine)
    await change_orders(call, machine, lambda orders: replace(orders, drain=None))
    return Drained(call.fleet.machine_name(machine), [])


def _staying(fleet: FleetMirror, machine: str) -> dict[str, str]:
    """Why units cannot leave a machine; global units leave last, so they stay with the others."""
    snapshot = fleet.placements()
    stuck, last = {}, {}
    for unit in sorted(fleet.units_on(machine)):
        spec = snapshot.units.get(unit)
        if spec is not None and spec.is_global:
            last[unit] = "leaves after the others"
        elif spec is not None and (reason := _why_stuck(spec, unit, machine, snapshot)):
            stuck[unit] = reason
    return stuck | last if stuck else {}


def _why_stuck(spec: UnitSpec, unit: str, machine: str, snapshot: Placements) -> str:
    """Why a unit can run on no other machine; empty if it can."""
    for volume in spec.volumes:
        if snapshot.volumes.home(volume, unit) == machine:
            how = f"'argosy volume move {volume} MACHINE' takes both to another machine"
            return f"stays with its volume {volume} ({how})"
    others = [other for other in snapshot.machines.values() if other.id != machine]
    refusals = sorted((other.name, placement.refusal(spec, other, snapshot)) for other in others)
    if not all(refusal for _, refusal in refusals):
        return ""
    shown = "; ".join(f"{name}: {refusal}" for name, refusal in refusals[:REFUSALS_SHOWN])
    return f"can run on no other machine ({shown or 'there is none'})"


def _still_draining(fleet: FleetMirror, machine: str) -> str:
    """The units that a machine still has, why they stay, and what an operator may do."""
    name, staying = fleet.machine_name(machine), _staying(fleet, machine)
    units = [f"{unit} {staying.get(unit, 'is about to leave')}" for unit in sorted(fleet.units_on(machine))]
    more = [f"and {len(units) - UNITS_SHOWN} more"] if len(units) > UNITS_SHOWN else []
    return (
        f"{name} is still draining: {', '.join(units[:UNITS_SHOWN] + more)}; 'argosy machine undrain {name}' ends the "
        f"drain, 'argosy machine drain {name} --deadline 1s' stops what is left"
    )
