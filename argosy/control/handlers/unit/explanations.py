"""``unit why``: why a unit is on its machine, or on none."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime

from actors.leader.scheduling import new_volumes
from actors.leader.scheduling.scheduler import Staying
from actors.operator.verbs.unit import NOBODY, WHY, ExplainArguments
from actors.operator.verbs.unit_status import Explanation
from actors.pace import Pace
from argosy_core.rules.output import check_output
from argosy_core.rules.records import TIMERS, Desired, PlaceRecord, TimerRecord, UnitRecord, VolumePhase
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.criteria import EXPLANATIONS
from argosy_core.rules.scheduling.movable_volumes import patience
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.timers import timer
from argosy_core.rules.volumes import operations
from argosy_core.rules.volumes.loss import may_give_up
from argosy_core.rules.volumes.usage import UNIT_VOLUMES_MAX
from kernel.defects import suppress_and_report

from ...call import Call
from ...conditions import broken_link_to
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...state.brake import may_hold
from ...state.snapshots import take_part
from ...state.units import finished_run, is_timer

#: Why a job is not run.
SKIPPED = "it was updated without being run, as happens in a rollback; 'argosy unit restart' runs it"
#: The most machines whose refusal a short explanation shows.
REFUSALS_SHOWN = 3
#: Seconds to wait for the leader's part of an explanation.
_LEADER_S = 2.0


async def why(call: Call, args: ExplainArguments) -> Explanation:
    """Why a unit is where it is, and why it does not leave."""
    unit = call.fleet.known_unit(args.unit)
    found = await _explain(call, unit, args.brief)
    if call.fleet.is_outdated or not any(map(call.fleet.is_alive, call.fleet.machines_of(unit))):
        return found
    with suppress_and_report():  # The rest of the answer is of use without the leader's.
        found.reason = await _with_stay(call, found, args.brief)
    return found


async def _with_stay(call: Call, found: Explanation, is_brief: bool) -> str:
    """Add what holds up a unit's move. Only the leader knows that, and a brief request is not passed on to it."""
    leader = "" if is_brief else (await call.status()).leader
    if leader and leader != call.host.machine:
        return str((await call.on(leader, WHY(found.unit, brief=True), _LEADER_S))["reason"])
    stays: dict[str, str] = await call.ask(call.actor.system.find("scheduler"), Staying((found.unit,)), _LEADER_S)
    return f"{found.reason}; it stays for now: {stays[found.unit]}" if stays else found.reason


async def _explain(call: Call, unit: str, is_brief: bool) -> Explanation:
    """``is_brief``: the machines are left out, unless the unit waits for one; only then are all units read."""
    fleet = call.fleet
    if _is_plain(fleet, unit, is_brief):
        snapshot = await take_part(call, fleet.machines_of(unit), [unit])
        return Explanation(unit, _explained(fleet, unit, snapshot, {}).reason)
    async with view_of(call) as view:
        return _explained(fleet, unit, view.state, await _verdicts(call, unit, view.state))


def _is_plain(fleet: FleetMirror, unit: str, is_brief: bool) -> bool:
    """Whether the unit's own records explain it."""
    record = fleet.unit(unit)
    if record is None or _why_not_wanted(fleet, unit, record):
        return True
    is_placed = any(map(fleet.is_alive, fleet.machines_of(unit)))
    return is_brief and (is_placed or finished_run(fleet, unit, record) is not None)


async def _verdicts(call: Call, unit: str, snapshot: Placements) -> dict[str, str]:
    """By the id of each live machine: why it refuses the unit; empty if it does not."""
    spec = snapshot.units.get(unit)
    pace = Pace(call.actor)
    machines = dict[str, str]()
    if spec is not None:
        for machine, candidate in sorted(snapshot.machines.items()):
            machines[machine] = placement.refusal(spec, candidate, snapshot)
            await pace.count(len(snapshot.on.get(machine, ())))
    return machines


