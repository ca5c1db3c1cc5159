"""Keeps an earlier Compose release from reopening the ports that a deployment would not open today.  Pure."""

from __future__ import annotations

from collections.abc import Iterator

from ...unitfile.container.section import Publish
from ...unitfile.ingress import routes
from ..choices import Kind
from . import database_ports
from .files import ServiceFile, is_public, spelled
from .transfer import Occasion, Transfer


def close_internal(transfer: Transfer) -> None:
    """Publish no further port of a service whose networks are all internal."""
    for file in _publishers(transfer):
        networks = file.spec.container.private_networks if file.spec.container is not None else []
        if networks and all(network.is_internal for network in networks):
            transfer.close(file, [port for port in file.published if not _is_open(transfer, port)])


def bind_databases(transfer: Transfer) -> None:
    """Bind the databases' ports that are not open now to the loopback address, and keep the decisions on the others."""
    decisions = {one for file in transfer.present.values() for one in file.choices if one.kind == Kind.DATABASE_PORT}
    for file in _publishers(transfer):
        service = database_ports.service_of(file.spec)
        owner = transfer.target.get(service, file)
        for port in database_ports.exposed(file.published):
            if (file.service, port) in transfer.closed:
                continue
            kept_open = database_ports.kept_open(service, port.port)
            if not _is_open(transfer, port):
                owner.forget([kept_open])
                file.bind(port, database_ports.LOOPBACK)
                transfer.notes.append(
                    f"note: {transfer.name_of(owner)}: the port {spelled(port)} "
                    f"is published only on {database_ports.LOOPBACK}"
                )
            elif kept_open in decisions and kept_open.line not in owner.text:
                owner.insert([kept_open.line])


def _publishers(transfer: Transfer) -> Iterator[ServiceFile]:
    """Yield the files that publish the ports of Compose services. Without a present release, nothing is closed now."""
    if transfer.present and transfer.occasion is not Occasion.DEPLOYMENT:
        for file in transfer.target.values():
            if file.publisher is file and any(one.spec.is_compose_service for one in (file, *file.members)):
                yield file


def _is_open(transfer: Transfer, port: Publish) -> bool:
    """Return whether other machines reach a port now, directly or through a TCP route that admits everybody."""
    for file in transfer.present.values():
        published = {(one.host, one.port, one.protocol) for one in file.published if is_public(one)}
        forwarded = {
            (str(routes.tcp_port(one.name)), one.port, "tcp") for one in file.entrances() if not one.protections
        }
        if (port.host, port.port, port.protocol) in published | forwarded:
            return True
    return False
