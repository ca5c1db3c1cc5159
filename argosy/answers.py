"""What the calls of a cluster return.  Fields have the names of the keys in the commands' ``--json``.

``last_seen_s`` is 0, unless the cluster has no leader.  It is then the age of the last known state.
"""

from __future__ import annotations

from msgspec import Struct


class Unit(Struct, frozen=True):
    """A unit on one machine; ``active`` and ``sub`` are systemd's states."""

    unit: str
    desired: str
    machine: str
    active: str
    sub: str
    health: str = ""
    restarts: int = 0
    ports: dict[str, int] = {}
    last_seen_s: float = 0.0


class Machine(Struct, frozen=True):
    """A machine; ``units`` is the number that are placed on it."""

    id: str
    name: str
    address: str
    state: str
    role: str
    version: str
    units: int
    metadata: dict[str, str]
    problems: list[str] = []
    last_seen_s: float | None = 0.0  # None if the machine is lost


class Key(Struct, frozen=True):
    """A key of the store."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class Release(Struct, frozen=True):
    """A release of an application; times are Unix times, and ``reason`` says why it failed."""

    release: int
    state: str
    who: str
    began: float
    ended: float | None
    reason: str
    changes: dict[str, str]


class _Aged(Struct, frozen=True, kw_only=True):
    last_seen_s: float = 0.0


class App(_Aged, frozen=True):
    """An application, of whose ``units`` a number are ``healthy``."""

    app: str
    release: int
    state: str
    healthy: int
    units: int
    detail: str


class Service(Struct, frozen=True):
    """A service by the name in its project, and its unit file; ``service`` is empty on a host before 0.12.0."""

    unit: str
    state: str
    healthy: int
    units: int
    detail: str
    service: str = ""


class AppStatus(App, frozen=True):
    """An application with its units, releases and services."""

    instances: list[Unit]
    releases: list[Release]
    services: list[Service] = []


class Deployment(Struct, frozen=True):
    """The result of a deployment or a rollback; ``changes`` is 0 if there was nothing to do."""

    app: str
    release: int
    state: str
    changes: int
    warnings: list[str] = []
    notes: list[str] = []
