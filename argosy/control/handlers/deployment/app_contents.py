"""Reads and checks the unit files of a release, whether they come from a client, an earlier release or a backup."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from actors.operator.arguments import FilesArguments, UnitFile
from actors.operator.verbs.apps.app import DeployArguments
from actors.pace import Pace
from actors.stored_units import StoredUnits
from argosy_core.rules.apps import choices, identity, kept_parts, learned_keys, parts
from argosy_core.rules.apps.project import ProjectError
from argosy_core.rules.apps.records import APPS, PARTS_MAX, RELEASE_BYTES_MAX, UNITS_MAX, AppRecord, Contents, Part
from argosy_core.rules.apps.restart_with import as_submitted, stamped
from argosy_core.rules.unitfile import first_versions, names, parser
from argosy_core.rules.volumes import databases, host_paths
from argosy_core.rules.volumes.writes import second_writers
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import (
    CheckedFiles,
    check_files,
    count_dependencies,
    refuse_large_instances,
    refuse_many_dependencies,
)
from ...state import path_volumes
from ...state.app_records import catch_up, contents, find_app
from ...state.shipped_files import require_stored
from ...state.units import is_timer
from . import app_exposure, sealing, targets


async def read_deployed(call: Call, args: DeployArguments, is_plan: bool = False) -> tuple[CheckedFiles, Contents]:
    """Check the files of a release; those for a clone are sealed first."""
    await targets.check(call, args)
    clone = sealing.target_of(call, args)
    if clone is None:
        files, given = await read_files(call, args, is_plan)
        await _refuse_outdated(call, args)
        new, notes = await app_exposure.for_deployment(call, args, given)
        warnings = [*files.warnings, *notes]
        if new != given:
            files = await files_of(call, new)
        return files._replace(warnings=warnings), new
    _refuse_many_files(len(args.files), args.size)
    args, notes = await sealing.sealed(call, args, clone.source, args.name, clone.preview)
    files, new = await read_files(call, args, is_plan)
    if clone.preview is None:  # Whoever deploys a preview expects that, and CI would repeat it for every push.
        seal = "it has its own volumes and networks, also for external ones"
        files.warnings.append(f"{args.name} is a sealed clone: {seal}")
    files.warnings.extend(notes)
    return files, sealing.for_clone(files, new, clone)


async def _refuse_outdated(call: Call, args: DeployArguments) -> None:
    """Refuse files that were derived from an earlier release, since they would undo the deployments after it."""
    if not args.based_on:
        return
    await catch_up(call, args.name)
    live = find_app(call.fleet, args.name).current
    if live != args.based_on:
        raise Failed(f"{args.name} was deployed meanwhile, as release {live}, and stays as it is; repeat the command")


async def read_files(call: Call, args: DeployArguments, is_plan: bool) -> tuple[CheckedFiles, Contents]:
    """Check the files of a release as they are."""
    name = args.name
    _refuse_many_files(len(args.files), args.size)
    adopted = path_volumes.adopted_paths(call, name, args.search.paths if args.search is not None else ())
    paths = adopted | path_volumes.converted_paths(call.fleet, name)
    args = replace(args, files=await path_volumes.with_volumes(call, name, args.files, paths))
    record = call.fleet.find(AppRecord, APPS, name)
    live = contents(call.fleet, name, record.current).parts if record is not None else {}
    kept = Contents({unit: live[unit] for unit in args.kept if unit in live})
    args = _with_kept(args, kept)
    files = await check_files(call, args, is_plan)
    _refuse_foreign_units(name, files)
    if record is not None and not args.is_named:
        _refuse_other_project(args, record, files, live)
    files.warnings.extend(
        f"{unit}: on-failure {spec.update.on_failure} has no effect: a failed release is rolled back as a whole"
        for unit, spec in files.services.items()
        if spec.update.on_failure != "rollback"
    )
    if record is not None and args.reading is not None and args.reading.kind != "units":
        files.texts.update(learned_keys.kept_texts(files.texts, live, record))
    files.texts.update(stamped(files.texts, files.services) | kept.by_name())
    new = _contents_of(call, files, args.replicas)
    if problem := kept_parts.missing_requirement(name, kept, new) or kept_parts.outdated_folder(name, kept, new):
        raise BadRequest(problem)
    files.warnings.extend(
        f"{unit}: no instance is started; set Replicas= in [X-Argosy]"
        for unit, part in new.parts.items()
        if names.parse(unit).is_template and not part.units and part.replicas is None and not part.is_job
    )
    for unit, spec in files.services.items():
        part = new.parts[unit]
        # A note of the plan says what the overlap of a single service means for data other than a database.
        order = part.policy.order if spec.name.is_template or databases.written(spec) else ""
        files.warnings.extend(second_writers(spec, part.content, len(part.units), order))
    return files, new


def _with_kept(args: DeployArguments, kept: Contents) -> DeployArguments:
    """Return the arguments with the files that the release takes over from the live one."""
    given = [file for file in args.files if file.name not in kept.parts]
    taken = [UnitFile(unit, as_submitted(text), unit) for unit, text in kept.by_name().items()]
    return replace(args, files=[*given, *taken], replicas=args.replicas | kept.replicas())


async def read_restored(call: Call, name: str, saved: Contents) -> Contents:
    """Rebuild a backup's release from its files and numbers of instances alone, as a deployment would."""
    _refuse_many_files(len(saved.parts), sum(map(len, saved.texts())) // 2)  # a deployment has added lines to them
    files = await files_of(call, saved)
    _refuse_foreign_units(name, files)
    _, restored = await read_stored(call, name, _contents_of(call, files, saved.replicas()))
    return restored


async def read_earlier(call: Call, name: str, number: int, old_routes: bool) -> app_exposure.Carried:
    """Return the release that a rollback to release ``number`` deploys, and what it says about the routes."""
    _, earlier = await read_stored(call, name, contents(call.fleet, name, number))
    carried = await app_exposure.for_rollback(call, name, earlier, old_routes)
    await require_stored(call, carried.contents.texts())
    return carried


async def read_stored(call: Call, name: str, old: Contents) -> tuple[CheckedFiles, Contents]:
    """Return an earlier release with the volumes that have replaced its host paths since."""
    files = await files_of(call, old)
    paths = path_volumes.converted_paths(call.fleet, name)
    if any(paths.intersection(host_paths.mounted_by(spec)) for spec in files.services.values() if paths):
        return await reread(call, name, old, paths)
    return files, old


async def reread(call: Call, name: str, old: Contents, paths: Collection[str]) -> tuple[CheckedFiles, Contents]:
    """Return a stored release with volumes in place of ``paths``, as a deployment of its project would have it."""
    submitted = [UnitFile(unit, as_submitted(part.content), unit) for unit, part in old.parts.items()]
    rewritten = await path_volumes.with_volumes(call, name, submitted, paths)
    files = await check_files(call, FilesArguments(rewritten), is_plan=True)
    files.texts.update(stamped(files.texts, files.services))
    return files, _contents_of(call, files, old.replicas())


async def files_of(call: Call, old: Contents) -> CheckedFiles:
    """Parse the files of a stored release, and raise an error if a machine is too old for one of them."""
    files = CheckedFiles({unit: part.content for unit, part in old.parts.items()}, {}, {}, [])
    pace = Pace(call.actor)
    outdated = call.fleet.outdated_machines()
    for unit, text in files.texts.items():
        first_versions.require(unit, text, outdated)
        if is_timer(unit):
            files.timers[unit] = parser.load_timer(unit, text)
        else:
            files.services[unit] = parser.load_shared(unit, text)
        await pace.spend(len(text))
    return files


def refuse_forgotten_choices(call: Call, args: DeployArguments, new: Contents) -> None:
    """Refuse a release that would silently lose a choice which is stored with the application.

    Programs that send unit files may know nothing of choices. A rehearsed release was checked when it was sent.
    """
    record = call.fleet.find(AppRecord, APPS, args.name)
    if record is None or args.rehearsal or sealing.target_of(call, args) is not None:
        return
    live = contents(call.fleet, args.name, record.current)
    for choice in choices.forgotten(live.texts(), new.texts(), args.dropped_choices):
        raise BadRequest(
            f"'{choice.kind} {choice.subject}' is stored with {args.name}, and this release would lose it. Deploy the "
            f"Compose file with 'argosy app deploy', which keeps it; a folder of unit files needs {choice.line}"
        )


def _refuse_many_files(count: int, size: int) -> None:
    """Raise :class:`BadRequest` unless the number and the size of the unit files are within their limits."""
    if not 0 < count <= PARTS_MAX:
        raise BadRequest(f"app_files_max: an application has 1 to {PARTS_MAX} unit files, not {count}")
    if size > RELEASE_BYTES_MAX:
        raise BadRequest(f"release_bytes_max: the unit files of an application have at most {RELEASE_BYTES_MAX} bytes")


def _refuse_foreign_units(name: str, files: CheckedFiles) -> None:
    """Raise :class:`BadRequest` if a unit's name or ``Application=`` is not that of this application."""
    for unit in files.texts:
        spec = files.services.get(unit)
        if not unit.startswith(f"{name}-") or (spec is not None and spec.application != name):
            raise BadRequest(f"{unit}: the units of {name} must be named {name}-NAME, and must have Application={name}")


def _contents_of(call: Call, files: CheckedFiles, replicas: Mapping[str, int]) -> Contents:
    """Turn checked files into the contents of a release, or raise :class:`BadRequest`."""
    _refuse_large(call.fleet.stored_units(), files, replicas)
    try:
        return parts.contents_of(files.texts, files.services, files.timers, replicas)
    except ProjectError as error:
        raise BadRequest(str(error)) from None


def _refuse_other_project(
    args: DeployArguments, record: AppRecord, files: CheckedFiles, live: Mapping[str, Part]
) -> None:
    """Raise :class:`BadRequest` if the files seem to belong to another project with the same name."""
    ours = args.checkout
    theirs = record.checkout
    texts = {unit: part.content for unit, part in live.items()}
    gone = sorted(live.keys() - {*files.texts, *args.ended})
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
    added = {unit: max(0, count - len(known.instances(unit))) for unit, count in counts.items()}
    dependencies = sum(count * count_dependencies([files.services[unit]]) for unit, count in added.items())
    refuse_many_dependencies(known, dependencies)
