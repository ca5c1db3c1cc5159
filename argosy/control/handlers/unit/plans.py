"""Commands that compare the fleet with a set of unit files, and apply the difference."""

from __future__ import annotations

import dataclasses
import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import PurePosixPath

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from actors.operator.verbs.deploy import ApplyArguments, PlanArguments
from actors.operator.verbs.rows import PlanRow
from actors.pace import Pace
from actors.replica.window import scan_items
from actors.stored_units import StoredUnits, new_record, unit_record
from actors.stored_versions import NO_GATE, Begun, Gate, PlannedChange, StoredVersions, begin
from argosy_core.rules.apps.order import handover
from argosy_core.rules.apps.records import owner_of
from argosy_core.rules.deploy import pruning
from argosy_core.rules.records import (
    ROLLOUTS,
    UNITS,
    Desired,
    Origin,
    RolloutPhase,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
)
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.trial import Trial
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import diff, names, parser, readings
from argosy_core.rules.unitfile.dialect import unmarked
from argosy_core.rules.volumes import partitions
from argosy_core.rules.volumes.writes import second_writers
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import (
    CheckedFiles,
    Edits,
    change_units,
    check_files,
    count_dependencies,
    parse_related,
    refuse_cycles,
    refuse_large_instances,
    refuse_many_dependencies,
    refuse_many_instances,
    refuse_other_names,
)
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...state.route_claims import reserve
from ...state.units import is_timer, numbered, read_stored, refuse_many_units
from ...troubles.plans import volatile_paths
from . import handovers
from .closing_keys import closing_keys
from .gates import gates_of, in_order
from .scaling import surplus
from .versions import transact

#: The most lines of a diff that a plan shows for one unit.
DIFF_LINES_MAX = 200
#: The most units that are named when a set has units of another application.
KEPT_SHOWN_MAX = 10


class Planned(Struct, frozen=True):
    """What an apply would change; it can be applied exactly so with the token."""

    rows: list[PlanRow]
    token: str
    changes: int
    warnings: list[str]
    application: str  # that the files belong to


class Applied(Struct, frozen=True):
    """What an apply has changed, and the units whose new files come by rollouts."""

    rows: list[PlanRow]
    token: str
    warnings: list[str]
    rollouts: list[str]
    restarted: list[str] = []  # with new files, but without a rollout


@dataclass(frozen=True, slots=True)
class UnitSnapshot:
    """What was stored of a unit when a plan was made."""

    record: tuple[str, str, int] | None  # file, desired state and run
    rollout: int  # the revision of its rollout
    instances: tuple[tuple[str, str], ...]  # with the hashes of their files


@dataclass(frozen=True, slots=True)
class ApplyPlan:
    """What would change, and a token that stands for everything that the plan was made from."""

    rows: list[PlanRow]
    token: str
    files: dict[str, str]
    timed: set[str]  # services that these files' timers start
    counts: dict[str, int]  # the desired instances of templates, where the files set it
    seen: dict[str, UnitSnapshot]
    origin: Origin  # with its application; without a place if the units keep the origins that they have
    warnings: list[str]
    gates: dict[str, Gate]  # by unit or template
    givers: tuple[str, ...] = ()  # those that give up storage, and get their files before anything is started

    def names(self, *changes: str) -> list[str]:
        """The units with these changes."""
        return [row.unit for row in self.rows if row.change in changes]


# -- making a plan ----------------------------------------------------------------------------------


