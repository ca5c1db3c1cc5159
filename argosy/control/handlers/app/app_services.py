"""Commands that find, stop and start the services of an application by their own names."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from actors.operator.verbs.apps.service import (
    GRACE_HERE,
    GraceArguments,
    Replica,
    ServiceArguments,
    ServicesArguments,
    StartArguments,
    StopArguments,
)
from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.unit import ChangeArguments
from actors.unit.messages import SetGrace
from argosy_core.rules.apps.parts import dependents_first
from argosy_core.rules.apps.records import Part
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import MACHINES, Desired, MachineRecord
from argosy_core.rules.unitfile import names

from ...app_rights import check_confined
from ...call import Call
from ...changes.admission import admit
from ...fleet_mirror import FleetMirror
from ...state.app_records import catch_up, contents, find_app, unit_states, with_extras
from ...state.app_services import parts_of
from ..unit import units as unit_commands
from ..unit.listings import rows_in_turns


def stored_units(fleet: FleetMirror, application: str, parts: Iterable[str]) -> list[str]:
    """The units of some parts, without those that have another owner by now."""
    seen = unit_states(fleet).seen(application, parts)
    return [unit for one in seen.values() if not one.is_foreign for unit in one.runs]


async def settled_parts(call: Call, name: str, stop: StopArguments | None = None) -> dict[str, Part]:
    """The parts of an application that nothing else is changing, for a start or for this ``stop``."""
    await catch_up(call, name)
    record = find_app(call.fleet, name)
    ended = frozenset({Kind.MONITORED_ROLLBACK} if stop is not None and not stop.services else ())
    admit(call, Request(Kind.START if stop is None else Kind.STOP, (name,), part_of=ended))
    return with_extras(call.fleet, name, contents(call.fleet, name, record.current).parts)


async def list_replicas(call: Call, args: ServiceArguments) -> list[Replica]:
    """The instances of a service that run, also during a deployment.  Those of a global one are counted by machine."""
    fleet = call.fleet
    name = args.name
    record = find_app(fleet, name)
    parts = contents(fleet, name, record.current).parts | contents(fleet, name, record.releases[-1].number).parts
    found = []
    for unit in stored_units(fleet, name, parts_of(fleet, name, with_extras(fleet, name, parts), args.service)):
        states = fleet.states_of(unit)
        instance = names.parse(unit).instance
        for place, machine in enumerate(sorted(states, key=fleet.machine_name), 1):
            if states[machine].is_busy and states[machine].sub not in ("exited", "auto-restart"):
                index = int(instance) if instance.isdecimal() else place
                host = fleet.find(MachineRecord, MACHINES, machine)
                found.append(Replica(index, unit, machine, host.address if host is not None else ""))
    return sorted(found, key=lambda replica: replica.index)


def _chosen(fleet: FleetMirror, parts: Mapping[str, Part], args: ServicesArguments) -> set[str]:
    return {part for service in args.services for part in parts_of(fleet, args.name, parts, service)} or set(parts)


async def stop(call: Call, args: StopArguments) -> list[UnitRow]:
    """Stop services and schedules, each before those that it depends on.  Jobs that have ended stay as they are."""
    fleet = call.fleet
    parts = await settled_parts(call, args.name, args)
    chosen = _chosen(call.fleet, parts, args)
    deadline = call.actor.now() + args.within
    if args.grace is not None:
        for unit in stored_units(fleet, args.name, (part for part in chosen if parts[part].has_image)):
            check_confined(call, unit, "choose the timeout of")
    for group in [chosen] if args.no_block else dependents_first(parts):
        wave = sorted(group & chosen)
        seen = unit_states(fleet).seen(args.name, wave)
        units = [
            unit
            for part in wave
            for unit, run in seen[part].runs.items()
            if not seen[part].is_foreign
            if not parts[part].is_job or (run.is_launched and not run.state.well and not run.state.failed)
        ]
        if args.grace is not None:
            containers = {unit for part in wave if parts[part].has_image for unit in seen[part].runs}
            for unit in filter(containers.__contains__, units):
                for machine in list(filter(fleet.is_alive, fleet.states_of(unit))):
                    await call.on(machine, GRACE_HERE(unit, args.grace, deadline - call.actor.now()))
        if units:
            await unit_commands.stop(call, ChangeArguments(units, deadline - call.actor.now(), args.no_block))
    return await rows_in_turns(call, stored_units(fleet, args.name, sorted(chosen)))


async def set_grace_here(call: Call, args: GraceArguments) -> None:
    """Set the time that a unit on this machine gets for its coming stop."""
    await call.ask(call.supervisor(args.unit), SetGrace(args.grace, args.within))


async def start(call: Call, args: StartArguments) -> list[UnitRow]:
    """Start services and schedules, and the services that they depend on.  Completed jobs do not run again."""
    parts = await settled_parts(call, args.name)
    chosen = _chosen(call.fleet, parts, args)
    chosen |= needed_by(parts, chosen)
    wanted = {part: parts[part] for part in sorted(chosen)}
    await start_parts(call, wanted, args)
    return await rows_in_turns(call, stored_units(call.fleet, args.name, sorted(chosen)))


def needed_by(parts: Mapping[str, Part], chosen: Collection[str]) -> set[str]:
    """The other parts that these depend on, also indirectly."""
    found = set(chosen)
    queue = list(chosen)
    while queue:
        part = parts[queue.pop()]
        more = {*part.after, *part.requires}.intersection(parts) - found
        found |= more
        queue += more
    return found.difference(chosen)


async def start_parts(call: Call, parts: Mapping[str, Part], args: StartArguments) -> None:
    """Start the units that are down, except for those that only a timer or another unit's end starts."""
    seen = unit_states(call.fleet).seen(
        args.name, (key for key, part in parts.items() if part.units or part.replicas == 0)
    )
    down = [
        unit
        for part, one in seen.items()
        for unit, run in one.runs.items()
        if not one.is_foreign and (not one.is_up(unit) or (run.has_ended and not parts[part].is_job))
    ]
    if down:
        change = ChangeArguments(
            down, args.within, args.no_block, awaits_starts=args.awaits_starts, sent_s_ago=args.sent_s_ago
        )
        await unit_commands.start(call, change)


def may_run(fleet: FleetMirror, unit: str) -> bool:
    """Whether a unit runs, or may start without a command."""
    record = fleet.unit(unit)
    is_launched = record is not None and record.desired is Desired.LAUNCHED
    return is_launched or any(state.is_any_run_busy for state in fleet.states_of(unit).values())