def _acceptance(unit: str, machine: str, snapshot: Placements) -> str:
    here = snapshot.on.get(machine, set())
    return "runs it" if unit in here else f"may run it ({len(here)} units)"


def explain(fleet: FleetMirror, unit: str, snapshot: Placements | None = None) -> Explanation:
    """Why a unit is where it is, in one turn.  Without a ``snapshot``, all units are parsed."""
    known = snapshot or fleet.placements()
    spec = known.units.get(unit)
    machines = sorted(known.machines.items())
    verdicts = {machine: placement.refusal(spec, about, known) for machine, about in machines} if spec else {}
    return _explained(fleet, unit, known, verdicts)


def _explained(fleet: FleetMirror, unit: str, snapshot: Placements, refusals: dict[str, str]) -> Explanation:
    machines = {
        snapshot.machines[machine].name: why or _acceptance(unit, machine, snapshot)
        for machine, why in refusals.items()
        if machine in snapshot.machines
    }
    record = fleet.unit(unit)
    if record is None:
        return Explanation(unit, "it was destroyed and is being stopped")
    reason = _why_not_wanted(fleet, unit, record)
    if reason:
        return Explanation(unit, reason)
    spec = snapshot.units.get(unit)
    placed_on = fleet.machines_of(unit)
    alive = [machine for machine in placed_on if machine in snapshot.machines]
    operation, is_running = _volume_operation(spec, snapshot) if spec is not None else ("", False)
    if alive:
        reason = "; ".join(filter(None, (_why_there(fleet, unit, alive, snapshot), operation)))
        return Explanation(unit, reason, machines, *_choice(fleet, unit, alive))
    if is_running and finished_run(fleet, unit, record) is None:
        return Explanation(unit, f"it waits for {operation}", machines)
    return Explanation(unit, _why_nowhere(fleet, unit, record, spec, snapshot, refusals), machines)


def _choice(fleet: FleetMirror, unit: str, alive: list[str]) -> tuple[str, str]:
    """Return the criterion that the scheduler has stored with a unit's placement, and its explanation."""
    place = fleet.placements_of(unit).get(alive[0]) if len(alive) == 1 else None
    if place is None or place.chosen_by not in EXPLANATIONS:
        return "", ""
    return place.chosen_by, f"{fleet.machine_name(alive[0])} was chosen because {EXPLANATIONS[place.chosen_by]}"


async def in_short(call: Call, units: Sequence[str]) -> list[str]:
    """An explanation in one line for each unit, with the refusals of the first machines."""
    fleet = call.fleet
    if all(_is_plain(fleet, unit, True) for unit in units):
        return [_line(await _explain(call, unit, True)) for unit in units]
    async with view_of(call) as view:
        return [_line(_explained(fleet, unit, view.state, await _verdicts(call, unit, view.state))) for unit in units]


def _line(found: Explanation) -> str:
    refusals = [f"{name}: {refusal}" for name, refusal in list(found.machines.items())[:REFUSALS_SHOWN]]
    shown = f" ({'; '.join(refusals)})" if found.reason == NOBODY and refusals else ""
    return f"{found.unit}: {found.reason}{shown}"


def start_hold(fleet: FleetMirror, unit: str) -> PlaceRecord | None:
    """A placement that says why the unit may not start yet, if it may start on none of its machines."""
    placed_on = list(fleet.placements_of(unit).values())
    return placed_on[0] if placed_on and all(one.hold for one in placed_on) else None


def _why_not_wanted(fleet: FleetMirror, unit: str, record: UnitRecord) -> str:
    """Why the unit is not meant to be placed; empty if it is."""
    if names.parse(unit).is_template:
        return "it is a template: its instances run, not the template itself"
    if is_timer(unit):
        if record.desired is not Desired.LAUNCHED:
            return f"the timer is stopped; 'argosy unit start {unit}' starts it"
        known = fleet.find(TimerRecord, TIMERS, unit)
        if known is None:
            return "the leader is about to start the timer"
        return _next_elapse(fleet, unit, record, known)
    return "nobody asked for it to be loaded or started" if record.desired is Desired.INACTIVE else ""


