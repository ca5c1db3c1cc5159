"""The state machine of a service, as in systemd.  Pure: it starts no process and reads no clock.

:class:`Service` takes events (start, stop, a command ended, a timer is due) and returns actions
(run a command, send a signal, start a timer).  Sub-states, results and the rules for restarts have
systemd's names and defaults (systemd.service(5), systemd.kill(5)).
"""

from __future__ import annotations

import math
import signal
from dataclasses import dataclass, field

from .service_types import (
    ACTIVE,
    FINAL,
    SIGNALLED,
    TRANSITIONS,
    Action,
    Arm,
    Changed,
    Disarm,
    Exit,
    Extend,
    FindMain,
    Kill,
    Run,
    Sub,
)
from .unitfile.spec import ExecCommand, UnitSpec

__all__ = ["Exit", "Service", "seconds_of"]

#: Sub-states in which the service is up, or nearly: its watchdog and RuntimeMaxSec= apply.
_UP = (Sub.START_POST, Sub.RUNNING, Sub.RELOAD)
#: Seconds to wait for processes to end after SIGKILL.
_KILLED_S = 10.0
#: The commands of each sub-state.
_COMMANDS = {
    Sub.CONDITION: "exec_condition",
    Sub.START_PRE: "exec_start_pre",
    Sub.START: "exec_start",
    Sub.START_POST: "exec_start_post",
    Sub.RELOAD: "exec_reload",
    Sub.STOP: "exec_stop",
    Sub.STOP_POST: "exec_stop_post",
}


