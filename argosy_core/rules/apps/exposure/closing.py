"""Keeps the ports of ``--close-port`` closed in a release that was written without that choice.  Pure."""

from __future__ import annotations

from ...unitfile.ingress import routes
from ..choices import Choice
from . import closed_ports
from .closed_ports import ClosedPort
from .files import Entrance, ServiceFile
from .transfer import Occasion, Transfer


def carry(transfer: Transfer) -> None:
    """Close the ports that are closed now.  A restore also publishes those that have been opened since."""
    wanted = set(transfer.chosen)
    if transfer.occasion is Occasion.ROLLBACK:  # A closed port is a protection.
        wanted = {choice for file in transfer.present.values() for choice in file.choices}
    had = {choice: file for file in transfer.target.values() for choice in file.choices}
    for choice in sorted(wanted, reverse=True):  # Each line is inserted before the previous one.
        if closed := closed_ports.of_choice(choice):
            _close(transfer, closed)
            if choice not in had:
                _record(transfer, choice, closed)
    if transfer.occasion is Occasion.RESTORE and transfer.present:
        for choice, file in had.items():
            if choice not in wanted and (closed := closed_ports.of_choice(choice)):
                _open(transfer, choice, closed, file)


def _files_of(transfer: Transfer, closed: ClosedPort) -> list[ServiceFile]:
    """Return the service's file.  If it may have another name, return all that do not publish the port now."""
    if file := transfer.target.get(transfer.stem(closed.service)):
        return [file]
    public = {service for service, file in transfer.present.items() if file.public_among(closed)}
    return [file for service, file in transfer.target.items() if service not in public]


def _close(transfer: Transfer, closed: ClosedPort) -> None:
    for file in _files_of(transfer, closed):
        if transfer.occasion is not Occasion.DEPLOYMENT:
            _drop_tcp_routes(transfer, closed, file)
        transfer.close(file, file.public_among(closed))
        transfer.warn_of_host_network(file, transfer.present.get(file.service))


def _drop_tcp_routes(transfer: Transfer, closed: ClosedPort, file: ServiceFile) -> None:
    """An earlier TCP route would open the port on every ingress, so it returns only if it still exists."""

    def forwarding(service: ServiceFile) -> list[Entrance]:
        return [one for one in service.entrances() if routes.tcp_port(one.name) and closed.covers(one.port)]

    if not (earlier := forwarding(file)):
        return
    present = {entrance.name for other in transfer.present.values() for entrance in forwarding(other)}
    dropped = [entrance for entrance in earlier if entrance.name not in present]
    file.set_entrances([entrance for entrance in file.entrances() if entrance not in dropped])
    for entrance in dropped:
        transfer.notes.append(f"note: the route {entrance.name} is left out, because port {entrance.port} stays closed")


def _record(transfer: Transfer, choice: Choice, closed: ClosedPort) -> None:
    if transfer.may_record and transfer.target:
        file = transfer.target.get(transfer.stem(closed.service)) or transfer.keeper_of(choice)
        file.insert([choice.line])


def _open(transfer: Transfer, choice: Choice, closed: ClosedPort, file: ServiceFile) -> None:
    file.forget([choice])
    if now := transfer.present.get(file.service):
        file.publish([port for port in now.published if closed.covers(port.port, port.protocol)])
