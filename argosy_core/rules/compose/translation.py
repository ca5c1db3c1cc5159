"""The pure translation of a Compose project into unit files, which are then checked as the cluster will check them.

This module sets the order of the work. Each subject, such as images, networks or storage, has a module of its own.
"""

from __future__ import annotations

from ..apps.project import Project, check_name, name_from
from ..unitfile import parser, secrets
from ..unitfile.directives import limits
from . import (
    confinement,
    dumps,
    healing,
    hooks,
    images,
    kinds,
    lifecycle,
    omissions,
    placement,
    process,
    profiles,
    schedules,
    source,
    store_keys,
    swarm,
    unset_variables,
)
from .context import COMPLETED, HEALTHY, Context, Unit, stems_of
from .mounts import contents, private_keys
from .mounts.storage import Storage
from .network import routing
from .network.networking import Networks
from .passwords import Passwords
from .private_variables import PrivateVariables
from .report import Report
from .source import Source
from .text import UnitText
from .traefik import adoption
lazy from ..apps.service_names import ServiceNames, stem_of
lazy from ..unitfile.container import companions, private_values

#: The accepted values of ``deploy.mode``. The empty string means that it is not set.
_MODES = ("", "replicated", "global", "replicated-job", "global-job")


def translate(given: Source, name: str = "", origin: str = "") -> Project:
    """Translate a Compose file into a project of unit files.

    Problems are collected rather than raised one by one, so that a ``ProjectError`` lists everything that cannot work.

    ``name`` is the name of the application, by default that of the Compose project. ``origin`` is the absolute path of
    the folder that the files are meant for, by default that of the Compose file.
    """
    report = Report(given.file, given.warnings)
    model = source.read(given, report)
    application = check_name(name) if name else name_from(model.name)
    context = Context(given, model, report, application, origin or given.directory)
    _choose_stems(context)
    kept, ended = profiles.keep_services(context)
    omissions.scale_to_zero(context)
    _add_units(context)
    omissions.record(context)
    private = PrivateVariables(context)
    reading = swarm.apply(context)
    granted = contents.load(context)
    secret_values = (
        context.secrets.get(secret, b"") for (section, _), secret in granted.items() if section == "secrets"
    )
    passwords = Passwords(context.model, [value.decode(errors="replace") for value in secret_values])
    offered_routes = adoption.translate(context)
    routing.translate(context)
    networks = Networks(context)
    storage = Storage(context, passwords, private)
    awaited = _depended_on(context, HEALTHY)
    for unit in context.units.values():
        hider = process.Hider(context, unit, passwords, private)
        images.translate(context, unit, passwords)
        process.translate(context, unit, hider)
        networks.translate(unit)
        storage.translate(unit)
        dumps.translate(context, unit, passwords, private)
        contents.translate(context, unit, granted)
        private_keys.write(context, unit)
        lifecycle.translate(context, unit, hider, awaited)
        hooks.translate(context, unit, hider, unit.name in awaited)
        hider.finish()
        schedules.translate(context, unit)
        store_keys.translate(context, unit)
        confinement.translate(context, unit)
    healing.translate(context, reading.kind == kinds.STACK)
    local_mounts = storage.local_mounts.finish()
    networks.forget_unused()
    if given.is_since("0.4.0"):
        images.tag_bases(context)
    swarm.check_secrets(context)
    placement.translate(context, storage.needs)
    extra_units = sum(file.endswith((".pod", ".timer")) for file in context.companions)
    if len(context.units) + extra_units > source.SERVICES_MAX:
        counted = "schedules and shared networks count too"
        report.refuse(("services",), f"services_max: a project has at most {source.SERVICES_MAX} services; {counted}")
    needed = sum(not private_values.is_their_secret(secret) for secret in context.secrets)
    if needed > secrets.SECRETS_MAX:
        report.refuse(("services",), f"they need {needed} secrets; a project can have at most {secrets.SECRETS_MAX}")
    with storage.local_mounts.naming_missing_files():
        report.check()
    for unit in context.units.values():
        _verify(context, unit.file, unit.text)
    for file in (file for file in context.companions if file.endswith(".pod")):
        _verify(context, file, context.companions[file])
    report.check()
    files = {unit.file: unit.text for unit in context.units.values()} | context.companions
    return Project(
        name=application,
        directory=context.origin,
        files={file: str(text) for file, text in files.items()},
        secrets=context.secrets,
        imports=context.imports,
        writable_paths=list(context.writable_paths.values()),
        local_mounts=local_mounts,
        notes=report.notes(),
        search=storage.search(),
        offered_routes=offered_routes,
        declined_routes=context.declined_routes,
        reading=reading,
        build_variables=context.build_variables,
        build_caches=context.build_caches,
        cluster=context.model.extension.cluster,
        dropped_choices=tuple(context.dropped_choices),
        shared_networks=tuple(networks.shared.values()),
        unset=unset_variables.uses_in(context),
        kept=tuple(kept),
        ended=tuple(ended),
    )