def _next_elapse(fleet: FleetMirror, unit: str, record: UnitRecord, known: TimerRecord) -> str:
    spec = parser.load_timer(unit, record.content)
    ended = [state.since for state in fleet.states_of(spec.unit).values() if _has_run(state.active, state.last_exit)]
    target = timer.Target(0.0, max(ended, default=0.0))
    at = timer.next_elapse(spec, known, target, fleet.wall())
    then = (
        f"starts {spec.unit} at {_utc(at)}"
        if at is not None
        else f"waits for {spec.unit}, or has no further runs scheduled"
    )
    return f"{then}; last: {_utc(known.fired) if known.fired else 'never'}"


def _has_run(active: str, last_exit: str | None) -> bool:
    return active in ("inactive", "failed") and bool(last_exit)


def _why_nowhere(
    fleet: FleetMirror,
    unit: str,
    record: UnitRecord,
    spec: UnitSpec | None,
    snapshot: Placements,
    refusals: dict[str, str],
) -> str:
    """Why no live machine has the unit."""
    end = finished_run(fleet, unit, record)
    if end is not None and not end.machine:
        return SKIPPED
    if end is not None:
        return f"it has done its work on {fleet.machine_name(end.machine)} at {_utc(end.at)}"
    if why := broken_link_to(fleet, unit):
        return f"{why}; repair the link between them"
    if spec is not None and (asked := new_volumes.lacking(spec, snapshot.volumes)):
        return new_volumes.plan(asked, fleet.items).reason
    if why := snapshot.ties.explain_data(unit, snapshot.machines):
        return why
    if spec is not None and (why := snapshot.ties.explain_loss(spec, snapshot.machines)):
        return why
    if spec is not None and (why := homes.obstacle(spec, snapshot)):
        return why
    if spec is not None and (why := _lost_volume(spec, snapshot) or _split_volumes(spec, snapshot)):
        return why
    placed_on = fleet.placements_of(unit)
    if placed_on:
        return _why_lost(fleet, list(placed_on), snapshot, refusals)
    if not refusals:
        return "no machine is alive; 'argosy machine list' shows them"
    if not all(refusals.values()):
        if spec is not None and len(spec.volumes) > UNIT_VOLUMES_MAX:
            return f"it has {len(spec.volumes)} volumes, too many to place; reduce them to {UNIT_VOLUMES_MAX}"
        return "it is about to be placed"
    return placement.NO_ENGINE_ANYWHERE if set(refusals.values()) == {placement.NO_ENGINE} else NOBODY


def _volume_operation(spec: UnitSpec, snapshot: Placements) -> tuple[str, bool]:
    """The last move or restore of the unit's data unless it is done, and whether it is still running."""
    for volume in spec.volumes:
        home = snapshot.volumes.home(volume, spec.name.full)
        for last in [one for one in snapshot.volumes.operations(volume) if home in ("", one.source, one.target)][-1:]:
            if last.phase is not VolumePhase.DONE:
                return f"its volume {volume} ({operations.summary(last)})", not last.phase.is_over
    return "", False


def _lost_volume(spec: UnitSpec, snapshot: Placements) -> str:
    """What the unit waits for if its data is on a lost machine, or on none."""
    for volume in spec.volumes:
        if snapshot.volumes.is_awaited(volume):
            why = snapshot.volumes.operations(volume)[-1].reason
            return (
                f"its volume {volume} could not be restored ({why}); restore it again, "
                f"or start with an empty volume: argosy volume forget {volume}"
            )
        home = snapshot.volumes.home(volume, spec.name.full)
        if home and home not in snapshot.machines and volume not in snapshot.volumes.replicated:
            copy = snapshot.volumes.copies(volume)[home]
            name = copy.machine
            otherwise = ""
            if may_give_up(spec, copy.is_unwritten) and set(spec.volumes) <= set(spec.movable_volumes):
                otherwise = (
                    f", or empty on another machine {patience(spec, False):.0f} s after the loss "
                    f"({patience(spec, True):.0f} s after a shutdown or an outage of most machines)"
                )
            return (
                f"its volume {volume} is on {name}, which is lost: it starts when {name} is back{otherwise}; "
                f"to start it elsewhere from a backup: argosy volume restore {volume} --machine MACHINE; "
                f"or with an empty volume: argosy volume forget {volume} {name}"
            )
    return ""


