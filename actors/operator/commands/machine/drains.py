"""Commands that drain a machine, and explain why units cannot leave it."""

from __future__ import annotations

from collections.abc import Collection

from msgspec import UNSET
from msgspec.structs import replace

from fleet.conflicts import Kind, Request
from fleet.records import ORDERS, VOLUMES, Drain, Orders, key_of
from fleet.records.machines import DrainImages
from fleet.scheduling import placement
from fleet.scheduling._relief import machine_of_relief
from fleet.scheduling.placement import Placements
from fleet.storage import homes
from fleet.storage.daemons import STORAGE_UNITS
from fleet.troubles.report import some
from fleet.unitfile.spec import UnitSpec
from fleet.updates.second_test import Arrival, Condition
from fleet.volumes import movable
from kernel.errors import BadRequest, Failed

from ....leader import inventory
from ....pace import Pace
from ....replica.messages import TIMED_OUT, ReplicaError
from ..._changes import retirements as stored_retirement
from ..._changes.storage_guards import await_copies, drain_warnings
from ..._state.quorum import stop_warnings
from ...arguments import MachineArguments
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...secret_users import missing_secrets
from ...verbs.machine import DRAIN_DEADLINE_S, DrainArguments, Drained
from ._drain_watch import DrainWatch
from .machines import change_orders

#: The longest deadline of a drain, in seconds.
DRAIN_DEADLINE_S_MAX = 30 * 86400
#: The most units, and refusals for each, that a message about a drain names.
UNITS_SHOWN = 10
REFUSALS_SHOWN = 3
#: Seconds between checks whether the remaining units can leave a machine; and so many times what one took.
STUCK_CHECK_S = 2.0
STUCK_CHECK_REST = 4.0
_ARRIVALS_POLL_S = 0.2
_LEAVES_LAST = "leaves after the others"


