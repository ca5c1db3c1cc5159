"""Decides which services are replaced when they become unhealthy: those of a stack, and those that ask for it.

Healing is a value of its own, because Quadlet's ``kill`` and ``restart`` skip the grace period, and also end a
container that is still recovering its data. Every service of a stack gets it, because the translation does not know
whether an image has a health check.
"""

from __future__ import annotations

from ..apps.choices import Choice, Kind
from ..unitfile.container.section import HEAL
from .context import Context, Unit
from .model import EXTENSION
from .omissions import service_named

_SINCE = "0.7.0"
_KEY = f"{EXTENSION}.heal"
_OPTION = "--heal"
_EFFECT = "a container that has passed its health check is replaced when it becomes unhealthy"


def translate(context: Context, is_stack: bool) -> None:
    """Add ``HealthOnFailure=`` to the services that heal, and store the choices of ``--heal``."""
    chosen = {_apply(context, choice) for choice in context.source.choices if choice.kind == Kind.HEALING}
    for unit in context.units.values():
        wish = unit.service.extension.heal
        obstacle = _obstacle(unit)
        if unit.name in chosen:
            continue
        if wish and obstacle:
            unit.text.refuse(_KEY, obstacle)
        elif wish and context.requires(_SINCE, unit, _KEY):
            _heal(unit, _KEY, _EFFECT)
        elif is_stack and not obstacle and context.source.is_since(_SINCE):
            unit.text.add("", "HealthOnFailure", HEAL)  # Its image may have a check, even if the file has none.
            unit.text.note("", f"as in Swarm, {_EFFECT}; to prevent that, add '{EXTENSION}: {{heal: false}}'")


def _apply(context: Context, choice: Choice) -> str:
    """Apply one ``--heal``, and return the name of its service, or an empty string if it does not apply."""
    name = service_named(context, choice.subject)
    unit = context.units.get(name)
    obstacle = _obstacle(unit) if unit else f"there is no such service; there are {', '.join(sorted(context.units))}"
    if unit is not None and not obstacle:
        if context.requires(_SINCE, unit, _OPTION):
            unit.record(choice)
            _heal(unit, "", f"{_EFFECT}, until you deploy with '--no-heal {choice.subject}'")
        return name
    if context.source.deployed is not None and choice in context.source.deployed.choices:
        context.dropped_choices.append(choice.key)
        context.report.warn((_OPTION,), f"is forgotten for {choice.subject}: {obstacle}")
    else:
        context.report.refuse((_OPTION,), f"{choice.subject[:80]!r}: {obstacle}")
    return ""


def _obstacle(unit: Unit) -> str:
    """Return why a service cannot heal, or an empty string."""
    health = unit.service.healthcheck
    if unit.is_job:
        return f"only long-running services heal; to end a job that hangs, set {EXTENSION}.timeout"
    if health is not None and health.is_disabled:
        return "healing needs a health check, and this service's is disabled"
    return f"the file sets {_KEY} to false" if unit.service.extension.heal is False else ""


def _heal(unit: Unit, origin: str, note: str) -> None:
    """Make a service heal because somebody has asked for it."""
    unit.text.add(origin, "HealthOnFailure", HEAL)
    unit.text.note(origin, note)
    if unit.service.healthcheck is None:
        unit.text.warn(origin, "it has no healthcheck, so it heals only if its image has one")
