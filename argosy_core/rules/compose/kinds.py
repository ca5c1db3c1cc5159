"""Decides whether a file is read as Compose reads it, or as Swarm does.

The two differ in what happens to a service without a restart policy, and in whether templates are replaced.  Pure.

Most files do not say which program they were written for, so a wrong guess must do little harm. Repeating a successful
import damages data, and not restarting a crashed server takes a site down; ``Restart=on-failure`` avoids both. An
application keeps its kind, or adding ``restart:`` to one service would change all others.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping

from ..apps.records import Reading
from ..unitfile import parser
from ..unitfile.spec import UnitSpec
from .context import Context, Unit
from .model import EXTENSION, Deploy, Extension, Placement, Service, UpdateConfig

#: ``EITHER``: Compose and Swarm both accept the file, and nothing says which one it was written for.
COMPOSE = "compose"
STACK = "stack"
EITHER = "either"
TEMPLATE = re.compile(r"\{\{-?\s*([^{}]*\.(?:Service|Node|Task)\.[^{}]*?)\s*-?\}\}")
_PLACE = (EXTENSION, "kind")
_FILE_NAME = re.compile(r"(.*[._-])?(stack|swarm)[._-].*")
_RESTARTS = {
    COMPOSE: "a service without 'restart' stays down when it exits",
    STACK: "services restart whenever they exit",
    EITHER: "a service without 'restart' is restarted if it crashes, but not if it exits with 0",
}
_NAMES = {COMPOSE: "a Compose file", STACK: "a Swarm stack", EITHER: "either a Compose file or a Swarm stack"}


def decide(context: Context) -> Reading:
    """The reading of a project.  The plan is told about any assumption that makes a difference."""
    chosen = context.model.extension.kind
    report = context.report
    if chosen not in ("", STACK, COMPOSE):
        report.refuse(_PLACE, f"{chosen[:80]!r} is not one of {STACK}, {COMPOSE}")
    if chosen:
        return Reading(chosen, context.source.version, chosen == STACK)
    services = context.model.services
    deployed = context.source.deployed
    against = next(_signs_of_compose(services), "")
    if kind := _deployed_kind(context):
        why = "it was deployed that way before"
    else:
        kind, why = _kind_of_new_file(context, against)
    has_templates = any(map(_templates, services.values()))
    expands: bool | None = kind == STACK
    if kind == EITHER:
        had = deployed.reading.expands_templates if deployed is not None and deployed.reading else None
        had = _deployed_expansion(context) if had is None else had
        expands = had if had is not None or not has_templates else not against
    in_doubt = [unit for unit in context.units.values() if lacks_policy(unit)]
    if has_templates or (in_doubt and (kind != COMPOSE or any(unit.service.deploy != Deploy() for unit in in_doubt))):
        effects = [_RESTARTS[kind]] if in_doubt else []
        if has_templates:
            effects.append(f"templates such as {{{{.Task.Slot}}}} {'are replaced' if expands else 'stay'}")
        others = " or ".join(f"'{EXTENSION}: {{kind: {one}}}'" for one in (COMPOSE, STACK) if one != kind)
        assumption = f"assumed to be {_NAMES[kind]}"
        if why:
            assumption += f", because {why}"
        report.note(_PLACE, f"{assumption}: {', and '.join(effects)}; to change that, add {others} at the top")
    return Reading(kind, context.source.version, expands)


def lacks_policy(unit: Unit) -> bool:
    """Whether the kind of the file decides if a service is restarted."""
    service = unit.service
    is_only_for_compose = unit.is_job and not service.deploy.mode.endswith("-job")
    return not (service.restart or service.deploy.restart_policy or is_only_for_compose)


def _kind_of_new_file(context: Context, against: str) -> tuple[str, str]:
    """Only an overlay network, which Compose cannot create by itself, rules Compose out."""
    services = context.model.services
    overlay = next(_overlays(context), "")
    if overlay and not against:
        return STACK, f"of {overlay}"
    if sign := overlay or next((f"the template in {name}" for name, one in services.items() if _templates(one)), ""):
        return EITHER, f"of {sign} and {against}" if against else f"of {sign}"
    if not against and (hint := next(_hints_of_swarm(context, services), "")):
        return EITHER, f"of {hint}"
    return COMPOSE, f"of {against}" if against else ""


# -- applications that are deployed ---------------------------------------------------------------------


def _deployed_kind(context: Context) -> str:
    """The kind that the application has; empty for a new one.  Releases before 0.5.0 did not record it."""
    deployed = context.source.deployed
    if deployed is None:
        return ""
    if deployed.reading is not None and deployed.reading.kind in _NAMES:
        return deployed.reading.kind
    if not (live := _live_specs(context)):
        return ""
    in_doubt = (unit for unit in context.units.values() if lacks_policy(unit) and not unit.is_job)
    policies = {live[unit.name].restart for unit in in_doubt if unit.name in live}
    expansion = _deployed_expansion(context)
    services = {name: context.model.services[name] for name in live}
    is_certain = bool(expansion) or any(_overlays(context))  # for 0.4.0, whatever else the file had
    is_hinted = any(_hints_of_swarm(context, services))
    if "no" in policies or not (is_certain or is_hinted):
        return COMPOSE
    if policies == {"on-failure"} and deployed.has_checkout:
        return EITHER
    if expansion is False or not (deployed.has_checkout or expansion):  # 0.3.0 knew no stacks
        return COMPOSE
    if is_certain or not any(_signs_of_compose(services)):
        return STACK
    return EITHER if policies else COMPOSE  # an edit has added a Compose-only key, or has removed a 'restart'


def _live_specs(context: Context) -> dict[str, UnitSpec]:
    """The deployed units of the file's services, by service."""
    texts = context.source.deployed.texts if context.source.deployed is not None else {}
    found = {}
    for name, unit in context.units.items():
        for file in (f"{context.application}-{unit.stem}{end}" for end in (".service", "@.service")):
            try:
                found[name] = parser.load_shared(file.replace("@.", "@1."), texts[file])
            except KeyError, ValueError:
                continue
            break
    return found


