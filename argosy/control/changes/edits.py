"""Changes to stored units: checked as a whole, and committed only if nobody else changes the same units."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from itertools import islice
from typing import NamedTuple

from actors.operator.arguments import FilesArguments
from actors.pace import Pace, batches
from actors.stored_units import StoredUnits
from argosy_core.rules.records import Desired, name_in
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.scheduling.ordering.dependencies import Graph
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile import first_versions, names, parser, readings, syntax
from argosy_core.rules.unitfile.dialect import Dialect, dialect_of
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.timers.timer import TimerSpec
from argosy_core.rules.volumes import partitions, usage
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import BadRequest, Failed, Missing

from ..call import Call
from ..fleet_mirror import FleetMirror
from ..state.route_claims import CLAIM_TRIES, Reservation, about_ingress, reserve_edits
from ..state.shipped_files import check_versions
from ..state.units import CLUSTER_UNITS_MAX, NAME_RECORDS, finished_run, is_timer, mirrored_units
from .image_pins import pin_pushed
from .storage_guards import refuse_storage_units

#: The most units in one transaction; other commands run between batches.
EDIT_BATCH = 100
#: The instances of a template that is updated or restarted as a whole; an entry of the log holds fewer names.
INSTANCES_MAX = 600_000
#: The bytes of unit files in one transaction, which the scheduler parses in one turn.
EDIT_BATCH_BYTES = 256 * 1024
#: The bytes of the files of all instances that one command creates.
INSTANCE_BYTES_MAX = 64 * 1024 * 1024
#: The names in After=, Wants= and the like, of all units of a cluster.
DEPENDENCIES_MAX = 500_000
#: The most problems, and the most warnings of a kind, that one command reports.
MESSAGES_MAX = 1_000
#: Attempts to change units that are changed concurrently.
EDIT_TRIES = 10
#: The store command that changes each unit.
Edits = dict[str, Operation]


def refuse_many_instances(fleet: FleetMirror, units: Iterable[str]) -> None:
    """Refuse to read all instances of these templates at once, if there are more than :data:`INSTANCES_MAX`."""
    for unit in units:
        if "@." in unit and names.parse(unit).is_template and fleet.count_instances(unit) > INSTANCES_MAX:
            raise BadRequest(
                f"instances_max: {unit} has more than {INSTANCES_MAX} instances, too many to change as a whole; "
                "name ranges of them, or divide them among several templates"
            )


class CheckedFiles(NamedTuple):
    """The files of a command, by unit: the texts to store, and what they mean."""

    texts: dict[str, str]
    services: dict[str, UnitSpec]
    timers: dict[str, TimerSpec]
    warnings: list[str]

    def only(self, unit: str) -> CheckedFiles:
        """One of the files, without warnings."""
        if is_timer(unit):
            return CheckedFiles({unit: self.texts[unit]}, {}, {unit: self.timers[unit]}, [])
        return CheckedFiles({unit: self.texts[unit]}, {unit: self.services[unit]}, {}, [])


async def check_files(call: Call, args: FilesArguments, is_plan: bool = False, is_whole: bool = True) -> CheckedFiles:
    """Merge unit files with their drop-ins, and check them; raises the problems of all files at once.

    ``is_plan``: the shipped files and the versions of secrets that they name need not be stored yet.
    ``is_whole``: the command also changes the instances of the templates.
    """
    if excess := limits.of_command(len(args.files), args.size):
        raise BadRequest(excess)
    if any(len(path) > limits.PATH_CHARS_MAX for file in args.files for path in file.paths):
        raise BadRequest(f"path_chars_max: the path of a file has at most {limits.PATH_CHARS_MAX} characters")
    await refuse_storage_units(call, [file.name for file in args.files])
    fleet = call.fleet
    pace = Pace(call.actor)
    has_systemd = fleet.has_systemd()
    outdated = fleet.outdated_machines()
    replicated = {name_in(REPLICATED, key) for key in fleet.items(REPLICATED)}
    problems: list[syntax.Problem] = []
    checked = CheckedFiles({}, {}, {}, [])
    for file in await pin_pushed(call, args.files, checked.warnings):
        unit = names.parse(file.name).full
        content = file.content
        try:
            content, origins = file.merged()
            checked.warnings.extend(parser.check(unit, content, file.path, origins, has_systemd))
            await pace.spend(len(content))
            first_versions.require(unit, content, outdated)
            stored = fleet.unit(unit)
            content = readings.to_store(unit, content, stored.content if stored else "")
            content = partitions.to_store(unit, content, stored.content if stored else "", replicated)
            await pace.spend(2 * len(content))
            if is_timer(unit):
                checked.timers[unit] = parser.load_timer(unit, content)
            else:
                checked.services[unit] = parser.load_shared(unit, content)
                if excess := usage.excess(checked.services[unit]):
                    raise BadRequest(excess)
        except syntax.UnitFileError as error:
            problems += error.problems
        await pace.spend(len(content))
        if checked.texts.setdefault(unit, content) != content:
            raise BadRequest(f"{unit} is given twice, with different content")
        if len(problems) >= MESSAGES_MAX:
            break
    if problems:
        raise syntax.UnitFileError(problems)
    if is_whole:
        refuse_many_instances(fleet, checked.texts)
    await check_versions(call, checked.texts, is_plan)
    warnings = await about_ingress(call, checked.services) + checked.warnings
    return checked._replace(warnings=limits.shortened(warnings, MESSAGES_MAX))


async def new_meanings(call: Call, files: CheckedFiles) -> list[str]:
    """Warnings about units that an earlier version stored, and that these files make the cluster read differently."""
    pace = Pace(call.actor)
    warnings = []
    for unit, text in files.texts.items():
        stored = call.fleet.unit(unit)
        if stored is not None:
            warnings += [f"{unit} changes {change}" for change in partitions.changes(unit, stored.content, text)]
        if stored is None or dialect_of(stored.content) is not Dialect.LEGACY or stored.content == text:
            continue
        if changes := readings.changes(unit, stored.content, text):
            warnings.append(f"{unit} is no longer read as in Argosy 0.2.0, which changes {'; '.join(changes)}")
        await pace.spend(2 * (len(stored.content) + len(text)))
    return limits.shortened(warnings, MESSAGES_MAX)


def refuse_other_names(known: StoredUnits, files: CheckedFiles) -> None:
    """Refuse a name that belongs to another unit already, as its own or as an alias."""
    taken = {alias: unit for alias, unit in known.aliases.items() if unit not in files.texts}
    for unit in files.texts:
        if unit in taken:
            raise BadRequest(f"{unit} is another name of {taken[unit]} (Alias=)")
        for alias in files.services[unit].aliases if not is_timer(unit) else ():
            owner = taken.setdefault(alias, unit)
            if owner != unit:
                raise BadRequest(f"{unit}: Alias={alias} is another name of {owner}")
            if alias in known or alias in files.texts:
                raise BadRequest(f"{unit}: Alias={alias} is a unit of its own")


def refuse_cycles(known: StoredUnits, files: CheckedFiles, replaced: Container[str] = ()) -> list[str]:
    """Refuse units that would wait for each other; warn of names that no unit has yet.

    ``replaced``: stored units that the same command destroys, or gives the files of their templates.
    """
    new = {unit: known.by_own_names(spec) for unit, spec in files.services.items() if not spec.name.is_template}
    stored = known.related_to(new, new)
    specs = stored | new
    refuse_many_dependencies(known, count_dependencies(specs.values()) - count_dependencies(stored.values()))
    lasting = {unit: spec for unit, spec in specs.items() if unit in new or unit not in replaced}
    _refuse_cycle(Graph(_with_named(known, lasting)).cycle(new), BadRequest)
    absent = (
        f"{unit}: {key}={other} is ignored until that unit exists"
        for unit, spec in new.items()
        for key, others in spec.related.items()
        for other in others
        if not known.source(other) and other not in files.texts and names.parse(other).template not in files.texts
    )
    return list(islice(absent, MESSAGES_MAX))


def _with_named(known: StoredUnits, specs: dict[str, UnitSpec]) -> dict[str, UnitSpec]:
    """These units, and the stored ones that they are ordered with; of those, only the existence matters."""
    orders = [spec.related.get(key, ()) for spec in specs.values() for key in ("After", "Before", "BindsTo")]
    named = sorted({unit for others in orders for unit in others if unit in known and not is_timer(unit)})
    return {unit: UnitSpec(names.parse(unit)) for unit in named} | specs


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
    The routes of new files are claimed in the same transactions.
    """
    left = list(units)
    newest = 0
    tries = 0
    reservation: Reservation | None = None
    while tries < (EDIT_TRIES if reservation is None else CLAIM_TRIES):
        tries += 1
        await parse_related(call, call.fleet.stored_units(), left)
        await call.read(lambda store: None)  # a quorum confirms that this replica is up to date
        known = await mirrored_units(call)
        edits: list[tuple[str, Compare, Operation]] = []
        is_divisible = in_parts and not await _are_related(call, known, left)
        created = 0
        for part in batches(left, known.size, EDIT_BATCH, EDIT_BATCH_BYTES) if is_divisible else [left]:
            steps_of = change(known, part)
            edits += [(unit, known.guard(unit), step) for unit, step in steps_of.items()]
            created += sum(unit not in known for unit in steps_of)
            await call.actor.sleep(0)
        _refuse_full_cluster(known, created)
        await refuse_storage_units(call, [unit for unit, _, _ in edits])
        reservation = await reserve_edits(call, known, {unit: step for unit, _, step in edits})
        for batch in batches(edits, lambda edit: _written_bytes(edit[2]), EDIT_BATCH, EDIT_BATCH_BYTES):
            guards = [guard for _, guard, _ in batch]
            steps = [step for _, _, step in batch]
            if reservation is not None:
                guards = [*guards, reservation.guard]
                steps = [*steps, reservation.step]
            revision = await call.transaction(guards, steps)
            if not revision:
                break
            reservation = reservation and Reservation(revision)
            changed = {unit for unit, _, _ in batch}
            newest = revision
            left = [unit for unit in left if unit not in changed]
        else:
            return newest
    raise Failed("too many concurrent changes to the same units; nothing more was changed")


