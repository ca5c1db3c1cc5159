"""The pure rules for whether and when a service restarts automatically after a run, as in systemd.service(5)."""

from __future__ import annotations

import math

from .service_types import UNHEALTHY, Exit
from .unitfile.spec import UnitSpec


def should_restart(spec: UnitSpec, result: str, last_exit: Exit | None) -> bool:
    """Return whether a run that has ended with ``result`` is followed by a restart.

    ``RestartPreventExitStatus=`` and ``RestartForceExitStatus=`` take precedence over ``Restart=``. A run that
    ``ExecCondition=`` has skipped is never repeated, and one that was ended to heal it always is.
    """
    if result == UNHEALTHY:
        return True
    if result == "exec-condition":
        return False
    if last_exit is not None and last_exit.matches(spec.restart_prevent_exit_status):
        return False
    if last_exit is not None and last_exit.matches(spec.restart_force_exit_status):
        return True
    restarts_by_policy = {
        "always": True,
        "on-success": result == "success",
        "on-failure": result != "success",
        "on-abnormal": result not in ("success", "exit-code"),
        "on-abort": result in ("signal", "core-dump"),
        "on-watchdog": result == "watchdog",
        "no": False,
    }
    return restarts_by_policy[spec.restart]


def restart_delay(spec: UnitSpec, earlier_restarts: int) -> float:
    """Return the seconds to wait before an automatic restart.

    The delay is ``RestartSec=``. If ``RestartMaxDelaySec=`` and ``RestartSteps=`` are set, it grows exponentially, and
    reaches that maximum after that many restarts.
    """
    first_s = spec.restart_sec
    longest_s = spec.restart_max_delay_sec
    steps = spec.restart_steps
    if not steps or not math.isfinite(longest_s) or first_s <= 0 or longest_s <= first_s:
        return first_s
    if earlier_restarts >= steps:
        return longest_s
    return float(first_s * (longest_s / first_s) ** (earlier_restarts / steps))