def _depended_on(context: Context, condition: str) -> set[str]:
    """Return the services that another service depends on with this ``depends_on`` condition."""
    dependencies = (pair for service in context.model.services.values() for pair in service.depends_on.items())
    return {name for name, dependency in dependencies if dependency.condition == condition}


def _choose_stems(context: Context) -> None:
    """Name each service's unit. A live service keeps its unit, because its logs and its image's volumes follow that."""
    services = context.model.services
    live = {}
    if (deployed := context.source.deployed) is not None:
        names = ServiceNames(context.application, deployed.texts, deployed.service_names)
        live = {names.of(unit): stem_of(context.application, unit) for unit in deployed.texts}
    context.stems = stems_of({*services, *(context.source.inactive_services or ())}, live)
    for owner, stem in context.stems.items():
        if stem != owner and stem in services:
            context.report.refuse(
                ("services", stem),
                f"the live service {owner} has this name as its unit and in the DNS, so {stem} would take over its "
                "data and requests; give the new service another name",
            )


def _add_units(context: Context) -> None:
    """Add an empty unit for each service to the context, and decide its name, its replicas and whether it is a job.

    A unit whose replicas are None is a plain unit; any other is a template with that many instances.
    """
    jobs = _depended_on(context, COMPLETED)
    for name, stem in context.stems.items():
        service = context.model.services.get(name)
        if service is None:
            continue
        deploy = service.deploy
        text = UnitText("Container", ("services", name), context.report)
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
            replicas = 1 if _starts_first_as_template(context, stem) else None
        if stem != name:
            text.note("", f"its unit is named {stem}")
        context.units[name] = Unit(name, stem, service, text, is_job, replicas)


def _starts_first_as_template(context: Context, stem: str) -> bool:
    """Return whether a service needs a template to start first, as before 0.9.0, or keeps the one that it has."""
    deployed = context.source.deployed.texts if context.source.deployed is not None else {}
    return not context.source.is_since("0.9.0") or f"{context.application}-{stem}@.service" in deployed


def _verify(context: Context, name: str, unit_text: UnitText) -> None:
    """Parse a generated unit file, and report each problem at the key of the Compose file that caused it.

    The file is checked together with the companion files that it names, such as those of its volumes and networks.
    """
    # For each line of the full text, this has the file that it is in and the Compose key that it came from.
    origins = [(unit_text, origin) for _, origin in unit_text.lines()]
    full_text = str(unit_text)
    named_files = {line.partition("=")[2].partition(":")[0] for line, _ in unit_text.lines()}
    for file in sorted(named_files & context.companions.keys()):
        text = context.companions[file]
        part = companions.embedded(file, str(text))
        origins += [(text, origin) for _, origin in text.lines()]
        full_text += part
        origins += [(text, "")] * (full_text.count("\n") - len(origins))
    problems = parser.verify(name, full_text + companions.directory_part(context.origin))[0]
    for problem in problems:
        text, origin = origins[problem.line - 1] if 0 < problem.line <= len(origins) else (unit_text, "")
        text.refuse(origin, problem.text if origin or not problem.key else f"{problem.key}=: {problem.text}")
