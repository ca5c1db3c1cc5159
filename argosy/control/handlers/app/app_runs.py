"""Commands about one-off containers.  Each is a unit whose record has a lease, which its client renews."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from actors.operator.verbs.apps.service import OneOff, OneOffArguments, RunArguments, StartArguments, Whereabouts
from actors.stored_units import new_record
from actors.unit.sessions import ABANDONED_S
from argosy_core.rules.apps import one_off, replicas
from argosy_core.rules.apps.project import ProjectError
from argosy_core.rules.apps.records import APPS, Part, owner_of, set_of
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.sessions import RunOptions
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases, writes
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...access import Forbidden
from ...app_rights import check_one_off
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...rights import root_problem
from ...state.app_records import one_offs
from ...state.app_services import parts_of
from ...state.units import finished_run, is_timer
from ..unit.explanations import in_short
from ..unit.sessions import renew_lease
from .app_services import may_run, needed_by, settled_parts, start_parts, stored_units

#: Seconds for which one command waits for a machine.
AWAIT_S = 3.0


async def run(call: Call, args: RunArguments) -> OneOff:
    """Store a one-off container of a service.  It starts when its client attaches, and so at most once."""
    fleet = call.fleet
    name = args.name
    parts = await settled_parts(call, name)
    if not args.no_deps and (needed := needed_by(parts, parts_of(fleet, name, parts, args.service)[:1])):
        await _checked(call, args, parts)
        await start_parts(call, {part: parts[part] for part in sorted(needed)}, StartArguments(name, args.within))
        parts = await settled_parts(call, name)
    lease = 0
    for _ in range(one_off.RUNS_MAX):
        unchanged = commands.modified_at(key_of(APPS, name), fleet.items(APPS)[key_of(APPS, name)].mod)
        source = fleet.stored_units().guard(parts_of(fleet, name, parts, args.service)[0].replace("@.", "@1."))
        unit, text, notes = await _checked(call, args, parts)
        if not lease and not args.options.is_detached:
            lease = int(call.host.ports.rng.token()[:15], 16) + 1
            await call.change(commands.lease_grant(lease, int(ABANDONED_S * 1000)))
        # the number of its run tells it from what earlier ones of this name have left
        record = replace(new_record(text), desired=Desired.LAUNCHED, set=set_of(name), run=fleet.revision(UNITS))
        key = key_of(UNITS, unit)
        step = commands.put_leased(key, record.dump(), lease)
        if revision := await call.transaction([unchanged, source, commands.absent(key)], [step]):
            await fleet.catch_up(UNITS, revision)
            return OneOff(unit, revision, notes)
        parts = await settled_parts(call, name)
    raise Failed(f"too many one-off containers of {args.service} are being started; try again")


async def _checked(call: Call, args: RunArguments, parts: Mapping[str, Part]) -> tuple[str, str, list[str]]:
    """The name and the file of the unit, and notes for the operator."""
    fleet = call.fleet
    options = args.options
    part = parts_of(fleet, args.name, parts, args.service)[0]
    if is_timer(part) or not parts[part].has_image:
        raise BadRequest(f"{args.service} is not a container; 'argosy app exec' runs a command beside its processes")
    content = parts[part].content
    unit = _free_name(fleet, part)
    service = replicas.instance_spec(part, content)
    machine = _machine(fleet, service, options)
    try:
        lines, basic = (one_off.lines_of(service, content, one, machine) for one in (options, options.basic()))
    except ProjectError as error:
        raise BadRequest(str(error)) from None
    if call.keeps_rights:
        for original in filter(None, (service, fleet.stored_units().spec(service.name.full))):
            if problem := root_problem(original):  # a copy without that key still has its secrets and volumes
                raise Forbidden(f"{part} {problem}")
        await check_one_off(call, args.name, unit, one_off.text_of(lines), one_off.text_of(basic))
    own = databases.written(parser.load_shared(unit, one_off.text_of(lines)))
    servers = _servers(fleet, args.name, parts) if own else {}
    busy = {target: storage for target, storage in own.items() if storage in servers}
    text = one_off.text_of(one_off.read_only(lines, busy))
    spec = parser.load_shared(unit, text)
    program = next(iter((*(options.entrypoint or ()), *options.argv)), "")
    is_server = databases.is_server(program) if program else service.type != "oneshot"
    if busy and (is_server or busy.keys() & databases.written(spec).keys()):
        raise Failed(_second_server(args, servers[min(busy.values())], min(busy.values())))
    if is_server and len(parts[part].units) == 1 and may_run(fleet, service.name.full):
        if both := writes.common(writes.written(service), writes.written(spec)):
            raise Failed(_second_server(args, service.name.full, both[0]))
    notes = [
        f"{path} is read-only, because {servers[storage]} is using that database" for path, storage in busy.items()
    ]
    paths = [volume.partition(":")[0] for volume in options.volumes if volume.startswith("/") and ":" in volume]
    return unit, text, notes + [f"{path} is a path of the machine that runs the container" for path in paths]


def _second_server(args: RunArguments, unit: str, storage: str) -> str:
    return (
        f"{unit} is using {storage}, which a second server could corrupt; name another command, "
        f"or stop it first ('argosy app stop {args.name} {args.service}')"
    )


def _servers(fleet: FleetMirror, name: str, parts: Mapping[str, Part]) -> dict[str, str]:
    """By storage, the unit of an application that may be writing to a database there."""
    known = fleet.stored_units()
    found = dict[str, str]()
    containers = [key for key, part in parts.items() if part.has_image and writes.written_by(key, part.content)]
    for unit in (*one_offs(fleet, name, containers), *stored_units(fleet, name, containers)):
        if may_run(fleet, unit) and not finished_run(fleet, unit, known[unit].record) and (spec := known.spec(unit)):
            states, run_id = fleet.states_of(unit).values(), known[unit].record.run_id
            if not (spec.is_job and states and all(state.is_over and state.run_id == run_id for state in states)):
                found |= dict.fromkeys(databases.written(spec).values(), unit)
    return found


def _free_name(fleet: FleetMirror, part: str) -> str:
    known = fleet.stored_units()
    all_names = one_off.unit_names(part)
    for unit in all_names:
        if not known.source(known.canonical(unit)) and not fleet.placements_of(unit) and not fleet.states_of(unit):
            return unit
    raise Failed(
        f"runs_max: a service has at most {one_off.RUNS_MAX} one-off containers; "
        f"'argosy unit destroy {all_names[0]}' removes one"
    )


def _machine(fleet: FleetMirror, service: UnitSpec, options: RunOptions) -> str:
    """The service's own machine, which has its image and its paths; empty if the scheduler is to choose."""
    inner = service.container
    has_storage = inner is not None and bool(inner.binds or inner.volumes or inner.mounts)
    if service.machine_of or (options.volumes and not has_storage):
        return ""
    return min(filter(fleet.is_alive, fleet.placements_of(service.name.full)), key=fleet.machine_name, default="")


