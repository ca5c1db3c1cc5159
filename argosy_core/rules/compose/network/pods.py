"""``network_mode: service:NAME``: the services that share a network become the containers of a pod."""

from __future__ import annotations

from ..context import Context, Unit

_ORIGIN = "network_mode"
_PREFIX = "service:"


def form(context: Context) -> set[str]:
    """Put the services that share a network into pods; returns those that have the network of another."""
    guests = set()
    for unit in context.units.values():
        owner = owner_of(context, unit)
        if owner is unit:
            continue
        guests.add(unit.name)
        _join(context, owner, owner)
        _join(context, unit, owner)
        unit.text.note(_ORIGIN, f"it runs in a pod with {owner.name}: on one machine, with one address and /dev/shm")
    return guests


def owner_of(context: Context, unit: Unit) -> Unit:
    """The service whose network a service has: itself, unless it names one that is deployed."""
    owner = unit
    seen = set[str]()
    while owner.service.network_mode.startswith(_PREFIX):
        if owner.name in seen:
            return unit
        seen.add(owner.name)
        owner = context.units.get(owner.service.network_mode.removeprefix(_PREFIX), owner)
    return owner


def _join(context: Context, unit: Unit, owner: Unit) -> None:
    file = f"{owner.stem}.pod"
    if file not in context.companions:
        context.add_companion(file, "Pod", owner.text.place).specifiers = owner.text.specifiers
        for other in (other for other in context.units.values() if other.stem == f"{owner.stem}-pod"):
            other.text.refuse("", f"the pod of {owner.name} has this name; rename one of the services")
    if unit.is_global or unit.replicas not in (None, 1) or unit.service.deploy.update_config.order == "start-first":
        unit.text.refuse(
            "deploy",
            "services that share a network namespace can have only one instance each; connect them by service name "
            "instead",
        )
    unit.pod = context.companions[file]
    unit.replicas = None
    unit.text.add(_ORIGIN, "Pod", file)
