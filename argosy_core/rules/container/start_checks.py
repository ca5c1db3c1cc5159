"""Decides when a starting container is ready, and how often it is checked beside the checks of its engine.  Pure.

Docker runs the first health check a whole interval after the start, and visitors would wait for it. So the unit's
manager runs the check itself until the engine has a verdict. The engine's ``StartInterval`` would need Docker 25, and a
start period in which failures do not count.

Without a working predecessor, one open port is enough, because a route that leads nowhere must not take down the
service's other routes.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from enum import StrEnum
from pathlib import PurePosixPath
from typing import NamedTuple

from msgspec.structs import replace

from ..endpoints import Place, record_of
from ..ingress import servers
from ..records import EndpointRecord, StateRecord
from ..records.units import Served
from ..unitfile.ingress import routes
from ..unitfile.spec import UnitSpec
from ..volumes import databases

#: The seconds between two health checks of a starting container that visitors need.
ROUTED_S = 1.0
#: The seconds after which such a container is left to the engine's checks, unless its start period is longer.
ROUTED_S_MAX = 600.0
#: The seconds between two looks at the ports that a starting container has yet to open: at first, and at most.
PORT_S = 0.2
_CLOSED_PORT_S = 5.0
#: The seconds after which it is given visitors although they are closed, if no predecessor has served those.
PORT_S_MAX = 60.0
#: The seconds in which a program that has begun to listen may still be starting: behind its open port while it is busy,
#: or before it opens a further one while it is idle.
LISTENING_S = 10.0
#: The first of those times for a program that is known to load its data behind its port.
_LOADING_S_MAX = 40.0
_LOADS_BEHIND_PORT = re.compile(r"(^|/)(redis|redis-stack(-server)?|valkey|keydb|dragonfly)([:@]|$)")
#: Linux chooses ports from here on for programs that ask for any, so a successor will have others.
_FIRST_RANDOM_PORT = 32768
#: The most open ports in a unit's state, beside the expected ones.
_PORTS_MAX = 16
#: The start of the detail that a machine reports in place of a check's output.
NOT_LISTENING = "nothing listens at port"
#: What is added to it for a service that declares no port, and has opened none for a long time.
WITHOUT_PORT = "; if it needs no port any more, first deploy its dependents with x-argosy.serves_without"


class Awaited(StrEnum):
    """What the current run of a container still waits for."""

    NOTHING = ""
    #: A port of its routes must accept connections.
    PORT = "port"
    #: A health check must pass.
    CHECK = "check"
    #: A check of Argosy has passed, and the engine has yet to agree.
    ENGINE = "engine"


class Expected(NamedTuple):
    """The container's own ports at which a run is expected."""

    #: Those of its HTTP routes.
    routed: tuple[int, ...] = ()
    #: Those that take the place of a port at which visitors reached its predecessor. It is not ready without them.
    required: tuple[int, ...] = ()
    #: All ports of a predecessor that other services have reached. Argosy does not know which of them those use.
    former: tuple[int, ...] = ()
    #: Any one of the required ports is enough.
    needs_one: bool = False
    #: Those of its TCP routes.
    streams: tuple[int, ...] = ()
    #: It may do without any port, as a version that a rollback returns to.
    is_optional: bool = False

    @property
    def must_listen(self) -> bool:
        """Whether a run without any open port is never ready, because somebody has needed one of its predecessor."""
        return bool(self.required or self.former) and not self.is_optional

    @property
    def all(self) -> set[int]:
        """The ports that are known to matter."""
        return {*self.routed, *self.required, *self.streams}

    @property
    def awaited(self) -> tuple[int, ...]:
        """The ports for which its start waits."""
        return self.required or self.routed or self.former

    def is_met(self, open_ports: Collection[int]) -> bool:
        """Return whether a run is ready. A route that has never led anywhere must not take the others down."""
        if self.required:
            return (any if self.needs_one else all)(port in open_ports for port in self.required)
        if self.former:
            return all(port in open_ports for port in self.former)
        return any(port in open_ports for port in self.routed)

    def missing(self, open_ports: Collection[int], accepting: Collection[int]) -> list[int]:
        """Return the closed ports without which a run that has finished starting is not ready.

        Without a declared port, a file may change its ports, as long as other services can reach one of them.
        """
        if not self.required:
            return [] if open_ports else list(self.former)
        if self.is_met(open_ports) or self.has_only_dropped(open_ports, accepting):
            return []
        return [port for port in self.required if port not in open_ports]

    def has_moved(self, open_ports: Collection[int], accepting: Collection[int]) -> bool:
        """Return whether a run has opened a port that its predecessor lacked, or has one of those only on loopback.

        Any other port may be open long before the start is over, as that of a debugger or for metrics is.
        """
        is_on_loopback = any(port in accepting and port not in open_ports for port in self.former)
        return is_on_loopback or not set(open_ports).issubset(self.former)

    def has_only_dropped(self, open_ports: Collection[int], accepting: Collection[int]) -> bool:
        """Return whether a run has given up some ports, as for its metrics, and not moved one elsewhere.

        ``accepting`` has the ports at any address, including loopback.
        """
        lasting = {port for port in (*open_ports, *accepting) if port < _FIRST_RANDOM_PORT}
        is_on_loopback = any(port in accepting and port not in open_ports for port in self.required)
        return not set(self.required).isdisjoint(open_ports) and lasting.issubset(self.former) and not is_on_loopback


