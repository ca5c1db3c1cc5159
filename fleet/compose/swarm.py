"""Tells Swarm's stack files from Compose's, and gives them Swarm's default of restarting and its templates."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from .context import Context, Unit
from .model import EXTENSION, Deploy, Extension, Placement, RestartPolicy, UpdateConfig

_STACK, _COMPOSE = "stack", "compose"
_PLACE = (EXTENSION, "kind")
_TEMPLATE = re.compile(r"\{\{-?\s*([^{}]*\.(?:Service|Node|Task)\.[^{}]*?)\s*-?\}\}")
_FILE_NAME = re.compile(r"(.*[._-])?(stack|swarm)[._-].*")


def apply(context: Context) -> None:
    """Change the services of a stack, before they are translated."""
    if _is_stack(context):
        for unit in context.units.values():
            _restart_by_default(unit)
            _expand_templates(context, unit)


def check_secrets(context: Context) -> None:
    """Warn of the templates that have become part of a secret, where no machine replaces them."""
    templates = {template.encode() for unit in context.units.values() for template in unit.text.specifiers}
    for name, value in context.secrets.items():
        if any(template in value for template in templates):
            context.report.warn(("secrets", name), "Swarm's templates are not replaced in a secret")


def _is_stack(context: Context) -> bool:
    kind, report = context.model.extension.kind, context.report
    if kind not in ("", _STACK, _COMPOSE):
        report.refuse(_PLACE, f"{kind[:80]!r} is not one of {_STACK}, {_COMPOSE}")
    if kind:
        return kind == _STACK
    against = next(_signs_of_compose(context), "")
    if sign := next(_signs_of_swarm(context), "") or ("" if against else next(_hints_of_swarm(context), "")):
        meaning = "services restart whenever they end, and templates are replaced"
        report.note(_PLACE, f"assumed to be a Swarm stack, because of {sign}: {meaning}; {_otherwise(_COMPOSE)}")
    elif any(unit.service.deploy != Deploy() and _lacks_policy(unit) for unit in context.units.values()):
        why, meaning = f", because of {against}" * bool(against), "a service without 'restart' stays down when it ends"
        report.note(_PLACE, f"assumed to be a Compose file{why}: {meaning}; {_otherwise(_STACK)}")
    return bool(sign)


def _otherwise(kind: str) -> str:
    return f"if it is not, add '{EXTENSION}: {{kind: {kind}}}' at the top"


def _signs_of_swarm(context: Context) -> Iterator[str]:
    yield from (f"the overlay network {key}" for key, one in context.model.networks.items() if one.driver == "overlay")
    for name, service in context.model.services.items():
        if any(_TEMPLATE.search(value or "") for value in (service.hostname, *service.environment.values())):
            yield f"the template in {name}"


def _hints_of_swarm(context: Context) -> Iterator[str]:
    """What Compose ignores; a file that was written for Argosy may have it too."""
    if _FILE_NAME.fullmatch(posixpath.basename(context.source.file)):
        yield "its name"
    for name, service in context.model.services.items():
        deploy = service.deploy
        keys = {
            "placement": deploy.placement != Placement(),
            "update_config": deploy.update_config != UpdateConfig(),
            "mode": deploy.mode not in ("", "replicated"),
        }
        yield from (f"deploy.{key} in {name}" for key, is_set in keys.items() if is_set)
    yield from (f"the external secret {key}" for key, one in context.model.secrets.items() if one.external)


def _signs_of_compose(context: Context) -> Iterator[str]:
    """What Swarm ignores or refuses."""
    for name, service in context.model.services.items():
        keys = {
            "restart": service.restart,
            "build": service.build and not service.image,
            "container_name": service.container_name,
            "depends_on": any(one.condition != "service_started" for one in service.depends_on.values()),
            EXTENSION: service.extension != Extension(route=service.extension.route),
        }
        yield from (f"{key} in {name}" for key, is_set in keys.items() if is_set)


def _lacks_policy(unit: Unit) -> bool:
    service = unit.service
    is_only_for_compose = unit.is_job and not service.deploy.mode.endswith("-job")
    return not (service.restart or service.deploy.restart_policy or is_only_for_compose)


def _restart_by_default(unit: Unit) -> None:
    deploy = unit.service.deploy
    if _lacks_policy(unit):
        deploy.restart_policy = RestartPolicy("on-failure" if unit.is_job else "any")
    elif deploy.restart_policy is None and unit.service.restart not in ("", "always", "unless-stopped"):
        unit.text.note("restart", "applies, although Swarm ignores it")


def _expand_templates(context: Context, unit: Unit) -> None:
    service, text, name = unit.service, unit.text, f"{context.model.name}_{unit.name}"
    slot = "%m" if unit.is_global else "1" if unit.replicas is None else "%i"
    task = f"%p-{slot}"
    values = {
        ".Service.Name": name,
        ".Service.ID": "%p",
        ".Node.ID": "%m",
        ".Node.Hostname": "%H",
        ".Node.Platform.OS": "linux",
        ".Task.Slot": slot,
        ".Task.ID": task,
        ".Task.Name": f"{name}.{slot}.{task}",
    }

    def expanded(origin: str, value: str) -> str:
        for field in _TEMPLATE.findall(value):
            if field not in values:
                text.warn(origin, f"{{{{{field}}}}} stays as it is; the templates are {', '.join(values)}")
            elif field in (".Task.ID", ".Task.Name"):
                text.note(origin, f"unlike with Swarm, {field} stays the same when the container is replaced")
            elif field == ".Task.Slot" and service.deploy.update_config.order == "start-first":
                text.warn(origin, f"with start-first, {field} is no number in the extra instance of an update")
        return _TEMPLATE.sub(replacement, value)

    def replacement(found: re.Match[str]) -> str:
        if "%" not in values.get(found[1], ""):
            return values.get(found[1], found[0])
        text.specifiers[plain := f"{{{{{found[1]}}}}}"] = values[found[1]]
        return plain

    service.hostname = expanded("hostname", service.hostname)
    service.environment = {key: value and expanded("environment", value) for key, value in service.environment.items()}
    for mount in service.volumes:
        volume = context.model.volumes.get(mount.source)
        if _TEMPLATE.search(f"{mount.source} {mount.target} {volume.name if volume else ''}"):
            remedy = "with a volume that has no name, each replica gets its own"
            text.warn("volumes", f"templates are not replaced in the mount at {mount.target}; {remedy}")
