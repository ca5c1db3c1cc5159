"""Chooses the units that follow their data to a distant site unasked, and hands the moves to the scheduler."""

from __future__ import annotations

from actors.leader.scheduling.inventory import moves_of
from actors.operator.verbs.cluster import PER_MINUTE
from actors.operator.verbs.distances import FollowArguments, Follower, NeededImage
from actors.pace import Pace
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import MOVES, PLACES, REBALANCE, VOLUMES, Desired, PlannedMove, RebalancePlan, key_of
from argosy_core.rules.scheduling import relocation
from argosy_core.rules.scheduling.footprints import service_of
from argosy_core.rules.scheduling.image_facts import movable_image
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.relocation import Separation
from argosy_core.store import commands

from ...call import Call
from ...changes.admission import admit_and_commit
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...misplaced import Placed, far_from_data, placed_units, safe_move

#: Seconds for which a unit and the keeper of its data must have been running where they are.
SETTLED_S = 60.0
#: The moves of one plan. It takes a minute, after which everything is judged again.
_MOVES_MAX = PER_MINUTE


async def follow_data(call: Call, args: FollowArguments) -> list[Follower]:
    """Return the units that should follow their data, and begin the moves of those that are prepared."""
    if await call.read(lambda store: REBALANCE in store.live, linearizable=False):
        return []
    async with view_of(call) as view:
        followers = await _followers(call, view.state, set(args.skipped))
    moves = tuple(
        PlannedMove(follower.unit, follower.source, follower.target)
        for follower in followers
        if args.prepared.get(follower.unit) == follower.target
    )
    if moves:
        step = commands.put(REBALANCE, RebalancePlan(moves, PER_MINUTE, 0.0, follows_data=True).dump())
        await admit_and_commit(call, Request(Kind.REBALANCE), [commands.absent(REBALANCE)], [step])
    return followers


async def _followers(call: Call, state: Placements, skipped: set[str]) -> list[Follower]:
    fleet = call.fleet
    pace = Pace(call.actor)
    followers = []
    for application in state.services().applications():
        await pace.count()
        record = fleet.find(AppRecord, APPS, application)
        if record is None or record.deployment is not None or record.window is not None:
            continue
        distant = await far_from_data(call, application, state, pace)
        services = sorted({service_of(placed.spec) for placed in distant})
        whole = {service for service in services if await _is_whole(fleet, service, state, pace)}
        for placed in distant:
            await pace.rows()
            if placed.spec.name.full in skipped or service_of(placed.spec) not in whole:
                continue
            move = _due_move(fleet, placed, state)
            if move is not None:
                followers.append(Follower(move.unit, move.source, move.target, _images(fleet, placed, state)))
                relocation.assume(move, state)
            if len(followers) == _MOVES_MAX:
                return followers
    return followers


def _due_move(fleet: FleetMirror, placed: Placed, state: Placements) -> PlannedMove | None:
    """Return the move that ends a separation from settled data, unless an upgrade or a label has only revealed it."""
    members = (placed.spec, *state.in_pod(placed.spec))
    if not all(_may_restart(fleet, Placed(member, placed.machine)) for member in members):
        return None
    separates = state.geography.separates
    for separation in list(relocation.separations(placed.spec, placed.machine, state)):
        parted_at = _parted_at(fleet, placed, separation)
        if separates(placed.machine, separation.home, parted_at) and _is_data_settled(fleet, separation, state):
            move = safe_move(fleet, placed, state)
            if move is not None and not separates(move.target, separation.home, parted_at):
                return move
    return None


def _parted_at(fleet: FleetMirror, placed: Placed, separation: Separation) -> int:
    """Return the revision at which the unit or the data came to its machine, whichever was later."""
    items = [fleet.items(VOLUMES).get(key_of(VOLUMES, separation.home, volume)) for volume in separation.keeper.volumes]
    items.append(fleet.items(PLACES).get(key_of(PLACES, placed.machine, placed.spec.name.full)))
    return max((item.create for item in items if item is not None), default=0)


def _may_restart(fleet: FleetMirror, placed: Placed) -> bool:
    """Exclusive units stay. So does one that has fled from a failure, or it would go back and forth."""
    unit = placed.spec.name.full
    record = fleet.unit(unit)
    if record is None or not placed.spec.keeps_running(record.on_partition, has_timer=False):
        return False
    moves = moves_of(fleet.items(MOVES).get(key_of(MOVES, unit)))
    return not (moves and moves[-1].is_failure) and _has_run_for(fleet, unit, SETTLED_S)


def _has_run_for(fleet: FleetMirror, unit: str, seconds: float) -> bool:
    record = fleet.unit(unit)
    if record is None or record.desired is not Desired.LAUNCHED:
        return False
    return any(
        report.active == "active" and report.is_well(record.run_id) and fleet.wall() - report.since >= seconds
        for report in fleet.states_of(unit).values()
    )


def _is_data_settled(fleet: FleetMirror, separation: Separation, state: Placements) -> bool:
    keeper = separation.keeper
    operations = (operation for volume in keeper.volumes for operation in state.volumes.operations(volume))
    if state.machines[separation.home].draining or not all(operation.phase.is_over for operation in operations):
        return False
    units = placed_units(fleet, service_of(keeper), state)
    return any(_has_run_for(fleet, placed.spec.name.full, SETTLED_S) for placed in units)


async def _is_whole(fleet: FleetMirror, service: str, state: Placements, pace: Pace) -> bool:
    """While a replica is down, the others stay: it may have failed where they would go."""
    for replica in placed_units(fleet, service, state):
        if not _has_run_for(fleet, replica.spec.name.full, 0.0):
            return False
        await pace.count()
    return True


def _images(fleet: FleetMirror, placed: Placed, state: Placements) -> list[NeededImage]:
    needed = []
    for member in (placed.spec, *state.in_pod(placed.spec)):
        record = fleet.unit(member.name.full)
        if record is not None and movable_image(member):
            needed.append(NeededImage(movable_image(member), member.name.full, record.content))
    return needed
