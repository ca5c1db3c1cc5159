"""Decides how often a starting container is checked, beside the checks of its engine.  Pure.

See docs/decisions/releases.md#a-starting-container-is-checked-every-second.
"""

from __future__ import annotations

from enum import StrEnum

from ..endpoints import Place, record_of
from ..ingress import routes, servers
from ..unitfile.spec import UnitSpec

#: The seconds between two health checks of a starting container with an HTTP route.
ROUTED_S = 1.0
#: The seconds after which such a container is left to the engine's checks, unless its start period is longer.
ROUTED_S_MAX = 600.0
#: The seconds between two looks at the ports of a starting container without a health check.
PORT_S = 0.2
#: The seconds after which it counts as ready although they are closed, unless its predecessor serves meanwhile.
PORT_S_MAX = 60.0


class Awaited(StrEnum):
    """What the current run of a container still waits for."""

    NOTHING = ""
    #: A port of its routes must accept connections.
    PORT = "port"
    #: A health check must pass.
    CHECK = "check"
    #: A check of Argosy has passed, and the engine has yet to agree.
    ENGINE = "engine"


def check_pause(spec: UnitSpec, age_s: float) -> float | None:
    """Return the seconds until the next extra health check of a container, or None if it gets no more of them.

    Without a route or a start interval it gets none, because a database's temporary server would pass an early check.
    """
    container = spec.container
    if container is None:
        return None
    if container.health_start_interval and age_s < container.health_start_period:
        return container.health_start_interval
    is_routed = any(not routes.is_stream(route.name) for route in spec.routes)
    return ROUTED_S if is_routed and age_s < max(ROUTED_S_MAX, container.health_start_period) else None


def awaited_ports(spec: UnitSpec, place: Place) -> tuple[int, ...]:
    """Return the container's own ports, one of which must accept connections before it is ready.

    There are none if a health check decides, or if the container shares the ports of its machine.
    """
    if spec.container is None or spec.is_checked or spec.type == "oneshot" or "host" in spec.container.networks:
        return ()
    endpoint = record_of(spec, place._replace(container_address="container"))  # Any address selects the inner ports.
    forwarded = (route for route in spec.routes if not routes.is_stream(route.name) and not route.options.redirect)
    targets = (servers.target(endpoint, route.port) for route in forwarded if endpoint is not None)
    return tuple(sorted({port for _, port in filter(None, targets)} - {routes.DISCARD_PORT}))


def port_patience(spec: UnitSpec, is_on_trial: bool) -> float:
    """Return the seconds for which a container is not ready while its ports are closed.

    An update that starts first reaches its deadline sooner, and keeps the old instance. Any other has nothing to keep,
    and must not fail for a slow start.
    """
    deadline = spec.update.deadline
    return 2 * deadline if is_on_trial or spec.update.order == "start-first" else min(PORT_S_MAX, deadline / 2)
