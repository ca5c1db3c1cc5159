"""Runs a container's health check outside the engine's schedule, and looks at its ports.  Everything here blocks."""

from __future__ import annotations

import signal
import socket
import time
from collections.abc import Sequence
from contextlib import suppress

from argosy_core.rules.sessions import Execute
from kernel.util.backoff import Backoff

from ...machine.processes import descendants, send_signal, visible_start
from ...units import listeners
from ..engine.client import ContainerState, Engine, EngineUnavailable, Refused

#: The seconds between two questions whether a check has ended: at first, and at most.
_POLL_S_MIN = 0.02
_POLL_S_MAX = 0.5
#: The seconds that a port has to accept a connection.
_CONNECT_S = 0.5
#: The seconds that a quick command may take.
_COMMAND_S = 30.0


def passes_health_check(engine: Engine, container: str, interval_s: float, patience_s: float) -> bool | None:
    """Run the check as the engine would. See :meth:`argosy_core.rules.workloads.Handle.check_health`."""
    try:
        seen = engine.inspect(container)
        is_early = time.time() < seen.started_at + seen.check.start_period_s
        engine_s = seen.check.start_interval_s if is_early and seen.check.start_interval_s else seen.check_interval_s
        if not seen.check.command or engine_s <= interval_s:
            return None
        has_passed = _run(engine, container, seen.check.command, seen.check.timeout_s)
        if has_passed is None and patience_s > seen.check.timeout_s:
            has_passed = _run(engine, container, seen.check.command, patience_s)
        return bool(has_passed)
    except EngineUnavailable:
        return None
    except Refused:
        return False


def _run(engine: Engine, container: str, words: Sequence[str], timeout_s: float) -> bool | None:
    """Run a command, and return whether it succeeds, or None if it times out.

    Its end is waited for even if it cannot be killed, so that checks never pile up.
    """
    command, _ = engine.enter(container, list(words), {}, False, Execute(is_detached=True))
    deadline = time.monotonic() + timeout_s
    pauses = Backoff(_POLL_S_MIN, _POLL_S_MAX)
    is_late = False
    while True:
        time.sleep(pauses.take())
        is_running, pid, code = engine.entered(command)
        if not is_running:
            return None if is_late else bool(pid) and code == 0  # Without a process, it has not started.
        is_late = time.monotonic() > deadline
        if is_late and pid and visible_start(pid, container):
            send_signal([pid, *descendants(pid)], signal.SIGKILL)


def output_of(engine: Engine, container: str, argv: list[str]) -> str | None:
    """See :meth:`argosy_core.rules.workloads.Handle.read_inside`."""
    try:
        output, status = engine.run_inside(container, argv, {}, _COMMAND_S)
    except EngineUnavailable, Refused:
        return None
    return None if status else output.decode(errors="replace")


def is_listening(container: ContainerState, ports: Sequence[int]) -> bool:
    """Return whether one of a container's ports accepts connections at its own address.

    A published port proves nothing, because the engine's proxy accepts before the program does. The kernel shows the
    sockets of a container, except in a sandbox.
    """
    if any(listeners.is_reachable_inside(container.pid, port) for port in ports):
        return True
    for port in ports if container.address else ():
        with suppress(OSError), socket.create_connection((container.address, port), _CONNECT_S):
            return True
    return False