def has_own_ports(spec: UnitSpec) -> bool:
    """Return whether the ports of a unit are watched: it is a service of a site, and does not share its machine's."""
    container = spec.container
    if container is None or spec.type == "oneshot" or "host" in container.networks:
        return False
    return bool(spec.routes or spec.application)


def may_migrate(spec: UnitSpec) -> bool:
    """Return whether the start of a unit may change data that is worth protecting, which that of a clone is not."""
    container = spec.container
    return container is not None and bool(spec.application) and not container.is_sealed


def expected_ports(spec: UnitSpec, place: Place, served: Served | None) -> Expected:
    """Return the ports of a run, given what visitors got from its predecessor.

    Behind another service, a release may change its port without telling Argosy. So the predecessor's port is required
    there only if the file still declares it, or if the service is a known database. A file that declares only other
    ports may be right or outdated, so then a port of either kind will do.
    """
    container = spec.container
    if container is None or not has_own_ports(spec):
        return Expected()
    endpoint = record_of(spec, place._replace(container_address="container"))
    assert endpoint is not None
    by_route = _ports_of_routes(endpoint)
    forwarded = [route.name for route in spec.routes if route.name in by_route and not route.options.redirect]
    routed = {by_route[name] for name in forwarded if not routes.is_stream(name)}
    streams = tuple(sorted({by_route[name] for name in forwarded if routes.is_stream(name)}))
    if served is None or served.is_optional:
        return Expected(tuple(sorted(routed)), former=served.ports if served else (), streams=streams, is_optional=True)
    declared = {port.port for port in container.publish}
    declared.update(int(number) for text in container.expose if (number := text.partition("/")[0]).isdigit())
    has_only_other_ports = bool(container.expose and declared) and declared.isdisjoint(served.ports)
    if databases.written(spec) and not has_only_other_ports:
        declared.update(place.exposed)
    required = {by_route[name] for name in forwarded if name in served.routes} | declared.intersection(served.ports)
    if served.ports and container.expose and declared and not required:
        return Expected(tuple(sorted(routed)), tuple(sorted(declared.union(served.ports))), needs_one=True)
    return Expected(tuple(sorted(routed)), tuple(sorted(required)), served.ports, streams=streams)


def socket_folders(spec: UnitSpec) -> list[str]:
    """Return the mount points in which a Unix socket can take the place of a port, since a proxy may share them.

    No route leads to a socket, and a database opens its own before it is ready.
    """
    container = spec.container
    if container is None or spec.routes or databases.written(spec):
        return []
    targets = (mount["Target"] for mount in container.volumes + container.mounts if mount.get("Type") != "tmpfs")
    return [*(bind.split(":")[1] for bind in container.binds), *targets]


def has_socket_in(folders: Collection[str], paths: Iterable[str]) -> bool:
    """Return whether the path of a socket is in one of some folders."""
    return any(PurePosixPath(path).is_relative_to(folder) for path in paths for folder in folders)


def names_ports(spec: UnitSpec) -> bool:
    """Return whether the file of a unit shows that it listens: it has a route or a port, or is a known database."""
    container = spec.container
    return container is None or bool(spec.routes or container.expose or container.publish or databases.written(spec))


def served_by(state: StateRecord) -> Served | None:
    """Return what visitors and other services get from a run, or None if it gets no requests."""
    endpoint = state.endpoint
    if endpoint is None or not state.gets_requests:
        return None
    ports = state.open_ports
    by_route = _ports_of_routes(endpoint)
    reached = (name for name, port in by_route.items() if endpoint.offers(name) and (ports is None or port in ports))
    return Served(tuple(sorted(reached)), ports or ())


