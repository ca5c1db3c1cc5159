"""Recognizes the services of Compose files, which are never stopped for starting slowly.

Their unit files have no mark, and adding one would restart them. They are recognized by what every version of the
translation has written instead; see docs/decisions/failover.md#slow-is-not-dead.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from ..syntax import Setting
from .section import ContainerSpec

#: The least seconds that a start is expected to take, which is systemd's default for ``TimeoutStartSec=``.
_START_S = 90
#: The same for a container whose health check is known only to its image.
_START_WITH_IMAGE_CHECK_S = 600
#: The highest value of ``HealthRetries=``. The translation reduces a higher one to it.
RETRIES_MAX = 1000


def expected_seconds(start_period: float, attempt_s: float, retries: int, has_command: bool) -> int:
    """Return the seconds after which the engine has found a new container either healthy or unhealthy.

    ``attempt_s`` is the sum of the check's interval and timeout. Stored unit files contain the result, so the formula
    must never change.
    """
    needed_s = start_period + attempt_s * (retries + 1)
    return math.ceil(max(needed_s, _START_S if has_command else _START_WITH_IMAGE_CHECK_S))


def is_translated(container: ContainerSpec, settings: Sequence[Setting]) -> bool:
    """Return whether these settings of an application's service come from Compose, with no person's start timeout."""
    written = {setting.key: setting.value for setting in settings}
    is_list = written.get("HealthCmd", "none").startswith(('["CMD', "none"))
    if "PidsLimit" not in written or not is_list or any(key.startswith("ExecStart") for key in written):
        return False
    timeouts = [setting.value for setting in settings if setting.key in ("TimeoutStartSec", "TimeoutSec")]
    if not container.notify_healthy:
        return not timeouts
    if container.health_retries == RETRIES_MAX:  # The timeout may come from a higher number, which is not stored.
        return len(timeouts) == 1
    attempt_s = container.health_interval + container.health_timeout
    has_command = "HealthCmd" in written
    seconds = expected_seconds(container.health_start_period, attempt_s, container.health_retries, has_command)
    return timeouts == [f"{seconds}s"]
