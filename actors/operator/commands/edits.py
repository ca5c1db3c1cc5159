"""Changes to stored units: checked as a whole, and committed only if nobody else changes the same units."""

from __future__ import annotations

from collections.abc import Callable

from brain.commands import Compare, Operation
from brain.store import prefix_end
from fleet.records import DONE, UNITS, Desired, JobEnd, UnitRecord
from fleet.scheduling import dependencies
from fleet.scheduling.dependencies import Graph
from fleet.unitfile import names, parser, readings, syntax
from fleet.version import KNOWS_DIALECTS
from kernel.errors import BadRequest, Failed, Missing

from ...leader.stored_units import StoredUnits
from ..arguments import UnitFile
from ..call import Call
from ..fleet_mirror import FleetMirror

#: The most units in one command, and in one transaction (other commands run between batches).
UNITS_MAX, EDIT_BATCH = 10_000, 100
#: Attempts to change units that are changed concurrently.
EDIT_TRIES = 10
#: The store command that changes each unit.
Edits = dict[str, Operation]


def unit_names(known: StoredUnits, texts: list[str], verb: str = "", *, paths: bool = False) -> list[str]:
    """The full names of units that a command names; ranges are expanded.

    With a ``verb`` a template with replicas stands for its instances: for all desired ones
    in a ``start``, else for those that exist.  ``paths``: the path of a unit file names its unit, as
    clients before 0.3.0 expect; not for commands that destroy, because a host cannot see whether the file exists.
    """
    parse = names.parse_name_or_path if paths else names.parse_name
    out: list[str] = []
    for text in texts:
        for name in names.expand(text):
            unit = known.canonical(parse(name).full)
            count = replicas(known, unit) if verb else None
            if count is None:
                out.append(unit)
            elif verb == "start":
                out += [instance(unit, number) for number in range(1, count + 1)]
            else:
                out += [other for other in known if names.parse(other).template == unit]
    if not out:
        raise BadRequest("name at least one unit")
    if len(out) > UNITS_MAX:
        raise BadRequest(f"units_max: {UNITS_MAX} units in one command, these are {len(out)}")
    return list(dict.fromkeys(out))


def replicas(known: StoredUnits, template: str) -> int | None:
    """The desired number of instances of a template (``unit scale`` or Replicas=); None if it is not set."""
    if template not in known or not names.parse(template).is_template:
        return None
    record = known[template].record
    if record.replicas is not None:
        return record.replicas
    spec = known.spec(template)
    return spec.replicas if spec is not None else None


def instance(template: str, number: int) -> str:
    """The name of an instance."""
    parsed = names.parse(template)
    return f"{parsed.prefix}@{number}{parsed.suffix}"


def is_timer(unit: str) -> bool:
    """Whether a unit is a timer."""
    return unit.endswith(".timer")


def check_files(given: list[UnitFile], fleet: FleetMirror) -> tuple[dict[str, str], list[str]]:
    """The texts to store for unit files and their drop-ins, by unit, and warnings; raises all problems at once."""
    has_systemd, older = fleet.has_systemd(), fleet.older_machines(KNOWS_DIALECTS)
    problems: list[syntax.Problem] = []
    warnings: list[str] = []
    files: dict[str, str] = {}
    for file in given:
        unit, content = names.parse(file.name).full, file.content
        try:
            content, origins = file.merged()
            warnings += parser.check(unit, content, file.path, origins, has_systemd)
            stored = fleet.unit(unit)
            content, about_dialect = readings.to_store(unit, content, older, stored.content if stored else "")
            warnings += about_dialect
        except syntax.UnitFileError as error:
            problems += error.problems
        if files.setdefault(unit, content) != content:
            raise BadRequest(f"{unit} is given twice, with different content")
    if problems:
        raise syntax.UnitFileError(problems)
    return files, warnings


def refuse_other_names(known: StoredUnits, files: dict[str, str]) -> None:
    """Refuse a name that belongs to another unit already, as its own or as an alias."""
    taken = {alias: unit for alias, unit in known.aliases.items() if unit not in files}
    for unit, text in files.items():
        if unit in taken:
            raise BadRequest(f"{unit} is another name of {taken[unit]} (Alias=)")
        for alias in parser.load(unit, text)[0].aliases if not is_timer(unit) else ():
            owner = taken.setdefault(alias, unit)
            if owner != unit:
                raise BadRequest(f"{unit}: Alias={alias} is another name of {owner}")
            if alias in known or alias in files:
                raise BadRequest(f"{unit}: Alias={alias} is a unit of its own")


def refuse_cycles(known: StoredUnits, files: dict[str, str]) -> list[str]:
    """Refuse units that would wait for each other; warn of names that no unit has yet."""
    new = {unit: known.by_own_names(parser.load(unit, text)[0]) for unit, text in files.items() if not is_timer(unit)}
    specs = known.related() | {unit: spec for unit, spec in new.items() if not spec.name.is_template}
    orders = [spec.related.get(key, ()) for spec in specs.values() for key in ("After", "Before", "BindsTo")]
    ordered = {unit for others in orders for unit in others}
    for unit in sorted(ordered - specs.keys()):
        if unit in known and (spec := known.spec(unit)) is not None:
            specs[unit] = spec
    _refuse_cycle(Graph(specs).cycle(new), BadRequest)
    warnings = []
    for unit, spec in new.items():
        for key, others in spec.related.items() if not spec.name.is_template else ():
            absent = [o for o in others if not known.source(o) and not {o, names.parse(o).template} & set(files)]
            warnings += [f"{unit}: {key}={other} is ignored until that unit exists" for other in absent]
    return warnings


