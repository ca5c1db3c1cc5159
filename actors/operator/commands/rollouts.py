"""Commands about versions of units: how a new one comes to them, and how many instances run."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from msgspec import Struct, field
from msgspec.structs import replace

from brain.store import Item, Store, prefix_end
from fleet.container.arguments import image_source
from fleet.deploy import rollout
from fleet.deploy.rollout import surge_names
from fleet.records import (
    ROLLOUTS,
    UNITS,
    VERSIONS,
    Desired,
    RolloutKind,
    RolloutPhase,
    RolloutPolicy,
    RolloutRecord,
    UnitVersion,
    dump_list,
    key_of,
    load_versions,
    name_in,
)
from fleet.unitfile import names, parser, secrets
from kernel.errors import BadRequest, Failed, Missing

from ...leader.stored_units import StoredUnits
from ...unit.messages import ReadSecrets
from ..arguments import Arguments, UnitArguments
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..rights import check_change
from ..verbs.deploy import FetchArguments, RollbackArguments, RolloutArguments, ScaleArguments, UpdateArguments
from .edits import EDIT_TRIES, UNITS_MAX, Edits, change_units, check_files, instance, refuse_cycles, refuse_other_names

#: Versions of a unit that are kept, and their bytes; the newest two are kept in any case.
VERSIONS_KEPT, VERSIONS_BYTES_MAX = 10, 256 * 1024
#: Units that do not run whose files are replaced in one step.
AT_ONCE_MAX = 50

T = TypeVar("T")


class Begun(Struct, frozen=True, omit_defaults=True):
    """How a unit gets a new file: ``none``, ``under way``, ``replaced`` or ``rollout``."""

    unit: str
    change: str
    to: str = ""  # the hash of the file that a rollback returns to


class Updated(Struct, frozen=True):
    """What became of the files of an update."""

    units: list[Begun]
    warnings: list[str]


class RolloutRow(Struct, frozen=True):
    """One rollout in a listing."""

    unit: str
    phase: RolloutPhase
    old: str = field(name="from")
    new: str = field(name="to")
    targets: int
    changed: int
    reason: str
    failed: tuple[str, ...]
    began: float
    ended: float | None


class VersionRow(Struct, frozen=True):
    """One version of a unit in a listing."""

    unit: str
    hash: str
    at: float | None
    state: str


class Scaled(Struct, frozen=True):
    """The instances of a template after ``unit scale``."""

    template: str
    running: list[str]
    destroyed: list[str]


# -- the store ---------------------------------------------------------------------------------------


@dataclass(slots=True)
class Stored:
    """Units with their versions and rollouts, at one revision of the store."""

    units: StoredUnits
    rollouts: dict[bytes, Item]
    versions: dict[bytes, Item]

    def rollout(self, unit: str) -> RolloutRecord | None:
        """The last rollout of a unit."""
        item = self.rollouts.get(key_of(ROLLOUTS, unit))
        return RolloutRecord.load(item.value) if item is not None else None

    def active(self, unit: str) -> RolloutRecord | None:
        """The rollout of a unit that is under way."""
        record = self.rollout(unit)
        return record if record is not None and not record.phase.is_over else None

    def versions_of(self, unit: str) -> list[UnitVersion]:
        """The versions of a unit that are kept, the newest last."""
        item = self.versions.get(key_of(VERSIONS, unit))
        return load_versions(item.value) if item is not None else []

    def content(self, unit: str, digest: str) -> str:
        """The file of a version; the present one if that version is not kept."""
        found = (version.content for version in self.versions_of(unit) if version.hash == digest)
        return next(found, self.units[unit].record.content)

    def wanted(self, unit: str) -> str:
        """The file that a unit has, or that its rollout brings."""
        active = self.active(unit)
        if active is None:
            return self.units[unit].record.content
        return self.content(unit, active.old if active.phase is RolloutPhase.ROLLING_BACK else active.new)

    def revision(self, prefix: bytes, unit: str) -> int:
        """The revision at which a unit's rollout, or its versions, were written; 0 if there are none."""
        item = (self.rollouts if prefix == ROLLOUTS else self.versions).get(key_of(prefix, unit))
        return item.mod if item is not None else 0

    def guard(self, prefix: bytes, unit: str) -> list[Any]:
        """The condition that a unit's rollout, or its versions, have not changed."""
        return [key_of(prefix, unit), "mod", "=", self.revision(prefix, unit)]