@dataclass(slots=True)
class Service:
    """The state of one service; every event method returns the actions to take, in order."""

    spec: UnitSpec
    sub: Sub = Sub.DEAD
    result: str = "success"
    main_running: bool = False
    main_known: bool = True  # False: the service runs as long as any of its processes does
    step_running: bool = False
    status: str = ""  # the service's own status text (STATUS=)
    watchdog_sec: float = 0.0
    last_exit: Exit | None = None
    restarts: int = 0
    wanted: bool = False
    must_restart: bool = False  # after this run, whatever Restart= says
    _step: int = 0
    _reloads_itself: bool = False
    _restarting: bool = False
    _stops_itself: bool = False
    _left: bool = False  # whether other processes were left when the last one ended
    _starts: list[float] = field(default_factory=list)
    _auto_restarts: int = 0

    @property
    def active(self) -> str:
        """systemd's ACTIVE column."""
        return ACTIVE[self.sub]

    @property
    def is_idle(self) -> bool:
        """Whether it is stopped and does not restart by itself."""
        return self.sub in (Sub.DEAD, Sub.FAILED)

    @property
    def is_up(self) -> bool:
        """Whether it is running."""
        return self.sub in (Sub.RUNNING, Sub.RELOAD)

    def start(self, now: float) -> list[Action]:
        """Start it on request, not as an automatic restart."""
        self.wanted = True
        if not self.is_idle and self.sub is not Sub.AUTO_RESTART:
            return []
        self._auto_restarts = 0
        return self._begin(now)

    # -- continuing what another supervisor began: see ``fleet/recovery.py`` -----------------------

    def adopt(self, main_running: bool, known: bool = True) -> list[Action]:
        """It runs, or has exited and still counts as active (``RemainAfterExit=``)."""
        self.wanted = True
        self.main_running, self.main_known = main_running, known
        self._move(Sub.RUNNING if main_running else Sub.EXITED)
        return [*self._running_timers(), Changed()]

    def resume_main(self) -> list[Action]:
        """The main process runs, but is not ready yet."""
        self.wanted = self.main_running = True
        self.watchdog_sec = self.watchdog_sec or self.spec.watchdog_sec
        return self._enter(Sub.START, self.spec.timeout_start_sec)

    def resume(self, step: str) -> list[Action]:
        """It is starting: this command runs, or has just ended."""
        self.wanted = self.step_running = True
        name, _, number = step.rpartition(".")
        self._step = int(number)
        return self._enter(Sub(name), self.spec.timeout_start_sec)

    def resume_stop(self, wanted: bool, result: str, main_running: bool) -> list[Action]:
        """It is stopping, by itself (``wanted``) or on request: ExecStop= is not run again."""
        self._move_to_stop()
        self.wanted, self.result, self.main_running = wanted, result, main_running
        if self.spec.kill_mode in ("process", "none") and not main_running:
            return self._steps(Sub.STOP_POST)
        return self._terminate(Sub.STOP_SIGTERM)

    def resume_stopped(self, result: str, last_exit: Exit | None, cleaned: bool) -> list[Action]:
        """It stopped by itself, and no process is left; ``cleaned``: ExecStopPost= has been run."""
        self._move_to_stop()
        self.wanted, self.result, self.last_exit = True, result, last_exit
        if not cleaned:
            return self._steps(Sub.STOP_POST)
        self._move(Sub.STOP_POST)
        return self._finish()

    def _move_to_stop(self) -> None:
        self._move(Sub.RUNNING)
        self._move(Sub.STOP_SIGTERM)

    def settled(self, result: str, last_exit: Exit | None = None) -> list[Action]:
        """It has ended, or a condition prevented its start: it stays stopped until it is started again."""
        self.wanted = True
        self.result, self.last_exit = result, last_exit
        self._move(self._end_state)
        return [Changed()]

    # -- requests ------------------------------------------------------------------------------------

    def stop(self, restarting: bool = False) -> list[Action]:
        """Stop it and do not restart it; ``restarting``: somebody starts it again afterwards."""
        self.wanted = False
        self._restarting = restarting
        if self.sub in (Sub.AUTO_RESTART, Sub.FAILED):
            self._move(Sub.DEAD)
            return [Disarm(), Changed()]
        return self.end()

    def end(self) -> list[Action]:
        """Stop it as if it had ended by itself: Restart= decides what follows."""
        if self.sub in _UP or self.sub is Sub.EXITED:
            return self._steps(Sub.STOP)
        if self.sub in (Sub.CONDITION, Sub.START_PRE, Sub.START):
            return self._kill()  # ExecStop= is for a service that was started
        return []

    def restart(self) -> list[Action]:
        """End this run and begin the next at once, whatever Restart= and RestartSec= say; :meth:`stop` overrides it."""
        if self.sub is Sub.AUTO_RESTART:
            return [Arm(0.0)]
        if self.is_idle or self.sub in (Sub.CONDITION, Sub.START_PRE):
            return []  # ExecStart= is still to come
        self.must_restart = self._restarting = True
        return self.end()

    def reload(self) -> list[Action]:
        """Run ExecReload= in a running service, or send its reload signal."""
        if self.sub is not Sub.RUNNING:
            return []
        self._reloads_itself = self.spec.type == "notify-reload"
        if self._reloads_itself:
            return [Kill(self.spec.reload_signal, False), *self._enter(Sub.RELOAD, self.spec.timeout_start_sec)]
        return self._steps(Sub.RELOAD) if self.spec.exec_reload else []

    # -- what its processes do -------------------------------------------------------------------------

    def main_started(self) -> list[Action]:
        """The main process runs its program."""
        return self._steps(Sub.START_POST) if self.sub is Sub.START and self.spec.type == "exec" else []

    def main_found(self, known: bool, running: bool) -> list[Action]:
        """The result of :class:`FindMain`: the main process, or only that something runs, or nothing."""
        if self.sub is not Sub.START or self.spec.type != "forking":
            return []
        if not running and self.spec.pid_file:
            self._fail("protocol")
            return self._kill()
        self.main_running, self.main_known = running, known
        return self._steps(Sub.START_POST)

    def notified(self, said: dict[str, str]) -> list[Action]:
        """A message of the service (sd_notify(3)); the shim handles MAINPID=."""
        actions: list[Action] = []
        if "STATUS" in said:
            self.status = said["STATUS"]
            actions.append(Changed())
        period = seconds_of(said.get("WATCHDOG_USEC", ""))
        if period:
            self.watchdog_sec = period
        if said.get("WATCHDOG") == "trigger" and self.sub in _UP:
            return actions + self._watchdog()
        if ("WATCHDOG" in said or period) and self.watchdog_sec and self.sub in _UP:
            actions.append(Arm(self.watchdog_sec, "watchdog"))
        extended = seconds_of(said.get("EXTEND_TIMEOUT_USEC", ""))
        if extended and self.sub is Sub.RUNNING and math.isfinite(self.spec.runtime_max_sec):
            actions.append(Extend(extended, "runtime"))
        elif extended and self.active in ("activating", "deactivating", "reloading"):
            actions.append(Extend(extended))
        if said.get("RELOADING") == "1" and self.sub is Sub.RUNNING:
            self._reloads_itself = True
            actions += self._enter(Sub.RELOAD, self.spec.timeout_start_sec)
        if said.get("READY") == "1":
            actions += self._ready()
        if said.get("STOPPING") == "1" and self.is_up:
            self._stops_itself = True
            actions += self._enter(Sub.STOP_SIGTERM, self.spec.timeout_stop_sec)
        return actions

    def _ready(self) -> list[Action]:
        if self.sub is Sub.START and self.spec.notifies and self.main_running:
            return self._steps(Sub.START_POST)
        return self._reloaded() if self.sub is Sub.RELOAD and self._reloads_itself else []

    def refused(self, step: str, main: bool, how: Exit) -> list[Action]:
        """A command could not be run: something that it needs is missing."""
        self._fail("resources")
        self.main_running = self.main_running or main
        return self.ended(step, main, how)

    def ended(self, step: str, main: bool, how: Exit, left: bool = False) -> list[Action]:
        """A command ended; ``left``: other processes of the unit still run."""
        self._left = left
        if step == "former":  # it was the main process until the unit named another
            return []
        if main and self.main_running:
            self.main_running, self.last_exit = False, how
            return self._after_main(how)
        if main:
            return []
        self.step_running = False
        if self.sub in SIGNALLED:
            if not how.is_clean(self.spec, False):
                self._fail(how.result)
            return self._after_signal() if not self.main_running else []
        if (
            self.sub in (Sub.FINAL_SIGTERM, Sub.FINAL_WATCHDOG) and self.spec.kill_mode != "control-group"
        ):  # only some had a signal
            return self._sigkill(Sub.FINAL_SIGKILL) if left and self.spec.kill_mode == "mixed" else self._finish()
        is_awaited = self.sub in _COMMANDS and step == f"{self.sub.value}.{self._step}"
        return self._after_step(how) if is_awaited else []

    def group_empty(self) -> list[Action]:
        """No process of the unit is left."""
        self._left = False
        if self.main_running and not self.main_known:
            self.main_running = False
            if self.sub in _UP or self.sub in (Sub.START, Sub.EXITED):
                return self._after_all()
        if self.sub in SIGNALLED:
            return self._steps(Sub.STOP_POST)
        return self._finish() if self.sub in FINAL else []

    def lost(self) -> list[Action]:
        """All its processes were killed from outside, and no command can be run."""
        self.main_running = self.step_running = False
        if self.is_idle or self.sub in (Sub.AUTO_RESTART, Sub.EXITED):
            return []
        self._fail("signal")
        if self.sub not in FINAL:
            self._move(Sub.STOP_POST)
        return self._finish()

    def timer(self, now: float, kind: str = "state") -> list[Action]:
        """A timer is due."""
        if kind != "state":
            if self.sub not in _UP:
                return []
            if kind == "watchdog":
                return self._watchdog()
            self._fail("timeout")
            return self._steps(Sub.STOP)
        if self.is_idle or self.sub in (Sub.RUNNING, Sub.EXITED):
            return []
        if self.sub is Sub.AUTO_RESTART:
            self.restarts += 1
            return self._begin(now)
        if self.sub is Sub.RELOAD:
            return self._reloaded()
        self._fail("timeout")
        mode = self.spec.timeout_stop_failure_mode
        match self.sub:
            case Sub.CONDITION | Sub.START_PRE | Sub.START | Sub.START_POST:
                return self._on_timeout(self.spec.timeout_start_failure_mode)
            case Sub.STOP | Sub.STOP_POST:
                return self._on_timeout(mode)
            case Sub.STOP_SIGTERM | Sub.FINAL_SIGTERM if mode == "abort":
                return self._on_timeout(mode)
            case Sub.STOP_SIGKILL | Sub.FINAL_SIGKILL:
                return self._give_up()
        return self._on_timeout("kill")

    def _on_timeout(self, mode: str) -> list[Action]:
        """End what did not start or stop in time, as TimeoutStartFailureMode= or TimeoutStopFailureMode= says."""
        is_final = self.sub is Sub.STOP_POST or self.sub in FINAL
        match mode:
            case "abort":
                return self._abort(Sub.FINAL_WATCHDOG if is_final else Sub.STOP_WATCHDOG)
            case "kill" if self.spec.send_sigkill:
                return self._sigkill(Sub.FINAL_SIGKILL if is_final else Sub.STOP_SIGKILL)
            case "kill":
                return self._give_up()
        return self._terminate(Sub.FINAL_SIGTERM) if is_final else self._kill()

    def _give_up(self) -> list[Action]:
        """Continue without waiting for its processes any longer."""
        is_final = self.sub is Sub.STOP_POST or self.sub in FINAL
        return self._finish() if is_final else self._steps(Sub.STOP_POST)

    # -- changing the state ------------------------------------------------------------------------------

    def _move(self, to: Sub) -> None:
        if to is not self.sub and to not in TRANSITIONS[self.sub]:
            raise AssertionError(f"{self.spec.name.full}: {self.sub.value} -> {to.value} is no transition")
        self.sub = to

    def _enter(self, sub: Sub, seconds: float) -> list[Action]:
        """Enter a state with a time limit."""
        self._move(sub)
        return [self._limit(seconds), Changed()]

    @staticmethod
    def _limit(seconds: float) -> Arm | Disarm:
        return Arm(seconds) if math.isfinite(seconds) else Disarm()

    def _terminate(self, sub: Sub) -> list[Action]:
        """Send KillSignal= to the main process or to all, as KillMode= says."""
        whole = self.spec.kill_mode == "control-group"
        return [Kill(self.spec.kill_signal, whole), *self._enter(sub, self.spec.timeout_stop_sec)]

    def _sigkill(self, sub: Sub) -> list[Action]:
        whole = self.spec.kill_mode != "process"
        return [Kill(self.spec.final_kill_signal, whole), *self._enter(sub, _KILLED_S)]

    def _fail(self, result: str) -> None:
        if self.result == "success":  # keep the first failure
            self.result = result

    # -- starting ------------------------------------------------------------------------------------------

    def _begin(self, now: float) -> list[Action]:
        spec = self.spec
        if spec.start_limit_interval_sec and spec.start_limit_burst:
            self._starts = [at for at in self._starts if now - at < spec.start_limit_interval_sec]
            if len(self._starts) >= spec.start_limit_burst:
                self._fail("start-limit-hit")
                self._move(Sub.FAILED)
                return [Disarm(), Changed()]
            self._starts.append(now)
        self.result, self.last_exit, self.status = "success", None, ""
        self.main_known = True
        self._restarting = self.must_restart = self._stops_itself = False
        self.watchdog_sec = spec.watchdog_sec
        return [Disarm("watchdog"), Disarm("runtime"), *self._steps(Sub.CONDITION)]

    def _steps(self, state: Sub) -> list[Action]:
        """Enter a state that runs a list of commands; leave it at once if there are none."""
        self._move(state)
        self._step = 0
        return self._next_step()

    def _next_step(self) -> list[Action]:
        state = self.sub
        commands: list[ExecCommand] = getattr(self.spec, _COMMANDS[state])
        if self._step >= len(commands):
            return self._steps_done(state)
        is_main = state is Sub.START and self.spec.type not in ("oneshot", "forking")
        is_stopping = state in (Sub.STOP, Sub.STOP_POST)
        limit = self._limit(self._stop_command_sec if is_stopping else self.spec.timeout_start_sec)
        actions: list[Action] = [Run(f"{state.value}.{self._step}", commands[self._step], is_main), limit, Changed()]
        if not is_main:
            self.step_running = True
            return actions
        self.main_running = True
        if self.spec.type != "simple":
            return actions  # it has started once its program runs, or once it reports that it is ready
        return actions + self._steps(Sub.START_POST)

    @property
    def _stop_command_sec(self) -> float:
        """StopTimeout= of a container does not shorten the time of ExecStop= and ExecStopPost=."""
        container = self.spec.container
        return self.spec.timeout_stop_sec if container is None else container.stop_commands_timeout

    def _steps_done(self, state: Sub) -> list[Action]:
        match state:
            case Sub.CONDITION:
                return self._steps(Sub.START_PRE)
            case Sub.START_PRE:
                return self._steps(Sub.START)
            case Sub.START:
                return [FindMain()] if self.spec.type == "forking" else self._steps(Sub.START_POST)
            case Sub.START_POST:
                return self._started()
            case Sub.RELOAD:
                return self._reloaded()
            case Sub.STOP:
                return self._kill()
        return self._clean_up()

    def _started(self) -> list[Action]:
        if self.main_running:
            self._move(Sub.RUNNING)
            return [Disarm(), *self._running_timers(), Changed()]
        if self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return [Disarm(), *self._steps(Sub.STOP)]

    def _running_timers(self) -> list[Action]:
        """The timers of a service that is up."""
        longest = self.spec.runtime_max_sec
        actions: list[Action] = [Arm(longest, "runtime")] if math.isfinite(longest) else []
        return [*actions, Arm(self.watchdog_sec, "watchdog")] if self.watchdog_sec else actions

    def _reloaded(self) -> list[Action]:
        self._reloads_itself = False
        self._move(Sub.RUNNING if self.main_running else Sub.EXITED)
        return [Disarm(), Changed()]

    # -- after the end of a process ------------------------------------------------------------------------

    def _after_main(self, how: Exit) -> list[Action]:
        if self.is_idle or self.sub in (Sub.AUTO_RESTART, Sub.CONDITION, Sub.START_PRE):
            return []  # a process of a previous run
        commands = self.spec.exec_start
        clean = how.is_clean(self.spec, True) or bool(commands and commands[-1].ignore_failure)
        if not clean or (
            how.oom and self.spec.container is None
        ):  # systemd fails a service for any process, Docker not
            self._fail(how.result)
        if self.sub in SIGNALLED:
            return self._after_signal()
        if self.spec.exit_type == "cgroup" and self._left and (self.sub in _UP or self.sub is Sub.START):
            self.main_running, self.main_known = True, False  # ``group_empty`` follows
            return []
        if self.sub is Sub.START:  # before it was ready: ExecStop= is for a service that was started
            self._fail("protocol")
            return self._kill()
        if self.sub in (Sub.STOP, Sub.STOP_POST) or self.sub in FINAL:
            return []  # the end of the commands, or of all processes, is awaited
        if self.sub is Sub.START_POST and self._step < len(self.spec.exec_start_post):
            return self._kill() if not clean else []
        if clean and self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return self._steps(Sub.STOP) if clean else self._kill()

    def _after_all(self) -> list[Action]:
        """The last process has ended, and the service has no main process."""
        if self.sub is Sub.START:
            self._fail("protocol")
        if self.result != "success":
            return self._kill()
        if self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return self._steps(Sub.STOP)

    def _after_signal(self) -> list[Action]:
        """The main process has ended; handle the others as KillMode= says."""
        if self._stops_itself:  # the others have had no signal yet
            self._stops_itself = False
            return self._kill()
        if self.spec.kill_mode == "process":
            return self._steps(Sub.STOP_POST)
        if self.spec.kill_mode == "mixed" and self.sub is not Sub.STOP_SIGKILL:
            return self._sigkill(Sub.STOP_SIGKILL)
        return []  # ``group_empty`` follows

    def _after_step(self, how: Exit) -> list[Action]:
        command = getattr(self.spec, _COMMANDS[self.sub])[self._step]
        if self.sub is Sub.START:
            self.last_exit = how
        if how.is_clean(self.spec, False) or command.ignore_failure:
            self._step += 1
            return self._next_step()
        if self.sub is Sub.RELOAD:
            return self._reloaded()  # a failed reload leaves the service running
        is_skipped = self.sub is Sub.CONDITION and not how.signal and how.code < 255
        self._fail("exec-condition" if is_skipped else how.result)
        return self._clean_up() if self.sub is Sub.STOP_POST else self._kill()

    # -- stopping --------------------------------------------------------------------------------------------

    def _kill(self) -> list[Action]:
        """Send the remaining processes a signal to end; ``group_empty`` or the timer follows."""
        spec = self.spec
        is_gone = not self.main_running and not self.step_running
        if spec.kill_mode == "none" or (spec.kill_mode == "process" and is_gone):
            return self._steps(Sub.STOP_POST)
        if spec.kill_mode == "mixed" and is_gone:
            return self._sigkill(Sub.STOP_SIGTERM)
        whole = spec.kill_mode == "control-group"
        number = (spec.restart_kill_signal if self._restarting else 0) or spec.kill_signal
        hang_up: list[Action] = [Kill(signal.SIGHUP, whole)] if spec.send_sighup else []
        return [Kill(number, whole), *hang_up, *self._enter(Sub.STOP_SIGTERM, spec.timeout_stop_sec)]

    def _watchdog(self) -> list[Action]:
        """The watchdog has expired, or the service has triggered it."""
        self._fail("watchdog")
        return self._abort(Sub.STOP_WATCHDOG)

    def _abort(self, sub: Sub) -> list[Action]:
        limit = self.spec.timeout_abort_sec or self.spec.timeout_stop_sec
        whole = self.spec.kill_mode == "control-group"
        return [Kill(self.spec.watchdog_signal, whole), *self._enter(sub, limit)]

    def _clean_up(self) -> list[Action]:
        """After ExecStopPost=: end the processes that it left, as KillMode= says."""
        if not self._left or self.spec.kill_mode in ("none", "process"):
            return self._finish()
        if self.spec.kill_mode == "mixed":
            return self._sigkill(Sub.FINAL_SIGKILL)
        return self._terminate(Sub.FINAL_SIGTERM)

    @property
    def _end_state(self) -> Sub:
        return Sub.DEAD if self.result in ("success", "exec-condition") else Sub.FAILED

    def _finish(self) -> list[Action]:
        if self.must_restart and self.wanted:
            self._move(Sub.AUTO_RESTART)
            return [Arm(0.0), Changed()]
        if self._should_restart():
            self._move(Sub.AUTO_RESTART)
            delay = self._restart_delay()
            self._auto_restarts += 1
            return [Arm(delay), Changed()]
        self._move(self._end_state)
        return [Disarm(), Changed()]

    def _should_restart(self) -> bool:
        """The table of exit causes and Restart= in systemd.service(5)."""
        spec, how = self.spec, self.last_exit
        if not self.wanted or self.result == "exec-condition":
            return False
        if how is not None and how.matches(spec.restart_prevent_exit_status):
            return False
        if how is not None and how.matches(spec.restart_force_exit_status):
            return True
        causes = {
            "always": True,
            "on-success": self.result == "success",
            "on-failure": self.result != "success",
            "on-abnormal": self.result not in ("success", "exit-code"),
            "on-abort": self.result in ("signal", "core-dump"),
            "on-watchdog": self.result == "watchdog",
            "no": False,
        }
        return causes[spec.restart]

    def _restart_delay(self) -> float:
        """RestartSec=, which grows to RestartMaxDelaySec= over RestartSteps= if both are given."""
        first, last, steps = self.spec.restart_sec, self.spec.restart_max_delay_sec, self.spec.restart_steps
        if not steps or not math.isfinite(last) or first <= 0 or last <= first:
            return first
        if self._auto_restarts >= steps:
            return last
        return float(first * (last / first) ** (self._auto_restarts / steps))


def seconds_of(microseconds: str) -> float:
    """Seconds from the microseconds in a message of sd_notify(3); 0 if they are not a number."""
    is_number = microseconds.isascii() and microseconds.isdigit() and len(microseconds) <= 20
    return int(microseconds) / 1e6 if is_number else 0.0