def _refuse_cycle(cycle: list[str], error: type[Exception]) -> None:
    if cycle:
        raise error(f"these units would wait for each other for ever: {' after '.join(cycle)}")


async def change_units(
    call: Call, units: list[str], change: Callable[[StoredUnits, list[str]], Edits], in_parts: bool = False
) -> int:
    """Change stored units and return the revision of the last change, 0 if nothing was to be changed.

    ``change(known, units)`` gets the units as they are stored now.  It is called again for those that are not changed
    yet if somebody else has changed one of them.  ``in_parts``: it may get units that have no relations a few at a
    time, so that this host serves others meanwhile; nothing is written before it has accepted all of them.
    """
    left, newest = list(units), 0
    for _ in range(EDIT_TRIES):
        known = await _stored_now(call)
        edits: list[tuple[str, Compare, Operation]] = []
        for part in parts(left) if in_parts and not known.are_related(left) else [left]:
            edits += [(unit, known.guard(unit), step) for unit, step in change(known, part).items()]
            await call.actor.sleep(0)
        while edits:
            batch, edits = edits[:EDIT_BATCH], edits[EDIT_BATCH:]
            revision = await call.transaction([guard for _, guard, _ in batch], [step for _, _, step in batch])
            if not revision:
                break
            changed = {unit for unit, _, _ in batch}
            newest, left = revision, [unit for unit in left if unit not in changed]
        else:
            return newest
    raise Failed("too many concurrent changes to the same units; nothing more was changed")


def parts(units: list[str]) -> list[list[str]]:
    """Split units into batches that take a few milliseconds each."""
    return [units[first : first + EDIT_BATCH] for first in range(0, len(units), EDIT_BATCH)]


async def _stored_now(call: Call) -> StoredUnits:
    """The stored units, to be used at once: this host's mirror has them, so a command does not read all of them."""
    await call.read(lambda store: None)  # a quorum confirms that this replica is up to date
    if not call.fleet.follows(UNITS):
        return StoredUnits(await call.read(lambda store: dict(store.range(UNITS, prefix_end(UNITS)))))
    await call.actor.events_taken()
    return call.fleet.stored_units()


def want(fleet: FleetMirror, known: StoredUnits, units: list[str], desired: Desired, again: bool = False) -> Edits:
    """The edits that set the desired state of units; instances are made from templates.  ``again``: a new run."""
    edits: Edits = {}
    for unit in units:
        parsed = names.parse(unit)
        if parsed.is_template:
            raise BadRequest(f"{unit} is a template: name an instance like {parsed.prefix}@1.service")
        if not known.source(unit):
            also = f" (and unknown template {parsed.template})" if parsed.template else ""
            raise Missing(f"unknown unit {unit}{also}; submit its file first")
        # starting a unit that has ended begins a new run, with its own outcome
        has_ended = desired is Desired.LAUNCHED and (
            any(state.is_over for state in fleet.states_of(unit).values())
            or (unit in known and finished_run(fleet, unit, known[unit].record) is not None)
        )
        step = known.change(unit, desired, again=again or has_ended)
        if step is not None:
            edits[unit] = step
    return edits


def want_with_others(fleet: FleetMirror, known: StoredUnits, units: list[str], verb: str, desired: Desired) -> Edits:
    """Like :func:`want`, with the edits for the dependencies and dependents of the units.

    ``verb``: what happens to the named units (``start``, ``stop`` or ``restart``).
    """
    if not known.are_related(units):
        return want(fleet, known, units, desired, again=verb == "restart")
    specs = known.related()
    plan = dependencies.plan(verb, units, specs, known.spec)
    for unit, other in plan.requisites:
        if not any(state.active in ("active", "reloading") for state in fleet.states_of(other).values()):
            raise Failed(f"{unit} is not started: Requisite={other}, which is not active")
    if verb == "start":
        chosen = {unit: spec for unit in [*units, *plan.launch] if (spec := known.spec(unit)) is not None}
        _refuse_cycle(Graph({**specs, **chosen}).cycle(chosen), Failed)
    return (
        want(fleet, known, units, desired, again=verb == "restart")
        | want(fleet, known, plan.launch, Desired.LAUNCHED)
        | want(fleet, known, known.launched(plan.stop), Desired.LOADED)
        | want(fleet, known, known.launched(plan.restart), Desired.LAUNCHED, again=True)
    )


def finished_run(fleet: FleetMirror, unit: str, record: UnitRecord) -> JobEnd | None:
    """When and where a job has completed, in its current run."""
    end = fleet.find(JobEnd, DONE, unit)
    return end if end is not None and end.run_id == record.run_id else None
