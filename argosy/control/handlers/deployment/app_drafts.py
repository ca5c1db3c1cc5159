"""Compares a release with the running application and the cluster, and refuses one that cannot be deployed.

The result is a :class:`Draft`. A *part* is one unit file of a release, together with the units that run from it.
:func:`draft_release` takes these stages, and the first one that objects raises the error that the user sees:

1. **Baseline.** Read the application's record, its live release, and the state of its units.
2. **Admission.** Refuse the release if another operation is in its way, or if one of its units has another owner.
3. **Changes.** Decide which parts are created, updated, scaled, started or destroyed.
4. **Checks.** Check the files against the stored units and the caller's rights, and prepare the claim on their routes.
5. **Sequence.** Decide which changed parts wait for which others.
6. **Machines.** Find the machines that could take each new file (``draft_machines.py``).
7. **Data.** Plan what happens to the volumes (``app_data.py``), and collect the warnings.
8. **Replacements.** Decide how new runs take over from the running services (``draft_replacements.py``).

Drafting writes nothing to the store, so a plan and a deployment share it, and it can be repeated. Other commands run
whenever a stage waits. The draft therefore carries the revision of the record that stage 1 has read, and the
transaction that stores the release fails unless the record still has that revision.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from actors.leader.volumes import storage_ledger
from actors.stored_units import StoredUnits
from argosy_core.rules.apps import kept_parts, parts
from argosy_core.rules.apps.data import path_volumes
from argosy_core.rules.apps.data.adoption import Adoption
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.maintenance import services_to_stop
from argosy_core.rules.apps.order import due_jobs, handover
from argosy_core.rules.apps.order.monitor_order import MonitorOrder
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import APPS, AppRecord, Change, Contents, MaintenancePlan
from argosy_core.rules.apps.releases.live_monitoring import may_leave_behind
from argosy_core.rules.apps.service_names import ServiceNames, stem_of
from argosy_core.rules.cluster.limits import APPS_LIMIT
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.network import hidden_addresses
from argosy_core.rules.network.records import CONFIG as NETWORK_CONFIG
from argosy_core.rules.network.records import NetworkConfig
from argosy_core.rules.records import key_of
from argosy_core.rules.records.units import Served
from argosy_core.rules.troubles.infrastructure import engine_settings
from argosy_core.rules.version import MONITORS_LIVE
from argosy_core.rules.volumes import host_paths
from argosy_core.rules.volumes.usage import Volumes
from kernel.errors import Failed

from ...app_rights import check_release
from ...call import Call
from ...changes.admission import admit
from ...changes.edits import CheckedFiles, parse_related, refuse_cycles, refuse_other_names
from ...fleet_mirror import FleetMirror
from ...start_order import StartOrder
from ...state.app_records import contents, remembered_of, unit_states, with_extras
from ...state.app_services import names_of, recorded_names
from ...state.path_volumes import converted_paths
from ...state.registry_answers import platforms_of
from ...state.route_claims import Reservation, reserve
from ...state.units import is_timer
from ...troubles.plans import shared_data, volatile_paths
from . import draft_machines, draft_replacements
from .app_data import plan_data


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """What a draft must know besides the files. Each kind of release in ``release_orders.py`` states its own."""

    #: The kinds of running operations that the release does not conflict with, such as one that it is a step of.
    part_of: frozenset[Kind] = frozenset()
    #: With it, the machines are searched for existing data.
    search: Search | None = None
    #: Where the volumes will be, if that is not where they are.
    volumes: Volumes | None = None
    #: The parts that are taken over from the live release, and are neither changed nor started.
    kept: Collection[str] = ()
    #: Whether the user has asked for a maintenance window.
    has_window: bool = False
    #: Whether the release stops the whole application to replace its data.
    stops_all: bool = False
    #: Whether the release has versions that were live before, so that their data is already prepared for them.
    is_proven: bool = False
    #: Whether all services start anew on copied data, as in a new clone or a restore.
    is_copy: bool = False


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
    #: by part that gets a new file: the ids of the machines that could take it; see ``draft_machines.py``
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
    due: dict[str, due_jobs.Due] = field(default_factory=dict)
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


@dataclass(frozen=True, slots=True)
class _Baseline:
    """The application as it was when the draft began."""

    name: str
    #: It is None, and its revision is 0, if the application does not exist.
    record: AppRecord | None
    revision: int
    #: The live release. It is empty if there is none.
    old: Contents
    #: The state of each part that the release may have to change.
    seen: Mapping[str, Seen]
    #: All units of the cluster. Unlike the other fields, this one follows the store.
    stored: StoredUnits


@dataclass(frozen=True, slots=True)
class _Work:
    """Everything that a release does to its parts. :class:`Draft` explains ``due`` and ``setup_jobs``."""

    changes: dict[str, Change]
    window: MaintenancePlan | None
    due: dict[str, due_jobs.Due]
    setup_jobs: tuple[str, ...]


async def draft_release(call: Call, name: str, files: CheckedFiles, new: Contents, terms: Terms) -> Draft:
    """Compare a release with the application as it is now, and raise the error that prevents it, if there is one."""
    fleet = call.fleet
    base = await _read_baseline(call, name, new)
    record = base.record

    # Admission.
    _refuse_conflicts(call, base, new, terms.part_of)
    if record is not None and _is_deploying(record):  # The caller only follows the release in progress.
        in_progress = record.releases[-1].changes
        return Draft(name, record, base.revision, new, base.seen, in_progress, names_of(fleet, name, new.parts))
    _refuse_taken(fleet, base, new)

    # Changes.
    work = await _decide_changes(call, base, new, terms)

    # Checks.
    refuse_other_names(base.stored, files)
    _refuse_stale_mounts(fleet, name, files, terms.search)
    handovers = handover.pending(new, base.old, base.seen)
    own = _own_units(base)
    _add_warnings(files, refuse_cycles(base.stored, files, own) + handover.warnings(handovers))
    reservation = await _check_rights_and_routes(call, name, new, work.changes, own)

    # Sequence.
    waits = _sequence(base, new, work, handovers, terms.stops_all)

    # Machines.
    with_new_file = (unit for unit in waits if work.changes[unit] in (Change.CREATE, Change.UPDATE))
    given = {unit: new.parts[unit] for unit in with_new_file if not is_timer(unit)}
    platforms = await platforms_of(call, (new, base.old), record.platforms if record is not None else {})
    machines = await draft_machines.qualified(call, given, terms.volumes, {name: platforms})

    # Data.
    room = await call.read(storage_ledger.read, linearizable=False)
    data = await plan_data(call, name, new, base.old, terms.search, room.ledger) if work.changes else Adoption()
    await _warn_about_data(call, base, new, data, machines, terms.search)
    await _name_surprises(call, files, data)
    service_names = _service_names(fleet, name, base.old, new, terms.search)
    left_data = await draft_machines.left_data(call, name, given, base.seen, terms.volumes)

    draft = Draft(
        name=name,
        record=record,
        revision=base.revision,
        new=new,
        seen=base.seen,
        changes=work.changes,
        names=service_names,
        reservation=reservation,
        waits=waits,
        machines=machines,
        data=data,
        room=room,
        platforms=platforms,
        maintenance=work.window,
        left_data=left_data,
        due=work.due,
        setup_jobs=work.setup_jobs,
        is_proven=terms.is_proven,
    )

    # Replacements. There are none if the data is replaced, because no service runs meanwhile.
    if terms.stops_all or Kind.RESTORE in terms.part_of:
        return draft
    return await _with_replacements(call, draft, base.old, terms.has_window)


# -- stages 1 and 2: baseline and admission ----------------------------------------------------------------------------


async def _read_baseline(call: Call, name: str, new: Contents) -> _Baseline:
    """Read the application from the mirrors. Nothing waits between the reads, so they describe one moment."""
    fleet = call.fleet
    await parse_related(call, fleet.stored_units(), [])
    record = fleet.find(AppRecord, APPS, name)
    stored = fleet.stored_units()
    old = contents(fleet, name, record.current if record is not None else 0)
    # A failed release may have left units behind that neither the live release nor the new one has.
    left = record.releases[-1].changes if record is not None and record.releases[-1].failure else {}
    seen = unit_states(fleet).seen(name, {*new.parts, *with_extras(fleet, name, old.parts), *left})
    revision = fleet.items(APPS)[key_of(APPS, name)].mod if record is not None else 0
    return _Baseline(name, record, revision, old, seen, stored)


def _is_deploying(record: AppRecord | None) -> bool:
    """Whether the newest release is on its way to become live.  One that is being rolled back blocks no other."""
    return record is not None and record.deployment is not None and not record.releases[-1].failure


def _refuse_conflicts(call: Call, base: _Baseline, new: Contents, part_of: frozenset[Kind]) -> None:
    """Raise :class:`Conflict` if a running operation excludes the release.

    A release in progress does not exclude one with the same contents, so a client that has lost its connection can
    repeat its command. This check only saves work: the release is admitted again when it is committed.
    """
    name = base.name
    record = base.record
    if record is not None and _is_deploying(record) and contents(call.fleet, name, record.releases[-1].number) == new:
        part_of |= {Kind.DEPLOYMENT, Kind.DATA_ROLLBACK}
    admit(call, Request(Kind.DEPLOYMENT, (name,), units=tuple(new.parts), part_of=part_of))


def _refuse_taken(fleet: FleetMirror, base: _Baseline, new: Contents) -> None:
    """Raise :class:`Failed` if the cluster has no room for another application, or a unit has another owner."""
    name = base.name
    if base.record is None and len(fleet.items(APPS)) >= APPS_LIMIT.most:
        raise Failed(f"apps_max: a cluster has at most {APPS_LIMIT.most} applications")
    for unit in new.parts:
        if base.seen[unit].is_foreign:
            if unit in fleet.stored_units() and (owner := unit_states(fleet).owner(unit)):
                raise Failed(f"{unit} belongs to the application {owner}; rename the service, or choose another --name")
            raise Failed(f"{unit} exists, and does not belong to {name}; destroy it, or choose another --name")


# -- stage 3: changes --------------------------------------------------------------------------------------------------


async def _decide_changes(call: Call, base: _Baseline, new: Contents, terms: Terms) -> _Work:
    """Return the changes that the files ask for, together with those that follow from them."""
    direct = _direct_changes(base, new, terms)
    needs_window = terms.has_window and direct and (base.old.parts or await _is_in_maintenance(call, base))
    work = _with_consequences(base, new, terms, direct, MaintenancePlan() if needs_window else None)
    if not terms.is_copy:
        return work
    # Only volumes are copied, so a service that keeps its state elsewhere has to be prepared again.
    due = due_jobs.find_in_copy(new, base.seen)
    setup_jobs = _runnable(new, due)
    return _Work(_also_starting(setup_jobs, work.changes), work.window, due, setup_jobs)


def _direct_changes(base: _Baseline, new: Contents, terms: Terms) -> dict[str, Change]:
    """Return what makes the stored units match the release. One that stops everything also starts every part again."""
    differing = parts.changes(new, base.old, base.seen)
    wanted = kept_parts.without(terms.kept, base.old, differing | _changes_by_hand(new, base.old, differing))
    return _also_starting(new.parts if terms.stops_all else (), wanted)


def _changes_by_hand(new: Contents, old: Contents, changed: Collection[str]) -> dict[str, Change]:
    """Return an update for each part that was given its new file by hand, so that the release takes note of that."""
    differing = (unit for unit, part in new.parts.items() if old.parts.get(unit) != part)
    return {unit: Change.UPDATE for unit in differing if unit not in changed}


async def _is_in_maintenance(call: Call, base: _Baseline) -> bool:
    """A first release has no visitors to keep out, but it may have to end a window that has outlived a removal."""
    known = base.record or await remembered_of(call, base.name)
    return known is not None and known.window is not None


def _with_consequences(
    base: _Baseline, new: Contents, terms: Terms, changes: dict[str, Change], window: MaintenancePlan | None
) -> _Work:
    """Add the jobs that must run again, and the services that a maintenance window stops and then starts.

    Each can cause the other. A job is due if a service that it has prepared starts empty. A window stops the services
    that depend on a job, and those may start empty in turn. So both are repeated until the window stops nothing more.
    """
    old = base.old
    seen = base.seen
    resting = kept_parts.at_rest(terms.kept, old, seen)
    while True:
        stopped = changes.keys() if terms.stops_all else window.stops if window is not None else ()
        found = due_jobs.find(new, old, due_jobs.replaced_by(new, changes, seen, stopped), seen, terms.is_proven)
        due = {job: why for job, why in found.items() if job not in resting}
        setup_jobs = () if terms.is_proven else _runnable(new, due)
        changes = _also_starting(setup_jobs, changes)
        if window is None:
            break
        stops = tuple(name for name in services_to_stop(new, old, changes) if name not in resting)
        if window.stops == stops:
            break
        window = MaintenancePlan(stops)
        changes = _also_starting(stops, changes)
    return _Work(changes, window, due, setup_jobs)


def _also_starting(started: Collection[str], changes: dict[str, Change]) -> dict[str, Change]:
    """Return the changes with a start for each of these parts that has no change yet."""
    return dict.fromkeys(started, Change.START) | changes


def _runnable(new: Contents, due: Mapping[str, due_jobs.Due]) -> tuple[str, ...]:
    """Return the due jobs that a release runs after their services."""
    return tuple(job for job in due if new.parts[job].is_job and not due[job].keepers)


# -- stages 4 and 5: checks and sequence -------------------------------------------------------------------------------


def _refuse_stale_mounts(fleet: FleetMirror, name: str, files: CheckedFiles, search: Search | None) -> None:
    """Refuse files that mount a host path which a volume has replaced."""
    replaced = converted_paths(fleet, name).union(map(host_paths.normalized, search.paths if search else ()))
    for problem in path_volumes.stale_mounts(files.services.values(), replaced):
        raise Failed(f"{problem}; nothing was changed")


def _add_warnings(files: CheckedFiles, warnings: list[str]) -> None:
    """Add each warning only once, because a command may draft the same files several times."""
    files.warnings.extend(warning for warning in warnings if warning not in files.warnings)


async def _check_rights_and_routes(
    call: Call, name: str, new: Contents, changes: Mapping[str, Change], own: set[str]
) -> Reservation | None:
    """Refuse what the caller may not deploy, and routes that are taken. Return the reservation of the routes."""
    if call.keeps_rights:
        await check_release(call, name, new, [unit for unit in changes if unit in new.parts])
    claiming = {unit: part.content for file, part in new.parts.items() for unit in (file, *part.units)}
    return await reserve(call, claiming, own) if changes else None


def _own_units(base: _Baseline) -> set[str]:
    """Return the application's units. The release supersedes their stored files, so those cannot be in its way."""
    return {unit for file, one in base.seen.items() if not one.is_foreign for unit in (file, *one.runs)}