def _exists(fleet: FleetMirror, args: OneOffArguments) -> bool:
    record = fleet.unit(args.unit)
    if record is None or owner_of(record) != args.name or one_off.spec_of(args.unit, record.content) is None:
        return False
    return fleet.stored_units().created(args.unit) == args.revision


async def await_run(call: Call, args: OneOffArguments) -> Whereabouts:
    """Wait a moment for a machine to begin with a one-off container."""
    fleet = call.fleet

    def machine() -> str | None:
        if not _exists(fleet, args):
            raise Failed(f"{args.unit} was destroyed before it started")
        for found, state in fleet.states_of(args.unit).items():
            if state.active == "failed":
                raise Failed(f"{args.unit} could not be started: {state.problem or state.result}")
            if state.active == "activating" and not state.problem:
                return found
        return None

    await fleet.catch_up(UNITS, args.revision)
    if found := await call.until(machine, AWAIT_S):
        return Whereabouts(found)
    await renew_lease(call, args.unit)
    return Whereabouts("", "".join(await in_short(call, [args.unit])))


async def end_run(call: Call, args: OneOffArguments) -> bool:
    """Destroy a one-off container; False if it is gone already."""
    key = key_of(UNITS, args.unit)
    await call.fleet.catch_up(UNITS, args.revision)
    if not _exists(call.fleet, args):
        return False
    return bool(await call.transaction([commands.created_at(key, args.revision)], [commands.delete(key)]))
