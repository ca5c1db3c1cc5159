"""Types of a service's state machine: sub-states, exits of processes, and actions.

Names are systemd's (systemd.service(5)); ``argosy_core/rules/service.py`` is the state machine itself.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass
from enum import StrEnum

from .unitfile.spec import ExecCommand, UnitSpec

#: The result of a run that ``HealthOnFailure=heal`` has ended. All other results are systemd's.
UNHEALTHY = "unhealthy"


class Sub(StrEnum):
    """systemd's SUB column for services."""

    DEAD = "dead"
    CONDITION = "condition"
    START_PRE = "start-pre"
    START = "start"
    START_POST = "start-post"
    RUNNING = "running"
    EXITED = "exited"
    RELOAD = "reload"
    STOP = "stop"
    STOP_WATCHDOG = "stop-watchdog"
    STOP_SIGTERM = "stop-sigterm"
    STOP_SIGKILL = "stop-sigkill"
    STOP_POST = "stop-post"
    FINAL_WATCHDOG = "final-watchdog"
    FINAL_SIGTERM = "final-sigterm"
    FINAL_SIGKILL = "final-sigkill"
    FAILED = "failed"
    AUTO_RESTART = "auto-restart"


#: Sub-states that wait for processes to end after a signal: before ExecStopPost=, and after it.
SIGNALLED = (Sub.STOP_WATCHDOG, Sub.STOP_SIGTERM, Sub.STOP_SIGKILL)
FINAL = (Sub.FINAL_WATCHDOG, Sub.FINAL_SIGTERM, Sub.FINAL_SIGKILL)
#: ACTIVE for each SUB.
ACTIVE = {
    Sub.DEAD: "inactive",
    Sub.CONDITION: "activating",
    Sub.START_PRE: "activating",
    Sub.START: "activating",
    Sub.START_POST: "activating",
    Sub.RUNNING: "active",
    Sub.EXITED: "active",
    Sub.RELOAD: "reloading",
    Sub.STOP: "deactivating",
    Sub.STOP_WATCHDOG: "deactivating",
    Sub.STOP_SIGTERM: "deactivating",
    Sub.STOP_SIGKILL: "deactivating",
    Sub.STOP_POST: "deactivating",
    Sub.FINAL_WATCHDOG: "deactivating",
    Sub.FINAL_SIGTERM: "deactivating",
    Sub.FINAL_SIGKILL: "deactivating",
    Sub.FAILED: "failed",
    Sub.AUTO_RESTART: "activating",
}

#: Which sub-states may follow which; every change is checked against it, and docs/reference/units.md shows it.
TRANSITIONS: dict[Sub, tuple[Sub, ...]] = {
    Sub.DEAD: (Sub.CONDITION, Sub.START, Sub.START_PRE, Sub.START_POST, Sub.FAILED, Sub.RUNNING, Sub.EXITED),
    Sub.CONDITION: (Sub.START_PRE, *SIGNALLED, Sub.STOP_POST),
    Sub.START_PRE: (Sub.START, *SIGNALLED, Sub.STOP_POST),
    Sub.START: (Sub.START_POST, *SIGNALLED, Sub.STOP_POST, Sub.STOP),
    Sub.START_POST: (Sub.RUNNING, Sub.EXITED, Sub.STOP, *SIGNALLED, Sub.STOP_POST),
    Sub.RUNNING: (Sub.RELOAD, Sub.STOP, Sub.STOP_WATCHDOG, Sub.STOP_SIGTERM, Sub.STOP_POST, Sub.EXITED),
    Sub.EXITED: (Sub.RELOAD, Sub.STOP, Sub.STOP_SIGTERM, Sub.STOP_POST),
    Sub.RELOAD: (Sub.RUNNING, Sub.EXITED, Sub.STOP, Sub.STOP_WATCHDOG, Sub.STOP_SIGTERM, Sub.STOP_POST),
    Sub.STOP: (*SIGNALLED, Sub.STOP_POST),
    Sub.STOP_WATCHDOG: (Sub.STOP_SIGKILL, Sub.STOP_POST),
    Sub.STOP_SIGTERM: (Sub.STOP_WATCHDOG, Sub.STOP_SIGKILL, Sub.STOP_POST),
    Sub.STOP_SIGKILL: (Sub.STOP_POST,),
    Sub.STOP_POST: (*FINAL, Sub.DEAD, Sub.FAILED, Sub.AUTO_RESTART),
    Sub.FINAL_WATCHDOG: (Sub.FINAL_SIGKILL, Sub.DEAD, Sub.FAILED, Sub.AUTO_RESTART),
    Sub.FINAL_SIGTERM: (Sub.FINAL_WATCHDOG, Sub.FINAL_SIGKILL, Sub.DEAD, Sub.FAILED, Sub.AUTO_RESTART),
    Sub.FINAL_SIGKILL: (Sub.DEAD, Sub.FAILED, Sub.AUTO_RESTART),
    Sub.FAILED: (Sub.CONDITION, Sub.FAILED, Sub.DEAD),
    Sub.AUTO_RESTART: (Sub.CONDITION, Sub.DEAD, Sub.FAILED),
}


