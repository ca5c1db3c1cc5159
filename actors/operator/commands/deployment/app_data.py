"""What a release does to data: asks the machines for what they have, and explains what is left behind."""

from __future__ import annotations

from collections.abc import Collection

import msgspec
from msgspec.structs import replace

from brain import commands
from brain.commands import Compare, Operation
from fleet.apps import adoption, host_names, path_volumes, precautions, storage
from fleet.apps.adoption import Adopter, Adoption, Survey
from fleet.apps.clones.records import CLONES
from fleet.apps.data_search import Search
from fleet.apps.records import APPS, Contents
from fleet.apps.replication import Replicator, share_excess
from fleet.container.devices import engine_problem
from fleet.container.host_names import generate
from fleet.records import VOLUMES, VolumeCopy, key_of, name_in
from fleet.storage.ledger import Ledger
from fleet.storage.volumes import yielding_volume
from fleet.unitfile import limits, parser
from fleet.unitfile.spec import UnitSpec
from fleet.version import GUARDS_DATA, NESTS_PATHS, is_older
from fleet.volumes import host_paths
from kernel.errors import BadRequest, Failed
from kernel.findings import Finding, Findings, Question

from ....leader.storage_ledger import put_volume
from ....pace import Pace
from ...access import Forbidden
from ...call import Call
from ...fleet_view import view_of
from ...verbs import volume as volume_verbs
from ...verbs.volume import SearchArguments
from ..unit.edits import MESSAGES_MAX, is_timer
from ..volume.volumes import with_volumes
from . import removed_volumes
from .path_volumes import existing_volumes, refuse_other_units

#: Seconds for which a search waits for a machine.
SEARCH_S = 10.0
#: The most Compose projects of one search.
PROJECTS_MAX = 4


async def plan_data(
    call: Call, name: str, new: Contents, old: Contents, search: Search | None, ledger: Ledger = Ledger()
) -> Adoption:
    """What a release does to data; raises whatever prevents that.  Without ``search``, no machine is asked."""
    fleet, specs, live = call.fleet, await _specs(call, new), await _specs(call, old)
    wanted, untied, survey = adoption.new_uses(specs, live), adoption.untied_uses(specs, live), Survey({})
    if is_clone := key_of(CLONES, name) in fleet.items(CLONES):
        search = None  # what it adopted would be deleted with it
    mounted = path_volumes.paths_of(name, (volume for spec in specs for volume in spec.volumes))
    for path in search.paths if search is not None else ():
        if not host_paths.holder_of(host_paths.normalized(path), mounted):
            raise BadRequest(f"--adopt-path: no service mounts {path[:200]}, or only one that runs on every machine")
    if search is not None:
        search = _checked(call, name, search)
        if wanted or untied or (search.projects and not live):
            # Only administrators may change containers that are no units.
            question = replace(adoption.question(search, wanted, untied), returning=not call.keeps_rights)
            survey = await survey_machines(call, question)
            for machine in (one for one in search.machines if one not in survey.answers):
                raise Failed(f"--adopt-from: {fleet.machine_name(machine)} could not be searched; see 'argosy doctor'")
    result = Adoption()
    if search is not None:
        async with view_of(call) as view:
            applications = {name_in(APPS, key) for key in fleet.items(APPS)}
            result = Adopter(name, search, survey, view.state, applications).decide(specs, wanted, live)
    for instance, unit in host_names.predecessors(specs, live).items():
        if (predecessor := fleet.unit(unit)) is not None:
            result.host_names[instance] = predecessor.host_name or generate(unit)
    if result.adopted and call.keeps_rights:
        how = "an administrator deploys this release"
        if result.copies:
            how += ", or --no-adopt starts without it"
        raise Forbidden(f"only administrators can adopt data, such as {result.adopted[0]}: {how}")
    for copy in result.copies:
        if host_paths.is_copy_of_path(copy.volume, copy.source):
            await refuse_other_units(call, name, copy.source, fleet.find_machine(copy.machine))
            inner = await check_inner_paths(call, specs, copy.volume, fleet.find_machine(copy.machine))
            if search is not None and not search.copies_again:
                result.refusals += path_volumes.stale_parts(inner, existing_volumes(fleet))
    result.warnings += path_volumes.new_parts(specs, live)
    if search is not None and search.paths:
        filled = existing_volumes(fleet).union(copy.volume for copy in result.copies)
        for volume in sorted({host_paths.volume_of(name, path) for path in mounted} - filled):
            for path in path_volumes.inner_paths(specs, volume)[:1]:
                result.refusals.append(f"{volume} would start empty, and lack {path}; create that on one machine first")
    if result.copies and (older := fleet.lacking(GUARDS_DATA)):
        result.refusals.append(
            f"copying Compose's volume {result.copies[0].source} needs Argosy {GUARDS_DATA} on every machine; "
            f"upgrade {', '.join(older[:5])}, or start without the data with --no-adopt"
        )
    found = {volume for answer in survey.answers.values() for volume, one in answer.found.items() if not one.is_empty}
    unique = call.host.ports.rng.token() if ledger.cluster is not None else ""
    async with view_of(call) as view:
        known = view.state.volumes
        result.replication = replication = Replicator(specs, ledger, known, found).decide(unique)
        result.live_notes = Replicator(live, ledger, known, found).decide(unique).notes
        existing = {volume for spec in live for volume in spec.volumes if known.copies(volume)}
        about_storage = storage.warnings(specs, live, known)
        stranded = removed_volumes.stranded_services(fleet, specs, known)
    if search is not None:  # A restore does not search, and brings such volumes back.
        result.warnings += stranded.values()
        result.refusals += removed_volumes.refusals(stranded, specs, live)
    for volume in sorted(replication.records.keys() - ledger.volumes.keys()) if is_clone else ():
        replication.records[volume] = yielding_volume(volume, unique, replication.records[volume])
    if call.keeps_rights and (excess := share_excess(name, replication, ledger)):
        raise Forbidden(excess)
    shared = {volume for volume, one in {**ledger.volumes, **replication.records}.items() if one.kind == "shared"}
    result.homes = {volume: machine for volume, machine in result.homes.items() if volume not in shared}
    result.notes += _about_paths(name, specs)
    result.live_notes += _about_paths(name, live)
    result.notes += limits.shortened(replication.notes, MESSAGES_MAX)
    result.warnings += replication.warnings
    result.refusals += replication.refusals
    if not is_clone:  # its data is disposable, and snapshots would take room from production
        result.precautions = precautions.of_release(specs, live, ledger, existing)
    if result.refusals:
        raise Failed("\n".join(limits.shortened(result.refusals, MESSAGES_MAX)))
    result.warnings = limits.shortened(about_storage + result.warnings, MESSAGES_MAX)
    return result


