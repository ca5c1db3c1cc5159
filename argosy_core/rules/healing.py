"""The pure rule for when ``HealthOnFailure=heal`` replaces a container that has become unhealthy."""

from __future__ import annotations

from collections.abc import Sequence

from .records import Run
from .service_types import UNHEALTHY

#: The seconds for which a container stays unhealthy before a second replacement. Each further one doubles them.
_FIRST_DELAY_S = 15.0
#: The seconds after which a replacement no longer delays the next.
_FORGOTTEN_S = 3600.0


def delay(runs: Sequence[Run], now: float) -> float:
    """Return the seconds to wait before an unhealthy container is stopped, given the few ``runs`` that are remembered.

    The back-off precedes the stop instead of following it, because a container that fails its check may still serve.
    """
    healed = sum(run.result == UNHEALTHY and now - run.ended < _FORGOTTEN_S for run in runs)
    return _FIRST_DELAY_S * 2.0 ** (healed - 1) if healed else 0.0