async def _make(call: Call, args: PlanArguments) -> ApplyPlan:
    checked = await check_files(call, args, is_plan=not isinstance(args, ApplyArguments))
    await parse_related(call, call.fleet.stored_units(), [])
    stored = await read_stored(call)
    pace = Pace(call.actor)
    units = stored.units
    group = _group(args)
    files = checked.texts
    specs = checked.services
    refuse_other_names(units, checked)
    refuse_cycles(units, checked)
    timed = {timer.unit for timer in checked.timers.values()}
    counts = {u: spec.replicas for u, spec in specs.items() if spec.name.is_template and spec.replicas is not None}
    rows: list[PlanRow] = []
    seen: dict[str, UnitSnapshot] = {}  # each from the turn in which its row is made: the units follow the store
    started = size = related = 0  # of instances
    for unit in sorted(files):
        await pace.spend(len(files[unit]))
        row = _file_row(stored, unit, files[unit])
        rows.append(row)
        seen[unit] = _seen(stored, unit)
        if unit in timed and row.change == "create":
            row.reason = "a timer starts it"
        if unit in counts:
            instances = _instance_rows(units, unit, counts[unit])
            started += sum(one.change != "destroy" for one in instances)
            created = sum(one.change == "create" for one in instances)
            size += created * len(files[unit])
            related += created * count_dependencies([specs[unit]])
            refuse_many_units(started)
            refuse_large_instances(size)
            rows += instances
            seen |= {one.unit: _seen(stored, one.unit) for one in instances if one.unit not in seen}
        elif row.change == "none" and unit not in timed and not names.parse(unit).is_template:
            if units[unit].record.desired is not Desired.LAUNCHED:
                row.change = "start"
    refuse_many_dependencies(units, related)
    origin = _origin(args)
    verdict = _judge(units, await _of_set(call, files, group, origin, args.prune), files, group, origin)
    warnings = checked.warnings + (_about_kept(units, verdict, group) if args.prune else [])
    warnings += [
        f"{unit} belongs to the application {owner}, whose next deployment restores its file"
        for unit in sorted(files)
        if unit in units and (owner := owner_of(units[unit].record))
    ]
    if args.prune:
        mentioned = {row.unit for row in rows}
        gone = [unit for unit in verdict.gone if unit not in mentioned]
        rows += [PlanRow(unit, "destroy", reason="its file is not there any more") for unit in gone]
        seen |= {unit: _seen(stored, unit) for unit in gone}
    await _check_routes(call, rows, files, units)
    warnings += await predict(call, [row for row in rows if row.unit not in timed], checked)
    hashes = [[unit, parser.content_hash(text)] for unit, text in sorted(files.items())]
    about = [[[row.unit, row.change, row.machine] for row in rows], seen, hashes]
    token = hashlib.sha256(msgspec.json.encode([group, args.prune, about], order="sorted")).hexdigest()[:16]
    if verdict.is_guess and not args.prune and not origin.listed:
        origin = replace(origin, place="")  # whose files these are stays open until an apply that prunes
    gates = gates_of(call.fleet, checked, {row.unit: row.change for row in rows}, timed)
    closing = closing_keys(call, checked)
    for row in rows:
        if (gate := gates.get(row.unit)) is not None and gate.jobs and not row.reason:
            row.reason = f"after {', '.join(gate.jobs)}"
        row.reason = "; ".join(filter(None, (row.reason, closing.get(row.unit))))
    origin = replace(origin, application=verdict.application)
    for unit, spec in specs.items():
        warnings += second_writers(spec, files[unit], counts.get(unit, len(seen[unit].instances)), spec.update.order)
    warnings += await volatile_paths.warnings(call, files)
    made = ApplyPlan(
        rows=rows,
        token=token,
        files=files,
        timed=timed,
        counts=counts,
        seen=seen,
        origin=origin,
        warnings=warnings,
        gates=gates,
    )
    return await _with_handovers(call, stored, made, verdict, _origin(args))