@dataclass(frozen=True, slots=True)
class Change(Generic[T]):
    """A transaction, and what the command answers once it is written."""

    answer: T
    guards: list[Any]
    steps: list[Any]


def _read(store: Store) -> Stored:
    units, rollouts, versions = (
        dict(store.range(prefix, prefix_end(prefix))) for prefix in (UNITS, ROLLOUTS, VERSIONS)
    )
    return Stored(StoredUnits(units), rollouts, versions)


async def read_stored(call: Call) -> Stored:
    """Read units, versions and rollouts together."""
    return await call.read(_read)


async def transact(call: Call, change: Callable[[Stored], Change[T]]) -> T:
    """Change units, versions and rollouts together; ``change`` is called again if somebody else changed them."""
    for _ in range(EDIT_TRIES):
        found = change(await read_stored(call))
        if not found.steps or await call.transaction(found.guards, found.steps):
            return found.answer
    raise Failed("others change the same units all the time; nothing was changed")


# -- new files -----------------------------------------------------------------------------------------


def begin(stored: Stored, unit: str, content: str, how: RolloutPolicy | None, now: float) -> Change[Begun]:
    """Bring a unit, or the instances of a template, to a new file; by a rollout if any of them shall run."""
    if unit not in stored.units:
        raise Missing(f"no unit is called {unit}; submit its file first")
    digest = parser.content_hash(content)
    spec = parser.load(unit, content)[0] if unit.endswith(".service") else None
    is_template = names.parse(unit).is_template
    targets = stored.units.instances(unit) if is_template else [unit]
    active = stored.active(unit)
    if active is None:
        if all(stored.units[name].record.hash == digest for name in (unit, *targets)):
            return Change(Begun(unit, "none"), [], [])
    elif active.new == digest and active.phase is not RolloutPhase.ROLLING_BACK:
        return Change(Begun(unit, "under way"), [], [])
    kept = ["put", key_of(VERSIONS, unit), dump_list(_with_version(stored, unit, digest, content, now))]
    guards = [stored.guard(ROLLOUTS, unit), stored.guard(VERSIONS, unit)]
    is_at_rest = not stored.units.launched(targets)
    if spec is None or (is_at_rest and len(targets) <= AT_ONCE_MAX):
        return _replace_files(stored, unit, targets, content, now, guards, kept)
    policy = how or spec.update
    if policy.order == "start-first" and not is_template:
        raise BadRequest(f"{unit}: order start-first is for templates; there is one copy of a unit at a time")
    kind = RolloutKind.TEMPLATE if is_template else RolloutKind.GLOBAL if spec.is_global else RolloutKind.UNIT
    old = active.old if active is not None else stored.units[unit].record.hash
    record = rollout.begin(old, digest, targets, policy, now, kind, fetch=spec.container is not None)
    over = _surge_left(stored, unit, active) - set(surge_names(unit, record))
    steps = [["put", key_of(ROLLOUTS, unit), record.dump()], kept]
    steps += [["delete", key_of(UNITS, name)] for name in sorted(over)]
    return Change(Begun(unit, "rollout"), guards, steps)


def _replace_files(
    stored: Stored, unit: str, targets: list[str], content: str, now: float, guards: list[Any], kept: list[Any]
) -> Change[Begun]:
    """Give units that do not run their new file at once; a rollout that is under way ends."""
    units = sorted({unit, *targets})
    digest = parser.content_hash(content)
    steps = [
        ["put", key_of(UNITS, name), replace(stored.units[name].record, content=content, hash=digest).dump()]
        for name in units
    ]
    active = stored.active(unit)
    if active is not None:
        ended = replace(active, phase=RolloutPhase.FAILED, reason="a newer file came", ended=round(now, 3))
        steps.append(["put", key_of(ROLLOUTS, unit), ended.dump()])
        steps += [["delete", key_of(UNITS, name)] for name in sorted(_surge_left(stored, unit, active))]
    return Change(Begun(unit, "replaced"), [*map(stored.units.guard, units), *guards], [*steps, kept])


def _surge_left(stored: Stored, unit: str, active: RolloutRecord | None) -> set[str]:
    """The instances that run beside the targets of a rollout."""
    return {name for name in surge_names(unit, active) if name in stored.units} if active is not None else set()