def _refuse_full_cluster(known: StoredUnits, created: int) -> None:
    if created and len(known) + created > CLUSTER_UNITS_MAX:
        raise BadRequest(f"cluster_units_max: a cluster has at most {CLUSTER_UNITS_MAX} units; destroy some first")


async def parse_related(call: Call, known: StoredUnits, units: list[str]) -> None:
    """Parse, in short turns, the files that a change of these units consults; ``known`` keeps the results."""
    pace = Pace(call.actor)
    created = list[str]()
    relating = list[str]()
    size = 0
    for unit in units:
        if unit not in known:
            created.append(unit)
            size += known.size(unit)
        if known.may_relate(unit):
            relating.append(unit)
        await pace.count(NAME_RECORDS)
    refuse_large_instances(size)
    for unit in known.unparsed(relating):
        known.parse(unit)
        await pace.spend(known.size(unit))
    if related := set(created).intersection(relating):
        refuse_many_dependencies(known, count_dependencies(map(known.spec, related)))


async def _are_related(call: Call, known: StoredUnits, units: list[str]) -> bool:
    pace = Pace(call.actor)
    for part in parts(units):
        if known.are_related(part):
            return True
        await pace.count(NAME_RECORDS * len(part))
    return False


def count_dependencies(specs: Iterable[UnitSpec | None]) -> int:
    """How many names of other units these have in [Unit]."""
    return sum(len(others) for spec in specs if spec is not None for others in spec.related.values())


