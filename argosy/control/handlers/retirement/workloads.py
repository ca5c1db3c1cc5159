"""Takes the units and the local volumes off a retiring machine."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from actors.agent.errors import NotAllowed
from actors.leader.scheduling import inventory
from actors.leader.scheduling.running_work import InterruptedWork
from actors.operator.verbs import deploy as deploy_verbs
from actors.pace import Pace
from actors.replica.window import scan
from argosy_core.rules.apps.data.path_volumes import may_be_pin
from argosy_core.rules.records import VOLUME_OPERATIONS, VOLUMES, Desired, VolumeOperation, VolumePhase, key_of
from argosy_core.rules.retirement.evacuation import DiskRoom, Evacuation
from argosy_core.rules.retirement.records import Blocker, Plan, Retirement, VolumeMove
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.troubles.report import some
from argosy_core.rules.volumes import operations
from kernel.errors import Failed, StillPulling, code_of

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...state.drains import describe_arrivals, find_arrivals
from ...state.units import finished_run
from ..volume import volume_operations
from .pending import BLOCKED_S, Pending, blocked

#: Seconds after which a machine reports that it is still pulling an image, and within which it must answer.
_PULL_S = 5.0
_ANSWER_S = 30.0


async def add_to_plan(
    call: Call, plan: Plan, destination: str, preferred: Mapping[str, str], room: DiskRoom, *, checks_memory: bool
) -> None:
    """Add the moves of volumes and units to a plan, and what prevents any of them."""
    pace = Pace(call.actor)
    async with view_of(call) as view:
        if plan.machine not in view.state.machines:
            raise Failed(f"{plan.name} is lost")
        wanted = volume_operations.Wanted(call.fleet)
        evacuation = Evacuation(plan.machine, view.state, wanted, view.with_volumes, room)
        for outcomes in (
            evacuation.loose_data(),
            evacuation.move_volumes(destination, preferred),
            evacuation.move_units(),
        ):
            for outcome in outcomes:
                if isinstance(outcome, Blocker):
                    plan.blockers.append(outcome)
                elif isinstance(outcome, VolumeMove):
                    plan.moves.append(outcome)
                    await pace.count(len(view.with_volumes))
                elif _should_run(call.fleet, outcome):
                    plan.units.append(outcome)
                await pace.count(len(view.state.machines))
        if checks_memory:
            plan.blockers += evacuation.overloads()


def operations_on(fleet: FleetMirror, machine: str) -> list[VolumeOperation]:
    """Return the volume operations that still read, write or delete files on a machine."""
    return [
        operation
        for operation in inventory.volume_operations(fleet.items)
        if machine in (operation.leftovers if operation.phase.is_over else (operation.source, operation.target))
    ]


def healthy_services(fleet: FleetMirror, units: Iterable[str]) -> list[str]:
    """Return those of the units that are services which can move, and are healthy now."""
    running = (unit for unit in units if any(state.active == "active" for state in fleet.states_of(unit).values()))
    return [unit for unit in running if _should_run(fleet, unit) and _is_healthy(fleet, unit)]


def _should_run(fleet: FleetMirror, unit: str) -> bool:
    record = fleet.unit(unit)
    if record is None or record.desired is not Desired.LAUNCHED:
        return False
    spec = fleet.stored_units().spec(unit)
    return spec is not None and spec.is_service and finished_run(fleet, unit, record) is None


def _is_healthy(fleet: FleetMirror, unit: str) -> bool:
    record = fleet.unit(unit)
    return record is not None and any(state.is_well(record.run_id) for state in fleet.states_of(unit).values())


async def move(call: Call, retirement: Retirement) -> Pending | None:
    """Move one group of volumes at a time, while the drain moves the other units."""
    fleet = call.fleet
    machine = retirement.machine
    last = fleet.find(VolumeOperation, VOLUME_OPERATIONS, retirement.operation)
    if last is not None and last.phase is VolumePhase.FAILED:
        return Pending(f"the move of {last.volume} to {last.target_name} has failed: {last.reason}", limit_s=0.0)
    for operation in operations_on(fleet, machine):
        activity = "cleaning up" if operation.phase.is_over else operations.activity(operation)
        return Pending(f"{operation.volume}: {activity}", advanced=operation.advanced)
    drain = fleet.orders(machine).drain
    findings = await find_arrivals(call, machine, drain.since if drain is not None else 0.0)
    if findings is None:
        return Pending("looking at the services that have left")
    if findings.failures:
        return Pending(f"a service does not work elsewhere: {describe_arrivals(fleet, findings.failures)}", limit_s=0.0)
    down = [arrival.unit for arrival in findings.unwell]
    starting = Pending(f"waiting for {some(down)} to become healthy") if down else None
    has_volumes = any(scan(fleet.items(VOLUMES), key_of(VOLUMES, machine, "")))
    if not has_volumes and not fleet.has_units(machine):
        return starting
    if starting and last is not None and not set(last.units).isdisjoint(down):
        return starting
    plan = Plan(machine=machine, name=retirement.name)
    await add_to_plan(call, plan, retirement.destination, retirement.targets, DiskRoom(), checks_memory=False)
    for volume_move in plan.moves:
        if not volume_move.is_automatic:
            pending = await _fetch_images(call, volume_move) or await _await_jobs(call, machine, volume_move.stopped)
            return pending or await _begin(call, machine, volume_move)
    if plan.blockers:
        return blocked(plan.blockers[0])
    return await _await_jobs(call, machine, tuple(fleet.units_on(machine))) or _awaiting_drain(fleet, machine)


async def _await_jobs(call: Call, machine: str, units: tuple[str, ...]) -> Pending | None:
    """A retirement has no deadline, so it waits for the jobs and starts that are among some units, or may need them."""
    if not units:
        return None
    jobs: list[str] | None = await call.ask(call.actor.system.find("scheduler"), InterruptedWork(machine, units))
    if jobs is None:
        return Pending("looking for running jobs")
    return Pending(f"waiting for {some(jobs)}") if jobs else None


def _awaiting_drain(fleet: FleetMirror, machine: str) -> Pending:
    drain = fleet.orders(machine).drain
    if drain is not None and drain.images is not None and drain.images.summary:
        if drain.images.failed:
            return Pending(drain.images.summary, BLOCKED_S)
        return Pending(drain.images.summary)
    left = some(fleet.units_on(machine) - STORAGE_UNITS.keys()) or "its replicated volumes"
    return Pending(f"waiting for {left} to leave")


async def _fetch_images(call: Call, volume_move: VolumeMove) -> Pending | None:
    """Bring the images to the target while the units still run, so that they are down only for the copy."""
    for unit in volume_move.stopped:
        record = call.fleet.unit(unit)
        if record is None:
            continue
        request = deploy_verbs.FETCH_HERE(unit=unit, content=record.content, within=_PULL_S)
        [answer] = await call.on_all([(volume_move.target, request)], _ANSWER_S)
        activity = f"{volume_move.target_name} is pulling the image of {unit}"
        if not isinstance(answer, Exception):
            if answer:
                return Pending(f"{volume_move.target_name} cannot get the image of {unit}: {answer}", limit_s=0.0)
        elif code_of(answer) == StillPulling.code:
            return Pending(activity, advanced=call.wall())
        elif code_of(answer) != NotAllowed.code:  # An agent gets a registry's login only together with the unit.
            return Pending(activity)
    return None


async def _begin(call: Call, machine: str, volume_move: VolumeMove) -> Pending:
    volume = volume_move.volumes[0]
    draft = volume_operations.draft_operation(call, "move", volume, machine, volume_move.target)
    pins = tuple(filter(may_be_pin, volume_move.volumes))  # The plan has made sure that their paths may stay.
    row = await volume_operations.begin_operation(call, replace(draft, pins=pins))
    return Pending(f"{volume}: moving to {volume_move.target_name}", operation=row.id)
