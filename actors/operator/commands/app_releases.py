"""Commands that plan and begin releases of applications; the leader carries them out."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from fleet.apps import handover, identity, parts, relapses, release, storage
from fleet.apps.adoption import Adoption
from fleet.apps.backups.tasks import RestoreRecord
from fleet.apps.data_search import Copy, Search
from fleet.apps.parts import Seen
from fleet.apps.project import ProjectError
from fleet.apps.records import (
    APPS,
    APPS_MAX,
    PARTS_MAX,
    RELEASE_BYTES_MAX,
    UNITS_MAX,
    AppRecord,
    Change,
    Checkout,
    Contents,
    Moment,
    Part,
    Phase,
    Reading,
    Release,
    release_key,
)
from fleet.apps.restart_with import stamped
from fleet.records import RolloutPhase, VolumeOperation, VolumePhase, key_of
from fleet.scheduling.placement import NO_ENGINE, NO_ENGINE_ANYWHERE, Placements, lasting_refusal
from fleet.storage import conversions
from fleet.unitfile import diff, first_versions, names, parser
from fleet.unitfile.dialect import unmarked
from fleet.version import HAS_APPLICATIONS, REPAIRS_RELEASES, UNDOES_RESTORES
from fleet.volumes import partitions
from fleet.volumes.usage import Volumes
from fleet.volumes.writes import second_writers
from kernel.errors import BadRequest, Failed, Missing

from ...leader import storage_ledger
from ...leader.inventory import placements, volume_operations
from ...leader.leader_actor import Transaction
from ...pace import Pace
from ...stored_units import StoredUnits
from ..app_rights import check_release
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs.app import DeployArguments, RollbackArguments
from . import handovers
from .app_data import homes_transaction, plan_data
from .app_records import catch_up, contents, find_app, unit_states, with_extras
from .app_tasks import refuse_during_restore, refuse_half_restored
from .edits import (
    EDIT_TRIES,
    CheckedFiles,
    check_files,
    count_dependencies,
    is_timer,
    parse_related,
    refuse_cycles,
    refuse_large_instances,
    refuse_many_dependencies,
    refuse_other_names,
)
from .plans import DIFF_LINES_MAX, PlanRow, predict
from .route_claims import Reservation, about_ingress, reserve
from .shipped import require_stored


class AppPlan(Struct, frozen=True):
    """What a release changes.  ``release``: its number; that of the live one if nothing changes."""

    app: str
    release: int
    rows: list[PlanRow]
    changes: int
    warnings: list[str]
    notes: list[str] = []
    #: existing data: what must be copied before the release, and the machines of new volumes that belong beside it
    copies: list[Copy] = []
    homes: dict[str, str] = {}
    #: the volumes of which it takes a snapshot first
    snapshots: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DataRestores:
    """The part of a rollback that concerns data: planned operations, and what stores them."""

    undoes: int
    operations: list[VolumeOperation]
    transaction: Transaction


@dataclass(frozen=True, slots=True)
class _Draft:
    """A checked release, and what it was compared with."""

    name: str
    record: AppRecord | None
    revision: int  # of the record
    new: Contents
    seen: Mapping[str, Seen]
    changes: dict[str, Change]
    reservation: Reservation | None = None
    waits: dict[str, tuple[str, ...]] = field(default_factory=dict)
    #: by part that gets a new file: the ids of the machines that could take it
    machines: dict[str, list[str]] = field(default_factory=dict)
    data: Adoption = field(default_factory=Adoption)
    room: storage_ledger.StoredLedger | None = None

    @property
    def is_new(self) -> bool:
        """Whether it takes a new release: it changes something, and is not the one that is being deployed."""
        return bool(self.changes) and not _is_deploying(self.record)

    @property
    def runs_job(self) -> bool:
        """Whether it starts a job, such as a migration."""
        return any(part.is_job and part.units and name in self.changes for name, part in self.new.parts.items())

    @property
    def snapshot_refusal(self) -> str:
        """Why its replicated volumes can get no snapshots; empty if they can."""
        existing = self.data.replication.existing.values()
        why = self.room.ledger.snapshot_shortage(existing) if self.room and self.runs_job else ""
        return why and f"there is no room for the snapshots before its job: {why}; or deploy with --no-snapshot"

    @property
    def number(self) -> int:
        """The release that has these contents, or will have."""
        if self.record is None:
            return 1
        if self.is_new or _is_deploying(self.record):
            return self.record.releases[-1].number + self.is_new
        return self.record.current


def _is_deploying(record: AppRecord | None) -> bool:
    """Whether the newest release is on its way to become live.  One that is being rolled back blocks no other."""
    return record is not None and record.deployment is not None and not record.releases[-1].failure


async def plan(call: Call, args: DeployArguments) -> AppPlan:
    """Show what ``app.deploy`` would change."""
    files, new = await _read(call, args, is_plan=True)
    return await _plan(
        call,
        await _draft(call, args.name, files, new, args.search),
        files,
        no_snapshot=args.no_snapshot,
        is_backed_up=bool(args.backed_up),
    )


async def deploy(call: Call, args: DeployArguments) -> AppPlan:
    """Begin a release with these files, unless the application has them."""
    files, new = await _read(call, args)
    return await _begin(
        call,
        args.name,
        files,
        new,
        search=args.search,
        checkout=args.checkout,
        no_snapshot=args.no_snapshot,
        backed_up=args.backed_up[:64],
        reading=args.reading,
    )


async def roll_back(call: Call, args: RollbackArguments) -> AppPlan:
    """Begin a release with the contents of an earlier one; during a release, undo that."""
    name, fleet = args.name, call.fleet
    await catch_up(call, name)
    if not args.to and (canceled := await cancel(call, name)):
        return AppPlan(name, canceled, [], 0, [])
    record = find_app(fleet, name)
    call.fleet.require(HAS_APPLICATIONS)
    number = _earlier(fleet, name, record, args.to)
    old = contents(fleet, name, number)
    await require_stored(call, old.texts())
    return await _begin(call, name, await _files_of(call, old), old, restores=number)


async def cancel(call: Call, name: str) -> int:
    """Roll the release back that is being deployed; returns its number, or 0 if there is none."""
    fleet, key = call.fleet, key_of(APPS, name)
    for _ in range(EDIT_TRIES):
        record = find_app(fleet, name)
        if record.deployment is None or record.deployment.phase in (Phase.PRUNING, Phase.REMOVING):
            return 0
        if record.deployment.stopping_since and not record.releases[-1].failure:
            raise Failed(f"it is too late to cancel: the data of {name} is being replaced; see 'argosy volume list'")
        guard = commands.modified_at(key, fleet.items(APPS)[key].mod)
        if revision := await call.transaction(
            [guard], [commands.put(key, release.fail(record, release.CANCELED).dump())]
        ):
            await fleet.catch_up(APPS, revision)
            return record.releases[-1].number
        await catch_up(call, name)
    raise Failed(f"{name} is changing too fast; nothing was changed, try again")


async def begin_with_data(call: Call, name: str, number: int, data: DataRestores) -> AppPlan:
    """Begin a release with the contents of an earlier one, which stops the application and replaces its data."""
    old = contents(call.fleet, name, number)
    return await _begin(call, name, await _files_of(call, old), old, restores=number, data=data)


async def read_restored(call: Call, name: str, saved: Contents) -> Contents:
    """A backup's release, made from its files and numbers of instances alone, as that of a deployment is."""
    _refuse_many_files(len(saved.parts), sum(map(len, saved.texts())) // 2)  # a deployment has added lines to them
    files = await _files_of(call, saved)
    _refuse_foreign_units(name, files)
    replicas = {unit: part.replicas for unit, part in saved.parts.items() if part.replicas is not None}
    return _contents_of(call, files, replicas)


async def check_restored(call: Call, name: str, saved: Contents, volumes: Volumes) -> tuple[dict[str, str], list[str]]:
    """Raise whatever would prevent a backup's release, once the volumes are where ``volumes`` has them.

    Returns a machine for each part that may need another image, and warnings.
    """
    files = await _files_of(call, saved)
    draft = await _draft(call, name, files, saved, None, volumes)
    fetch_on = {unit: found[0] for unit, found in draft.machines.items() if found and saved.parts[unit].has_image}
    return fetch_on, await about_ingress(call, files.services)


async def begin_restored(call: Call, name: str, saved: Contents, request: RestoreRecord) -> AppPlan:
    """Begin a release with the contents of a backup."""
    await require_stored(call, saved.texts())
    return await _begin(call, name, await _files_of(call, saved), saved, request=request)


async def _files_of(call: Call, old: Contents) -> CheckedFiles:
    files, pace = CheckedFiles({unit: part.content for unit, part in old.parts.items()}, {}, {}, []), Pace(call.actor)
    outdated = call.fleet.outdated_machines()
    for unit, text in files.texts.items():
        first_versions.require(unit, text, outdated)
        if is_timer(unit):
            files.timers[unit] = parser.load_timer(unit, text)
        else:
            files.services[unit] = parser.load_shared(unit, text)
        await pace.spend(len(text))
    return files


def _earlier(fleet: FleetMirror, name: str, record: AppRecord, to: int) -> int:
    """The release to return to.  Repeated rollbacks go further back, not to and fro, and pass over equal releases."""
    good = {one.number: one for one in record.releases if one.ended and not one.failure}
    if to and to not in good:
        raise Missing(f"{name} has no release {to} that was live; it has {', '.join(map(str, good)) or 'none'}")
    origin = record.current
    while origin in good and good[origin].restores:
        origin = good[origin].restores
    live = contents(fleet, name, record.current)
    others = (number for number in reversed(good) if number < origin and contents(fleet, name, number) != live)
    if not (number := to or next(others, 0)):
        raise Missing(f"{name} has no earlier release; see 'argosy app releases {name}'")
    return number


async def _read(call: Call, args: DeployArguments, is_plan: bool = False) -> tuple[CheckedFiles, Contents]:
    """Check the files of a release."""
    name = args.name
    await catch_up(call, name)
    refuse_during_restore(call.fleet, name)  # before the client sets secrets or imports data
    refuse_half_restored(call.fleet, name)
    _refuse_many_files(len(args.files), args.size)
    call.fleet.require(HAS_APPLICATIONS)
    files = await check_files(call, args, is_plan)
    _refuse_foreign_units(name, files)
    record = call.fleet.find(AppRecord, APPS, name)
    live = contents(call.fleet, name, record.current).parts if record is not None else {}
    if record is not None and not args.is_named:
        _refuse_other_project(args, record, files, live)
    files.warnings.extend(
        f"{unit}: on-failure {spec.update.on_failure} has no effect: a failed release is rolled back as a whole"
        for unit, spec in files.services.items()
        if spec.update.on_failure != "rollback"
    )
    files.texts.update(stamped(files.texts, files.services))
    new = _contents_of(call, files, args.replicas)
    files.warnings.extend(
        f"{unit}: no instance is started; set Replicas= in [X-Argosy]"
        for unit, part in new.parts.items()
        if names.parse(unit).is_template and not part.units and part.replicas is None and not part.is_job
    )
    for unit, spec in files.services.items():
        part = new.parts[unit]
        files.warnings.extend(second_writers(spec, part.content, len(part.units), part.policy.order))
    return files, new


def _refuse_many_files(count: int, size: int) -> None:
    if not 0 < count <= PARTS_MAX:
        raise BadRequest(f"app_files_max: an application has 1 to {PARTS_MAX} unit files, not {count}")
    if size > RELEASE_BYTES_MAX:
        raise BadRequest(f"release_bytes_max: the unit files of an application have at most {RELEASE_BYTES_MAX} bytes")


def _refuse_foreign_units(name: str, files: CheckedFiles) -> None:
    for unit in files.texts:
        spec = files.services.get(unit)
        if not unit.startswith(f"{name}-") or (spec is not None and spec.application != name):
            raise BadRequest(f"{unit}: the units of {name} are called {name}-NAME, and have Application={name}")


def _contents_of(call: Call, files: CheckedFiles, replicas: Mapping[str, int]) -> Contents:
    _refuse_large(call.fleet.stored_units(), files, replicas)
    try:
        return parts.contents_of(files.texts, files.services, files.timers, replicas)
    except ProjectError as error:
        raise BadRequest(str(error)) from None


def _refuse_other_project(
    args: DeployArguments, record: AppRecord, files: CheckedFiles, live: Mapping[str, Part]
) -> None:
    ours, theirs, texts = args.checkout, record.checkout, {unit: part.content for unit, part in live.items()}
    gone = sorted(live.keys() - files.texts.keys())
    if 2 * len(gone) > len(live) and not (ours and theirs and identity.only_renames(ours, theirs, files.texts, texts)):
        raise BadRequest(
            f"the application {args.name} seems to be another project: this would destroy {', '.join(gone[:10])}. "
            f"If it is, choose another --name; if not, '--name {args.name}' replaces it"
        )
    if ours and theirs and not ours.has_own_name and not identity.is_same_project(ours, theirs, files.texts, texts):
        raise BadRequest(
            f"the application {args.name} was deployed from {theirs.place}, and {ours.place} seems to be another "
            f"project, which would replace it and get its data. If it is, choose another --name; if not, "
            f"'--name {args.name}' deploys it"
        )


def _refuse_large(known: StoredUnits, files: CheckedFiles, replicas: Mapping[str, int]) -> None:
    """Apply the limits of ``unit scale`` to the instances of a release, before they are parsed."""
    counts = {unit: min(count, UNITS_MAX) for unit, count in replicas.items() if unit in files.services}
    refuse_large_instances(sum(count * len(files.texts[unit]) for unit, count in counts.items()))
    more = {unit: max(0, count - len(known.instances(unit))) for unit, count in counts.items()}
    refuse_many_dependencies(known, sum(n * count_dependencies([files.services[unit]]) for unit, n in more.items()))


async def _draft(
    call: Call,
    name: str,
    files: CheckedFiles,
    new: Contents,
    search: Search | None,
    volumes: Volumes | None = None,
    stops_all: bool = False,
) -> _Draft:
    """Compare a release with the application as it is now; raises whatever prevents it."""
    fleet = call.fleet
    await parse_related(call, fleet.stored_units(), [])
    record, known = fleet.find(AppRecord, APPS, name), fleet.stored_units()
    old = contents(fleet, name, record.current if record is not None else 0)
    left = record.releases[-1].changes if record is not None and record.releases[-1].failure else {}
    seen = unit_states(fleet).seen(name, {*new.parts, *with_extras(fleet, name, old.parts), *left})
    revision = fleet.items(APPS)[key_of(APPS, name)].mod if record is not None else 0
    changes = parts.changes(new, old, seen)
    _refuse_during_deployment(fleet, name, record, new)
    if record is not None and _is_deploying(record):
        return _Draft(name, record, revision, new, seen, record.releases[-1].changes)
    is_repair = record is not None and record.deployment is not None
    if record is None and len(fleet.items(APPS)) >= APPS_MAX:
        raise Failed(f"apps_max: a cluster has at most {APPS_MAX} applications")
    for unit in new.parts:
        if seen[unit].is_foreign:
            if unit in known and (owner := unit_states(fleet).owner(unit)):
                raise Failed(f"{unit} belongs to the application {owner}; rename the service, or choose another --name")
            raise Failed(f"{unit} exists, and does not belong to {name}; destroy it, or choose another --name")
        active = seen[unit].active
        if (
            active is not None
            and not is_repair
            and (active.phase is not RolloutPhase.ROLLING_BACK or fleet.lacking(REPAIRS_RELEASES))
        ):
            raise Failed(f"{unit} is being rolled out ({active.phase}); see 'argosy unit rollout {unit}'")
        if unit not in changes and (unit not in old.parts or old.parts[unit] != new.parts[unit]):
            changes[unit] = Change.UPDATE  # it was given this file by hand, and the release takes note of that
    changes = dict.fromkeys(new.parts if stops_all else (), Change.START) | changes
    refuse_other_names(known, files)
    changing = handover.pending(new, old, seen)
    handovers.refuse_older_machines(fleet, changing)
    own = {unit for file, one in seen.items() if not one.is_foreign for unit in (file, *one.runs)}
    warnings = refuse_cycles(known, files, own) + handover.warnings(changing)
    files.warnings.extend(warning for warning in warnings if warning not in files.warnings)
    if call.keeps_rights:
        await check_release(call, name, new, [unit for unit in changes if unit in new.parts])
    claiming = {unit: part.content for file, part in new.parts.items() for unit in (file, *part.units)}
    reservation = await reserve(call, claiming, own) if changes else None
    stopping = changes.keys() if stops_all else {one.giver for one in changing}
    waits = parts.order(new, changes, seen, stops_all or record is None or not record.current, stopping)
    given = [unit for unit in waits if changes[unit] in (Change.CREATE, Change.UPDATE) and not is_timer(unit)]
    machines = await _qualified(call, {unit: new.parts[unit] for unit in given}, volumes)
    room = await call.read(storage_ledger.read, linearizable=False)
    data = await plan_data(call, name, new, old, search, room.ledger) if changes else Adoption()
    return _Draft(name, record, revision, new, seen, changes, reservation, waits, machines, data, room)


def _refuse_during_deployment(fleet: FleetMirror, name: str, record: AppRecord | None, new: Contents) -> None:
    """Raise :class:`Failed` unless a release is the one that is being deployed, or may replace its rollback."""
    if record is None or record.deployment is None:
        return
    newest = record.releases[-1]
    busy = f"release {newest.number} of {name} is being"
    if record.deployment.phase is Phase.REMOVING:
        raise Failed(f"{name} is being removed; try again when 'argosy app list' no longer shows it")
    if newest.failure and (older := fleet.lacking(REPAIRS_RELEASES)):
        raise Failed(f"{busy} rolled back; wait for it, or upgrade {', '.join(older[:5])} to Argosy {REPAIRS_RELEASES}")
    if not newest.failure and contents(fleet, name, newest.number) != new:
        raise Failed(f"{busy} deployed; wait for it, or end it with 'argosy app rollback {name} --no-block'")


async def _qualified(call: Call, given: Mapping[str, Part], volumes: Volumes | None) -> dict[str, list[str]]:
    """The machines that could take a unit of each part; raises :class:`Failed` if one has none, whatever else runs."""
    found, pace = dict[str, list[str]](), Pace(call.actor)
    snapshot = placements(call.fleet.items, {}, call.wall()) if given else Placements()
    snapshot.volumes = volumes or snapshot.volumes
    for name, part in given.items():
        spec = parser.load_shared(part.units[0] if part.units else name.replace("@.", "@1."), part.content)
        refusals = {m: lasting_refusal(spec, one, snapshot.volumes) for m, one in sorted(snapshot.machines.items())}
        found[name] = [machine for machine, why in refusals.items() if not why]
        if refusals and not found[name] and (part.units or not names.parse(name).is_template):
            reasons = sorted(set(refusals.values()))
            why = NO_ENGINE_ANYWHERE if reasons == [NO_ENGINE] else "; ".join(reasons[:3])
            why = "; ".join(filter(None, (why, storage.split_remedy(spec, snapshot.volumes))))
            raise Failed(f"{name}: no machine can take it: {why}; nothing was changed")
        await pace.spend(len(part.content) + 20 * len(refusals))
    return found


def _fetch_on(fleet: FleetMirror, draft: _Draft, rows: list[PlanRow]) -> dict[str, str]:
    """For containers that the release does not place before it starts them: where each will probably run."""
    found = {}
    for row in rows:
        part, machines = draft.new.parts.get(row.unit), draft.machines.get(row.unit)
        if part is not None and part.has_image and machines and not (part.units and row.change == Change.CREATE):
            planned = row.machine.split(",")
            found[row.unit] = next((one for one in machines if fleet.machine_name(one) in planned), machines[0])
    return found


async def _begin(
    call: Call,
    name: str,
    files: CheckedFiles,
    new: Contents,
    restores: int = 0,
    search: Search | None = None,
    checkout: Checkout | None = None,
    request: RestoreRecord | None = None,
    no_snapshot: bool = False,
    backed_up: str = "",
    data: DataRestores | None = None,
    reading: Reading | None = None,
) -> AppPlan:
    replaces_data = request is not None or data is not None  # then what is replaced is kept instead
    for _ in range(EDIT_TRIES):
        if request is None:
            refuse_during_restore(call.fleet, name)
        if not replaces_data:
            refuse_half_restored(call.fleet, name)
        draft = await _draft(call, name, files, new, search, stops_all=data is not None)
        answer = await _plan(
            call, draft, files, bool(restores), no_snapshot or replaces_data, bool(backed_up), not replaces_data
        )
        if not draft.is_new and data is not None:
            raise Failed(f"another command is changing {name}; see 'argosy app status {name}'")
        if not draft.is_new:
            await _give_up(call, draft)
            return answer
        if answer.snapshots and not restores and (why := draft.snapshot_refusal):
            raise Failed(why)
        entry = Release(draft.number, call.caller, round(call.wall(), 3), draft.changes, restores, backed_up=backed_up)
        entry = replace(entry, reading=draft.record.reading_of(restores) if draft.record and restores else reading)
        if local := draft.data.precautions.without_snapshot:
            entry = replace(entry, before=Moment(local=local))
        if request is not None:
            entry = replace(entry, who=request.who, backup=request.backup, before=_moment(_restored(call.fleet, name)))
        if data is not None:
            entry = replace(entry, undoes=data.undoes, before=_moment(data.operations))
        rolling_back = [unit for unit, one in draft.seen.items() if one.active is not None and not one.is_foreign]
        begun = release.begin(
            draft.record and relapses.noting_late(draft.record, draft.seen),
            entry,
            draft.waits,
            _fetch_on(call.fleet, draft, answer.rows),
            rolling_back,
            answer.snapshots,
        )
        key, work = key_of(APPS, name), begun.deployment
        assert work is not None
        work = replace(work, snapshots_yield=bool(answer.snapshots) and (bool(restores) or not draft.runs_job))
        guards, steps = homes_transaction(call, draft.data)
        if data is not None:
            work = replace(work, restores=tuple(one.id for one in data.operations))
            guards, steps = guards + data.transaction[0], steps + data.transaction[1]
        begun = replace(begun, checkout=checkout or begun.checkout, deployment=work)
        guards += [commands.modified_at(key, draft.revision)]
        guards += draft.room.guards if draft.room is not None and draft.data.replication.records else []
        steps += [commands.put(key, begun.dump()), commands.put(release_key(name, draft.number), new.dump())]
        dropped = draft.record.kept - begun.kept if draft.record is not None else set()
        steps += [commands.delete(release_key(name, number)) for number in sorted(dropped)]
        if draft.reservation is not None:
            guards, steps = [*guards, draft.reservation.guard], [*steps, draft.reservation.step]
        if revision := await call.transaction(guards, steps):
            await call.fleet.catch_up(APPS, revision)
            return answer
        await catch_up(call, name)
    raise Failed(f"too many concurrent changes to {name}; nothing was changed")


def _restored(fleet: FleetMirror, name: str) -> list[VolumeOperation]:
    """The operations of ``app restore`` since the last release; of several attempts, the first for each volume."""
    record = fleet.find(AppRecord, APPS, name)
    since = record.releases[-1].began if record is not None else 0.0
    own = [one for one in volume_operations(fleet.items) if one.application == name and not one.release]
    return list(
        {one.volume: one for one in reversed(own) if one.phase is VolumePhase.DONE and one.began > since}.values()
    )


def _moment(restores: list[VolumeOperation]) -> Moment | None:
    """The data that these operations replace."""
    copies = {one.volume: kept for one in restores if (kept := conversions.kept_as(one))}
    return Moment(time=min(one.since for one in restores), copies=copies) if copies else None


async def _give_up(call: Call, draft: _Draft) -> None:
    """Whoever deploys the live release again has withdrawn the one that failed, so that is no trouble any more."""
    record, key = draft.record, key_of(APPS, draft.name)
    if record is not None and record.deployment is None:
        *earlier, newest = record.releases
        if newest.failure and not newest.is_given_up:
            changed = replace(record, releases=(*earlier, replace(newest, is_given_up=True)))
            await call.transaction([commands.modified_at(key, draft.revision)], [commands.put(key, changed.dump())])


async def _plan(
    call: Call,
    draft: _Draft,
    files: CheckedFiles,
    is_rollback: bool = False,
    no_snapshot: bool = False,
    is_backed_up: bool = False,
    warns: bool = True,
) -> AppPlan:
    """The rows of a plan: one for each file, with the machines of its units."""
    fleet, pace, rows = call.fleet, Pace(call.actor), {}
    for name in sorted({*draft.new.parts, *draft.changes}):
        part, change, stored = draft.new.parts.get(name), draft.changes.get(name), fleet.unit(name)
        rows[name] = row = PlanRow(name, change or "none")
        if part is not None and change is not None:
            if part.replicas is not None and part.replicas != draft.seen[name].replicas:
                row.reason = f"{part.replicas} instances"
            elif part.is_job:
                row.reason = "a job" if part.units and not is_rollback else "a job that is not run now"
            if change is Change.UPDATE and stored is not None:
                reread = [f"! {one}" for one in partitions.changes(name, stored.content, part.content)]
                row.diff = [*reread, *diff.lines(unmarked(stored.content), unmarked(part.content))][:DIFF_LINES_MAX]
                await pace.spend(len(part.content))
    if draft.is_new:
        owner = {unit: name for name, part in draft.new.parts.items() if name in draft.changes for unit in part.units}
        gone = [unit for name in draft.changes if name not in draft.new.parts for unit in draft.seen[name].runs]
        placed = [PlanRow(unit, "update") for unit in owner]
        await predict(call, [*placed, *(PlanRow(unit, "destroy") for unit in gone)], files, draft.data.homes)
        for one in placed:
            row = rows[owner[one.unit]]
            row.machine = ",".join(sorted({*row.machine.split(","), one.machine} - {""}))
            row.reason = one.reason or row.reason
    warnings = [
        f"{job} runs before {', '.join(services[:5])} {'is' if len(services) == 1 else 'are'} updated, so that its "
        "failure changes no service; if it needs the new version, deploy that first"
        for job, services in parts.outdated_for(draft.new, draft.changes, draft.waits).items()
        if not is_rollback
    ]
    data = draft.data
    notes = [*(f"note: {note}" for note in data.notes), *(f"warning: {warning}" for warning in data.warnings)]
    runs_job, snapshots = draft.runs_job and not is_rollback, tuple[str, ...]()
    if draft.room is not None and not no_snapshot and (runs_job or not fleet.lacking(UNDOES_RESTORES)):
        snapshots = data.precautions.snapshots(draft.room.ledger, runs_job)
    notes += data.precautions.lines(
        draft.name, draft.number, snapshots, runs_job, is_backed_up, is_rollback or not warns
    )
    warnings += filter(None, [draft.snapshot_refusal] if snapshots and runs_job else [])
    homes = {volume: fleet.machine_name(machine) for volume, machine in data.homes.items()}
    return AppPlan(
        draft.name,
        draft.number,
        list(rows.values()),
        len(draft.changes),
        files.warnings + warnings,
        notes,
        data.copies,
        homes,
        snapshots,
    )