def _split_volumes(spec: UnitSpec, snapshot: Placements) -> str:
    """What to do if no machine has all volumes of the unit."""
    copies = {volume: list(snapshot.volumes.copies(volume).values()) for volume in spec.volumes}
    where = [(volume, found[0].machine) for volume, found in copies.items() if len(found) == 1]
    for volume, machine in where[1:]:
        first, home = where[0]
        if machine != home:
            return (
                f"its volume {first} is on {home}, and {volume} is on {machine}; "
                f"to bring them together: argosy volume move {volume} {home}"
            )
    return ""


def _why_lost(fleet: FleetMirror, placed_on: list[str], snapshot: Placements, refusals: dict[str, str]) -> str:
    known = fleet.machines().keys()
    missing = len(known - snapshot.machines.keys())
    then = "it will be moved"
    if refusals and all(refusals.values()):
        then = f"no other machine takes it now ({'; '.join(sorted(set(refusals.values()))[:REFUSALS_SHOWN])})"
    if placement.brake(missing, len(known)) and may_hold(fleet, snapshot):
        then = (
            f"{missing} of {len(known)} machines are lost, so nothing is moved until enough are back; "
            "`argosy cluster release-brake` moves their units anyway, and "
            "`argosy machine remove` takes out those that will not return"
        )
    return f"its machine {', '.join(map(fleet.machine_name, placed_on))} is lost; {then}"


def _why_there(fleet: FleetMirror, unit: str, alive: list[str], snapshot: Placements) -> str:
    """The state of the unit on its live machines."""
    on = ", ".join(map(fleet.machine_name, alive))
    if fleet.is_outdated:
        return f"placed on {on}; no leader has been known here for {fleet.last_seen_s:.0f} s, so its state is unknown"
    if stalled := [fleet.machine_name(machine) for machine in alive if fleet.is_stalled(machine)]:
        return f"placed on {on}; the host of {', '.join(stalled)} is stalled, so its state there is unknown"
    hold = start_hold(fleet, unit)
    held = f", held: {hold.hold}" if hold is not None else ""
    state = next(iter(fleet.states_of(unit).values()), None)
    record = fleet.unit(unit)
    end = finished_run(fleet, unit, record) if record is not None else None
    if end is not None and not end.machine:
        return f"placed on {on}; {SKIPPED}"
    if end is not None and (state is None or not state.last_exit):
        return f"placed on {on}; it has done its work on {fleet.machine_name(end.machine)} at {_utc(end.at)}"
    if state is None:
        return f"placed on {on}{held or ', which has not started it yet'}"
    details = [f"{state.active} ({state.sub}){held}"]
    if state.result != "success":
        details.append(f"result: {state.result}")
    if state.runs and state.runs[-1].result == "oom-kill":
        details.append(f"killed for lack of memory at {_utc(state.runs[-1].ended)}")
    if any(snapshot.machines[machine].draining for machine in alive):
        details.append("about to leave: its machine is drained")
    if state.is_unproven and not state.open_ports:
        details.append("no open port has been seen")
    shown = {
        "status": state.status,
        "problem": state.problem,
        "last exit": state.last_exit,
        "health detail": str(check_output(state)),
    }
    return f"on {on}: " + ", ".join(details + [f"{name}: {text}" for name, text in shown.items() if text])


def _utc(moment: float) -> str:
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
