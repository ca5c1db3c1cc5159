"""Translates a Compose project into unit files, and checks them as the cluster will.  Pure."""

from __future__ import annotations

from ..apps.project import Project, check_name, name_from
from ..container import companions
from ..unitfile import limits, parser, secrets
from . import (
    confinement,
    contents,
    dumps,
    hooks,
    images,
    lifecycle,
    omissions,
    placement,
    process,
    routing,
    schedules,
    source,
    swarm,
)
from .context import COMPLETED, HEALTHY, Context, Names, Unit, slug
from .networking import Networks
from .passwords import Passwords
from .report import Report
from .source import Source
from .storage import Storage
from .text import UnitText
from .traefik import adoption

_MODES = ("", "replicated", "global", "replicated-job", "global-job")


def translate(given: Source, name: str = "", origin: str = "") -> Project:
    """The project of a Compose file; raises ``ProjectError`` with everything that cannot work.

    ``name``: of the application, by default that of the Compose project.  ``origin``: the absolute path of the folder
    that the files are meant for, by default that of the Compose file.
    """
    report = Report(given.file, given.warnings)
    model = source.read(given, report)
    application = check_name(name) if name else name_from(model.name)
    context = Context(given, model, report, application, origin or given.directory)
    if given.inactive_profiles:
        report.note(
            ("profiles",), f"not deployed unless you enable them with --profile: {', '.join(given.inactive_profiles)}"
        )
    _warn_of_forgotten_profiles(context)
    omissions.scale_to_zero(context)
    _add_units(context)
    omissions.record(context)
    reading = swarm.apply(context)
    granted = contents.load(context)
    texts = (context.secrets.get(secret, b"") for (section, _), secret in granted.items() if section == "secrets")
    passwords = Passwords(context.model, [text.decode(errors="replace") for text in texts])
    offered = adoption.translate(context)
    routing.translate(context)
    networks, storage, awaited = Networks(context), Storage(context, passwords), _depended_on(context, HEALTHY)
    for unit in context.units.values():
        hider = process.Hider(context, unit, passwords)
        images.translate(context, unit, passwords)
        process.translate(unit, hider)
        networks.translate(unit)
        storage.translate(unit)
        dumps.translate(context, unit, passwords)
        contents.translate(context, unit, granted)
        lifecycle.translate(context, unit, hider, awaited)
        hooks.translate(context, unit, hider, unit.name in awaited)
        schedules.translate(context, unit)
        confinement.translate(context, unit)
    networks.forget_unused()
    if given.is_since("0.4.0"):
        images.tag_bases(context)
    swarm.check_secrets(context)
    placement.translate(context, storage.needs)
    if len(context.units) + sum(file.endswith((".pod", ".timer")) for file in context.companions) > source.SERVICES_MAX:
        counted = "schedules and shared networks count too"
        report.refuse(("services",), f"services_max: a project has at most {source.SERVICES_MAX} services; {counted}")
    if len(context.secrets) > secrets.SECRETS_MAX:
        report.refuse(
            ("services",), f"they need {len(context.secrets)} secrets; a project can have at most {secrets.SECRETS_MAX}"
        )
    report.check()
    for unit in context.units.values():
        _verify(context, unit.file, unit.text)
    for file in (file for file in context.companions if file.endswith(".pod")):
        _verify(context, file, context.companions[file])
    report.check()
    files = {unit.file: unit.text for unit in context.units.values()} | context.companions
    return Project(
        application,
        context.origin,
        {file: str(text) for file, text in files.items()},
        context.secrets,
        context.imports,
        report.notes(),
        storage.search(),
        offered_routes=offered,
        reading=reading,
        build_variables=context.build_variables,
        dropped_choices=tuple(context.dropped_choices),
        shared_networks=tuple(networks.shared.values()),
    )


def _warn_of_forgotten_profiles(context: Context) -> None:
    """Unlike ``docker compose up``, a release removes the services that it does not have."""
    deployed = context.source.deployed.texts if context.source.deployed is not None else {}
    for name, profiles in sorted(context.source.inactive_services.items()):
        unit = f"{context.application}-{slug(name)}"
        if f"{unit}.service" in deployed or f"{unit}@.service" in deployed:
            text = f"is removed, because its profile is not enabled; to keep it, add --profile {profiles[0]}"
            context.report.warn(("services", name), text)


def _depended_on(context: Context, condition: str) -> set[str]:
    dependencies = (pair for service in context.model.services.values() for pair in service.depends_on.items())
    return {name for name, dependency in dependencies if dependency.condition == condition}


def _add_units(context: Context) -> None:
    names, jobs = Names(), _depended_on(context, COMPLETED)
    for name in sorted(context.model.services, key=lambda name: (slug(name) != name, name)):
        service, stem = context.model.services[name], names.of(name, name)
        deploy, text = service.deploy, UnitText("Container", ("services", name), context.report)
        is_job = name in jobs or deploy.mode.endswith("-job") or bool(service.extension.schedule)
        replicas = service.scale if deploy.replicas is None else deploy.replicas
        if deploy.mode not in _MODES:
            text.refuse("deploy.mode", f"{deploy.mode} is not one of {', '.join(_MODES[1:])}")
        if replicas is not None and not 0 <= replicas <= limits.ENTRIES_MAX:
            text.refuse("deploy.replicas", f"{replicas} is not between 0 and {limits.ENTRIES_MAX}")
            continue
        if deploy.mode.startswith("global") or (is_job and replicas == 1):
            replicas = None
        elif replicas is None and deploy.update_config.order == "start-first" and not is_job:
            replicas = 1  # only templates have a second instance during an update
        if stem != name:
            text.note("", f"its unit is named {stem}")
        context.units[name] = Unit(name, stem, service, text, is_job, replicas)


def _verify(context: Context, name: str, own: UnitText) -> None:
    """Refuse what the parser of unit files refuses, by the key of the Compose file that it comes from."""
    origins = [(own, origin) for _, origin in own.lines()]
    whole = str(own)
    named = {line.partition("=")[2].partition(":")[0] for line, _ in own.lines()}
    for file in sorted(named & context.companions.keys()):
        text = context.companions[file]
        part = companions.embedded(file, str(text))
        origins += [(text, origin) for _, origin in text.lines()]
        whole += part
        origins += [(text, "")] * (whole.count("\n") - len(origins))
    for problem in parser.verify(name, whole + companions.directory_part(context.origin))[0]:
        text, origin = origins[problem.line - 1] if 0 < problem.line <= len(origins) else (own, "")
        text.refuse(origin, problem.text if origin or not problem.key else f"{problem.key}=: {problem.text}")
