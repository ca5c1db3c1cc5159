"""Turns the files of a deployment into those of a clone."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from fleet.apps.clones import _preview_routes as preview_routes
from fleet.apps.clones import isolation
from fleet.apps.clones.records import CLONES, ClonePhase, CloneRecord, Preview
from fleet.apps.clones.renaming import Renaming
from fleet.apps.records import APPS, AppRecord, Contents
from fleet.deploy.health import SETTLE_S
from fleet.unitfile import limits, names
from fleet.unitfile.dialect import marked
from kernel.errors import BadRequest, Failed

from ....pace import Pace
from ..._changes.edits import MESSAGES_MAX, CheckedFiles
from ..._state import path_volumes
from ..._state.app_records import contents
from ...arguments import UnitFile
from ...call import Call
from ...verbs.app import DeployArguments


def target_of(call: Call, args: DeployArguments) -> CloneRecord | None:
    """The clone that a deployment is for, if any; raises an error if that takes none now."""
    record = call.fleet.find(CloneRecord, CLONES, args.name)
    if record is not None and record.phase is not ClonePhase.READY:
        raise Failed(record.unavailable(args.name))
    if record is not None and not args.is_named:
        raise BadRequest(
            f"{args.name} is a clone of {record.source}; "
            f"'--clone {args.name}' or '--name {args.name}' deploys this project onto it"
        )
    return record


async def sealed(
    call: Call, args: DeployArguments, source: str, origin: str, preview: Preview | None = None
) -> tuple[DeployArguments, list[str]]:
    """A deployment with the names of the clone ``args.name`` instead of those of ``origin``, and what it has lost.

    Its services get the routes of ``preview`` instead of their own.
    """
    if excess := limits.of_command(len(args.files), args.size):
        raise BadRequest(excess)
    pace = Pace(call.actor)
    texts = dict[str, str]()
    refusals = dict[str, None]()
    paths = path_volumes.converted_paths(call.fleet, source) | path_volumes.converted_paths(call.fleet, args.name)
    for file in await path_volumes.with_volumes(call, origin, args.files, paths):
        unit = names.parse(file.name)
        (text, _) = file.merged()
        texts[unit.full] = text
        for spec in isolation.runnable(unit.full, marked(text)):
            if why := isolation.obstacle(spec):
                refusals[f"the service {unit.prefix.removeprefix(f'{origin}-')} cannot be sealed: {why}"] = None
            await pace.spend(len(text))
    if refusals:
        raise Failed("\n".join(limits.shortened(list(refusals), MESSAGES_MAX)))
    app = call.fleet.find(AppRecord, APPS, args.name)
    live = contents(call.fleet, args.name, app.current if app is not None else 0)
    renaming = Renaming(source, args.name, origin, texts, live.texts())
    routes = _routes_by_unit(preview, origin, texts) if preview is not None else {}
    files = []
    for name, text in texts.items():
        renamed = renaming.file_name(name)
        files.append(UnitFile(renamed, renaming.rewrite(text, routes.get(name, ())), renamed))
        await pace.spend(len(text))
    replicas = {renaming.file_name(name): count for name, count in args.replicas.items()}
    dropped = sorted(renaming.dropped.difference(["routes"] if routes else ()))[:MESSAGES_MAX]
    notes = [f"left out of the clone: {', '.join(dropped)}"] if dropped else []
    return replace(args, files=files, replicas=replicas), notes


def _routes_by_unit(preview: Preview, origin: str, units: Iterable[str]) -> dict[str, list[str]]:
    """The values of ``Route=`` for each unit.  A path keeps its protection even if the branch lacks its service."""
    services = {unit: preview_routes.service_of(origin, unit) for unit in units if unit.endswith(".service")}
    present = set(services.values())
    if preview.service not in present:
        raise Failed(f"the route of the preview leads to the service {preview.service}, and this project has none")
    by_service: dict[str, list[str]] = {}
    for service, texts in preview.routes.items():
        owner = service if service in present else preview.service
        by_service.setdefault(owner, []).extend(map(preview_routes.value_of, texts))
    return {unit: by_service[service] for unit, service in services.items() if service in by_service}


def for_clone(files: CheckedFiles, new: Contents, clone: CloneRecord) -> Contents:
    """Adjust a checked release to a clone.

    A preview has no visitors to protect and nobody to promote its canaries, so it is updated as fast as it starts.
    """
    new = without_timers(files, new)
    if clone.preview is None:
        return new
    parts = {}
    for name, part in new.parts.items():
        policy = replace(part.policy, canary=0, monitor=min(part.policy.monitor, SETTLE_S))
        parts[name] = replace(part, policy=policy)
    return Contents(parts)


def without_timers(files: CheckedFiles, new: Contents) -> Contents:
    """Drop the timers of a checked release.  Their jobs stay, and run only on request."""
    for timer in files.timers:
        del files.texts[timer]
    files.timers.clear()
    return Contents({name: part for name, part in new.parts.items() if name in files.texts})
