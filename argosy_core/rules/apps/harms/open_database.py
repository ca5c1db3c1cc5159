"""Asks about a database's port that stays open to the network only because the live release has it open."""

from __future__ import annotations

from collections.abc import Iterator

from ...container.database_ports import BYPASS, exposed_database
from ...version import is_older
from ..exposure import database_ports
from ..replicas import instance_spec
from .comparison import Comparison
from .harm import Harm

KIND = "open-database"
#: Earlier versions cannot deploy an application that has stored an answer, so nobody is asked during an upgrade.
_SINCE = "0.12.0"


def find(compared: Comparison) -> Iterator[Harm]:
    """Yield a harm for each such port of a Compose file. Only an administrator can decide on it."""
    reading = compared.reading
    if not compared.is_administrator or reading is None or reading.kind == "units" or is_older(reading.version, _SINCE):
        return
    for unit, part in compared.new.parts.items():
        if part.units and "PublishPort" in part.content:
            spec = instance_spec(unit, part.content)
            ports = {port.port for port in database_ports.undecided(spec, compared.new.texts())}
            stem = database_ports.service_of(spec)
            yield from (_harm(compared.names().of_stem(stem), stem, port) for port in sorted(ports))


def _harm(service: str, stem: str, port: int) -> Harm:
    return Harm(
        kind=KIND,
        subject=f"{service}={port}",
        text=(
            f"{service}: {port} ({exposed_database('', port)}) is open to the network, and stays so because it may "
            f"have clients there. {BYPASS}"
        ),
        remedy=f"'--close-port {service}={port}' closes it, and the address 0.0.0.0 in the file declares it public",
        question=f"Publish it only on {database_ports.LOOPBACK}? Either answer is stored, and restarts {service}.",
        stops=False,
        on_yes=database_ports.restricted(stem, port),
        on_no=database_ports.kept_open(stem, port),
    )
