"""A live service whose profile is not named stays as it is, as under Compose, until ``--no-profile`` removes it.

Such a service is not translated. The project only lists its units as *kept*, and the cluster copies them from the live
release.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from ..apps import choices
from ..apps.differences import service_of
from .context import Context
lazy from ..apps.service_names import ServiceNames

_PLACE = ("profiles",)


def keep_services(context: Context) -> tuple[list[str], list[str]]:
    """Return the live unit files that stay as they are, and those that ``--no-profile`` removes.

    The stored choices of the former are left out of the translation.
    """
    source = context.source
    if source.inactive_profiles:
        inactive = ", ".join(source.inactive_profiles)
        context.report.note(_PLACE, f"not deployed unless you enable them with --profile: {inactive}")
    for profile in sorted(set(source.ended_profiles).difference(source.inactive_profiles)):
        known = ", ".join(source.inactive_profiles) or "none"
        context.report.refuse(("--no-profile",), f"{profile[:80]!r} is not among the profiles that are off: {known}")
    live = source.deployed.texts if source.deployed is not None else {}
    enabled = {context.stems[name] for name in context.model.services}
    others = {unit for unit in live if service_of(context.application, unit) not in enabled}
    names = ServiceNames(context.application, live)
    kept = []
    ended = []
    for service, profiles in sorted(_inactive_services(context, others).items()):
        units = _units_of(context.application, service, others) if service not in enabled else []
        if units and set(profiles).isdisjoint(source.ended_profiles):
            kept += units
            options = f"'--profile {profiles[0]}' updates it, and '--no-profile {profiles[0]}' removes it"
            context.report.note(("services", names.of_stem(service)), f"it stays as it is; {options}")
        else:
            ended += units
    _leave_out_choices(context, live, kept)
    return kept, ended


def _inactive_services(context: Context, live: Collection[str]) -> dict[str, list[str]]:
    """Return the profiles of each service that is not enabled, by the name of its unit."""
    source = context.source
    if source.inactive_services is None:  # Compose cannot tell, so any live service may be one of them.
        services = (service_of(context.application, unit) for unit in live if unit.endswith(".service"))
        return {service.removesuffix("-pod"): list(source.inactive_profiles) for service in services}
    return {context.stems[name]: list(profiles) for name, profiles in source.inactive_services.items()}


def _units_of(application: str, service: str, live: Collection[str]) -> list[str]:
    """Return the live unit files of a service, with its schedule and the network that it shares."""
    endings = (".service", "@.service", ".timer", "-pod.service")
    return [unit for ending in endings if (unit := f"{application}-{service}{ending}") in live]


def _leave_out_choices(context: Context, live: Mapping[str, str], kept: Collection[str]) -> None:
    """Translate the project without the choices that only the kept units record."""
    source = context.source
    theirs = set(choices.read(live[unit] for unit in kept))
    theirs.difference_update(choices.read(text for unit, text in live.items() if unit not in kept))
    if removed := [choice for choice in sorted(theirs) if choice.key in source.removed_choices]:
        problem = f"{choices.listed(removed)} belongs to a service whose profile is off; to change that, add --profile"
        context.report.refuse(_PLACE, problem)
    context.source = replace(source, choices=[choice for choice in source.choices if choice not in theirs])
