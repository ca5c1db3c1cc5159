"""Compares a release with the running application and the cluster, and refuses one that cannot be deployed."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from fleet.apps import _predecessors, _setup_jobs, handover, kept_parts, monitor_order, parts, path_volumes, storage
from fleet.apps.adoption import Adoption
from fleet.apps.data_search import Search
from fleet.apps.live_monitoring import may_leave_behind
from fleet.apps.maintenance import services_to_stop
from fleet.apps.monitor_order import MonitorOrder
from fleet.apps.parts import Seen
from fleet.apps.records import APPS, AppRecord, Change, Contents, MaintenancePlan, Part
from fleet.apps.release_edits import needs_rollout
from fleet.apps.replicas import instance_spec
from fleet.apps.service_names import ServiceNames, stem_of
from fleet.cluster.limits import APPS_LIMIT
from fleet.conflicts import Kind, Request
from fleet.container._start_checks import names_ports, served_by
from fleet.deploy._overlap import in_front
from fleet.images.holders import HOLDERS, ImageHolders
from fleet.images.usage import images_in
from fleet.network import _hidden_addresses
from fleet.network.records import CONFIG as NETWORK_CONFIG
from fleet.network.records import NetworkConfig
from fleet.records import key_of
from fleet.records.units import Served
from fleet.scheduling.placement import NO_ENGINE, NO_ENGINE_ANYWHERE, Placements, lasting_refusal, platform_refusal
from fleet.troubles import _engine_settings
from fleet.unitfile import names, parser
from fleet.unitfile._relations import SERVES_WITHOUT
from fleet.unitfile.host_ports import fixed_ports
from fleet.unitfile.spec import UnitSpec
from fleet.version import MONITORS_LIVE
from fleet.volumes import host_paths, writes
from fleet.volumes.usage import Volumes
from kernel.errors import Failed

from ....leader.volumes import storage_ledger
from ....pace import Pace
from ..._changes.admission import admit
from ..._changes.edits import CheckedFiles, parse_related, refuse_cycles, refuse_other_names
from ..._start_order import Replacement, StartOrder, choose
from ..._state.app_records import contents, remembered_of, unit_states, with_extras
from ..._state.app_services import names_of, recorded_names
from ..._state.path_volumes import converted_paths
from ..._state.registry_answers import platforms_of
from ..._state.route_claims import Reservation, reserve
from ..._state.units import is_timer
from ...app_rights import check_release
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...troubles import shared_data, volatile_paths
from ._left_data import left_behind
from .app_data import plan_data

#: The search for suitable machines ends after so many, unless a later check must know them all.
_QUALIFIED_MAX = 32


@dataclass(frozen=True, slots=True)
class Draft:
    """A checked release, and what it was compared with."""

    name: str
    record: AppRecord | None
    revision: int  # of the record
    new: Contents
    seen: Mapping[str, Seen]
    changes: dict[str, Change]
    names: ServiceNames  # of its services and of the live ones
    reservation: Reservation | None = None
    waits: dict[str, tuple[str, ...]] = field(default_factory=dict)
    #: by part that gets a new file: the ids of the machines that could take it; see ``_QUALIFIED_MAX``
    machines: dict[str, list[str]] = field(default_factory=dict)
    data: Adoption = field(default_factory=Adoption)
    room: storage_ledger.StoredLedger | None = None
    #: by image of this release and of the live one, the platforms that it is known to be available for
    platforms: dict[str, tuple[str, ...]] = field(default_factory=dict)
    maintenance: MaintenancePlan | None = None
    order: StartOrder = field(default_factory=StartOrder)
    monitoring: MonitorOrder = field(default_factory=MonitorOrder)
    #: by part that replaces a working service, what visitors get from that
    replaces: dict[str, Served] = field(default_factory=dict)
    #: a sentence for each service that would leave data behind
    left_data: list[str] = field(default_factory=list)
    #: the jobs that have prepared a service which it replaces, and those of them that it runs after that service
    due: dict[str, _setup_jobs.Due] = field(default_factory=dict)
    setup_jobs: tuple[str, ...] = ()
    #: whether its contents were live before, so that it runs no job except ``setup_jobs``
    is_proven: bool = False
    #: whether it could go live before its monitor time, if it is a rollback
    may_end_early: bool = False

    @property
    def is_new(self) -> bool:
        """Whether it takes a new release: it changes something, and is not the one that is being deployed."""
        return bool(self.changes) and not _is_deploying(self.record)

    @property
    def is_first(self) -> bool:
        """Whether the application has no live release."""
        return self.record is None or not self.record.current

    @property
    def runs_job(self) -> bool:
        """Whether it starts a job, such as a migration."""
        return any(part.is_job and part.units and name in self.changes for name, part in self.new.parts.items())

    @property
    def snapshot_refusal(self) -> str:
        """Why its replicated volumes can get no snapshots; empty if they can."""
        existing = self.data.replication.existing.values()
        why = self.room.ledger.snapshot_shortage(existing) if self.room and self.runs_job else ""
        return why and (
            f"there is no room for the snapshots that precede the release's job: {why}; or deploy with --no-snapshot"
        )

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


def _service_names(fleet: FleetMirror, name: str, old: Contents, new: Contents, search: Search | None) -> ServiceNames:
    """Return the names of the services of both releases. Those that the client has read overrule the history."""
    services = search.services if search is not None else {}
    written = {stem_of(name, unit): service for service, unit in services.items()}
    return ServiceNames(name, old.by_name() | new.by_name(), recorded_names(fleet, name) | written)


async def draft_release(
    call: Call,
    name: str,
    files: CheckedFiles,
    new: Contents,
    search: Search | None,
    volumes: Volumes | None = None,
    stops_all: bool = False,
    part_of: frozenset[Kind] = frozenset(),
    has_window: bool = False,
    is_proven: bool = False,
    is_copy: bool = False,
    kept: Collection[str] = (),
) -> Draft:
    """Compare a release with the application as it is now; raises whatever prevents it.

    ``part_of`` has the kinds of running operations that the release is a step of. ``is_proven`` is as in its entry.
    ``is_copy`` tells that all services start anew on copied data, as in a new clone or a restore. ``kept`` names
    the parts that are taken over from the live release.
    """
    fleet = call.fleet
    await parse_related(call, fleet.stored_units(), [])
    record = fleet.find(AppRecord, APPS, name)
    known = fleet.stored_units()
    old = contents(fleet, name, record.current if record is not None else 0)
    left = record.releases[-1].changes if record is not None and record.releases[-1].failure else {}
    seen = unit_states(fleet).seen(name, {*new.parts, *with_extras(fleet, name, old.parts), *left})
    revision = fleet.items(APPS)[key_of(APPS, name)].mod if record is not None else 0
    changes = parts.changes(new, old, seen)
    if record is not None and _is_deploying(record) and contents(fleet, name, record.releases[-1].number) == new:
        part_of |= {Kind.DEPLOYMENT, Kind.DATA_ROLLBACK}  # the caller only follows the release in progress
    admit(call, Request(Kind.DEPLOYMENT, (name,), units=tuple(new.parts), part_of=part_of))
    if record is not None and _is_deploying(record):
        return Draft(name, record, revision, new, seen, record.releases[-1].changes, names_of(fleet, name, new.parts))
    _refuse_taken(fleet, name, record, new, seen)
    changes = kept_parts.without(kept, old, changes | _changes_by_hand(new, old, changes))
    changes = dict.fromkeys(new.parts if stops_all else (), Change.START) | changes
    needs_window = has_window and changes and (old.parts or await _is_in_maintenance(call, name, record))
    window = MaintenancePlan() if needs_window else None
    resting = kept_parts.at_rest(kept, old, seen)
    changes, window, due = _with_consequences(new, old, seen, changes, window, stops_all, is_proven, resting)
    due = _setup_jobs.find_in_copy(new, seen) if is_copy else due
    setup_jobs = _runnable(new, due) if is_copy or not is_proven else ()
    changes = dict.fromkeys(setup_jobs, Change.START) | changes
    refuse_other_names(known, files)
    replaced = converted_paths(fleet, name).union(map(host_paths.normalized, search.paths if search else ()))
    for problem in path_volumes.stale_mounts(files.services.values(), replaced):
        raise Failed(f"{problem}; nothing was changed")
    changing = handover.pending(new, old, seen)
    own = {unit for file, one in seen.items() if not one.is_foreign for unit in (file, *one.runs)}
    warnings = refuse_cycles(known, files, own) + handover.warnings(changing)
    files.warnings.extend(warning for warning in warnings if warning not in files.warnings)
    if call.keeps_rights:
        await check_release(call, name, new, [unit for unit in changes if unit in new.parts])
    claiming = {unit: part.content for file, part in new.parts.items() for unit in (file, *part.units)}
    reservation = await reserve(call, claiming, own) if changes else None
    stopping = changes.keys() if stops_all else {one.giver for one in changing}
    stopping = {*stopping, *(window.stops if window is not None else ())}
    waits = parts.order(new, changes, seen, stops_all or record is None or not record.current, stopping, setup_jobs)
    given = [unit for unit in waits if changes[unit] in (Change.CREATE, Change.UPDATE) and not is_timer(unit)]
    platforms = await platforms_of(call, (new, old), record.platforms if record is not None else {})
    machines = await _qualified(call, {unit: new.parts[unit] for unit in given}, volumes, {name: platforms})
    room = await call.read(storage_ledger.read, linearizable=False)
    data = await plan_data(call, name, new, old, search, room.ledger) if changes else Adoption()
    data.warnings += await volatile_paths.warnings(call, new.by_name(), candidates=machines)
    data.warnings += await shared_data.check(call, name, new, old, candidates=machines, homes=data.homes, search=search)
    await _name_surprises(call, files, data)
    draft = Draft(
        name=name,
        record=record,
        revision=revision,
        new=new,
        seen=seen,
        changes=changes,
        names=_service_names(fleet, name, old, new, search),
        reservation=reservation,
        waits=waits,
        machines=machines,
        data=data,
        room=room,
        platforms=platforms,
        maintenance=window,
        left_data=await _left_data(call, name, {unit: new.parts[unit] for unit in given}, seen, volumes),
        due=due,
        setup_jobs=setup_jobs,
        is_proven=is_proven,
    )
    return draft if stops_all or Kind.RESTORE in part_of else await _with_replacements(call, draft, old, has_window)


async def _with_replacements(call: Call, draft: Draft, old: Contents, has_window: bool) -> Draft:
    """Return the draft of a release that leaves the data in place, with how it replaces the running services."""
    order = await _start_order(call, draft.name, draft.new, draft.seen, has_window)
    replaces = _replaced(call.fleet, draft.new, old, draft.seen, draft.waits, draft.changes, draft.is_proven)
    may_overlap = not draft.is_proven and draft.maintenance is None
    may_end_early = draft.is_proven and bool(replaces) and not call.fleet.lacking(MONITORS_LIVE)
    return replace(
        draft,
        order=order,
        replaces=replaces,
        monitoring=_monitor_order(draft.new, old, draft.seen, draft.waits, order) if may_overlap else MonitorOrder(),
        may_end_early=may_end_early and may_leave_behind(old, draft.changes, order.starts_first),
    )


def _changes_by_hand(new: Contents, old: Contents, changed: Collection[str]) -> dict[str, Change]:
    """Return an update for each part that was given its new file by hand, so that the release takes note of that."""
    differing = (unit for unit, part in new.parts.items() if old.parts.get(unit) != part)
    return {unit: Change.UPDATE for unit in differing if unit not in changed}


def _refuse_taken(
    fleet: FleetMirror, name: str, record: AppRecord | None, new: Contents, seen: Mapping[str, Seen]
) -> None:
    """Raise :class:`Failed` if the cluster has no room for another application, or a unit has another owner."""
    if record is None and len(fleet.items(APPS)) >= APPS_LIMIT.most:
        raise Failed(f"apps_max: a cluster has at most {APPS_LIMIT.most} applications")
    for unit in new.parts:
        if seen[unit].is_foreign:
            if unit in fleet.stored_units() and (owner := unit_states(fleet).owner(unit)):
                raise Failed(f"{unit} belongs to the application {owner}; rename the service, or choose another --name")
            raise Failed(f"{unit} exists, and does not belong to {name}; destroy it, or choose another --name")


def _with_consequences(
    new: Contents,
    old: Contents,
    seen: Mapping[str, Seen],
    changes: dict[str, Change],
    window: MaintenancePlan | None,
    stops_all: bool,
    is_proven: bool,
    resting: Collection[str],
) -> tuple[dict[str, Change], MaintenancePlan | None, dict[str, _setup_jobs.Due]]:
    """Return the changes with the jobs that run again and what a window stops, that window, and all due jobs.

    A window stops the dependents of each job. They may start empty, and so make further jobs due. The
    ``resting`` parts are left alone.
    """
    while True:
        stopped = changes.keys() if stops_all else window.stops if window is not None else ()
        due = _setup_jobs.find(new, old, _setup_jobs.replaced_by(new, changes, seen, stopped), seen, is_proven)
        due = {job: why for job, why in due.items() if job not in resting}
        changes = dict.fromkeys(() if is_proven else _runnable(new, due), Change.START) | changes
        if window is None:
            return changes, window, due
        stops = tuple(name for name in services_to_stop(new, old, changes) if name not in resting)
        if window.stops == stops:
            return changes, window, due
        window = MaintenancePlan(stops)
        changes = dict.fromkeys(stops, Change.START) | changes


def _replaced(
    fleet: FleetMirror,
    new: Contents,
    old: Contents,
    seen: Mapping[str, Seen],
    changed: Iterable[str],
    changes: Mapping[str, Change],
    is_proven: bool,
) -> dict[str, Served]:
    """Return the changed parts that take the place of a service which somebody would miss.

    A version that has been live before may never have listened, unless its file says so.
    """
    found = {}
    for name in changed:
        if new.parts[name].is_job or is_timer(name) or changes[name] is Change.SCALE:
            continue
        runs = seen[_predecessors.predecessor(name, new, old) or name].runs
        working = next((unit for unit, run in runs.items() if run.is_launched and run.state.is_worth_keeping), "")
        if working and not runs[working].has_ended:
            served = (served_by(in_front(state)) for state in fleet.states_of(working).values())
            found[name] = next(filter(None, served), Served())
            if is_proven and found[name].ports and not names_ports(instance_spec(name, new.parts[name].content)):
                found[name] = Served(ports=found[name].ports, is_optional=True)
    return found


async def _left_data(
    call: Call, name: str, given: Mapping[str, Part], seen: Mapping[str, Seen], volumes: Volumes | None
) -> list[str]:
    if not given:
        return []
    async with view_of(call) as view:
        state = view.state

        def qualifies(spec: UnitSpec, machine: str) -> bool:
            known = state.machines.get(machine)
            return known is None or not lasting_refusal(spec, known, volumes or state.volumes)

        return left_behind(call.fleet, name, given, seen, qualifies) if state.ties.loose_data else []


async def _name_surprises(call: Call, files: CheckedFiles, data: Adoption) -> None:
    """Name the addresses that the cluster's network hides, and the engine's settings that have no effect."""
    if (network := await call.read(lambda store: store.live.get(NETWORK_CONFIG))) is not None:
        data.warnings += _hidden_addresses.warnings(NetworkConfig.load(network.value), files.services.values())
    warnings, notes = _engine_settings.for_plan(call.fleet.machines().values(), files.services.values())
    data.warnings += warnings
    data.notes += notes
    data.live_notes += notes


async def _start_order(call: Call, name: str, new: Contents, seen: Mapping[str, Seen], has_window: bool) -> StartOrder:
    """Choose the order in which each running service that the release changes is replaced."""
    behind = _behind_routes(new)
    replaced = {}
    for file, part in new.parts.items():
        if needs_rollout(file, part, seen[file]):
            runs = {unit: run for unit, run in seen[file].runs.items() if run.is_launched}
            is_only_instance = len(runs) == 1 and not part.is_job and all(one.state.may_listen for one in runs.values())
            replaced[file] = Replacement(list(runs), part.content, is_only_instance and file in behind)
    return await choose(call, name, replaced, has_window)


def _monitor_order(
    new: Contents, old: Contents, seen: Mapping[str, Seen], waits: Mapping[str, tuple[str, ...]], order: StartOrder
) -> MonitorOrder:
    """Choose the running services that are updated while their dependencies are still being monitored."""
    rolling = {name: firsts for name, firsts in waits.items() if needs_rollout(name, new.parts[name], seen[name])}
    if not any(first in rolling for firsts in rolling.values() for first in firsts):
        return MonitorOrder()
    return monitor_order.choose(new, old, rolling, order.starts_first, _behind_routes(new))


def _behind_routes(new: Contents) -> set[str]:
    """Return the parts that the services with routes depend on, directly or not."""
    found: set[str] = set()
    queue = [file for file, part in new.parts.items() if "\nRoute=" in part.content]
    while queue:
        client = queue.pop()
        part = new.parts[client]
        dispensable = instance_spec(client, part.content).related.get(SERVES_WITHOUT, ()) if part.after else ()
        added = set(part.after).difference(found, dispensable)
        found |= added
        queue += added
    return found


async def _is_in_maintenance(call: Call, name: str, record: AppRecord | None) -> bool:
    """A first release has no visitors to keep out, but it may have to end a window that has outlived a removal."""
    known = record or await remembered_of(call, name)
    return known is not None and known.window is not None


async def likely_machines(call: Call, draft: Draft, name: str, volumes: Volumes) -> list[str]:
    """Return the machines that will run a part, whether it changes or not.  Without one, the release will say why."""
    part = draft.new.parts[name]
    try:
        qualified = (await _qualified(call, {name: part}, volumes, {draft.name: draft.platforms}))[name]
    except Failed:
        return []
    placed = {machine for unit in part.units for machine in call.fleet.machines_of(unit)}
    staying = filter(call.fleet.is_alive, placed) if len(qualified) == _QUALIFIED_MAX else placed & set(qualified)
    records = (call.fleet.find(ImageHolders, HOLDERS, image) for image in images_in(part.content))
    holders = {machine for record in records if record is not None for machine in record.machines}
    return sorted(staying) or sorted(qualified, key=lambda machine: machine not in holders)[:1]


async def _qualified(
    call: Call, given: Mapping[str, Part], volumes: Volumes | None, platforms: dict[str, dict[str, tuple[str, ...]]]
) -> dict[str, list[str]]:
    """The machines that could take a unit of each part; raises :class:`Failed` if one has none, whatever else runs."""
    if not given:
        return {}
    async with view_of(call) as view:
        snapshot = Placements(view.state.machines, volumes=volumes or view.state.volumes, image_platforms=platforms)
        return await _qualified_among(snapshot, given, Pace(call.actor))


async def _qualified_among(snapshot: Placements, given: Mapping[str, Part], pace: Pace) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, part in given.items():
        spec = parser.load_shared(part.units[0] if part.units else name.replace("@.", "@1."), part.content)
        has_data = spec.volumes or spec.with_volumes or writes.written_by(spec.name.full, part.content)
        needs_all = bool(has_data or fixed_ports(spec) or not part.units)
        refusals = {}
        found[name] = []
        for machine, candidate in snapshot.machines.items():
            why = lasting_refusal(spec, candidate, snapshot.volumes) or platform_refusal(spec, candidate, snapshot)
            refusals[machine] = why
            if not why:
                found[name].append(machine)
            if len(found[name]) == _QUALIFIED_MAX and not needs_all:
                break
        if refusals and not found[name] and (part.units or not names.parse(name).is_template):
            reasons = sorted(set(refusals.values()))
            why = NO_ENGINE_ANYWHERE if reasons == [NO_ENGINE] else "; ".join(reasons[:3])
            why = "; ".join(filter(None, (why, storage.split_remedy(spec, snapshot.volumes))))
            raise Failed(f"{name}: no machine can take it: {why}; nothing was changed")
        await pace.spend(len(part.content) + 20 * len(refusals))
    return found


def _runnable(new: Contents, due: Mapping[str, _setup_jobs.Due]) -> tuple[str, ...]:
    """Return the due jobs that a release runs after their services."""
    return tuple(job for job in due if new.parts[job].is_job and not due[job].keepers)