async def _with_handovers(
    call: Call, stored: StoredVersions, made: ApplyPlan, verdict: pruning.Verdict, origin: Origin
) -> ApplyPlan:
    """Add the storage that changes hands to a plan; raises :class:`Failed` if its old writer would run on."""
    known = stored.units
    destroyed = set(made.names("destroy"))
    gone = set(verdict.gone)
    change = await handovers.StorageChange.of(call, stored, made.files, [*destroyed, *gone, *verdict.kept])
    changing = []
    warnings = dict[str, str]()
    for one in change.handovers():
        if one.giver in made.files or one.giver in destroyed:
            changing.append(one)
            continue
        theirs = known[one.giver].record.origin if one.giver in known else None
        text = f"{one.taker} would write to {one.storage} beside {one.giver}, whose file is not among these"
        if not origin.listed and (one.giver in gone or (theirs is not None and theirs.place == origin.place)):
            raise Failed(f"{text}; nothing was changed. Add --prune to replace it, or its file to run both")
        warnings[one.taker] = text
    # a unit is started with the file that it has, and another one may have that file's storage by now
    stopped = [
        unit for unit in made.names("create", "start", "update") if "@." not in unit and not known.launched([unit])
    ]
    starting = Counter(unit if unit in made.files else names.parse(unit).template for unit in stopped)
    givers = sorted({*(one.giver for one in changing if one.giver in made.files), *filter(change.lost, starting)})
    for name in givers:
        if jobs := made.gates.get(name, NO_GATE).jobs:
            raise Failed(
                f"{name} hands a volume over to another unit, so it cannot wait for {min(jobs)}; apply that job first"
            )
    at_once = handovers.check_at_once(known, givers, sum(starting[name] for name in givers))
    notes = [*made.warnings, *warnings.values(), *handover.warnings(changing), *at_once]
    notes += handovers.way_back(changing, "apply", made.names("create"))
    return dataclasses.replace(made, warnings=notes, givers=tuple(givers))


async def _check_routes(call: Call, rows: list[PlanRow], files: dict[str, str], units: StoredUnits) -> None:
    """Refuse a plan that would give a route to two services."""
    gone = {row.unit for row in rows if row.change == "destroy"}
    created = (row.unit for row in rows if row.change == "create")
    new = {unit: files.get(unit) or files[names.parse(unit).template] for unit in created}
    changed = (row.unit for row in rows if row.change == "update")
    updated = {name: files[unit] for unit in changed for name in (unit, *units.instances(unit)) if name not in gone}
    await reserve(call, new | updated, gone, updated.keys())


def _seen(stored: StoredVersions, unit: str) -> UnitSnapshot:
    instances = stored.units.instances(unit) if names.parse(unit).is_template else []
    hashes = tuple((name, stored.units[name].record.hash) for name in instances)
    return UnitSnapshot(_wanted(stored.units, unit), stored.revision(ROLLOUTS, unit), hashes)


def _wanted(units: StoredUnits, unit: str) -> tuple[str, str, int] | None:
    record = units[unit].record if unit in units else None
    return (record.hash, str(record.desired), record.run) if record is not None else None


def _file_row(stored: StoredVersions, unit: str, content: str) -> PlanRow:
    """What becomes of a unit whose file is given."""
    if unit not in stored.units:
        return PlanRow(unit, "create")
    old = stored.units[unit].record
    active = stored.active(unit)
    digest = parser.content_hash(content)
    if active is not None and active.new == digest and active.phase is not RolloutPhase.ROLLING_BACK:
        return PlanRow(unit, "none", reason=f"its rollout is {active.phase}: {active.reason}")
    instances = stored.units.instances(unit) if names.parse(unit).is_template else []
    behind = [name for name in instances if stored.units[name].record.hash != digest]
    if old.hash == digest and (old.next is None or active is not None):
        return (
            PlanRow(unit, "update", reason=f"{len(behind)} instances have another version")
            if behind
            else PlanRow(unit, "none")
        )
    changed = diff.lines(unmarked(old.content), unmarked(content))
    reread = [f"! {change}" for change in readings.changes(unit, old.content, content)]
    reason = "versions 0.2.0 and 0.3.0 read this file differently" if reread else ""
    reread += [f"! {change}" for change in partitions.changes(unit, old.content, content)]
    return PlanRow(unit, "update", reason=reason, diff=[*reread, *changed][:DIFF_LINES_MAX])


