"""Commands that drain a machine, and end its drain."""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from actors.operator.arguments import MachineArguments
from actors.operator.verbs.machine import DRAIN_DEADLINE_S, DrainArguments, Drained
from actors.replica.messages import TIMED_OUT, ReplicaError
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.deploy.arrivals import Arrival, Condition
from argosy_core.rules.records import ORDERS, VOLUMES, Drain, Orders, key_of
from argosy_core.rules.scheduling import movable_volumes as movable
from argosy_core.rules.scheduling.ordering import start_order
from argosy_core.rules.troubles.applications.starts_at_work import describe_starts, interruption
from argosy_core.rules.troubles.report import some
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes import retirements
from ...changes.storage_guards import await_copies, drain_warnings
from ...fleet_mirror import FleetMirror
from ...state.app_records import unit_states
from ...state.drains import (
    describe_arrivals,
    drain_images,
    held_by_images,
    held_by_releases,
    is_occupied,
    moving_volumes,
    stranded,
    units_left,
    why_staying,
)
from ...state.quorum import stop_warnings
from .drain_watch import DrainWatch
from .machines import change_orders

#: The longest deadline of a drain, in seconds.
DRAIN_DEADLINE_S_MAX = 30 * 86400
#: The most units that a message about a drain names.
UNITS_SHOWN = 10
#: Seconds between checks whether the remaining units can leave a machine; and so many times what one took.
STUCK_CHECK_S = 2.0
STUCK_CHECK_REST = 4.0
_ARRIVALS_POLL_S = 0.2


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

    if args.sent_s_ago:
        order = await _find_begun(call, machine, order)
        revision = fleet.revision(ORDERS)
    else:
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
        # A machine that was cut off may have returned meanwhile, and reported copies that it is still stopping.
        await _wait_until_empty(call, machine, revision, watch)
        if watch.cut_starts:
            warnings.append(interruption("the deadline", watch.cut_starts))
    warnings += await warnings_of_drain(call, machine, has_ended=not args.no_block)
    return Drained(fleet.machine_name(machine), sorted(units_left(fleet, machine)), warnings)


async def _find_begun(call: Call, machine: str, wanted: Drain) -> Drain:
    """Return the drain that a lost host has ordered. A new order would postpone the deadline."""
    await call.read(lambda store: None)  # a quorum confirms that this replica is up to date
    await call.actor.events_taken()
    order = call.fleet.orders(machine).drain
    if order is None or _terms(order) != _terms(wanted):
        name = call.fleet.machine_name(machine)
        raise Failed(f"the host that got the command was lost, and {name} has no such drain; repeat the command")
    return order


def _terms(order: Drain) -> tuple[float, str, str | None]:
    return round(order.deadline - order.since, 1), order.reason, order.by


async def warnings_of_drain(call: Call, machine: str, has_ended: bool) -> list[str]:
    """Return what to tell whoever drains the machine with this id."""
    warnings = await drain_warnings(call, machine) + stop_warnings(call.fleet, await call.status(), machine)
    if not has_ended and (staying := await stranded(call, machine)):
        warnings.append(f"{some(staying)} cannot leave, and will be stopped at the deadline")
    return warnings


async def _wait_until_empty(call: Call, machine: str, revision: int, watch: DrainWatch) -> None:
    fleet = call.fleet
    pause = STUCK_CHECK_S

    def is_empty() -> bool | None:
        return (not is_occupied(fleet, machine) and fleet.revision(ORDERS) >= revision) or None

    while not await call.until(is_empty, min(pause, watch.deadline - call.actor.now())):
        began = call.actor.now()
        await watch.look()
        staying = await why_staying(call, machine, watch.failures)
        images = drain_images(fleet, machine)
        if is_empty():
            return
        order = fleet.orders(machine).drain
        if fleet.revision(ORDERS) >= revision and order is None:
            raise Failed(f"another command has ended the drain of {fleet.machine_name(machine)}, which is not empty")
        if down := [failure for failure in watch.failures if failure.is_hopeless]:
            raise Failed(_not_working(fleet, machine, down))
        if began >= watch.deadline:
            staying = held_by_releases(fleet, machine) | held_by_images(images, images.waiting) | staying
            raise ReplicaError(TIMED_OUT, _still_draining(fleet, machine, staying, watch.awaited_starts))
        if order is not None and call.wall() >= order.deadline:
            staying = {}  # They are being stopped.
        if staying and units_left(fleet, machine) == staying.keys() and not moving_volumes(fleet, machine):
            raise Failed(_still_draining(fleet, machine, staying, watch.awaited_starts))
        pause = max(STUCK_CHECK_S, STUCK_CHECK_REST * (call.actor.now() - began))