def _about_paths(name: str, specs: list[UnitSpec]) -> list[str]:
    """Return a note for each host path that a volume has replaced."""
    paths = path_volumes.paths_of(name, (volume for spec in specs for volume in spec.volumes))
    return [f"the volume {host_paths.volume_of(name, path)} is mounted instead of {path}" for path in sorted(paths)]


async def check_inner_paths(call: Call, specs: Collection[UnitSpec], volume: str, machine: str) -> dict[str, Finding]:
    """Examine the mounted paths inside a machine's directory; raises :class:`Failed` unless its copy can serve them."""
    if not (inner := path_volumes.inner_paths(specs, volume)):
        return {}
    call.fleet.require(NESTS_PATHS)
    path = host_paths.path_of(volume)
    record = call.fleet.machines()[machine]
    problem = f"{path} on {record.name} cannot become a volume"
    if why := engine_problem(record.engine_version or "", has_subpath=True):
        raise Failed(f"{problem}: {inner[0]} would be mounted as a part of it, but {why}; upgrade Docker")
    survey = await survey_machines(call, Question(paths=(path, *inner)), among=[machine])
    if machine not in survey.answers:
        raise Failed(f"{problem}: the machine does not answer; see 'argosy doctor'")
    if why := path_volumes.nesting_obstacle(path, inner, survey.answers[machine].found):
        raise Failed(f"{problem}: {why}")
    return {one: survey.answers[machine].found[one] for one in inner}


def homes_transaction(call: Call, data: Adoption) -> tuple[list[Compare], list[Operation]]:
    """What ties the units of a release to the machines or the storage with their data, before any is placed."""
    for copy in data.copies:
        raise Failed(f"{copy.description} is not copied yet; repeat 'argosy app deploy'")
    records = {
        key_of(VOLUMES, machine, volume): VolumeCopy(call.fleet.machine_name(machine), ()).dump()
        for volume, machine in data.homes.items()
    }
    steps = [commands.put(key, value) for key, value in records.items()]
    steps += [put_volume(volume, record) for volume, record in data.replication.records.items()]
    return [commands.absent(key) for key in records], steps


async def search_here(call: Call, args: SearchArguments) -> Findings:
    """What this machine has."""
    return await with_volumes(call, lambda volumes: volumes.search(call.host.cluster, args.question))


def _checked(call: Call, name: str, search: Search) -> Search:
    """The search with the ids of its machines.  Only administrators learn of other Compose projects."""
    if len(search.projects) > PROJECTS_MAX:
        raise BadRequest(f"projects_max: a deployment looks for at most {PROJECTS_MAX} Compose projects")
    for key in (key for key in search.keys.values() if "/" in key):  # it becomes part of a URL of the engine
        raise BadRequest(f"{key[:80]!r} is not a volume of a Compose file")
    if call.keeps_rights:
        if search.expects_project:
            raise Forbidden("only administrators can adopt data with --adopt-project")
        own = tuple(one for one in search.projects if one.replace("_", "-") == name)
        search = replace(search, project=search.project if search.project in own else "", other_projects=own)
    return replace(search, machines=tuple(map(call.fleet.find_machine, search.machines)))


async def survey_machines(
    call: Call, question: Question, among: Collection[str] | None = None, seconds: float = SEARCH_S
) -> Survey:
    """Ask every machine with an engine, or those ``among`` them."""
    fleet = call.fleet
    machines = {machine: record for machine, record in fleet.machines().items() if record.engine}
    if among is not None:
        machines = {machine: record for machine, record in machines.items() if machine in among}
    older = {machine for machine, record in machines.items() if is_older(record.argosy, GUARDS_DATA)}
    asked = [machine for machine in machines if machine not in older and fleet.is_alive(machine)]
    command = volume_verbs.SEARCH_HERE(question)
    replies = await call.on_all([(machine, command) for machine in asked], seconds)
    answers = {
        machine: msgspec.convert(reply, Findings)
        for machine, reply in zip(asked, replies, strict=True)
        if not isinstance(reply, BaseException) and fleet.is_alive(machine)
    }
    silent = machines.keys() - answers.keys() - older
    return Survey(
        answers,
        sorted(machines[one].name for one in silent),
        sorted(machines[one].name for one in older),
        sorted(record.name for record in fleet.machines().values() if not record.engine),
    )


async def _specs(call: Call, contents: Contents) -> list[UnitSpec]:
    """The services of a release; one instance stands for all that have no volumes."""
    found, pace = [], Pace(call.actor)
    for name, part in contents.parts.items():
        for unit in () if is_timer(name) else part.units or (name.replace("@.", "@1."),):
            found.append(spec := parser.load_shared(unit, part.content))
            await pace.spend(len(part.content))
            if not spec.volumes:
                break
    return found