def refuse_many_dependencies(known: StoredUnits, more: int) -> None:
    """Refuse to add dependencies beyond what the scheduler can relate in one turn."""
    if more > 0 and known.dependency_count + more > DEPENDENCIES_MAX:
        raise BadRequest(
            f"dependencies_max: all units of a cluster have at most {DEPENDENCIES_MAX} dependencies, counted for each "
            "instance; name fewer units in After=, Wants= and the like"
        )


def refuse_large_instances(size: int) -> None:
    """Refuse to create instances of this size in all: each is sent to the leader with a copy of its template's file."""
    if size > INSTANCE_BYTES_MAX:
        raise BadRequest(
            f"instance_bytes_max: the files of the instances that a command creates have at most {INSTANCE_BYTES_MAX} "
            "bytes; create fewer at a time, or shorten the template"
        )


def _written_bytes(step: Operation) -> int:
    return len(commands.PutView(step).value or b"") if commands.name_of(step) == commands.PUT else 0


def parts(units: list[str]) -> list[list[str]]:
    """Split units into batches that take a few milliseconds each."""
    return [units[first : first + EDIT_BATCH] for first in range(0, len(units), EDIT_BATCH)]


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
            or (
                unit in known
                and finished_run(fleet, unit, known[unit].record) is not None
                and not _remains(known, unit)
            )
        )
        step = known.change(unit, desired, again=again or has_ended)
        if step is not None:
            edits[unit] = step
    return edits


def _remains(known: StoredUnits, unit: str) -> bool:
    spec = known.spec(unit)
    return spec is not None and spec.remain_after_exit


def want_with_others(fleet: FleetMirror, known: StoredUnits, units: list[str], verb: str, desired: Desired) -> Edits:
    """Like :func:`want`, with the edits for the dependencies and dependents of the units.

    ``verb``: what happens to the named units (``start``, ``stop`` or ``restart``).
    """
    if not known.are_related(units):
        return want(fleet, known, units, desired, again=verb == "restart")
    specs = known.related_to(units)
    plan = dependencies.plan(verb, units, specs, known.spec, known.instances)
    for unit, other in plan.requisites:
        if not any(state.active in ("active", "reloading") for state in fleet.states_of(other).values()):
            raise Failed(f"{unit} is not started: Requisite={other}, which is not active")
    if verb == "start":
        chosen = {unit: spec for unit in [*units, *plan.launch] if (spec := known.spec(unit)) is not None}
        _refuse_cycle(Graph({**specs, **chosen}).cycle(chosen), Failed)
    skipped = {unit for unit in (*plan.launch, *plan.restart) if _is_skipped(fleet, known, unit)}
    resumed = {unit: known.change(unit, Desired.LAUNCHED, False) for unit in plan.launch if unit in skipped}
    launch, restart = ([unit for unit in others if unit not in skipped] for others in (plan.launch, plan.restart))
    return (
        want(fleet, known, units, desired, again=verb == "restart")
        | want(fleet, known, launch, Desired.LAUNCHED)
        | {unit: step for unit, step in resumed.items() if step is not None}
        | want(fleet, known, known.launched(plan.stop), Desired.LOADED)
        | want(fleet, known, known.launched(restart), Desired.LAUNCHED, again=True)
    )


def _is_skipped(fleet: FleetMirror, known: StoredUnits, unit: str) -> bool:
    """Whether a rollback has given a job its old file; it then runs only if a command names it."""
    end = finished_run(fleet, unit, known[unit].record) if unit in known else None
    return end is not None and not end.machine