async def drain(call: Call, args: DrainArguments) -> Drained:
    """Move all units off a machine; answers when they work elsewhere, or when that has no prospect."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    deadline_s = args.deadline_s or DRAIN_DEADLINE_S
    if not 0 < deadline_s <= DRAIN_DEADLINE_S_MAX:
        raise BadRequest(f"--deadline: must be positive and at most 30 days, not {deadline_s:g} s")
    now = call.wall()
    order = Drain(round(now, 3), round(now + deadline_s, 3), args.reason)

    def with_drain(orders: Orders) -> Orders:
        if orders.is_retiring:
            name = fleet.machine_name(machine)
            raise Failed(f"{name} is retiring, which drains it; 'argosy machine undrain {name}' cancels that")
        return replace(orders, drain=order)

    revision = await change_orders(call, machine, with_drain, Request(Kind.DRAIN))
    warnings = []
    if not args.no_block:
        watch = DrainWatch(call, machine, order.since, args)
        own = key_of(VOLUMES, machine, "")
        await _wait_until_empty(call, machine, revision, watch)
        while any(key.startswith(own) for key in fleet.items(VOLUMES)) and await call.until(
            lambda: is_occupied(fleet, machine) or None, movable.SETTLE_S
        ):
            await _wait_until_empty(call, machine, revision, watch)
        warnings += await _await_arrivals(call, machine, order, watch)
        if blocker := await await_copies(call, machine, watch.deadline):
            raise ReplicaError(TIMED_OUT, f"{fleet.machine_name(machine)} is drained, but must not reboot: {blocker}")
    warnings += await drain_warnings(call, machine) + stop_warnings(fleet, await call.status(), machine)
    staying = await stranded(call, machine) if args.no_block else []
    if staying:
        warnings.append(f"{some(staying)} cannot leave, and will be stopped at the deadline")
    return Drained(fleet.machine_name(machine), sorted(_left(fleet, machine)), warnings)


async def _wait_until_empty(call: Call, machine: str, revision: int, watch: DrainWatch) -> None:
    fleet = call.fleet
    pause = STUCK_CHECK_S

    def is_empty() -> bool | None:
        return (not is_occupied(fleet, machine) and fleet.revision(ORDERS) >= revision) or None

    while not await call.until(is_empty, min(pause, watch.deadline - call.actor.now())):
        began = call.actor.now()
        await watch.look()
        staying = await _staying(call, machine, watch.failures)
        images = _images(fleet, machine)
        if is_empty():
            return
        if began >= watch.deadline:
            raise ReplicaError(TIMED_OUT, _still_draining(fleet, machine, _held(images, images.waiting) | staying))
        if staying and _left(fleet, machine) == staying.keys() and not _moving(fleet, machine):
            raise Failed(_still_draining(fleet, machine, staying))
        pause = max(STUCK_CHECK_S, STUCK_CHECK_REST * (call.actor.now() - began))


async def _await_arrivals(call: Call, machine: str, order: Drain, watch: DrainWatch) -> list[str]:
    """Wait until the services that have left are healthy again. Return a warning if the time ends before that."""
    fleet = call.fleet
    while call.wall() < order.deadline:
        began = call.actor.now()
        await watch.look()
        if watch.failures:
            raise Failed(_not_working(fleet, machine, watch.failures))
        if watch.is_current and not watch.unwell:
            break
        if began >= watch.deadline:
            if any(arrival.condition is Condition.BROKEN for arrival in watch.unwell):
                raise ReplicaError(TIMED_OUT, _not_working(fleet, machine, watch.unwell))
            break
        await call.actor.sleep(max(_ARRIVALS_POLL_S, STUCK_CHECK_REST * (call.actor.now() - began)))
    return [f"not healthy yet: {_describe(fleet, watch.unwell)}"] if watch.unwell else []


def _describe(fleet: FleetMirror, arrivals: list[Arrival]) -> str:
    services = [
        f"{arrival.unit} on {fleet.machine_name(arrival.machine) if arrival.machine else 'none'} ({arrival.reason})"
        for arrival in arrivals
    ]
    return some(services)


def _not_working(fleet: FleetMirror, machine: str, arrivals: list[Arrival]) -> str:
    name = fleet.machine_name(machine)
    return (
        f"{name} is empty, but not all of its services work on their next machines: {_describe(fleet, arrivals)}; "
        f"after 'argosy machine undrain {name}', those that fail return to it"
    )


def _images(fleet: FleetMirror, machine: str) -> DrainImages:
    order = fleet.orders(machine).drain
    return order.images if order is not None and order.images is not None else DrainImages()


def _held(images: DrainImages, units: Collection[str]) -> dict[str, str]:
    return {unit: f"keeps running, because {why}" for unit, why in images.waiting.items() if unit in units}


def is_occupied(fleet: FleetMirror, machine: str) -> bool:
    """Whether units or their volumes have yet to leave a machine."""
    return fleet.has_units(machine) or bool(_moving(fleet, machine))


def _left(fleet: FleetMirror, machine: str) -> set[str]:
    return fleet.units_on(machine) - STORAGE_UNITS.keys()


def _moving(fleet: FleetMirror, machine: str) -> list[str]:
    """The volumes that are following their units from a machine."""
    operations = inventory.volume_operations(fleet.items)
    return [one.volume for one in operations if one.is_automatic and one.source == machine and not one.phase.is_over]


async def undrain(call: Call, args: MachineArguments) -> Drained:
    """End a drain and a quarantine; the units that left the machine do not return by themselves."""
    machine = call.fleet.find_machine(args.machine)
    was_retiring = await stored_retirement.cancel(call, machine)
    quarantine = call.fleet.orders(machine).quarantine
    await change_orders(call, machine, lambda orders: replace(orders, drain=None, quarantine=UNSET))
    warnings = []
    if was_retiring:
        warnings.append("its retirement is canceled; what has moved, or is being copied, does not return")
    if quarantine:
        warnings.append(f"its quarantine has ended without a new test; the cause was: {quarantine.reason}")
    return Drained(call.fleet.machine_name(machine), [], warnings)


async def stranded(call: Call, machine: str) -> list[str]:
    """The units, other than global ones, that a drain of a machine would have to stop."""
    return [unit for unit, why in (await _staying(call, machine)).items() if why != _LEAVES_LAST]


async def _staying(call: Call, machine: str, failures: Collection[Arrival] = ()) -> dict[str, str]:
    """Why units cannot leave a machine; global units leave last, so they stay with the others."""
    images = _images(call.fleet, machine)
    stuck = _held(images, _left(call.fleet, machine).intersection(images.failed))
    failed = {arrival.unit: arrival for arrival in failures}
    last = {}
    pace = Pace(call.actor)
    async with view_of(call) as view:
        for unit in sorted(_left(call.fleet, machine)):
            spec = view.state.units.get(unit)
            if spec is not None and spec.is_global:
                last[unit] = _LEAVES_LAST
            elif machine_of_relief(call.fleet.placements_of(unit)):
                if unit in failed:
                    stuck[unit] = _not_relieved(call.fleet, failed[unit])
            elif missing := missing_secrets(call.fleet, unit, machine):
                stuck[unit] = f"could not start again without the secret {some(missing)}"
            elif spec is not None and (reason := await _why_stuck(spec, unit, machine, view.state, pace)):
                stuck[unit] = reason
    return stuck | last if stuck else {}


def _not_relieved(fleet: FleetMirror, relief: Arrival) -> str:
    place = f" on {fleet.machine_name(relief.machine)}" if relief.machine else ""
    return f"keeps running, because its new instance{place} does not work ({relief.reason})"


async def _why_stuck(spec: UnitSpec, unit: str, machine: str, snapshot: Placements, pace: Pace) -> str:
    """Why a unit can run on no other machine; empty if it can."""
    for user in (spec, *snapshot.in_pod(spec)):
        if why := snapshot.ties.explain_data(user.name.full, snapshot.machines):
            return f"stays ({why})"
    for volume in snapshot.volumes.fixed(spec):
        if snapshot.volumes.home(volume, unit) == machine:
            how = f"'argosy volume move {volume} MACHINE' takes both to another machine"
            return f"stays with its volume {volume} ({how})"
    for volume in movable.by_machine(spec, snapshot).get(machine, ()):
        if why := movable.failure(volume, snapshot):
            return f"stays with its volume {volume}, whose move has failed and will be repeated ({why})"
    refusals = []
    following = movable.by_machine(spec, snapshot)
    for volume in set(homes.block_volumes(spec, snapshot)):
        for home in snapshot.volumes.copies(volume):
            following.setdefault(home, []).append(volume)
    for other in snapshot.machines.values():
        if other.id != machine:
            await pace.count(len(snapshot.on.get(other.id, ())))
            with snapshot.volumes.without(following):
                refusal = placement.refusal(spec, other, snapshot)
            if not refusal:
                return ""
            refusals.append((other.name, refusal))
    shown = "; ".join(f"{name}: {refusal}" for name, refusal in sorted(refusals)[:REFUSALS_SHOWN])
    return f"can run on no other machine ({shown or 'there is none'})"


def _not_left(unit: str) -> str:
    return f"has not left yet ('argosy unit why {unit}' says why)"


def _still_draining(fleet: FleetMirror, machine: str, staying: dict[str, str]) -> str:
    """The units that a machine still has, why they stay, and what an operator may do."""
    name = fleet.machine_name(machine)
    units = [f"{unit} {staying.get(unit) or _not_left(unit)}" for unit in sorted(_left(fleet, machine))]
    units += [f"the volume {volume} is being moved" for volume in _moving(fleet, machine)]
    more = [f"and {len(units) - UNITS_SHOWN} more"] if len(units) > UNITS_SHOWN else []
    return (
        f"{name} is still draining: {', '.join(units[:UNITS_SHOWN] + more)}; 'argosy machine undrain {name}' ends the "
        f"drain, 'argosy machine drain {name} --deadline 1s' stops what is left"
    )