def _instance_rows(units: StoredUnits, template: str, count: int) -> list[PlanRow]:
    """What becomes of the instances of a template with Replicas=."""
    rows = []
    for unit in numbered(template, count):
        if unit not in units:
            rows.append(PlanRow(unit, "create"))
        elif units[unit].record.desired is not Desired.LAUNCHED:
            rows.append(PlanRow(unit, "start"))
    return rows + [PlanRow(unit, "destroy", reason=f"Replicas={count}") for unit in surplus(units, template, count)]


def _origin(args: PlanArguments) -> Origin:
    """Where the files come from.

    A program need not say it, nor whether it took the set's name from a folder: its paths show if it may have.
    """
    if args.origin is not None:
        if not 0 < len(args.origin.place) <= pruning.PLACE_CHARS_MAX or args.origin.kind not in pruning.KINDS:
            raise BadRequest(
                f"origin: a place of 1 to {pruning.PLACE_CHARS_MAX} characters, and a kind: {', '.join(pruning.KINDS)}"
            )
        digests = (args.origin.lineage, *args.origin.folders)
        if len(args.origin.folders) > pruning.FOLDERS_MAX or max(map(len, digests)) > pruning.DIGEST_CHARS:
            raise BadRequest(
                f"origin: at most {pruning.FOLDERS_MAX} folders, and digests of {pruning.DIGEST_CHARS} characters"
            )
        return args.origin
    folders = {pruning.set_name(PurePosixPath(file.path).parent.name) for file in args.files if file.path}
    return Origin("", pruning.PATH, named=folders.isdisjoint({"", "..", args.set}) and _group(args) != "default")


