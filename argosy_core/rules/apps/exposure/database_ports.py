"""An administrator's decision on a database's port that a live application has open to the network.  Pure.

A new publication of such a port is bound to the loopback address. One that is already open may have clients on other
machines, so it stays open until somebody decides.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from ...container.database_ports import exposed_database
from ...unitfile.container.section import Publish
from ...unitfile.spec import UnitSpec
from .. import choices
from ..choices import Choice, Kind

LOOPBACK = "127.0.0.1"


def kept_open(service: str, port: int) -> Choice:
    """Return the choice that keeps a port of a service's container open on all addresses."""
    return Choice(Kind.DATABASE_PORT, f"{service}={port}", service, "open")


def restricted(service: str, port: int) -> Choice:
    """Return the choice that binds the port to the loopback address. It is the default, so no release stores it."""
    return Choice(Kind.DATABASE_PORT, f"{service}={port}", service, "loopback")


def service_of(spec: UnitSpec) -> str:
    """Return the service that has the ports of a unit. A pod is named after that service."""
    name = spec.name.prefix.removeprefix(f"{spec.application}-")
    return name.removesuffix("-pod") if spec.container is not None and spec.container.is_pod else name


def exposed(published: Collection[Publish]) -> list[Publish]:
    """Return the databases' ports among those of a container that are published on all addresses.

    A database's own range begins at its port or just before. Another range, such as a game server's, only passes it.
    """
    numbers = {(port.port, port.protocol) for port in published}
    return [
        port
        for port in published
        if exposed_database(port.address, port.port, port.protocol)
        and not {(port.port - 2, port.protocol), (port.port - 1, port.protocol)} <= numbers
    ]


def undecided(spec: UnitSpec, texts: Iterable[str]) -> list[Publish]:
    """Return the databases' ports that a unit publishes on all addresses, although nobody has asked for that.

    ``texts`` includes the unit file of its service, which stores the decisions.
    """
    published = spec.container.publish if spec.container is not None else []
    found = exposed(published)
    stored = choices.read(texts) if found else []
    return [port for port in found if kept_open(service_of(spec), port.port) not in stored]
