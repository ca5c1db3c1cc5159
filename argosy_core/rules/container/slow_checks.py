"""Tells a health check that is only too slow from a program that hangs, and says what follows from each.  Pure.

Compose sends visitors to an unhealthy container, so nobody has had a reason to tune a short timeout. See
docs/decisions/failover.md#the-last-instance-keeps-its-traffic.
"""

from __future__ import annotations

import re
from enum import Enum, auto

from msgspec.structs import replace

from ..records import EndpointRecord, StateRecord
from ..unitfile import syntax
from ..unitfile.spec import UnitSpec

#: The seconds that a check gets at its second try, after a shorter timeout. This is Docker's default timeout.
PATIENCE_S = 30.0
#: How Docker begins the output of a check that it has ended.
_TIMED_OUT = re.compile(r"Health check exceeded timeout \(((?:\d+(?:\.\d+)?(?:h|ms|m|s))+)\)")


class Slowness(Enum):
    """This says what is known about a container that the engine calls unhealthy because its checks time out."""

    #: Its checks do not time out, or they fail when they get more time.
    NONE = auto()
    #: The first check with more time has not ended yet.
    UNKNOWN = auto()
    #: Its check passes when it gets more time.
    PASSES = auto()
    #: Its check does not end even then. Either the program hangs, or only the check does.
    HANGS = auto()


def exceeded_timeout(output: str) -> float | None:
    """Return the seconds after which the engine has ended a check, or None if the check has ended by itself."""
    found = _TIMED_OUT.match(output)
    return syntax.duration(found[1]) if found else None


def patience(spec: UnitSpec) -> float:
    """Return the seconds for the second try of a unit's check. A file that acts on failed checks allows none."""
    container = spec.container
    is_of_site = bool(spec.routes or spec.application)
    return PATIENCE_S if container is not None and is_of_site and container.health_on_failure == "none" else 0.0


def timeout_key(spec: UnitSpec) -> str:
    """Return the key that sets the timeout of a unit's check."""
    return "healthcheck.timeout" if spec.is_compose_service else "HealthTimeout="


def with_remedy(spec: UnitSpec, output: str) -> str:
    """Return the output of a check that has timed out, together with the key that allows more time."""
    return f"{output}; if the check needs more time, raise {timeout_key(spec)}"


def last_resort(endpoint: EndpointRecord, slowness: Slowness) -> EndpointRecord | None:
    """Return the endpoint of a run that has served, and whose checks time out. Routes prefer any healthy instance."""
    if slowness is not Slowness.HANGS:
        return replace(endpoint, is_slow=True)
    return replace(endpoint, fallback_for=tuple(endpoint.routes)) if endpoint.routes else None


def is_slow(state: StateRecord) -> bool:
    """Return whether a run counts as healthy only because its check has got more time."""
    return state.health == "passing" and state.endpoint is not None and bool(state.endpoint.is_slow)