def _with_version(stored: Stored, unit: str, digest: str, content: str, now: float) -> list[UnitVersion]:
    """The versions to keep of a unit: with the one that is stored and the one that comes."""
    record, versions = stored.units[unit].record, stored.versions_of(unit)
    if not any(version.hash == record.hash for version in versions):
        versions.append(UnitVersion(record.hash, record.content, 0.0, "good"))
    versions = [version for version in versions if version.hash != digest]
    versions.append(UnitVersion(digest, content, round(now, 3), ""))
    while len(versions) > 2 and (
        len(versions) > VERSIONS_KEPT or sum(len(version.content) for version in versions) > VERSIONS_BYTES_MAX
    ):
        versions.remove(next(version for version in versions if version.hash != record.hash))
    return versions


async def update(call: Call, args: UpdateArguments) -> Updated:
    """Give known units new files, each by a rollout; answers when these have begun."""
    files, warnings = check_files(args.files, call.fleet.has_systemd())
    try:
        how = rollout.policy(args.policy) if args.policy else None
    except ValueError as error:
        raise BadRequest(f"--policy: {error}") from None

    def change(stored: Stored, unit: str) -> Change[Begun]:
        refuse_other_names(stored.units, {unit: files[unit]})
        refuse_cycles(stored.units, {unit: files[unit]})
        if call.keeps_rights and unit in stored.units:
            check_change(unit, stored.wanted(unit), files[unit])
        return begin(stored, unit, files[unit], how, call.wall())

    return Updated([await transact(call, partial(change, unit=unit)) for unit in sorted(files)], warnings)


async def fetch_image(call: Call, args: FetchArguments) -> str:
    """Fetch the image of a unit's new file to this machine; returns why it cannot be had, or nothing."""
    ports, machine = call.host.ports, call.host.machine
    here = parser.MachineSpecifiers(machine, call.fleet.machine_name(machine), ports.processes.boot_id)
    container, engine = parser.load(args.unit, args.content, here)[0].container, ports.containers
    if container is None or engine is None:
        return ""
    login = secrets.login_of(secrets.registry_of(container.image))
    kept = await call.ask(call.actor.system.find("machine"), ReadSecrets((login,)))
    source = image_source(container, kept)
    why: str = await call.actor.outcome(lambda done: engine.fetch(args.unit, source, lambda why: done(why, None)))
    return why


async def roll_back(call: Call, args: RollbackArguments) -> Begun:
    """Return to the version before: during a rollout the one that it began from, else the last good one."""
    unit, to = _own_name(call.fleet, args.unit), args.to

    def change(stored: Stored) -> Change[Begun]:
        active = stored.active(unit)
        if active is not None and not to:
            if call.keeps_rights:
                check_change(unit, stored.wanted(unit), stored.content(unit, active.old))
            record = rollout.back(active, "an operator asked for it")
            steps = [["put", key_of(ROLLOUTS, unit), record.dump()]]
            return Change(Begun(unit, "rollout", active.old), [stored.guard(ROLLOUTS, unit)], steps)
        version = _earlier(stored, unit, to)
        if call.keeps_rights:
            check_change(unit, stored.wanted(unit), version.content)
        begun = begin(stored, unit, version.content, None, call.wall())
        return Change(replace(begun.answer, to=version.hash), begun.guards, begun.steps)

    return await transact(call, change)


def _earlier(stored: Stored, unit: str, to: str) -> UnitVersion:
    """The version whose hash begins with ``to``, or the last good one."""
    if unit not in stored.units:
        raise Missing(f"no unit is called {unit}")
    others = [v for v in stored.versions_of(unit) if v.hash != stored.units[unit].record.hash]
    found = [v for v in others if (v.hash.startswith(to) if to else v.verdict == "good")]
    if not found:
        raise Missing(f"{unit} has no {'version ' + to if to else 'good version before this one'}; see unit versions")
    if to and len(found) > 1:
        raise BadRequest(f"--to {to}: more than one version of {unit} begins so")
    return found[-1]


# -- rollouts ----------------------------------------------------------------------------------------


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
    unit, action = _own_name(call.fleet, args.unit), args.action or "status"
    if action == "status":
        record = call.fleet.find(RolloutRecord, ROLLOUTS, unit)
        if record is None:
            raise Missing(f"{unit} was never rolled out")
        return _row(call.fleet, unit, record)
    if action not in _ACTIONS:
        raise BadRequest(f"a rollout has no {action!r}: status, {', '.join(_ACTIONS)}")

    def change(stored: Stored) -> Change[RolloutRow]:
        record = stored.rollout(unit)
        if record is None or record.phase not in _WHEN[action]:
            now = f"its rollout is {record.phase}" if record is not None else "it is not being rolled out"
            raise Failed(f"{unit}: nothing to {action}: {now}")
        changed = _ACTIONS[action](record, call.wall())
        steps = [["put", key_of(ROLLOUTS, unit), changed.dump()]]
        return Change(_row(call.fleet, unit, changed), [stored.guard(ROLLOUTS, unit)], steps)

    return await transact(call, change)


