"""Keeps every release of an application on the volumes that have replaced its host paths."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from actors.operator.arguments import DropIn, UnitFile
from actors.pace import Pace
from argosy_core.rules.apps.data import path_volumes
from argosy_core.rules.apps.data.path_volumes import PathRewriter
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import VOLUMES, names_in
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import host_paths
from kernel.errors import BadRequest, Failed

from ..access import Forbidden
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..fleet_view import view_of
from .app_records import contents
from .volumes import is_replicated

#: The most paths that one deployment adopts.
ADOPTED_MAX = 50


def existing_volumes(fleet: FleetMirror) -> set[str]:
    """Return the volumes, of all applications, that have replaced a host path."""
    local = (names_in(VOLUMES, key)[1] for key in fleet.items(VOLUMES) if b".path." in key)
    stored = (key.removeprefix(REPLICATED).decode() for key in fleet.items(REPLICATED) if b".path." in key)
    found = {*local, *(volume for volume in stored if is_replicated(fleet, volume))}
    return {volume for volume in found if host_paths.path_of(volume)}


def converted_paths(fleet: FleetMirror, application: str) -> set[str]:
    """Return the paths that have a volume. One that the live release mounts counts even if no machine has it."""
    volumes = existing_volumes(fleet)
    volumes.update(volume for spec in _live_specs(fleet, application, ".path.") for volume in spec.volumes)
    return path_volumes.paths_of(application, volumes)


def _live_specs(fleet: FleetMirror, application: str, containing: str) -> Iterator[UnitSpec]:
    """Yield the services of the live release whose files contain a text."""
    record = fleet.find(AppRecord, APPS, application)
    for name, part in contents(fleet, application, record.current if record is not None else 0).parts.items():
        if containing in part.content and name.endswith(".service"):
            yield parser.load_shared(name.replace("@.", "@1."), part.content)


def adopted_paths(call: Call, application: str, given: Collection[str]) -> set[str]:
    """Return the paths of ``--adopt-path`` that have no volume yet. Raise an error if one cannot become a volume."""
    if len(given) > ADOPTED_MAX:
        raise BadRequest(f"adopted_paths_max: a deployment adopts at most {ADOPTED_MAX} paths")
    for path in given:
        if not path.startswith("/"):
            raise BadRequest(f"--adopt-path {path[:200]}: expected an absolute path; a relative one needs no option")
    converted = converted_paths(call.fleet, application) if given else set()
    outermost = host_paths.outermost(set(map(host_paths.normalized, given)))
    paths = {path for path in outermost if not host_paths.holder_of(path, converted)}
    if not paths:
        return paths
    if call.keeps_rights:
        raise Forbidden("only administrators can turn a host path into a volume")
    for path in sorted(paths):
        refusal = host_paths.refusal(application, path)
        if refusal:
            raise BadRequest(refusal)
        refuse_converted_part(path, converted)
    for spec in _live_specs(call.fleet, application, "Volume=/"):
        in_use = [path for path in host_paths.mounted_by(spec) if host_paths.holder_of(path, paths)]
        if in_use:
            path = in_use[0]
            raise Failed(f"--adopt-path: {spec.name.full} uses {path} already; run 'argosy volume replicate {path}'")
    return paths


def refuse_converted_part(path: str, converted: Collection[str]) -> None:
    """Raise :class:`Failed` if a copy of a directory would include one whose data has moved into a volume."""
    stale = [other for other in converted if other.startswith(f"{path}/")]
    if stale:
        raise Failed(f"{path} cannot become a volume, because {some(stale)} inside it is one already")


async def with_volumes(call: Call, application: str, files: list[UnitFile], paths: Collection[str]) -> list[UnitFile]:
    """Return the unit files with volumes in place of these paths."""
    if not paths:
        return files
    texts = [part.content for file in files for part in _parts(file)]
    excess = limits.of_command(len(files), sum(map(len, texts)))
    if excess:
        raise BadRequest(excess)
    rewriter = PathRewriter(application, paths, texts)
    pace = Pace(call.actor)
    changed = []

    def rewritten(dropins: list[DropIn]) -> list[DropIn]:
        return [replace(dropin, content=rewriter.rewrite(dropin.content)) for dropin in dropins]

    for file in files:
        own = {instance: rewritten(dropins) for instance, dropins in file.instances.items()}
        content = rewriter.rewrite(file.content)
        changed.append(replace(file, content=content, dropins=rewritten(file.dropins), instances=own))
        await pace.spend(sum(len(part.content) for part in _parts(file)))
    return changed


def _parts(file: UnitFile) -> list[UnitFile | DropIn]:
    return [file, *file.dropins, *(dropin for dropins in file.instances.values() for dropin in dropins)]


async def refuse_other_units(call: Call, application: str, path: str, machine: str) -> None:
    """Raise :class:`Failed` if a unit outside the application uses a directory of a machine, or may do so later."""
    pace = Pace(call.actor)
    users = []
    async with view_of(call) as view:
        for unit, spec in list(view.state.units.items()):
            await pace.count()
            is_there = machine in view.state.where.get(unit, ()) or not view.state.where.get(unit)
            if spec.application == application or not is_there or names.parse(unit).is_template:
                continue
            record = call.fleet.unit(unit)
            if record is not None and path_volumes.uses_path(spec, record.content, path):
                users.append(unit)
    if users:
        raise Failed(
            f"{path} on {call.fleet.machine_name(machine)} is also used by {some(users)}, which would no longer see "
            f"what {application} writes; remove that use first"
        )