def _sequence(
    base: _Baseline, new: Contents, work: _Work, handovers: list[handover.Handover], stops_all: bool
) -> dict[str, tuple[str, ...]]:
    """Return, for each changed part of the release, the parts that must be up before its turn comes."""
    stopping = set(work.changes) if stops_all else {one.giver for one in handovers}
    stopping.update(work.window.stops if work.window is not None else ())
    # After everything has stopped, there is no running service to protect, just as in a first release.
    starts_afresh = stops_all or base.record is None or not base.record.current
    return parts.order(new, work.changes, base.seen, starts_afresh, stopping, work.setup_jobs)


# -- stages 7 and 8: data and replacements -----------------------------------------------------------------------------


async def _warn_about_data(
    call: Call, base: _Baseline, new: Contents, data: Adoption, machines: dict[str, list[str]], search: Search | None
) -> None:
    """Add the warnings about volatile host paths and about shared data. The check of shared data may also refuse."""
    data.warnings += await volatile_paths.warnings(call, new.by_name(), candidates=machines)
    data.warnings += await shared_data.check(
        call, base.name, new, base.old, candidates=machines, homes=data.homes, search=search
    )


async def _name_surprises(call: Call, files: CheckedFiles, data: Adoption) -> None:
    """Name the addresses that the cluster's network hides, and the engine's settings that have no effect."""
    if (network := await call.read(lambda store: store.live.get(NETWORK_CONFIG))) is not None:
        data.warnings += hidden_addresses.warnings(NetworkConfig.load(network.value), files.services.values())
    warnings, notes = engine_settings.for_plan(call.fleet.machines().values(), files.services.values())
    data.warnings += warnings
    data.notes += notes
    data.live_notes += notes