async def _await_arrivals(call: Call, machine: str, order: Drain, watch: DrainWatch) -> list[str]:
    """Wait until the services that have left are healthy again. Return a warning if the time ends before that."""
    fleet = call.fleet
    while True:
        began = call.actor.now()
        await watch.look()
        if watch.failures:
            raise Failed(_not_working(fleet, machine, watch.failures))
        if (watch.is_current and not watch.unwell) or call.wall() >= order.deadline:
            break
        if began >= watch.deadline:
            if any(arrival.condition is Condition.BROKEN for arrival in watch.unwell):
                raise ReplicaError(TIMED_OUT, _not_working(fleet, machine, watch.unwell))
            break
        await call.actor.sleep(max(_ARRIVALS_POLL_S, STUCK_CHECK_REST * (call.actor.now() - began)))
    return [f"not healthy yet: {describe_arrivals(fleet, watch.unwell)}"] if watch.unwell else []


def _not_working(fleet: FleetMirror, machine: str, arrivals: list[Arrival]) -> str:
    name = fleet.machine_name(machine)
    state = "is still draining" if is_occupied(fleet, machine) else "is empty"
    return (
        f"{name} {state}, but not all of its services work on their next machines: "
        f"{describe_arrivals(fleet, arrivals)}; after 'argosy machine undrain {name}', those that fail return to it"
    )


async def undrain(call: Call, args: MachineArguments) -> Drained:
    """End a drain and a quarantine; the units that left the machine do not return by themselves."""
    machine = call.fleet.find_machine(args.machine)
    was_retiring = await retirements.cancel(call, machine)
    warnings = warnings_of_undrain(call.fleet.orders(machine), was_retiring)
    await change_orders(call, machine, lambda orders: replace(orders, drain=None, quarantine=UNSET))
    return Drained(call.fleet.machine_name(machine), [], warnings)


def warnings_of_undrain(orders: Orders, is_retiring: bool) -> list[str]:
    """Return what ends together with a machine's drain."""
    warnings = []
    if is_retiring:
        warnings.append("its retirement is canceled; what has moved, or is being copied, does not return")
    if quarantine := orders.quarantine:
        warnings.append(f"its quarantine has ended without a new test; the cause was: {quarantine.reason}")
    return warnings


def _not_left(fleet: FleetMirror, unit: str) -> str:
    spec = fleet.stored_units().spec(unit) if fleet.unit(unit) is not None else None
    if spec is not None and spec.is_service:
        for _, hold in start_order.obstacles(spec, unit_states(fleet).awaited, is_resumed=True):
            return f"keeps running, because it could not start again: {hold.reason}"
    return f"has not left yet ('argosy unit why {unit}' says why)"


def _still_draining(fleet: FleetMirror, machine: str, staying: dict[str, str], starts: list[str]) -> str:
    """The units that a machine still has, why they stay, and what an operator may do."""
    name = fleet.machine_name(machine)
    units = [f"{unit} {staying.get(unit) or _not_left(fleet, unit)}" for unit in sorted(units_left(fleet, machine))]
    units += [f"the volume {volume} is being moved" for volume in moving_volumes(fleet, machine)]
    more = [f"and {len(units) - UNITS_SHOWN} more"] if len(units) > UNITS_SHOWN else []
    awaited = f"; it waits for {describe_starts(starts)}" if starts else ""
    risk = f", but {interruption('that', starts)}" if starts else ""
    return (
        f"{name} is still draining: {', '.join(units[:UNITS_SHOWN] + more)}{awaited}; 'argosy machine undrain {name}' "
        f"ends the drain, 'argosy machine drain {name} --deadline 1s' stops what is left{risk}"
    )