_CLEAN_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)


@dataclass(frozen=True, slots=True)
class Exit:
    """How a process ended: an exit code, or the number of a signal."""

    code: int = 0
    signal: int = 0
    dumped: bool = False
    oom: bool = False  # the kernel was out of memory, and killed it or another process of the unit

    def is_clean(self, spec: UnitSpec, main: bool) -> bool:
        """Whether the service counts this exit as a success."""
        if self.matches(spec.success_exit_status):
            return True
        if self.signal:
            return main and spec.type != "oneshot" and self.signal in _CLEAN_SIGNALS
        return self.code == 0

    def matches(self, statuses: frozenset[int | str]) -> bool:
        """Whether this exit is in a list of exit statuses."""
        return (str(self) if self.signal else self.code) in statuses

    @property
    def result(self) -> str:
        """The unit's result if this exit decides it."""
        if self.oom:
            return "oom-kill"
        if self.signal:
            return "core-dump" if self.dumped else "signal"
        return "exit-code"

    @property
    def variables(self) -> dict[str, str]:
        """The variables of ExecStop= and ExecStopPost= (systemd.exec(5))."""
        if not self.signal:
            return {"EXIT_CODE": "exited", "EXIT_STATUS": str(self.code)}
        name = str(self).removeprefix("SIG").removeprefix("signal ")
        return {"EXIT_CODE": "dumped" if self.dumped else "killed", "EXIT_STATUS": name}

    def __str__(self) -> str:
        if not self.signal:
            return f"exit status {self.code}"
        try:
            return signal.Signals(self.signal).name
        except ValueError:
            return f"signal {self.signal}"


# -- actions --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Run:
    """Run a command; ``ended(step, exit)`` is called when it ends."""

    step: str
    command: ExecCommand
    main: bool = False


@dataclass(frozen=True, slots=True)
class Kill:
    """Send a signal to the main process, or to all of the unit."""

    signal: int
    whole: bool


@dataclass(frozen=True, slots=True)
class Arm:
    """Call ``timer(kind)`` in ``seconds``; replaces an earlier timer of this kind.

    Kinds: ``state`` (how long this state may last), ``watchdog``, ``runtime``.
    """

    seconds: float
    kind: str = "state"


@dataclass(frozen=True, slots=True)
class Extend:
    """Postpone the timer of this kind, if it is due within ``seconds``, until they are over."""

    seconds: float
    kind: str = "state"


@dataclass(frozen=True, slots=True)
class Disarm:
    """Stop the timer of this kind."""

    kind: str = "state"


@dataclass(frozen=True, slots=True)
class FindMain:
    """Find the main process of a forking service; ``main_found`` is called with the result."""


@dataclass(frozen=True, slots=True)
class Changed:
    """The state has changed, and must be reported."""


type Action = Run | Kill | Arm | Extend | Disarm | FindMain | Changed
