"""Gives stack files Swarm's default of restarting, and its templates."""

from __future__ import annotations

import re

from ..apps.records import Reading
from . import kinds
from .context import Context, Unit
from .kinds import TEMPLATE
from .model import RestartPolicy


def apply(context: Context) -> Reading:
    """Change the services of a file that is or may be a stack, before they are translated."""
    reading = kinds.decide(context)
    for unit in context.units.values() if reading.kind != kinds.COMPOSE else ():
        _restart_by_default(unit, reading.kind == kinds.STACK)
        if reading.expands_templates:
            _expand_templates(context, unit)
    return reading


def check_secrets(context: Context) -> None:
    """Warn of the templates that have become part of a secret, where no machine replaces them."""
    templates = {template.encode() for unit in context.units.values() for template in unit.text.specifiers}
    for name, value in context.secrets.items():
        if any(template in value for template in templates):
            context.report.warn(("secrets", name), "Swarm's templates are not replaced in a secret")


def _restart_by_default(unit: Unit, is_stack: bool) -> None:
    deploy = unit.service.deploy
    if kinds.lacks_policy(unit):
        deploy.restart_policy = RestartPolicy("any" if is_stack and not unit.is_job else "on-failure")
    elif is_stack and deploy.restart_policy is None and unit.service.restart not in ("", "always", "unless-stopped"):
        unit.text.note("restart", "applies, although Swarm ignores it")


def _expand_templates(context: Context, unit: Unit) -> None:
    service = unit.service
    text = unit.text
    values = kinds.template_values(context, unit)

    def expanded(origin: str, value: str) -> str:
        for field in TEMPLATE.findall(value):
            if field not in values:
                text.warn(origin, f"{{{{{field}}}}} is not expanded; the supported templates are {', '.join(values)}")
            elif field in (".Task.ID", ".Task.Name"):
                text.note(origin, f"unlike with Swarm, {field} stays the same when the container is replaced")
            elif (
                field == ".Task.Slot"
                and unit.replicas is not None
                and service.deploy.update_config.order == "start-first"
            ):
                text.warn(origin, f"with start-first, {field} is not a number in the extra instance of an update")
        return TEMPLATE.sub(replacement, value)

    def replacement(found: re.Match[str]) -> str:
        if "%" not in values.get(found[1], ""):
            return values.get(found[1], found[0])
        text.specifiers[plain := f"{{{{{found[1]}}}}}"] = values[found[1]]
        return plain

    service.hostname = expanded("hostname", service.hostname)
    service.environment = {key: value and expanded("environment", value) for key, value in service.environment.items()}
    for mount in service.volumes:
        volume = context.model.volumes.get(mount.source)
        if TEMPLATE.search(f"{mount.source} {mount.target} {volume.name if volume else ''}"):
            remedy = "use an anonymous volume to give each replica its own"
            text.warn("volumes", f"templates are not replaced in the mount at {mount.target}; {remedy}")
