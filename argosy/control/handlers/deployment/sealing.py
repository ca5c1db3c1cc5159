"""Turns the files of a deployment into those of a clone."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from actors.operator.arguments import UnitFile
from actors.operator.verbs.apps.app import DeployArguments
from actors.pace import Pace
from argosy_core.rules.apps.clones import branch_routes, isolation, preview_routes
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord, Preview
from argosy_core.rules.apps.clones.renaming import Renaming
from argosy_core.rules.apps.confinement import sample_of
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.deploy.health import SETTLE_S
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.unitfile.ingress.routes import parse as parse_route
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import MESSAGES_MAX, CheckedFiles
from ...state import path_volumes
from ...state.app_records import contents, find_app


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
    routes, about_routes = await _routes_by_unit(call, source, origin, texts, preview) if preview else ({}, [])
    files = []
    for name, text in texts.items():
        renamed = renaming.file_name(name)
        files.append(UnitFile(renamed, renaming.rewrite(text, routes.get(name, ())), renamed))
        await pace.spend(len(text))
    replicas = {renaming.file_name(name): count for name, count in args.replicas.items()}
    dropped = sorted(renaming.dropped.difference(["routes"] if routes else ()))[:MESSAGES_MAX]
    notes = [f"left out of the clone: {', '.join(dropped)}"] if dropped else []
    return replace(args, files=files, replicas=replicas), [*notes, *about_routes]


async def _routes_by_unit(
    call: Call, source: str, origin: str, texts: Mapping[str, str], preview: Preview
) -> tuple[dict[str, list[str]], list[str]]:
    """Return the values of ``Route=`` for each unit of a preview, and a note about the routes that it lacks."""
    branch = await services_in(call, origin, (UnitFile(unit, text, unit) for unit, text in texts.items()))
    recorded = {service: list(map(parse_route, own)) for service, own in preview.routes.items()}
    template = preview_routes.template_of(source, preview.setting)
    try:
        by_service, lacking = branch_routes.follow(template, recorded, await live_services(call, source), branch)
    except ValueError as error:
        raise Failed(str(error)) from None
    services = {unit: preview_routes.service_of(origin, unit) for unit in texts if unit.endswith(".service")}
    values = {
        unit: [preview_routes.value_of(preview_routes.text_of(route)) for route in by_service[service]]
        for unit, service in services.items()
        if service in by_service
    }
    return values, [f"note: the preview has only one host name, and lacks {some(lacking)}"] if lacking else []


async def services_in(call: Call, application: str, files: Iterable[UnitFile]) -> dict[str, UnitSpec]:
    """Return the services among the files of a deployment, by their keys.  An invalid file is left out."""
    found = {}
    pace = Pace(call.actor)
    for file in files:
        unit = names.parse(file.name).full
        text, _ = file.merged()
        if (spec := next(isolation.runnable(unit, marked(text)), None)) is not None:
            found[preview_routes.service_of(application, unit)] = spec
        await pace.spend(len(text))
    return found


async def live_services(call: Call, source: str) -> dict[str, UnitSpec]:
    """Return the services of the live release as they are stored now, since an administrator may have edited one."""
    found = {}
    pace = Pace(call.actor)
    for unit, part in contents(call.fleet, source, find_app(call.fleet, source).current).parts.items():
        if unit.endswith(".service"):
            text = (call.fleet.unit(unit) or part).content
            found[preview_routes.service_of(source, unit)] = parser.load_shared(sample_of(unit), text)
            await pace.spend(len(text))
    return found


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