def list_rollouts(call: Call, _: Arguments) -> list[RolloutRow]:
    """List the last rollout of each unit."""
    items = sorted(call.fleet.items(ROLLOUTS).items())
    return [_row(call.fleet, name_in(ROLLOUTS, key), RolloutRecord.load(item.value)) for key, item in items]


def _row(fleet: FleetMirror, unit: str, record: RolloutRecord) -> RolloutRow:
    if record.kind is RolloutKind.GLOBAL:
        stored = fleet.unit(unit)
        following = stored.next if stored is not None else None
        changed = len(following.machines) if following is not None else 0
        changed = len(record.targets) if record.phase.is_over else changed
    else:
        is_return = record.phase in (RolloutPhase.ROLLING_BACK, RolloutPhase.ROLLED_BACK)
        goal = record.old if is_return else record.new
        changed = sum((one := fleet.unit(name)) is not None and one.hash == goal for name in record.targets)
    return RolloutRow(
        unit,
        record.phase,
        record.old,
        record.new,
        len(record.targets),
        changed,
        record.reason,
        record.failed,
        record.began,
        record.ended or None,
    )


async def list_versions(call: Call, args: UnitArguments) -> list[VersionRow]:
    """List the versions of a unit that are kept, the newest last."""
    unit = _own_name(call.fleet, args.unit)
    stored = await read_stored(call)
    if unit not in stored.units:
        raise Missing(f"no unit is called {unit}")
    now, active = stored.units[unit].record, stored.active(unit)
    rows = []
    for version in stored.versions_of(unit) or [UnitVersion(now.hash, now.content, 0.0, "")]:
        state = "current" if version.hash == now.hash else version.verdict or "unknown"
        if active is not None and version.hash == active.new:
            state = active.phase
        rows.append(VersionRow(unit, version.hash, version.at or None, state))
    return rows


def _own_name(fleet: FleetMirror, text: str) -> str:
    """The full name of a unit; of an instance its template, where that is what is rolled out."""
    unit = fleet.unit_name(text)
    template = names.parse(unit).template
    is_of_template = fleet.unit(template) is not None and key_of(ROLLOUTS, unit) not in fleet.items(ROLLOUTS)
    return template if is_of_template else unit


# -- replicas ----------------------------------------------------------------------------------------


async def scale(call: Call, args: ScaleArguments) -> Scaled:
    """Give a template so many instances: 1 to N are started, those with higher numbers destroyed."""
    stored = call.fleet.stored_units()
    template, count = call.fleet.unit_name(args.unit), args.count
    if not names.parse(template).is_template:
        raise BadRequest(f"{template} is no template: only NAME@ can be scaled")
    if not 0 <= count <= UNITS_MAX - 1:
        raise BadRequest(f"units_max: 0 to {UNITS_MAX - 1} instances, not {count}")
    wanted = [instance(template, number) for number in range(1, count + 1)]
    gone = surplus(stored, template, count)
    units = [template, *wanted, *gone]
    revision = await change_units(call, units, lambda known, left: _scaled(known, template, count, left))
    await call.fleet.catch_up(UNITS, revision)
    return Scaled(template, wanted, gone)


def _scaled(stored: StoredUnits, template: str, count: int, units: list[str]) -> Edits:
    """The steps that give a template so many instances, as far as they are about ``units``."""
    if template not in stored:
        raise Missing(f"no unit is called {template}; submit its file first")
    edits: Edits = {}
    for unit in units:
        if unit == template:
            record = replace(stored[template].record, replicas=count)
            if record != stored[template].record:
                edits[unit] = ["put", key_of(UNITS, unit), record.dump()]
        elif _number(unit) > count:
            if unit in stored:
                edits[unit] = ["delete", key_of(UNITS, unit)]
        elif (step := stored.change(unit, Desired.LAUNCHED, again=False)) is not None:
            edits[unit] = step
    return edits


def surplus(stored: StoredUnits, template: str, count: int) -> list[str]:
    """Instances with numbers above so many."""
    return [unit for unit in stored.instances(template) if _number(unit) > count]


def _number(unit: str) -> int:
    """The number of an instance; 0 for one that is called otherwise, and so is not counted."""
    text = names.parse(unit).instance
    return int(text) if text.isdigit() and len(text) < 6 else 0