def _deployed_expansion(context: Context) -> bool | None:
    """Whether the deployed units have the file's templates replaced; None if they do not tell."""
    texts = "\n".join(context.source.deployed.texts.values()) if context.source.deployed is not None else ""
    found = set[bool]()
    for name, spec in _live_specs(context).items():
        unit = context.units[name]
        inner = spec.container
        live = {"HostName": inner.hostname, **inner.environment} if inner is not None else {}
        values = template_values(context, unit)
        for key, value in {"HostName": unit.service.hostname, **unit.service.environment}.items():
            if value and TEMPLATE.search(value):
                expanded = _expanded(value, values)
                if live.get(key) == value:
                    if expanded != value:
                        found.add(False)
                elif live.get(key) == expanded or any(f"{key}={expanded}{end}" in texts for end in '"\n'):
                    found.add(True)
    return any(found) if found else None


def _expanded(text: str, values: Mapping[str, str]) -> str:
    return TEMPLATE.sub(lambda found: values.get(found[1], found[0]), text)


def template_values(context: Context, unit: Unit) -> dict[str, str]:
    """What replaces each field of Swarm's templates; a specifier where that differs between instances or machines."""
    name = f"{context.model.name}_{unit.name}"
    slot = "%m" if unit.is_global else "1" if unit.replicas is None else "%i"
    task = f"%p-{slot}"
    return {
        ".Service.Name": name,
        ".Service.ID": "%p",
        ".Node.ID": "%m",
        ".Node.Hostname": "%H",
        ".Node.Platform.OS": "linux",
        ".Task.Slot": slot,
        ".Task.ID": task,
        ".Task.Name": f"{name}.{slot}.{task}",
    }


# -- what a file has ------------------------------------------------------------------------------------


def _templates(service: Service) -> bool:
    return any(TEMPLATE.search(value or "") for value in (service.hostname, *service.environment.values()))


def _overlays(context: Context) -> Iterator[str]:
    return (f"the overlay network {key}" for key, one in context.model.networks.items() if one.driver == "overlay")


def _hints_of_swarm(context: Context, services: Mapping[str, Service]) -> Iterator[str]:
    """What Compose ignores; a file that was written for Argosy may have it too."""
    if _FILE_NAME.fullmatch(posixpath.basename(context.source.file)):
        yield "its name"
    for name, service in services.items():
        deploy = service.deploy
        keys = {
            "placement": deploy.placement != Placement(),
            "update_config": deploy.update_config != UpdateConfig(),
            "mode": deploy.mode not in ("", "replicated"),
        }
        yield from (f"deploy.{key} in {name}" for key, is_set in keys.items() if is_set)
    yield from (f"the external secret {key}" for key, one in context.model.secrets.items() if one.external)


def _signs_of_compose(services: Mapping[str, Service]) -> Iterator[str]:
    """What Swarm ignores or refuses."""
    for name, service in services.items():
        keys = {
            "restart": service.restart,
            "build": service.build and not service.image,
            "container_name": service.container_name,
            "depends_on": any(one.condition != "service_started" for one in service.depends_on.values()),
            EXTENSION: service.extension != Extension(route=service.extension.route, heal=service.extension.heal),
        }
        yield from (f"{key} in {name}" for key, is_set in keys.items() if is_set)