def _service_names(fleet: FleetMirror, name: str, old: Contents, new: Contents, search: Search | None) -> ServiceNames:
    """Return the names of the services of both releases. Those that the client has read overrule the history."""
    services = search.services if search is not None else {}
    written = {stem_of(name, unit): service for service, unit in services.items()}
    return ServiceNames(name, old.by_name() | new.by_name(), recorded_names(fleet, name) | written)


async def _with_replacements(call: Call, draft: Draft, old: Contents, has_window: bool) -> Draft:
    """Return the draft of a release that leaves the data in place, with how it replaces the running services."""
    new = draft.new
    seen = draft.seen
    order = await draft_replacements.start_order(call, draft.name, new, seen, has_window)
    replaces = draft_replacements.replaced(call.fleet, new, old, seen, draft.waits, draft.changes, draft.is_proven)
    may_overlap = not draft.is_proven and draft.maintenance is None
    monitoring = draft_replacements.monitoring(new, old, seen, draft.waits, order) if may_overlap else MonitorOrder()
    # Files that were live before need not prove themselves before the command returns.
    may_end_early = draft.is_proven and bool(replaces) and not call.fleet.lacking(MONITORS_LIVE)
    return replace(
        draft,
        order=order,
        replaces=replaces,
        monitoring=monitoring,
        may_end_early=may_end_early and may_leave_behind(old, draft.changes, order.starts_first),
    )