def closed_routes(state: StateRecord) -> frozenset[str] | None:
    """Return the routes of a run whose ports are closed, or None if it has no routes or its ports cannot be seen."""
    if state.endpoint is None or not state.endpoint.routes or state.open_ports is None:
        return None
    return frozenset(name for name, port in _ports_of_routes(state.endpoint).items() if port not in state.open_ports)


def routes_at(endpoint: EndpointRecord, ports: Collection[int]) -> tuple[str, ...]:
    """Return the routes of an endpoint that lead to one of its container's own ports."""
    return tuple(name for name, port in _ports_of_routes(endpoint).items() if port in ports)


def _ports_of_routes(endpoint: EndpointRecord) -> dict[str, int]:
    inside = replace(endpoint, container_address="container")  # Any address selects the inner ports.
    targets = {name: servers.target(inside, port) for name, port in endpoint.routes.items()}
    return {name: found[1] for name, found in targets.items() if found and found[1] != routes.DISCARD_PORT}


def still_open(before: Collection[int], listed: Collection[int] | None, expected: Expected) -> set[int]:
    """Return the ports that count as open after a look, which has ``listed`` them if it could.

    A port that has closed is forgotten, as when a setup page has ended. The last one that serves is not, because its
    program has then broken down, and its successor must open it again.
    """
    if listed and (not expected.routed or not set(expected.routed).isdisjoint(listed)):
        return set(listed)
    return {*before, *(listed or ())}


def noteworthy(open_ports: Collection[int], expected: Expected) -> tuple[int, ...]:
    """Return the open ports that a unit's state lists."""
    lasting = sorted(port for port in open_ports if port < _FIRST_RANDOM_PORT)[:_PORTS_MAX]
    return tuple(sorted({*lasting, *expected.all.intersection(open_ports)}))


def port_pause(expected: Expected, served: Served | None, open_ports: set[int], age_s: float) -> float:
    """Return the seconds until the next look at a container's ports. Where nobody waits, it keeps growing."""
    is_awaited = served is not None and not (open_ports and open_ports.issuperset(served.ports))
    if not (is_awaited or expected.all - open_ports):
        return max(2 * PORT_S, age_s / 2)
    if age_s < PORT_S_MAX:
        return PORT_S
    return ROUTED_S if age_s < ROUTED_S_MAX or expected.required else _CLOSED_PORT_S


def settling_limit(spec: UnitSpec, has_check: bool) -> float:
    """Return the seconds for which the first open port of a replacement does not count while its program is busy.

    gunicorn listens before its workers have booted. Redis does so before it has its data, and passes its usual check.
    """
    if spec.container is not None and _LOADS_BEHIND_PORT.search(spec.container.image):
        return _LOADING_S_MAX
    return 0.0 if has_check else LISTENING_S


def port_patience(spec: UnitSpec) -> float:
    """Return the seconds for which a container with closed ports gets no visitors, if it replaces no working run.

    It must not fail for a slow start. A surge instance reaches the deadline of its rollout first.
    """
    deadline = spec.update.deadline
    return 2 * deadline if spec.update.order == "start-first" else min(PORT_S_MAX, deadline / 2)


def about_closed(ports: Iterable[int], others: Collection[int] = ()) -> str:
    """Describe closed ports. ``others`` are those on which the program listens instead, perhaps only on loopback."""
    listed = " or ".join(map(str, ports))
    if instead := [str(port) for port in others if port not in ports]:
        return f"{NOT_LISTENING} {listed}, but at {', '.join(instead[:5])}; correct 'expose' or the route's port="
    return f"{NOT_LISTENING} {listed}, or only on the loopback address"


def check_pause(spec: UnitSpec, age_s: float, is_needed: bool = False) -> float | None:
    """Return the seconds until the next extra health check of a container, or None if it gets no more of them.

    ``is_needed`` tells that visitors wait for it, although it may have no route of its own.
    """
    container = spec.container
    if container is None:
        return None
    if container.health_start_interval and age_s < container.health_start_period:
        return container.health_start_interval
    is_awaited = is_needed or _has_http_route(spec)
    return ROUTED_S if is_awaited and age_s < max(ROUTED_S_MAX, container.health_start_period) else None


def may_check_before_port(spec: UnitSpec) -> bool:
    """Return whether an extra check counts before any port is open. A database's temporary server would pass it."""
    return _has_http_route(spec) or (spec.container is not None and bool(spec.container.health_start_interval))


def _has_http_route(spec: UnitSpec) -> bool:
    return any(not routes.is_stream(route.name) for route in spec.routes)
