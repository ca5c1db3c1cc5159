"""``--omit SERVICE``: a service of the Compose file keeps its unit file, but gets no instance."""

from __future__ import annotations

from ..apps.choices import Choice, Kind
from .context import Context


def scale_to_zero(context: Context) -> None:
    """Change the model, before its services become units."""
    for choice in _omissions(context):
        if name := service_named(context, choice.subject):
            deploy = context.model.services[name].deploy
            deploy.mode = "replicated"
            deploy.replicas = 0
        elif context.source.deployed is not None and choice in context.source.deployed.choices:
            context.dropped_choices.append(choice.key)
            context.report.warn(("--omit",), f"{choice.subject} is not deployed anyway, so its omission is forgotten")
        else:
            known = ", ".join(sorted(context.model.services))
            context.report.refuse(("--omit",), f"there is no service {choice.subject[:80]!r}; there are {known}")


def record(context: Context) -> None:
    """Store each omission in the unit file of its service."""
    for choice in _omissions(context):
        if unit := context.units.get(service_named(context, choice.subject)):
            unit.record(choice)
            unit.text.note("", f"it is left out, until you deploy with '--no-omit {choice.subject}'")


def service_named(context: Context, name: str) -> str:
    """The service that an option means, by its own name or that of its unit; empty if there is none."""
    services = context.model.services
    return name if name in services else next((other for other in services if context.stems[other] == name), "")


def _omissions(context: Context) -> list[Choice]:
    return [choice for choice in context.source.choices if choice.kind == Kind.OMISSION]
