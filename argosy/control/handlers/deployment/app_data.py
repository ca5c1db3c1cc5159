"""Plans what a release does to data. Nothing here changes data or the store, so a crash leaves nothing behind.

1. Ask the machines for data that the release could *adopt*, such as the volumes of a Compose project.
2. Decide which data is adopted where it is, and which must be copied first.
3. Decide which new volumes are replicated, and which existing ones get a snapshot before the release.

The caller stores the outcome together with the release, through :func:`homes_transaction`.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.volumes.storage_ledger import put_volume
from actors.operator.verbs.volume import SearchArguments
from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data import adoption, host_names, path_volumes, precautions, storage
from argosy_core.rules.apps.data.adoption import Adopter, Adoption, Survey
from argosy_core.rules.apps.data.replication import Replicator, share_excess
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.records import APPS, Contents
from argosy_core.rules.container.host_names import generate
from argosy_core.rules.records import VOLUMES, VolumeCopy, key_of, name_in
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.volumes import yielding_volume
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import host_paths
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import BadRequest, Failed
from kernel.ports.findings import Findings

from ...access import Forbidden
from ...call import Call
from ...changes.edits import MESSAGES_MAX
from ...fleet_view import view_of
from ...state.host_paths import check_inner_paths, survey_machines
from ...state.path_volumes import existing_volumes, refuse_other_units
from ...state.units import is_timer
from ...state.volumes import with_volumes
from . import removed_volumes

#: The most Compose projects of one search.
PROJECTS_MAX = 4


async def plan_data(
    call: Call, name: str, new: Contents, old: Contents, search: Search | None, ledger: Ledger = Ledger()
) -> Adoption:
    """Return what a release does to data, or raise what prevents it. Without ``search``, no machine is asked."""
    fleet = call.fleet
    specs = await _specs(call, new)
    live = await _specs(call, old)
    is_clone = key_of(CLONES, name) in fleet.items(CLONES)
    if is_clone:
        search = None  # The data that a clone adopted would be deleted with it.

    plan = Adoption()
    survey = Survey({})
    if search is not None:
        plan, survey = await _find_adoptable(call, name, specs, live, search)
    for instance, unit in host_names.predecessors(specs, live).items():
        predecessor = fleet.unit(unit)
        if predecessor is not None:
            plan.host_names[instance] = predecessor.host_name or generate(unit)
    records = {unit: fleet.unit(unit) for part in new.parts.values() for unit in part.units}
    taken = {*plan.host_names.values(), *(record.host_name for record in records.values() if record is not None)}
    new_units = (unit for unit, record in records.items() if record is None and not is_timer(unit))
    plan.host_names = host_names.substitutes(new_units, taken) | plan.host_names
    if search is not None:
        await _check_adoption(call, name, specs, search, plan)
    plan.warnings += path_volumes.new_parts(specs, live)

    with_data = {
        volume for answer in survey.answers.values() for volume, finding in answer.found.items() if not finding.is_empty
    }
    unique = call.host.ports.rng.token() if ledger.cluster is not None else ""
    async with view_of(call) as view:
        known = view.state.volumes
        replication = Replicator(specs, ledger, known, with_data).decide(unique)
        plan.live_notes = Replicator(live, ledger, known, with_data).decide(unique).notes
        existing = {volume for spec in live for volume in spec.volumes if known.copies(volume)}
        storage_warnings = storage.warnings(specs, live, known)
        stranded = removed_volumes.stranded_services(fleet, specs, known)
    if search is not None:  # A restore does not search, and brings such volumes back.
        plan.warnings += stranded.values()
        plan.refusals += removed_volumes.refusals(stranded, specs, live)
    if is_clone:
        for volume in sorted(replication.records.keys() - ledger.volumes.keys()):
            replication.records[volume] = yielding_volume(volume, unique, replication.records[volume])
    if call.keeps_rights and (excess := share_excess(name, replication, ledger)):
        raise Forbidden(excess)
    plan.replication = replication
    shared = {volume for volume, record in {**ledger.volumes, **replication.records}.items() if record.kind == "shared"}
    plan.homes = {volume: machine for volume, machine in plan.homes.items() if volume not in shared}
    if not is_clone:  # A clone's data is disposable, and its snapshots would take room from production.
        plan.precautions = precautions.of_release(specs, live, ledger, existing)

    plan.refusals += replication.refusals
    if plan.refusals:
        raise Failed("\n".join(limits.shortened(plan.refusals, MESSAGES_MAX)))
    plan.notes += _about_paths(name, specs)
    plan.notes += limits.shortened(replication.notes, MESSAGES_MAX)
    plan.live_notes += _about_paths(name, live)
    plan.warnings = limits.shortened([*storage_warnings, *plan.warnings, *replication.warnings], MESSAGES_MAX)
    return plan


async def _find_adoptable(
    call: Call, name: str, specs: list[UnitSpec], live: list[UnitSpec], search: Search
) -> tuple[Adoption, Survey]:
    """Search the machines, and return what the release adopts together with their answers (steps 1 and 2)."""
    fleet = call.fleet
    mounted = _replaced_paths(name, specs)
    for path in search.paths:
        if not host_paths.holder_of(host_paths.normalized(path), mounted):
            raise BadRequest(f"--adopt-path: no service mounts {path[:200]}, or only one that runs on every machine")
    search = _checked(call, name, search)
    wanted = adoption.new_uses(specs, live)
    untied = adoption.untied_uses(specs, live)
    survey = Survey({})
    if wanted or untied or (search.projects and not live):
        # Only administrators may change containers that are no units.
        question = replace(adoption.question(search, wanted, untied), returning=not call.keeps_rights)
        survey = await survey_machines(call, question)
        for machine in search.machines:
            if machine not in survey.answers:
                raise Failed(f"--adopt-from: {fleet.machine_name(machine)} could not be searched; see 'argosy doctor'")
    async with view_of(call) as view:
        applications = {name_in(APPS, key) for key in fleet.items(APPS)}
        return Adopter(name, search, survey, view.state, applications).decide(specs, wanted, live), survey


async def _check_adoption(call: Call, name: str, specs: list[UnitSpec], search: Search, plan: Adoption) -> None:
    """Raise an error, or add a refusal to the plan, if its data may not be adopted or cannot be copied."""
    fleet = call.fleet
    if plan.adopted and call.keeps_rights:
        advice = "an administrator deploys this release"
        if plan.copies:
            advice += ", or --no-adopt starts without it"
        raise Forbidden(f"only administrators can adopt data, such as {plan.adopted[0]}: {advice}")
    for copy in plan.copies:
        if host_paths.is_copy_of_path(copy.volume, copy.source):
            await refuse_other_units(call, name, copy.source, fleet.find_machine(copy.machine))
            inner = await check_inner_paths(call, specs, copy.volume, fleet.find_machine(copy.machine))
            if not search.copies_again:
                plan.refusals += path_volumes.stale_parts(inner, existing_volumes(fleet))
    if search.paths:
        filled = existing_volumes(fleet).union(copy.volume for copy in plan.copies)
        for volume in sorted({host_paths.volume_of(name, path) for path in _replaced_paths(name, specs)} - filled):
            paths = path_volumes.inner_paths(specs, volume)
            if paths:
                plan.refusals.append(
                    f"{volume} would start empty, and lack {paths[0]}; create that on one machine first"
                )


def _replaced_paths(name: str, specs: list[UnitSpec]) -> set[str]:
    """Return the host paths in whose place these services mount volumes."""
    return path_volumes.paths_of(name, (volume for spec in specs for volume in spec.volumes))


def _about_paths(name: str, specs: list[UnitSpec]) -> list[str]:
    """Return a note for each host path that a volume has replaced."""
    paths = _replaced_paths(name, specs)
    return [f"the volume {host_paths.volume_of(name, path)} is mounted instead of {path}" for path in sorted(paths)]


def homes_transaction(call: Call, data: Adoption) -> tuple[list[Compare], list[Operation]]:
    """Return the guards and writes that tie a release's units to the place of their data, before any is placed."""
    if data.copies:
        raise Failed(f"{data.copies[0].description} is not copied yet; repeat 'argosy app deploy'")
    records = {
        key_of(VOLUMES, machine, volume): VolumeCopy(call.fleet.machine_name(machine), ()).dump()
        for volume, machine in data.homes.items()
    }
    writes = [commands.put(key, value) for key, value in records.items()]
    writes += [put_volume(volume, record) for volume, record in data.replication.records.items()]
    return [commands.absent(key) for key in records], writes


