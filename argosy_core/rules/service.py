"""This is the state machine of a service, modeled on systemd's. It is pure: it starts no process and reads no clock.

:class:`Service` takes events, such as a request to start, the end of a command or an expired timer. It returns the
actions that the caller must carry out, such as running a command, sending a signal or setting a timer. The sub-states,
results and restart rules have systemd's names and defaults (systemd.service(5), systemd.kill(5)).
"""

from __future__ import annotations

import math
import signal
from dataclasses import dataclass, field

from .restart_policy import restart_delay, should_restart
from .service_types import (
    ACTIVE,
    FINAL,
    SIGNALLED,
    TRANSITIONS,
    UNHEALTHY,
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

#: The sub-states in which the service is up or nearly so, and in which its watchdog and ``RuntimeMaxSec=`` apply.
_UP = (Sub.START_POST, Sub.RUNNING, Sub.RELOAD)
#: The seconds to wait for processes to exit after SIGKILL.
_KILLED_S = 10.0
#: The seconds for which a container must have run for Docker to restart it without a back-off.
_STABLE_S = 10.0
#: The attribute of ``UnitSpec`` that lists the commands of each sub-state.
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
    """This holds the state of a service. Each event method returns the actions that the caller must take, in order."""

    spec: UnitSpec
    sub: Sub = Sub.DEAD
    #: ``success``, or the first failure of this run, by systemd's name for it.
    result: str = "success"
    main_running: bool = False
    #: Whether the main process is known. If not, the service runs for as long as any of its processes does.
    main_known: bool = True
    #: Whether a command other than the main process is running, such as ``ExecStartPre=``.
    step_running: bool = False
    #: The status text that the service has sent with ``STATUS=``.
    status: str = ""
    watchdog_sec: float = 0.0
    last_exit: Exit | None = None
    restarts: int = 0
    #: Whether the service was started and has not been told to stop. Only then does it restart automatically.
    wanted: bool = False
    #: Whether the service restarts after this run, whatever ``Restart=`` says.
    must_restart: bool = False
    _step: int = 0  # This is the index of the current command in the sub-state's list.
    _reloads_itself: bool = False  # The reload ends with READY=1, not with the end of a command.
    _restarting: bool = False  # The stop is part of a restart, so `RestartKillSignal=` applies.
    _stops_itself: bool = False  # The service has sent STOPPING=1.
    _left: bool = False  # Other processes were still running when the last command ended.
    _starts: list[float] = field(default_factory=list)  # These recent start times count towards the start limit.
    _auto_restarts: int = 0  # This count, which a requested start resets, lengthens the restart delay.
    #: Whether the start of a Compose service has outlasted its timeout, and still goes on.
    is_overdue: bool = False

    @property
    def active(self) -> str:
        """Return the high-level state, as in the ACTIVE column of ``systemctl``, such as ``active`` or ``failed``."""
        return ACTIVE[self.sub]

    @property
    def is_idle(self) -> bool:
        """Return whether the service is stopped, and will not restart by itself."""
        return self.sub in (Sub.DEAD, Sub.FAILED)

    @property
    def is_up(self) -> bool:
        """Return whether the service has finished starting, and is running or reloading."""
        return self.sub in (Sub.RUNNING, Sub.RELOAD)

    def start(self, now: float) -> list[Action]:
        """Start the service on request. Nothing happens if it is already starting, running or stopping."""
        self.wanted = True
        if not self.is_idle and self.sub is not Sub.AUTO_RESTART:
            return []
        self._auto_restarts = 0
        return self._begin(now)

    # -- continuing what another supervisor began: see ``argosy_core/rules/recovery.py`` -----------------------

    def adopt(self, main_running: bool, known: bool = True) -> list[Action]:
        """Take over a service that is running, or that has exited but still counts as active (``RemainAfterExit=``)."""
        self.wanted = True
        self.main_running = main_running
        self.main_known = known
        self._move(Sub.RUNNING if main_running else Sub.EXITED)
        return [*self._running_timers(), Changed()]

    def resume_main(self) -> list[Action]:
        """Take over a start whose main process is running, but has not yet reported that it is ready."""
        self.wanted = True
        self.main_running = True
        self.watchdog_sec = self.watchdog_sec or self.spec.watchdog_sec
        return self._enter(Sub.START, self.spec.timeout_start_sec)

    def resume(self, step: str) -> list[Action]:
        """Take over a start at the command ``step``, such as ``start-pre.0``, which is running or has just ended."""
        self.wanted = True
        self.step_running = True
        name, _, number = step.rpartition(".")
        self._step = int(number)
        return self._enter(Sub(name), self.spec.timeout_start_sec)

    def resume_stop(self, wanted: bool, result: str, main_running: bool) -> list[Action]:
        """Take over a stop without running ``ExecStop=`` again. ``wanted`` is true if nobody has requested the stop."""
        self._move_to_stop()
        self.wanted = wanted
        self.result = result
        self.main_running = main_running
        if self.spec.kill_mode in ("process", "none") and not main_running:
            return self._run_commands(Sub.STOP_POST)
        return self._terminate(Sub.STOP_SIGTERM)

    def resume_clean_up(self, wanted: bool, result: str, step: str) -> list[Action]:
        """Take over a stop at ``step``, which is a running command of ``ExecStopPost=``."""
        self._move_to_stop()
        self.wanted = wanted
        self.result = result
        self.step_running = True
        self._step = int(step.rpartition(".")[2])
        return self._enter(Sub.STOP_POST, self._stop_command_sec)

    def resume_stopped(self, result: str, last_exit: Exit | None, cleaned: bool) -> list[Action]:
        """Take over a service whose processes have all exited unasked.

        ``cleaned`` says if ``ExecStopPost=`` has run.
        """
        self._move_to_stop()
        self.wanted = True
        self.result = result
        self.last_exit = last_exit
        if not cleaned:
            return self._run_commands(Sub.STOP_POST)
        self._move(Sub.STOP_POST)
        return self._finish()

    def _move_to_stop(self) -> None:
        """Move a fresh state machine to ``stop-sigterm`` through ``running``, for lack of a direct transition."""
        self._move(Sub.RUNNING)
        self._move(Sub.STOP_SIGTERM)

    def settled(self, result: str, last_exit: Exit | None = None) -> list[Action]:
        """Take over a service that has ended, or that a condition has skipped. It stays stopped until it is started."""
        self.wanted = True
        self.result = result
        self.last_exit = last_exit
        self._move(self._end_state)
        return [Changed()]

    # -- requests ------------------------------------------------------------------------------------

    def stop(self, restarting: bool = False) -> list[Action]:
        """Stop the service without an automatic restart. ``restarting`` says that the caller will start it again."""
        self.wanted = False
        self._restarting = restarting
        if self.sub in (Sub.AUTO_RESTART, Sub.FAILED):
            self._move(Sub.DEAD)
            return [Disarm(), Changed()]
        return self.end()

    def end(self) -> list[Action]:
        """Stop the service as if it had ended by itself, so that ``Restart=`` decides what follows."""
        if self.sub in _UP or self.sub is Sub.EXITED:
            return self._run_commands(Sub.STOP)
        if self.sub in (Sub.CONDITION, Sub.START_PRE, Sub.START):
            return self._kill()  # `ExecStop=` runs only for a service that has finished starting.
        return []

    def restart(self) -> list[Action]:
        """End this run and start again at once, ignoring ``Restart=`` and ``RestartSec=``.

        :meth:`stop` cancels it.
        """
        if self.sub is Sub.AUTO_RESTART:
            return [Arm(0.0)]
        if self.is_idle or self.sub in (Sub.CONDITION, Sub.START_PRE):
            return []  # There is no run to end: `ExecStart=` has not been run yet.
        self.must_restart = True
        self._restarting = True
        return self.end()

    def heal(self) -> list[Action]:
        """Stop an unhealthy service gracefully, and start it again regardless of ``Restart=`` and the start limit."""
        self._fail(UNHEALTHY)
        return self.end()

    def ran_for(self, seconds: float) -> None:
        """Take the length of a run that is ending. As in Docker, a long one resets a Compose service's back-off."""
        if self.spec.is_compose_service and seconds >= _STABLE_S:
            self._auto_restarts = 0

    def reload(self) -> list[Action]:
        """Run ExecReload= in a running service, or send its reload signal."""
        if self.sub is not Sub.RUNNING:
            return []
        self._reloads_itself = self.spec.type == "notify-reload"
        if self._reloads_itself:
            return [Kill(self.spec.reload_signal, False), *self._enter(Sub.RELOAD, self.spec.timeout_start_sec)]
        return self._run_commands(Sub.RELOAD) if self.spec.exec_reload else []

    # -- events of the processes -----------------------------------------------------------------------

    def main_started(self) -> list[Action]:
        """Handle the main process having executed its program, which completes the start for ``Type=exec``."""
        return self._run_commands(Sub.START_POST) if self.sub is Sub.START and self.spec.type == "exec" else []

    def main_found(self, known: bool, running: bool) -> list[Action]:
        """Handle the result of the search for a forking service's main process (:class:`FindMain`).

        ``running`` says whether any process is left, and ``known`` whether the main one was identified.
        """
        if self.sub is not Sub.START or self.spec.type != "forking":
            return []
        if not running and self.spec.pid_file:
            self._fail("protocol")
            return self._kill()
        self.main_running = running
        self.main_known = known
        return self._run_commands(Sub.START_POST)

    def notified(self, said: dict[str, str]) -> list[Action]:
        """Handle the fields of an sd_notify(3) message from the service.

        ``MAINPID=`` is handled by the shim instead.
        """
        actions: list[Action] = []
        if "STATUS" in said:
            self.status = said["STATUS"]
            actions.append(Changed())
        watchdog_s = seconds_of(said.get("WATCHDOG_USEC", ""))
        if watchdog_s:
            self.watchdog_sec = watchdog_s
        if said.get("WATCHDOG") == "trigger" and self.sub in _UP:
            return actions + self._watchdog()
        if ("WATCHDOG" in said or watchdog_s) and self.watchdog_sec and self.sub in _UP:
            actions.append(Arm(self.watchdog_sec, "watchdog"))
        extension_s = seconds_of(said.get("EXTEND_TIMEOUT_USEC", ""))
        if extension_s and self.sub is Sub.RUNNING and math.isfinite(self.spec.runtime_max_sec):
            actions.append(Extend(extension_s, "runtime"))
        elif extension_s and self.active in ("activating", "deactivating", "reloading"):
            actions.append(Extend(extension_s))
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
        """Handle ``READY=1``, which completes the start of a notifying service or a reload."""
        if self.sub is Sub.START and self.spec.notifies and self.main_running:
            return self._run_commands(Sub.START_POST)
        return self._reloaded() if self.sub is Sub.RELOAD and self._reloads_itself else []

    def refused(self, step: str, main: bool, how: Exit) -> list[Action]:
        """Handle a command that could not be run, because something that it needs is missing."""
        self._fail("resources")
        self.main_running = self.main_running or main
        return self.ended(step, main, how)

    def ended(self, step: str, main: bool, how: Exit, left: bool = False) -> list[Action]:
        """Handle the exit of a command or of the main process.

        ``left`` says whether other processes are still running.
        """
        self._left = left
        if step == "former":  # This was the main process until the service named another one.
            return []
        if main and self.main_running:
            self.main_running = False
            self.last_exit = how
            return self._after_main(how)
        if main:
            return []
        self.step_running = False
        if self.sub in SIGNALLED:
            if not how.is_clean(self.spec, False):
                self._fail(how.result)
            return self._after_signal() if not self.main_running else []
        if self.sub in (Sub.FINAL_SIGTERM, Sub.FINAL_WATCHDOG) and self.spec.kill_mode != "control-group":
            # Only some processes were sent the signal, so the end of the others cannot be waited for.
            return self._sigkill(Sub.FINAL_SIGKILL) if left and self.spec.kill_mode == "mixed" else self._finish()
        is_awaited = self.sub in _COMMANDS and step == f"{self.sub.value}.{self._step}"
        return self._after_step(how) if is_awaited else []

    def group_empty(self) -> list[Action]:
        """Handle the exit of the unit's last process."""
        self._left = False
        if self.main_running and not self.main_known:
            self.main_running = False
            if self.sub in _UP or self.sub in (Sub.START, Sub.EXITED):
                return self._after_all()
        if self.sub in SIGNALLED:
            return self._run_commands(Sub.STOP_POST)
        return self._finish() if self.sub in FINAL else []

    def lost(self) -> list[Action]:
        """Handle the loss of the workload: all processes were killed from outside, and no stop command can be run."""
        self.main_running = False
        self.step_running = False
        if self.is_idle or self.sub in (Sub.AUTO_RESTART, Sub.EXITED):
            return []
        self._fail("signal")
        if self.sub not in FINAL:
            self._move(Sub.STOP_POST)
        return self._finish()

    def timer(self, now: float, kind: str = "state") -> list[Action]:
        """Handle an expired timer: ``watchdog``, ``runtime``, or ``state``, which limits the current sub-state."""
        if kind != "state":
            if self.sub not in _UP:
                return []
            if kind == "watchdog":
                return self._watchdog()
            self._fail("timeout")
            return self._run_commands(Sub.STOP)
        if self.is_idle or self.sub in (Sub.RUNNING, Sub.EXITED):
            return []
        if self.sub is Sub.AUTO_RESTART:
            self.restarts += 1
            return self._begin(now)
        if self.sub is Sub.RELOAD:
            return self._reloaded()
        if self.spec.is_compose_service and self.sub in (Sub.START, Sub.START_POST):
            self.is_overdue = True  # It may be recovering from a crash, and would have to begin again.
            return []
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
        """End a start or stop that has timed out, by ``mode``: ``terminate``, ``abort`` or ``kill``."""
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
        """Continue with the stop sequence without waiting any longer for the processes to exit."""
        is_final = self.sub is Sub.STOP_POST or self.sub in FINAL
        return self._finish() if is_final else self._run_commands(Sub.STOP_POST)

    # -- changing the state ------------------------------------------------------------------------------

    def _move(self, to: Sub) -> None:
        """Change the sub-state, and raise ``AssertionError`` if the table of transitions does not allow that."""
        if to is not self.sub and to not in TRANSITIONS[self.sub]:
            raise AssertionError(f"{self.spec.name.full}: {self.sub.value} -> {to.value} is no transition")
        self.is_overdue = self.is_overdue and to is self.sub
        self.sub = to

    def _enter(self, sub: Sub, seconds: float) -> list[Action]:
        """Enter a sub-state that times out after ``seconds``, which may be infinite."""
        self._move(sub)
        return [self._state_timer(seconds), Changed()]

    @staticmethod
    def _state_timer(seconds: float) -> Arm | Disarm:
        return Arm(seconds) if math.isfinite(seconds) else Disarm()

    def _terminate(self, sub: Sub) -> list[Action]:
        """Send ``KillSignal=`` to the main process or to all processes, as ``KillMode=`` says, and enter ``sub``."""
        whole = self.spec.kill_mode == "control-group"
        return [Kill(self.spec.kill_signal, whole), *self._enter(sub, self.spec.timeout_stop_sec)]

    def _sigkill(self, sub: Sub) -> list[Action]:
        """Send ``FinalKillSignal=``, which is SIGKILL by default, and wait briefly in ``sub`` for the processes to
        exit.
        """
        whole = self.spec.kill_mode != "process"
        return [Kill(self.spec.final_kill_signal, whole), *self._enter(sub, _KILLED_S)]

    def _fail(self, result: str) -> None:
        if self.result == "success":  # The first failure of a run is the one that is reported.
            self.result = result

    # -- starting ------------------------------------------------------------------------------------------

    def _begin(self, now: float) -> list[Action]:
        """Begin a new run, or fail if the service has been started too often within ``StartLimitIntervalSec=``."""
        spec = self.spec
        if spec.start_limit_interval_sec and spec.start_limit_burst and self.result != UNHEALTHY:
            self._starts = [
                started_at for started_at in self._starts if now - started_at < spec.start_limit_interval_sec
            ]
            if len(self._starts) >= spec.start_limit_burst:
                self._fail("start-limit-hit")
                self._move(Sub.FAILED)
                return [Disarm(), Changed()]
            self._starts.append(now)
        self.result = "success"
        self.last_exit = None
        self.status = ""
        self.main_known = True
        self._restarting = False
        self.must_restart = False
        self._stops_itself = False
        self.watchdog_sec = spec.watchdog_sec
        return [Disarm("watchdog"), Disarm("runtime"), *self._run_commands(Sub.CONDITION)]

    def _run_commands(self, state: Sub) -> list[Action]:
        """Enter a sub-state that runs a list of commands, and leave it at once if the list is empty."""
        self._move(state)
        self._step = 0
        return self._run_next_command()

    def _run_next_command(self) -> list[Action]:
        """Run the next command of the current sub-state, or go on to the next sub-state if none is left."""
        state = self.sub
        commands: list[ExecCommand] = getattr(self.spec, _COMMANDS[state])
        if self._step >= len(commands):
            return self._after_commands(state)
        is_main = state is Sub.START and self.spec.type not in ("oneshot", "forking")
        is_stopping = state in (Sub.STOP, Sub.STOP_POST)
        limit = self._state_timer(self._stop_command_sec if is_stopping else self.spec.timeout_start_sec)
        actions: list[Action] = [Run(f"{state.value}.{self._step}", commands[self._step], is_main), limit, Changed()]
        if not is_main:
            self.step_running = True
            return actions
        self.main_running = True
        if self.spec.type != "simple":
            return actions  # The start is complete only when the program is executed, or reports that it is ready.
        return actions + self._run_commands(Sub.START_POST)

    @property
    def _stop_command_sec(self) -> float:
        """Return the timeout of ``ExecStop=`` and ``ExecStopPost=``, which ``StopTimeout=`` does not shorten."""
        container = self.spec.container
        return self.spec.timeout_stop_sec if container is None else container.stop_commands_timeout

    def _after_commands(self, state: Sub) -> list[Action]:
        """Go on to whatever follows a sub-state whose commands have all succeeded."""
        match state:
            case Sub.CONDITION:
                return self._run_commands(Sub.START_PRE)
            case Sub.START_PRE:
                return self._run_commands(Sub.START)
            case Sub.START:
                return [FindMain()] if self.spec.type == "forking" else self._run_commands(Sub.START_POST)
            case Sub.START_POST:
                return self._started()
            case Sub.RELOAD:
                return self._reloaded()
            case Sub.STOP:
                return self._kill()
        return self._clean_up()

    def _started(self) -> list[Action]:
        """Complete the start: the service is now running, remains active after its exit, or has finished and stops."""
        if self.main_running:
            self._move(Sub.RUNNING)
            return [Disarm(), *self._running_timers(), Changed()]
        if self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return [Disarm(), *self._run_commands(Sub.STOP)]

    def _running_timers(self) -> list[Action]:
        """Return the actions that arm ``RuntimeMaxSec=`` and the watchdog, as far as the service has them."""
        runtime_max_s = self.spec.runtime_max_sec
        actions: list[Action] = [Arm(runtime_max_s, "runtime")] if math.isfinite(runtime_max_s) else []
        return [*actions, Arm(self.watchdog_sec, "watchdog")] if self.watchdog_sec else actions

    def _reloaded(self) -> list[Action]:
        self._reloads_itself = False
        self._move(Sub.RUNNING if self.main_running else Sub.EXITED)
        return [Disarm(), Changed()]

    # -- after the end of a process ------------------------------------------------------------------------

    def _after_main(self, how: Exit) -> list[Action]:
        """Decide what follows the exit of the main process, depending on the sub-state and on whether it was clean."""
        if self.is_idle or self.sub in (Sub.AUTO_RESTART, Sub.CONDITION, Sub.START_PRE):
            return []  # The process belonged to a previous run.
        commands = self.spec.exec_start
        clean = how.is_clean(self.spec, True) or bool(commands and commands[-1].ignore_failure)
        clean = clean or self._has_obeyed_stop(how)
        # systemd fails a service if any of its processes is killed for lack of memory. Docker does not.
        if not clean or (how.oom and self.spec.container is None):
            self._fail(how.result)
        if self.sub in SIGNALLED:
            return self._after_signal()
        if self.spec.exit_type == "cgroup" and self._left and (self.sub in _UP or self.sub is Sub.START):
            # The service runs until `group_empty` reports the exit of its last process.
            self.main_running = True
            self.main_known = False
            return []
        if self.sub is Sub.START:  # It has exited before it was ready, so `ExecStop=` is not run.
            self._fail("protocol")
            return self._kill()
        if self.sub in (Sub.STOP, Sub.STOP_POST) or self.sub in FINAL:
            return []  # The stop continues when its commands, or all processes, have ended.
        if self.sub is Sub.START_POST and self._step < len(self.spec.exec_start_post):
            return self._kill() if not clean else []
        if clean and self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return self._run_commands(Sub.STOP) if clean else self._kill()

    def _has_obeyed_stop(self, how: Exit) -> bool:
        """Return whether an application's container has exited on request. Some servers then report an error status."""
        container = self.spec.container
        if container is None or not self.spec.application or self.spec.type == "oneshot":
            return False
        is_own_signal = how.result == "signal" and str(how) == container.stop_signal
        return not self.wanted and self.sub is Sub.STOP_SIGTERM and (how.result == "exit-code" or is_own_signal)

    def _after_all(self) -> list[Action]:
        """Decide what follows the exit of the last process of a service whose main process is not known."""
        if self.sub is Sub.START:
            self._fail("protocol")
        if self.result != "success":
            return self._kill()
        if self.spec.remain_after_exit:
            self._move(Sub.EXITED)
            return [Disarm(), Changed()]
        return self._run_commands(Sub.STOP)

    def _after_signal(self) -> list[Action]:
        """Deal with the remaining processes as ``KillMode=`` says, once the main process has exited during a stop."""
        if self._stops_itself:  # The other processes have not been sent a signal yet.
            self._stops_itself = False
            return self._kill()
        if self.spec.kill_mode == "process":
            return self._run_commands(Sub.STOP_POST)
        if self.spec.kill_mode == "mixed" and self.sub is not Sub.STOP_SIGKILL:
            return self._sigkill(Sub.STOP_SIGKILL)
        return []  # The stop continues when `group_empty` is called.

    def _after_step(self, how: Exit) -> list[Action]:
        """Run the next command after one that has succeeded, or abandon the sequence after one that has failed."""
        command = getattr(self.spec, _COMMANDS[self.sub])[self._step]
        if self.sub is Sub.START:
            self.last_exit = how
        if how.is_clean(self.spec, False) or command.ignore_failure:
            self._step += 1
            return self._run_next_command()
        if self.sub is Sub.RELOAD:
            return self._reloaded()  # A failed reload leaves the service running.
        is_skipped = self.sub is Sub.CONDITION and not how.signal and how.code < 255
        self._fail("exec-condition" if is_skipped else how.result)
        return self._clean_up() if self.sub is Sub.STOP_POST else self._kill()

    # -- stopping --------------------------------------------------------------------------------------------

    def _kill(self) -> list[Action]:
        """Signal the remaining processes to exit. The stop continues when they have, or when its timer expires."""
        spec = self.spec
        is_gone = not self.main_running and not self.step_running
        if spec.kill_mode == "none" or (spec.kill_mode == "process" and is_gone):
            return self._run_commands(Sub.STOP_POST)
        if spec.kill_mode == "mixed" and is_gone:
            return self._sigkill(Sub.STOP_SIGTERM)
        whole = spec.kill_mode == "control-group"
        restart_signal = spec.restart_kill_signal if self._restarting else 0
        number = restart_signal or spec.kill_signal
        hang_up: list[Action] = [Kill(signal.SIGHUP, whole)] if spec.send_sighup else []
        return [Kill(number, whole), *hang_up, *self._enter(Sub.STOP_SIGTERM, spec.timeout_stop_sec)]

    def _watchdog(self) -> list[Action]:
        """Fail and abort the service, because its watchdog has expired or the service has triggered it."""
        self._fail("watchdog")
        return self._abort(Sub.STOP_WATCHDOG)

    def _abort(self, sub: Sub) -> list[Action]:
        """Send ``WatchdogSignal=``, which is SIGABRT by default, and wait in ``sub`` for the processes to exit."""
        limit = self.spec.timeout_abort_sec or self.spec.timeout_stop_sec
        whole = self.spec.kill_mode == "control-group"
        return [Kill(self.spec.watchdog_signal, whole), *self._enter(sub, limit)]

    def _clean_up(self) -> list[Action]:
        """End the processes that ``ExecStopPost=`` has left behind, as ``KillMode=`` says, and then finish the run."""
        if not self._left or self.spec.kill_mode in ("none", "process"):
            return self._finish()
        if self.spec.kill_mode == "mixed":
            return self._sigkill(Sub.FINAL_SIGKILL)
        return self._terminate(Sub.FINAL_SIGTERM)

    @property
    def _end_state(self) -> Sub:
        return Sub.DEAD if self.result in ("success", "exec-condition") else Sub.FAILED

    def _finish(self) -> list[Action]:
        """End the run: schedule an automatic restart if one is called for, and otherwise become dead or failed."""
        if self.must_restart and self.wanted:
            self._move(Sub.AUTO_RESTART)
            return [Arm(0.0), Changed()]
        if self.wanted and should_restart(self.spec, self.result, self.last_exit):
            self._move(Sub.AUTO_RESTART)
            delay = restart_delay(self.spec, self._auto_restarts)
            self._auto_restarts += 1
            return [Arm(delay), Changed()]
        self._move(self._end_state)
        return [Disarm(), Changed()]


def seconds_of(microseconds: str) -> float:
    """Convert the microseconds in an sd_notify(3) message to seconds. Return 0 if the text is not a number."""
    is_number = microseconds.isascii() and microseconds.isdigit() and len(microseconds) <= 20
    return int(microseconds) / 1e6 if is_number else 0.0
