"""Commands that update units, roll them back, and control their rollouts."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from actors.operator.arguments import Arguments, UnitArguments
from actors.operator.verbs.deploy import RollbackArguments, RolloutArguments, RolloutRow, UpdateArguments
from actors.stored_versions import Begun, PlannedChange, StoredVersions, begin
from argosy_core.rules.apps.order import handover
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.deploy import rollout
from argosy_core.rules.records import ROLLOUTS, RolloutKind, RolloutPhase, RolloutRecord, UnitVersion, key_of, name_in
from argosy_core.rules.unitfile import first_versions, names
from argosy_core.rules.unitfile.directives.rollout_policy import policy
from argosy_core.rules.volumes.writes import second_writers
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...changes.edits import (
    check_files,
    new_meanings,
    parse_related,
    refuse_cycles,
    refuse_many_instances,
    refuse_other_names,
)
from ...fleet_mirror import FleetMirror
from ...state.route_claims import reserve
from ...state.shipped_files import require_stored
from ...state.units import read_stored
from ...troubles.plans import volatile_paths
from . import handovers
from .versions import transact


class Updated(Struct, frozen=True):
    """The outcome of an update for each file."""

    units: list[Begun]
    warnings: list[str]
    restarted: list[str] = []  # with new files, but without a rollout


class VersionRow(Struct, frozen=True):
    """One version of a unit in a listing."""

    unit: str
    hash: str
    at: float | None
    state: str


async def update(call: Call, args: UpdateArguments) -> Updated:
    """Give known units new files, each by a rollout; answers when these have begun."""
    checked = await check_files(call, args)
    files = checked.texts
    warnings = checked.warnings + await new_meanings(call, checked)
    try:
        how = policy(args.policy) if args.policy else None
    except ValueError as error:
        raise BadRequest(f"--policy: {error}") from None

    await parse_related(call, call.fleet.stored_units(), [])

    def change(stored: StoredVersions, unit: str) -> PlannedChange[Begun]:
        refuse_other_names(stored.units, checked.only(unit))
        refuse_cycles(stored.units, checked.only(unit))
        planned = _admitted(call, begin(stored, unit, files[unit], how, call.wall()))
        return _give_up(stored, planned) if planned.answer.change == "none" else planned

    known = call.fleet.stored_units()
    instances = {unit: known.instances(unit) for unit in files}
    targets = {name: files[unit] for unit in files for name in (unit, *instances[unit])}
    await reserve(call, targets, updated=targets.keys())  # no rollout begins if a later one would be refused
    for unit, spec in checked.services.items():
        warnings += second_writers(spec, files[unit], len(instances[unit]), (how or spec.update).order)
    before = await read_stored(call)
    changing = (await handovers.StorageChange.of(call, before, files)).handovers()
    givers = {one.giver: files[one.giver] for one in changing}
    warnings += handover.warnings(changing) + handovers.check_at_once(known, givers)
    warnings += handovers.way_back(changing, "update")
    for unit in files if givers else ():
        change(before, unit)  # raises what would prevent a part of the handover
    await handovers.replace_at_once(call, givers)
    begun = [
        Begun(unit, "replaced") if unit in givers else await transact(call, partial(change, unit=unit))
        for unit in sorted(files)
    ]
    warnings += await volatile_paths.warnings(call, files)
    return Updated(begun, warnings, handovers.restarted(known, givers))


def _admitted(call: Call, planned: PlannedChange[Begun]) -> PlannedChange[Begun]:
    """Add the admission of a rollout to the change that begins it."""
    admission = admit(call, Request(Kind.ROLLOUT, units=(planned.answer.unit,)))
    guards = [*planned.guards, *admission.guards]
    return PlannedChange(planned.answer, guards, [*planned.steps, *admission.steps], planned.files)


def _give_up(stored: StoredVersions, planned: PlannedChange[Begun]) -> PlannedChange[Begun]:
    """An update to the file that a unit has withdraws the one that failed, so that is no trouble any more."""
    unit = planned.answer.unit
    last = stored.rollout(unit)
    if last is None or last.phase is RolloutPhase.DONE or last.is_given_up:
        return planned
    if stored.revision(ROLLOUTS, unit) <= stored.units.created(unit):  # it is that of a destroyed unit
        return planned
    step = commands.put(key_of(ROLLOUTS, unit), replace(last, is_given_up=True).dump())
    return PlannedChange(planned.answer, [stored.guard(ROLLOUTS, unit)], [step])


async def roll_back(call: Call, args: RollbackArguments) -> Begun:
    """Return to the version before: during a rollout the one that it began from, else the last good one."""
    return await transact(call, await _rollback(call, args))


async def check_rollback(call: Call, args: RollbackArguments) -> None:
    """Raise the error with which :func:`roll_back` would be refused, and change nothing."""
    change = await _rollback(call, args)
    planned = change(await read_stored(call))
    await call.authorized(commands.txn(planned.guards, planned.steps))


async def _rollback(call: Call, args: RollbackArguments) -> Callable[[StoredVersions], PlannedChange[Begun]]:
    unit = _rollout_name(call.fleet, args.unit)
    to = args.to
    refuse_many_instances(call.fleet, [unit])

    def change(stored: StoredVersions) -> PlannedChange[Begun]:
        active = stored.active(unit)
        if active is not None and not to:
            record = rollout.back(active, "an operator asked for it")
            steps = [commands.put(key_of(ROLLOUTS, unit), record.dump())]
            return PlannedChange(Begun(unit, "rollout", active.old), [stored.guard(ROLLOUTS, unit)], steps)
        version = _earlier(stored, unit, to)
        begun = _admitted(call, begin(stored, unit, version.content, None, call.wall()))
        return PlannedChange(replace(begun.answer, to=version.hash), begun.guards, begun.steps, begun.files)

    before = await read_stored(call)
    if (content := change(before).files.get(unit)) is not None:
        first_versions.require(unit, content, call.fleet.outdated_machines())
        await require_stored(call, [content])
        await handovers.refuse_taken(call, before, unit, content)
    return change


def _earlier(stored: StoredVersions, unit: str, to: str) -> UnitVersion:
    """The version whose hash begins with ``to``, or the last good one."""
    if unit not in stored.units:
        raise Missing(f"unknown unit {unit}")
    others = [v for v in stored.versions_of(unit) if v.hash != stored.units[unit].record.hash]
    found = [v for v in others if (v.hash.startswith(to) if to else v.verdict == "good")]
    if not found:
        raise Missing(f"{unit} has no {'version ' + to if to else 'good version before this one'}; see unit versions")
    if to and len(found) > 1:
        raise BadRequest(f"--to {to}: more than one version of {unit} has this prefix")
    return found[-1]


_ACTIONS: dict[str, Callable[[RolloutRecord, float], RolloutRecord]] = {
    "pause": lambda record, now: rollout.pause(record, "an operator asked for it"),
    "resume": rollout.resume,
    "promote": lambda record, now: rollout.promote(record),
}
#: The phases in which each action is possible.
_WHEN = {
    "pause": (RolloutPhase.CANARY, RolloutPhase.WAITING, RolloutPhase.ROLLING, RolloutPhase.ROLLING_BACK),
    "resume": (RolloutPhase.PAUSED,),
    "promote": (RolloutPhase.WAITING, RolloutPhase.CANARY),
}


async def steer(call: Call, args: RolloutArguments) -> RolloutRow:
    """Show, pause, resume or promote a rollout."""
    unit = _rollout_name(call.fleet, args.unit)
    action = args.action or "status"
    if action == "status":
        record = call.fleet.find(RolloutRecord, ROLLOUTS, unit)
        if record is None:
            raise Missing(f"{unit} was never rolled out")
        return rollout_row(call.fleet, unit, record)
    if action not in _ACTIONS:
        raise BadRequest(f"a rollout has no {action!r}: status, {', '.join(_ACTIONS)}")

    def change(stored: StoredVersions) -> PlannedChange[RolloutRow]:
        record = stored.rollout(unit)
        if record is None or record.phase not in _WHEN[action]:
            now = f"its rollout is {record.phase}" if record is not None else "it is not being rolled out"
            raise Failed(f"{unit}: nothing to {action}: {now}")
        changed = _ACTIONS[action](record, call.wall())
        steps = [commands.put(key_of(ROLLOUTS, unit), changed.dump())]
        return PlannedChange(rollout_row(call.fleet, unit, changed), [stored.guard(ROLLOUTS, unit)], steps)

    return await transact(call, change)


def list_rollouts(call: Call, _: Arguments) -> list[RolloutRow]:
    """List the last rollout of each unit."""
    items = sorted(call.fleet.items(ROLLOUTS).items())
    return [rollout_row(call.fleet, name_in(ROLLOUTS, key), RolloutRecord.load(item.value)) for key, item in items]


def rollout_row(fleet: FleetMirror, unit: str, record: RolloutRecord) -> RolloutRow:
    """A rollout, with the number of targets that it has changed."""
    targets = len(record.targets)
    if record.counts is not None:
        targets, changed = record.counts
    elif record.kind is RolloutKind.GLOBAL:
        stored = fleet.unit(unit)
        following = stored.next if stored is not None else None
        changed = len(following.machines) if following is not None else 0
        changed = len(record.targets) if record.phase.is_over else changed
    else:
        is_return = record.phase in (RolloutPhase.ROLLING_BACK, RolloutPhase.ROLLED_BACK)
        goal = record.old if is_return else record.new
        changed = sum((one := fleet.unit(name)) is not None and one.hash == goal for name in record.targets)
    return RolloutRow(
        unit=unit,
        phase=record.phase,
        old=record.old,
        new=record.new,
        targets=targets,
        changed=changed,
        reason=record.reason,
        failed=record.failed,
        began=record.began,
        ended=record.ended or None,
    )


async def list_versions(call: Call, args: UnitArguments) -> list[VersionRow]:
    """List the versions of a unit that are kept, the newest last."""
    unit = _rollout_name(call.fleet, args.unit)
    stored = await read_stored(call)
    if unit not in stored.units:
        raise Missing(f"unknown unit {unit}")
    now = stored.units[unit].record
    active = stored.active(unit)
    rows = []
    for version in stored.versions_of(unit) or [UnitVersion(now.hash, now.content, 0.0, "")]:
        state = "current" if version.hash == now.hash else version.verdict or "unknown"
        if active is not None and version.hash == active.new:
            state = active.phase
        rows.append(VersionRow(unit, version.hash, version.at or None, state))
    return rows


def _rollout_name(fleet: FleetMirror, text: str) -> str:
    """The full name of a unit; of an instance its template, where that is what is rolled out."""
    unit = fleet.unit_name(text)
    template = names.parse(unit).template
    is_of_template = fleet.unit(template) is not None and key_of(ROLLOUTS, unit) not in fleet.items(ROLLOUTS)
    return template if is_of_template else unit