async def _of_set(call: Call, files: dict[str, str], group: str, origin: Origin, prunes: bool) -> list[str]:
    """The units of the set; ``prunes``: also the instances of its templates that have no file any more."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found = list[str]()
    for key, item in scan_items(fleet.items(UNITS)):
        if pruning.is_member(unit_record(item.value), group, origin):
            found.append(name_in(UNITS, key))
        await pace.count()
    missing = [unit for unit in found if prunes and unit not in files and names.parse(unit).is_template]
    refuse_many_instances(fleet, missing)
    return found + [unit for template in missing for unit in fleet.instances(template)]


def _judge(units: StoredUnits, of_set: list[str], files: dict[str, str], group: str, origin: Origin) -> pruning.Verdict:
    stored = {unit: pruning.Stored(units[unit].record, units.created(unit)) for unit in of_set if unit in units}
    hashes = {unit: parser.content_hash(text) for unit, text in files.items()}
    for unit in files.keys() & stored.keys():  # a file that only changes its dialect is still the same file
        if unmarked(files[unit]) == unmarked(stored[unit].record.content):
            hashes[unit] = stored[unit].record.hash
    return pruning.judge(stored, hashes, group, origin)


def _about_kept(units: StoredUnits, verdict: pruning.Verdict, group: str) -> list[str]:
    """A warning if the set has units that are not pruned; raises :class:`BadRequest` if that may be wrong."""
    if not verdict.kept:
        return []
    shown = []
    for unit in verdict.kept[:KEPT_SHOWN_MAX]:
        origin = units[unit].record.origin
        shown.append(f"{unit} (from {origin.place})" if origin is not None else unit)
    if len(verdict.kept) > KEPT_SHOWN_MAX:
        shown.append(f"and {len(verdict.kept) - KEPT_SHOWN_MAX} more")
    text = (
        f"the set {group!r} also has units that may belong to another application: {', '.join(shown)}. "
        f"If they do, give each application its own set with --set NAME; if not, '--set {group}' destroys them"
    )
    if not verdict.is_certain:
        raise BadRequest(f"--prune: nothing was changed, because {text}")
    return [f"--prune: {text}"]


async def predict(
    call: Call,
    rows: list[PlanRow],
    files: CheckedFiles,
    homes: Mapping[str, str] | None = None,
    platforms: Mapping[str, dict[str, tuple[str, ...]]] | None = None,
) -> list[str]:
    """Note in each row where its unit will run, by the scheduler's own rules; ``homes``: machines of new volumes.

    Return warnings about the units that will be evicted.
    """
    async with view_of(call) as view:
        view.state.image_platforms.update(platforms or {})
        for volume, machine in (homes or {}).items():
            view.state.volumes.set(volume, machine, VolumeCopy(call.fleet.machine_name(machine), ()))
        with Trial(view.state) as trial:
            await _predict(call.fleet, rows, files, trial, Pace(call.actor))
            return about_victims(trial)


def about_victims(trial: Trial) -> list[str]:
    """Return warnings about the units that a trial has evicted."""
    outcomes = {
        "will move to another machine": trial.evicted.keys() - trial.refused.keys(),
        "cannot run elsewhere, and will be stopped": trial.evicted.keys() & trial.refused.keys(),
    }
    return [
        f"{some(victims)} {outcome} to make room for {some({trial.evicted[victim] for victim in victims})}, "
        "whose priority is higher"
        for outcome, victims in outcomes.items()
        if victims
    ]


async def _predict(fleet: FleetMirror, rows: list[PlanRow], files: CheckedFiles, trial: Trial, pace: Pace) -> None:
    snapshot = trial.state
    for row in rows:
        if row.change == "destroy":
            for machine in list(snapshot.where.get(row.unit, ())):
                snapshot.remove(row.unit, machine)
    specs = {}
    for row in rows:
        parsed = names.parse(row.unit)
        content = files.texts.get(row.unit) or files.texts.get(parsed.template)
        if content is not None and not parsed.is_template and not is_timer(row.unit) and row.change != "destroy":
            specs[row.unit] = files.services.get(row.unit) or parser.load_shared(row.unit, content)
            if specs[row.unit].volumes:  # they affect where others create theirs
                snapshot.set_spec(row.unit, specs[row.unit])
            await pace.spend(len(content))
    by_unit = {row.unit: row for row in rows}
    for unit in sorted(specs, key=lambda unit: (bool(specs[unit].machine_of), -specs[unit].priority, unit)):
        spec = specs[unit]
        row = by_unit[unit]
        await pace.spend(len(snapshot.machines))  # some rules look at every machine
        snapshot.set_spec(unit, spec)
        if spec.is_global:
            row.machine = "all that qualify"
            continue
        target = min(snapshot.where.get(unit, ()), default="")
        if target and (why := placement.refusal(spec, snapshot.machines[target], snapshot)):
            snapshot.remove(unit, target)
            row.reason = f"leaves {fleet.machine_name(target)}: {why}"
            target = ""
        if not target:
            target, refusals = placement.choose(spec, snapshot)
            if not target and placement.preempt(spec, snapshot).machine:
                for _ in trial.place([spec]):
                    await pace.count(len(snapshot.machines))
                target = trial.targets.get(unit, "")
            if not target:
                row.machine = "none"
                row.reason = "no machine qualifies: " + "; ".join(sorted(set(refusals.values()))[:3])
                continue
            snapshot.place(unit, target)
            snapshot.volumes.bind(spec, target, fleet.machine_name(target))
        row.machine = fleet.machine_name(target)


def _group(args: PlanArguments) -> str:
    group = args.set or "default"
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", group):
        raise BadRequest(f"--set {group!r}: use at most 64 letters, digits, and . _ -")
    return group


async def plan(call: Call, args: PlanArguments) -> Planned:
    """Show what ``unit.apply`` would change."""
    made = await _make(call, args)
    changes = sum(row.change != "none" for row in made.rows)
    return Planned(made.rows, made.token, changes, made.warnings, made.origin.application)


# -- applying it ------------------------------------------------------------------------------------


async def apply(call: Call, args: ApplyArguments) -> Applied:
    """Bring the fleet to what the files say; with a plan only if nothing has changed since it was made."""
    made = await _make(call, args)

    def check(is_unchanged: bool) -> None:
        if args.plan and not is_unchanged:
            raise Failed(f"the cluster, or the files, changed since plan {args.plan}; run 'argosy unit plan' again")

    def edit(units: StoredUnits, left: list[str]) -> Edits:
        for unit in left:
            check(made.seen[unit].record == _wanted(units, unit))
        return _edits(made, _group(args), units, left, starts=not made.givers)

    def update(stored: StoredVersions, unit: str) -> PlannedChange[Begun]:
        check(made.seen[unit].rollout == stored.revision(ROLLOUTS, unit))  # else somebody rolls it out, or did
        return begin(stored, unit, made.files[unit], None, call.wall(), gate=made.gates.get(unit, NO_GATE))

    check(args.plan == made.token)
    units = sorted({*made.files, *made.names("create", "start")})
    destroyed = sorted(made.names("destroy"))  # first, because new units may get their storage
    await call.fleet.catch_up(UNITS, await change_units(call, list(dict.fromkeys(destroyed + units)), edit))
    if made.givers:
        await handovers.replace_at_once(call, {name: made.files[name] for name in made.givers})
        await call.fleet.catch_up(UNITS, await change_units(call, units, partial(_edits, made, _group(args))))
    updated = in_order({*made.names("update"), *made.gates}.difference(made.givers), made.gates)
    begun = [await transact(call, partial(update, unit=unit)) for unit in updated]
    rollouts = [one.unit for one in begun if one.change == "rollout"]
    held = _held(made)  # clients start the units that have a machine
    rows = [replace(row, machine="") if row.unit in held else row for row in made.rows]
    restarted = handovers.restarted(call.fleet.stored_units(), set(made.givers) - made.timed)
    return Applied(rows, made.token, made.warnings, rollouts, sorted(restarted))


def _held(made: ApplyPlan) -> set[str]:
    """The units that are started when a job has completed."""
    return {unit for gate in made.gates.values() for unit in gate.launches}


def _edits(made: ApplyPlan, group: str, units: StoredUnits, left: Iterable[str], starts: bool = True) -> Edits:
    """The steps that create, start and destroy units; new files of known units come later.

    Without ``starts``, the units that are to be started are only loaded.
    """
    edits: Edits = {}
    destroyed = set(made.names("destroy"))
    held = _held(made)
    for unit in left:
        key = key_of(UNITS, unit)
        if unit in destroyed:
            if unit in units:
                edits[unit] = commands.delete(key)
            continue
        stored = units[unit].record if unit in units else None
        record = stored or _created(made, units, unit)
        runs = not names.parse(unit).is_template and unit not in made.timed
        waits = unit in held or (runs and not starts and record.desired is not Desired.LAUNCHED)
        if not _is_of_application(units, unit):
            origin = made.origin if made.origin.place else record.origin if record.set == group else None
            record = replace(record, set=group, origin=origin)
        changed = replace(
            record,
            replicas=made.counts.get(unit, record.replicas),
            desired=Desired.LOADED if waits else Desired.LAUNCHED if runs else record.desired,
        )
        if changed != stored:
            edits[unit] = commands.put(key, changed.dump())
    return edits


def _is_of_application(units: StoredUnits, unit: str) -> bool:
    """Whether a unit, or the template of a new instance, belongs to an application; no set takes it from there."""
    return bool((source := units.source(unit)) and owner_of(units[source].record))


def _created(made: ApplyPlan, units: StoredUnits, unit: str) -> UnitRecord:
    template = names.parse(unit).template
    known = units[template].record if template in units else None
    return new_record(made.files.get(unit) or (known.content if known is not None else made.files[template]), known)