async def search_here(call: Call, args: SearchArguments) -> Findings:
    """Search this machine for the volumes, paths and containers in the question."""
    return await with_volumes(call, lambda volumes: volumes.search(call.host.cluster, args.question))


def _checked(call: Call, name: str, search: Search) -> Search:
    """Validate a search, and return it with the ids of its machines. Only administrators see other projects."""
    if len(search.projects) > PROJECTS_MAX:
        raise BadRequest(f"projects_max: a deployment looks for at most {PROJECTS_MAX} Compose projects")
    for key in search.keys.values():
        if "/" in key:  # The key becomes part of a URL of the engine.
            raise BadRequest(f"{key[:80]!r} is not a volume of a Compose file")
    if call.keeps_rights:
        if search.expects_project:
            raise Forbidden("only administrators can adopt data with --adopt-project")
        own = tuple(project for project in search.projects if project.replace("_", "-") == name)
        search = replace(search, project=search.project if search.project in own else "", other_projects=own)
    return replace(search, machines=tuple(map(call.fleet.find_machine, search.machines)))


async def _specs(call: Call, contents: Contents) -> list[UnitSpec]:
    """Return the parsed services of a release. Of a template without volumes, one instance stands for all."""
    specs = []
    pace = Pace(call.actor)
    for name, part in contents.parts.items():
        if is_timer(name):
            continue
        for unit in part.units or (name.replace("@.", "@1."),):
            spec = parser.load_shared(unit, part.content)
            specs.append(spec)
            await pace.spend(len(part.content))
            if not spec.volumes:
                break
    return specs
