"""Gives a release the present omissions.  As in a translation, an omitted service is a template without instances."""

from __future__ import annotations

from ...unitfile.spec import SERVICE_RELATIONS
from ..choices import Choice, Kind
from .files import ServiceFile, is_public
from .transfer import Occasion, Transfer


def carry(transfer: Transfer) -> None:
    """Leave out the services that are left out now.  A restore also runs those that run now."""
    wanted = transfer.chosen_of(Kind.OMISSION)
    had = {choice: file for file in transfer.target.values() for choice in file.choices if choice.kind == Kind.OMISSION}
    for choice in wanted:
        if choice not in had:
            _omit(transfer, choice)
    if transfer.occasion is Occasion.ROLLBACK:  # An omission that waits for its service keeps waiting.
        for choice in transfer.suspended:
            if choice.kind == Kind.OMISSION and choice not in had:
                _omit(transfer, choice)
        for choice in _protective(transfer):
            if choice not in had and choice not in transfer.suspended:
                transfer.notes.append(f"warning: the ports of {choice.subject} could bypass a protected route")
                _omit(transfer, choice)
    if transfer.occasion is Occasion.RESTORE:
        for choice, file in had.items():
            if choice not in wanted and transfer.stem(choice.subject) in transfer.present:
                _include(transfer, choice, file)


def _protective(transfer: Transfer) -> list[Choice]:
    """Return the present omissions of services that would publish a port, if a route is protected.

    Such a service is usually the project's own reverse proxy, which would serve the protected site to everybody.
    """
    files = transfer.present.values()
    if not any(entrance.protections for file in files for entrance in file.entrances()):
        return []
    omissions = sorted(choice for file in files for choice in file.choices if choice.kind == Kind.OMISSION)
    return [
        choice
        for choice in omissions
        if any(
            is_public(port) for file in transfer.counterparts(transfer.stem(choice.subject)) for port in file.published
        )
    ]


def _omit(transfer: Transfer, choice: Choice) -> None:
    service = transfer.stem(choice.subject)
    file = transfer.target.get(service)
    if file is None or file.publisher is not file or file.unit in transfer.scheduled:
        why = "the release has no such service" if file is None else "it has a schedule, or shares its network"
        transfer.notes.append(f"warning: '--omit {choice.subject}' is left out, because {why}")
        transfer.suspend(choice, _keep_closed(transfer, choice))
        return
    if "@" not in file.unit:
        _rename(transfer, file, file.unit.removesuffix(".service") + "@.service")
    transfer.replicas[file.unit] = 0
    file.edit("Global", lambda _: [])
    if transfer.may_record:
        file.insert([choice.line])
    transfer.notes.append(f"note: {choice.subject} stays omitted")


def _keep_closed(transfer: Transfer, choice: Choice) -> set[int]:
    """Publish none of the ports that an omission has closed, and return them."""
    service = transfer.stem(choice.subject)
    ports = set(transfer.suspended.get(choice, ()))
    if service in transfer.present:
        ports.update(port.port for port in transfer.present[service].published)
    for port in sorted(ports):
        transfer.keep_closed([file for file in transfer.counterparts(service) if port in file.ports], port)
    return ports


def _include(transfer: Transfer, choice: Choice, file: ServiceFile) -> None:
    file.forget([choice])
    if (
        file.service != transfer.stem(choice.subject) or transfer.replicas.get(file.unit) != 0
    ):  # The choice had no effect.
        return
    now = transfer.present[file.service]
    if "@" in now.unit or "%i" in file.text:
        transfer.replicas[file.unit] = transfer.present_replicas.get(now.unit, 1)
    else:
        del transfer.replicas[file.unit]
        _rename(transfer, file, now.unit)
        file.edit("Spread", lambda _: [])
        file.append("X-Fleet", ["Global=yes"] if now.spec.is_global else [])
    transfer.notes.append(f"note: {choice.subject} keeps running, although the backup has it omitted")


def _rename(transfer: Transfer, file: ServiceFile, unit: str) -> None:
    """Give a file another name, also in the services that depend on it."""
    former = file.unit
    file.unit = unit
    for other in transfer.target.values():
        for key in SERVICE_RELATIONS if former in other.text else ():
            other.edit(key, lambda value: [" ".join(unit if word == former else word for word in value.split(" "))])
