"""The service state machine against systemd.service(5)."""

from __future__ import annotations

import signal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy_core.rules.service import Service
from argosy_core.rules.service_types import ACTIVE, Arm, Disarm, Exit, Extend, FindMain, Kill, Run, Sub
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives import keys


def make(text: str) -> Service:
    return Service(parser.load("x.service", f"[Service]\n{text}")[0])


def runs(actions: list[Any]) -> list[str]:
    return [action.step for action in actions if isinstance(action, Run)]


def started(text: str = "ExecStart=/bin/a\n") -> Service:
    service = make(text)
    service.start(0.0)
    assert service.sub is Sub.RUNNING
    return service


def test_a_simple_service_is_active_right_after_its_process_began() -> None:
    """Type=simple does not wait."""
    service = make("ExecStart=/bin/a\n")
    assert runs(service.start(0.0)) == ["start.0"]
    assert (service.active, service.sub) == ("active", Sub.RUNNING)


def test_steps_run_one_after_another() -> None:
    """ExecStartPre, then ExecStart, then ExecStartPost."""
    service = make("ExecStartPre=/bin/p\nExecStartPre=/bin/q\nExecStart=/bin/a\nExecStartPost=/bin/z\n")
    assert runs(service.start(0.0)) == ["start-pre.0"]
    assert runs(service.ended("start-pre.0", False, Exit())) == ["start-pre.1"]
    assert runs(service.ended("start-pre.1", False, Exit())) == ["start.0", "start-post.0"]
    assert service.sub is Sub.START_POST
    service.ended("start-post.0", False, Exit())
    assert service.sub is Sub.RUNNING


def test_a_failed_pre_step_skips_exec_stop_but_not_exec_stop_post() -> None:
    """ExecStopPost runs after a failed start, too."""
    service = make("ExecStartPre=/bin/p\nExecStart=/bin/a\nExecStop=/bin/s\nExecStopPost=/bin/t\n")
    service.start(0.0)
    actions = service.ended("start-pre.0", False, Exit(code=1))
    assert service.sub is Sub.STOP_SIGTERM and runs(actions) == []
    assert runs(service.group_empty()) == ["stop-post.0"]
    service.ended("stop-post.0", False, Exit())
    assert (service.sub, service.result) == (Sub.FAILED, "exit-code")


def test_a_dash_ignores_the_failure_of_a_step() -> None:
    """``-`` before the path."""
    service = make("ExecStartPre=-/bin/p\nExecStart=/bin/a\n")
    service.start(0.0)
    assert runs(service.ended("start-pre.0", False, Exit(code=1))) == ["start.0"]


def test_stop_terminates_then_kills_the_whole_group() -> None:
    """SIGTERM to all, SIGKILL after TimeoutStopSec."""
    service = started("ExecStart=/bin/a\nTimeoutStopSec=3s\n")
    actions = service.stop()
    assert Kill(signal.SIGTERM, True) in actions and Arm(3.0) in actions
    assert Kill(signal.SIGKILL, True) in service.timer(3.0)
    service.ended("start.0", True, Exit(signal=9))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.FAILED, "timeout")


def test_the_final_signal_may_be_another_one_or_none() -> None:
    service = started("ExecStart=/bin/a\nFinalKillSignal=SIGQUIT\n")
    service.stop()
    assert Kill(signal.SIGQUIT, True) in service.timer(90.0)
    service = started("ExecStart=/bin/a\nSendSIGKILL=no\n")
    service.stop()
    assert not any(isinstance(action, Kill) for action in service.timer(90.0))
    assert service.result == "timeout"


def test_an_aborted_service_has_its_own_timeout() -> None:
    service = started("ExecStart=/bin/a\nWatchdogSec=1\nWatchdogSignal=USR1\nTimeoutAbortSec=7\n")
    actions = service.timer(1.0, "watchdog")
    assert Kill(signal.SIGUSR1, True) in actions and Arm(7.0) in actions


def test_exec_stop_runs_before_anything_is_killed() -> None:
    """The remaining processes get SIGTERM afterwards."""
    service = started("ExecStart=/bin/a\nExecStop=/bin/s\n")
    assert runs(service.stop()) == ["stop.0"]
    assert Kill(signal.SIGTERM, True) in service.ended("stop.0", False, Exit())


def test_oneshot_with_remain_after_exit() -> None:
    """Active (exited) until it is stopped."""
    service = make("Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/a\nExecStart=/bin/b\n")
    service.start(0.0)
    assert service.active == "activating"
    assert runs(service.ended("start.0", False, Exit())) == ["start.1"]
    service.ended("start.1", False, Exit())
    assert (service.active, service.sub) == ("active", Sub.EXITED)


def test_start_limit() -> None:
    """More than StartLimitBurst starts in the interval; the result is that of the first failure."""
    service = make("ExecStart=/bin/a\nRestart=always\nStartLimitBurst=3\nStartLimitIntervalSec=10\n")
    service.start(0.0)
    for at in (1.0, 2.0, 3.0):
        service.ended("start.0", True, Exit(code=1))
        service.group_empty()
        assert service.sub is Sub.AUTO_RESTART
        service.timer(at)
    assert (service.sub, service.result) == (Sub.FAILED, "exit-code")
    service = make("ExecStart=/bin/a\nRestart=always\nStartLimitBurst=1\nStartLimitIntervalSec=10\n")
    service.start(0.0)
    service.ended("start.0", True, Exit())
    service.group_empty()
    service.timer(1.0)
    assert (service.sub, service.result) == (Sub.FAILED, "start-limit-hit")


def test_restart_steps_grow_to_the_maximum() -> None:
    """RestartSteps= and RestartMaxDelaySec= together."""
    service = started(
        "ExecStart=/bin/a\nRestart=always\nRestartSec=1\nRestartSteps=2\nRestartMaxDelaySec=4\nStartLimitBurst=0\n"
    )
    delays = []
    for at in range(4):
        service.ended("start.0", True, Exit(code=1))
        actions = service.group_empty()
        delays.append(next(a.seconds for a in actions if isinstance(a, Arm)))
        service.timer(float(at))
    assert delays == pytest.approx([1.0, 2.0, 4.0, 4.0])


#: systemd.service(5), table 1: which exit restarts under which setting.
MATRIX = {
    "clean": (Exit(), {"always", "on-success"}),
    "unclean code": (Exit(code=3), {"always", "on-failure"}),
    "unclean signal": (Exit(signal=9), {"always", "on-failure", "on-abnormal", "on-abort"}),
    "clean signal": (Exit(signal=15), {"always", "on-success"}),
}


@pytest.mark.parametrize("setting", keys.RESTART)
@pytest.mark.parametrize("cause", sorted(MATRIX))
def test_restart_matrix(setting: str, cause: str) -> None:
    """Every form of Restart= with every cause of exit."""
    how, restarting = MATRIX[cause]
    service = started(f"ExecStart=/bin/a\nRestart={setting}\n")
    service.ended("start.0", True, how)
    service.group_empty()
    assert (service.sub is Sub.AUTO_RESTART) == (setting in restarting)


@pytest.mark.parametrize("setting", ["always", "on-failure", "on-abnormal"])
def test_a_timeout_restarts(setting: str) -> None:
    """A start that takes too long is a cause of its own."""
    service = make(f"ExecStartPre=/bin/p\nExecStart=/bin/a\nRestart={setting}\nTimeoutStartSec=1\n")
    service.start(0.0)
    service.timer(1.0)
    service.ended("start-pre.0", False, Exit(signal=15))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.AUTO_RESTART, "timeout")


def test_a_requested_stop_is_never_followed_by_a_restart() -> None:
    """Whatever Restart= says."""
    service = started("ExecStart=/bin/a\nRestart=always\n")
    service.stop()
    service.ended("start.0", True, Exit(signal=15))
    service.group_empty()
    assert service.sub is Sub.DEAD


def test_prevent_and_force_override_restart() -> None:
    """RestartPreventExitStatus= and RestartForceExitStatus= apply to the main process."""
    service = started("ExecStart=/bin/a\nRestart=always\nRestartPreventExitStatus=3 SIGKILL\n")
    service.ended("start.0", True, Exit(code=3))
    service.group_empty()
    assert service.sub is Sub.FAILED
    service = started("ExecStart=/bin/a\nRestartForceExitStatus=TEMPFAIL\n")
    service.ended("start.0", True, Exit(code=75))
    service.group_empty()
    assert service.sub is Sub.AUTO_RESTART


def test_success_exit_status() -> None:
    """Other exits may be clean, too."""
    service = started("ExecStart=/bin/a\nSuccessExitStatus=7 SIGUSR1\n")
    service.ended("start.0", True, Exit(code=7))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.DEAD, "success")


EVENTS = st.lists(
    st.sampled_from(["start", "stop", "reload", "main", "main9", "step", "stepfail", "empty", "timer"]), max_size=40
)


@given(EVENTS)
def test_no_sequence_of_events_breaks_the_table(events: list[str]) -> None:
    """Every move is one of the table's; a timer that matters is always armed."""
    service = make(
        "ExecStartPre=/bin/p\nExecStart=/bin/a\nExecStartPost=/bin/z\nExecReload=/bin/r\nExecStop=/bin/s\n"
        "ExecStopPost=/bin/t\nRestart=always\nStartLimitBurst=0\n"
    )
    armed = False
    for now, event in enumerate(events):
        step = f"{service.sub.value}.{service._step}"
        actions = {
            "start": lambda now=now: service.start(float(now)),
            "stop": service.stop,
            "reload": service.reload,
            "main": lambda: service.ended("start.0", True, Exit()),
            "main9": lambda: service.ended("start.0", True, Exit(signal=9)),
            "step": lambda step=step: service.ended(step, False, Exit()),
            "stepfail": lambda step=step: service.ended(step, False, Exit(code=1)),
            "empty": lambda: service.group_empty() if not service.main_running else [],
            "timer": lambda now=now: service.timer(float(now)) if armed else [],
        }[event]()
        if event == "timer":
            armed = False
        for action in actions:
            if isinstance(action, (Arm, Disarm)):
                armed = isinstance(action, Arm)
        assert service.active == ACTIVE[service.sub]
        if service.active in ("activating", "deactivating", "reloading"):
            assert armed, f"{service.sub} waits for ever"


# -- notifications of services, and services that fork ----------------------------------------------


def test_a_service_that_notifies_is_started_when_it_is_ready() -> None:
    """READY=1, and not before; ExecStartPost comes then."""
    service = make("Type=notify\nExecStart=/bin/a\nExecStartPost=/bin/z\n")
    assert runs(service.start(0.0)) == ["start.0"]
    assert service.sub is Sub.START
    service.notified({"STATUS": "warming up"})
    assert (service.sub, service.status) == (Sub.START, "warming up")
    assert runs(service.notified({"READY": "1"})) == ["start-post.0"]
    service.ended("start-post.0", False, Exit())
    assert service.sub is Sub.RUNNING


@pytest.mark.parametrize(("how", "result"), [(Exit(), "protocol"), (Exit(code=2), "exit-code")])
def test_a_service_that_ends_before_it_is_ready_has_failed(how: Exit, result: str) -> None:
    """Whether its exit is clean or not; ExecStop= is not run."""
    service = make("Type=notify\nExecStart=/bin/a\nExecStop=/bin/s\n")
    service.start(0.0)
    assert runs(service.ended("start.0", True, how)) == []
    service.group_empty()
    assert (service.sub, service.result) == (Sub.FAILED, result)


def test_an_exec_service_is_started_when_its_program_runs() -> None:
    """Type=exec waits for execve, no more."""
    service = make("Type=exec\nExecStart=/bin/a\n")
    service.start(0.0)
    assert service.sub is Sub.START
    service.main_started()
    assert service.sub is Sub.RUNNING


def test_a_service_may_ask_for_more_time() -> None:
    """EXTEND_TIMEOUT_USEC= while it starts, stops or reloads, or to extend RuntimeMaxSec=."""
    service = make("Type=notify\nExecStart=/bin/a\nRuntimeMaxSec=5\n")
    service.start(0.0)
    assert service.notified({"EXTEND_TIMEOUT_USEC": "7000000"}) == [Extend(7.0)]
    assert Arm(5.0, "runtime") in service.notified({"READY": "1"})
    assert service.notified({"EXTEND_TIMEOUT_USEC": "9000000"}) == [Extend(9.0, "runtime")]
    assert service.notified({"EXTEND_TIMEOUT_USEC": "soon"}) == []
    service.timer(5.0, "runtime")
    service.ended("start.0", True, Exit(signal=15))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.FAILED, "timeout")


def test_a_service_that_misses_its_watchdog_is_aborted() -> None:
    """WATCHDOG=1 resets the timer; a miss sends WatchdogSignal= and the result is watchdog."""
    service = make("Type=notify\nExecStart=/bin/a\nWatchdogSec=2\nRestart=on-watchdog\n")
    service.start(0.0)
    assert Arm(2.0, "watchdog") in service.notified({"READY": "1"})
    assert service.notified({"WATCHDOG": "1"}) == [Arm(2.0, "watchdog")]
    assert service.notified({"WATCHDOG_USEC": "500000"}) == [Arm(0.5, "watchdog")]
    assert service.notified({"WATCHDOG_USEC": "never"}) == []
    actions = service.timer(9.0, "watchdog")
    assert Kill(signal.SIGABRT, True) in actions and service.sub is Sub.STOP_WATCHDOG
    service.ended("start.0", True, Exit(signal=6, dumped=True))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.AUTO_RESTART, "watchdog")


@pytest.mark.parametrize(
    ("mode", "subs", "signals"),
    [
        ("terminate", [Sub.STOP_SIGTERM, Sub.STOP_SIGKILL, Sub.STOP_POST], [15, 9]),
        ("abort", [Sub.STOP_WATCHDOG, Sub.STOP_SIGKILL, Sub.STOP_POST], [6, 9]),
        ("kill", [Sub.STOP_SIGKILL, Sub.STOP_POST], [9]),
    ],
)
def test_a_timeout_follows_the_failure_mode(mode: str, subs: list[Sub], signals: list[int]) -> None:
    """TimeoutStartFailureMode= and TimeoutStopFailureMode=; the latter holds after ExecStopPost=, too."""
    for key in ("Start", "Stop"):
        steps = "ExecStart=/bin/a\nExecStop=/bin/b\nExecStopPost=/bin/c"
        service = make(f"Type=notify\n{steps}\nTimeout{key}FailureMode={mode}\n")
        service.start(0.0)
        if key == "Stop":
            service.notified({"READY": "1"})
            service.stop()
        seen, sent = [], []
        for second in range(len(subs)):
            sent += [action.signal for action in service.timer(float(second)) if isinstance(action, Kill)]
            seen.append(service.sub)
        assert (seen, sent, service.result) == (subs, signals, "timeout")
    final = {"terminate": Sub.FINAL_SIGTERM, "abort": Sub.FINAL_WATCHDOG, "kill": Sub.FINAL_SIGKILL}
    service.timer(9.0)
    assert service.sub is final[mode]


def test_a_service_that_ignores_sigterm_is_aborted_before_it_is_killed() -> None:
    service = make("ExecStart=/bin/a\nTimeoutStopFailureMode=abort\nWatchdogSignal=SIGUSR1\n")
    service.start(0.0)
    service.stop()
    assert service.sub is Sub.STOP_SIGTERM
    assert Kill(signal.SIGUSR1, True) in service.timer(1.0) and service.sub is Sub.STOP_WATCHDOG
    assert Kill(signal.SIGKILL, True) in service.timer(2.0) and service.sub is Sub.STOP_SIGKILL


def test_a_service_may_reload_and_stop_by_itself() -> None:
    """RELOADING=1 until READY=1; STOPPING=1 gives it TimeoutStopSec=, without a signal."""
    service = make("Type=notify\nExecStart=/bin/a\nTimeoutStopSec=3\n")
    service.start(0.0)
    service.notified({"READY": "1"})
    service.notified({"RELOADING": "1"})
    assert (service.active, service.sub) == ("reloading", Sub.RELOAD)
    service.notified({"READY": "1"})
    assert service.sub is Sub.RUNNING
    actions = service.notified({"STOPPING": "1"})
    assert Arm(3.0) in actions and not any(isinstance(action, Kill) for action in actions)
    service.ended("start.0", True, Exit())
    service.group_empty()
    assert (service.sub, service.result) == (Sub.DEAD, "success")


def test_a_reload_by_signal() -> None:
    """Type=notify-reload."""
    service = make("Type=notify-reload\nExecStart=/bin/a\n")
    service.start(0.0)
    service.notified({"READY": "1"})
    assert Kill(signal.SIGHUP, False) in service.reload()
    service.notified({"RELOADING": "1"})
    service.notified({"READY": "1"})
    assert service.sub is Sub.RUNNING


def test_the_child_of_a_forking_service_becomes_its_main_process() -> None:
    """Its first process ends cleanly, and the other one is the main process from then on."""
    service = make("Type=forking\nExecStart=/bin/a\n")
    assert [run.main for run in service.start(0.0) if isinstance(run, Run)] == [False]
    assert any(isinstance(action, FindMain) for action in service.ended("start.0", False, Exit()))
    service.main_found(known=True, running=True)
    assert service.sub is Sub.RUNNING
    service.ended("start.0", True, Exit(code=1))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.FAILED, "exit-code")


@pytest.mark.parametrize(("code", "end"), [(0, (Sub.DEAD, "success")), (1, (Sub.FAILED, "exit-code"))])
def test_a_service_may_run_as_long_as_any_of_its_processes(code: int, end: tuple[Sub, str]) -> None:
    """ExitType=cgroup: the exit of its main process counts, but only once nothing is left."""
    service = make("ExitType=cgroup\nExecStart=/bin/a\n")
    service.start(0.0)
    assert service.ended("start.0", True, Exit(code), left=True) == [] and service.sub is Sub.RUNNING
    service.group_empty()
    service.group_empty()
    assert (service.sub, service.result) == end


def test_a_forking_service_whose_main_process_is_unknown() -> None:
    """It runs as long as any of its processes does; without a process it has not started."""
    service = make("Type=forking\nExecStart=/bin/a\n")
    service.start(0.0)
    service.ended("start.0", False, Exit())
    service.main_found(known=False, running=True)
    assert service.sub is Sub.RUNNING
    service.group_empty()
    service.group_empty()
    assert (service.sub, service.result) == (Sub.DEAD, "success")
    service = make("Type=forking\nExecStart=/bin/a\n")
    service.start(0.0)
    service.ended("start.0", False, Exit())
    service.main_found(known=False, running=False)
    service.group_empty()
    assert (service.sub, service.result) == (Sub.DEAD, "success"), "what leaves nothing behind has done its work"
    service = make("Type=forking\nPIDFile=/run/a.pid\nExecStart=/bin/a\n")
    service.start(0.0)
    service.ended("start.0", False, Exit())
    service.main_found(known=False, running=False)
    service.group_empty()
    assert (service.sub, service.result) == (Sub.FAILED, "protocol")


@pytest.mark.parametrize(
    ("how", "sub", "result"),
    [
        (Exit(code=1), Sub.DEAD, "exec-condition"),
        (Exit(code=254), Sub.DEAD, "exec-condition"),
        (Exit(code=255), Sub.FAILED, "exit-code"),
        (Exit(signal=9), Sub.FAILED, "signal"),
    ],
)
def test_exec_condition(how: Exit, sub: Sub, result: str) -> None:
    """An exit status from 1 to 254 skips the unit without a restart; other failures fail it."""
    service = make("ExecCondition=/bin/c\nExecStart=/bin/a\nRestart=on-failure\nRestartPreventExitStatus=255 KILL\n")
    assert runs(service.start(0.0)) == ["condition.0"]
    assert runs(service.ended("condition.0", False, how)) == []
    service.group_empty()
    restarts = sub is Sub.FAILED
    assert service.result == result
    assert service.sub is (Sub.AUTO_RESTART if restarts else sub)


def test_a_process_killed_by_the_oom_killer() -> None:
    """The result says so, whatever signal or code its main process ended with."""
    service = started("ExecStart=/bin/a\nRestart=on-abnormal\n")
    service.ended("start.0", True, Exit(signal=9, oom=True))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.AUTO_RESTART, "oom-kill")


@pytest.mark.parametrize(("code", "result"), [(0, "success"), (1, "oom-kill")])
def test_a_container_may_outlive_a_child_that_ran_out_of_memory(code: int, result: str) -> None:
    service = Service(parser.load("x.service", "[Service]\nRestart=on-failure\n[Container]\nImage=x:1\n")[0])
    service.start(0.0)
    service.main_started()
    service.ended("start.0", True, Exit(code, oom=True))
    service.group_empty()
    assert (service.result, service.sub is Sub.AUTO_RESTART) == (result, bool(code))


@pytest.mark.parametrize(
    ("how", "result"),
    [
        (Exit(signal=signal.SIGKILL), "success"),
        (Exit(signal=signal.SIGSEGV), "signal"),
        (Exit(signal=signal.SIGKILL, oom=True), "oom-kill"),
    ],
)
def test_a_container_that_its_own_stop_signal_ends_has_not_failed(how: Exit, result: str) -> None:
    text = "[Container]\nImage=x:1\nStopSignal=SIGKILL\n[X-Argosy]\nApplication=shop\n"
    service = Service(parser.load("shop-web.service", text)[0])
    service.start(0.0)
    service.main_started()
    service.stop()
    service.ended("start.0", True, how)
    service.group_empty()
    assert service.result == result


def test_the_variables_of_exec_stop_post() -> None:
    """EXIT_CODE and EXIT_STATUS of systemd.exec(5)."""
    assert Exit(code=3).variables == {"EXIT_CODE": "exited", "EXIT_STATUS": "3"}
    assert Exit(signal=9).variables == {"EXIT_CODE": "killed", "EXIT_STATUS": "KILL"}
    assert Exit(signal=6, dumped=True).variables == {"EXIT_CODE": "dumped", "EXIT_STATUS": "ABRT"}


def test_a_stop_for_a_restart_may_have_its_own_signal() -> None:
    """RestartKillSignal=, and SendSIGHUP= beside it."""
    service = started("ExecStart=/bin/a\nRestartKillSignal=SIGUSR1\nSendSIGHUP=yes\n")
    actions = service.stop(restarting=True)
    assert actions[:2] == [Kill(signal.SIGUSR1, True), Kill(signal.SIGHUP, True)]


def test_a_unit_whose_shim_is_lost_ends_in_every_state() -> None:
    """Nothing waits for ever for a process that is gone."""
    for text in (
        "ExecStartPre=/bin/p\nExecStart=/bin/a\n",
        "Type=oneshot\nExecStart=/bin/a\n",
        "ExecStart=/bin/a\n",
        "Type=notify\nExecStart=/bin/a\n",
    ):
        service = make(text)
        service.start(0.0)
        service.lost()
        assert (service.sub, service.result) == (Sub.FAILED, "signal")


def test_the_other_processes_of_a_service_that_stops_by_itself_are_terminated() -> None:
    """Its main process has ended; what it had started would be waited for until the timeout."""
    service = make("Type=notify\nNotifyAccess=all\nExecStart=/bin/a\n")
    service.start(0.0)
    service.notified({"READY": "1"})
    service.notified({"STOPPING": "1"})
    assert service.sub is Sub.STOP_SIGTERM
    assert Kill(signal.SIGTERM, True) in service.ended("start.0", True, Exit(0))
    service.group_empty()
    assert (service.sub, service.result) == (Sub.DEAD, "success")


@pytest.mark.parametrize(
    ("mode", "main", "kills"),
    [
        ("control-group", True, [Kill(signal.SIGTERM, True)]),
        ("control-group", False, [Kill(signal.SIGTERM, True)]),
        ("mixed", True, [Kill(signal.SIGTERM, False)]),
        ("process", True, [Kill(signal.SIGTERM, False)]),
        ("process", False, []),
    ],
)
def test_a_new_incarnation_resumes_a_stop(mode: str, main: bool, kills: list[Kill]) -> None:
    """The result is kept; a service that ended by itself may be restarted, but not one that was stopped."""
    for wanted, result, sub in ((True, "exit-code", Sub.AUTO_RESTART), (False, "success", Sub.DEAD)):
        service = make(f"KillMode={mode}\nRestart=on-failure\nTimeoutStopSec=infinity\nExecStart=/bin/a\n")
        actions = service.resume_stop(wanted, result, main)
        assert [action for action in actions if isinstance(action, Kill)] == kills
        if main:
            service.ended("start.0", True, Exit(0))
        service.group_empty()
        assert (service.sub, service.result) == (sub, result)


def test_a_shim_that_is_lost_at_the_very_end() -> None:
    """Everything was being killed."""
    service = make("ExecStart=/bin/a\nExecStopPost=/bin/p\nTimeoutStopSec=1s\n")
    service.start(0.0)
    service.ended("start.0", True, Exit(0))
    service.group_empty()
    service.timer(1.0)
    assert service.sub is Sub.FINAL_SIGTERM
    service.timer(2.0)
    assert service.sub is Sub.FINAL_SIGKILL
    service.lost()
    assert service.sub is Sub.FAILED


@pytest.mark.parametrize(
    ("mode", "after", "signals"),
    [
        ("control-group", [Sub.FINAL_SIGTERM, Sub.FINAL_SIGKILL], [(15, True), (9, True)]),
        ("mixed", [Sub.FINAL_SIGKILL, Sub.FAILED], [(9, True)]),
        ("process", [Sub.DEAD], []),
        ("none", [Sub.DEAD], []),
    ],
)
def test_processes_left_by_the_last_step_are_killed(
    mode: str, after: list[Sub], signals: list[tuple[int, bool]]
) -> None:
    """By KillMode=, in time."""
    service = make(f"ExecStart=/bin/a\nExecStopPost=/bin/p\nTimeoutStopSec=1s\nKillMode={mode}\n")
    service.start(0.0)
    service.ended("start.0", True, Exit(0))
    service.group_empty()
    actions = service.ended("stop-post.0", False, Exit(0), left=True)
    seen, sent = [service.sub], [(a.signal, a.whole) for a in actions if isinstance(a, Kill)]
    if service.active == "deactivating":
        sent += [(a.signal, a.whole) for a in service.timer(2.0) if isinstance(a, Kill)]
        seen.append(service.sub)
    assert (seen, sent) == (after, signals)
    service.group_empty()
    assert service.active in ("inactive", "failed")


def test_a_service_that_was_skipped_is_adopted_as_skipped() -> None:
    """A skip by ExecCondition= is not a failure, also for a new incarnation."""
    service = make("ExecStart=/bin/a\n")
    service.settled("exec-condition", Exit(1))
    assert (service.sub, service.last_exit) == (Sub.DEAD, Exit(1))


def test_restart_decides_after_a_stop_for_bad_health() -> None:
    """As if it had ended by itself."""
    for setting, sub in (("always", Sub.AUTO_RESTART), ("no", Sub.DEAD)):
        service = make(f"Restart={setting}\nExecStart=/bin/a\n")
        service.start(0.0)
        service.end()
        service.ended("start.0", True, Exit(0, signal.SIGTERM))
        service.group_empty()
        assert (service.sub, service.wanted) == (sub, True)


@pytest.mark.parametrize("keys", ["Restart=no", "Restart=always\nRestartSec=1h", "RestartPreventExitStatus=SIGTERM"])
def test_a_restart_on_request_follows_at_once_and_only_once(keys: str) -> None:
    service = started(f"ExecStart=/bin/a\n{keys}\n")
    assert Kill(signal.SIGTERM, True) in service.restart()
    service.ended("start.0", True, Exit(signal=signal.SIGTERM))
    assert Arm(0.0) in service.group_empty()
    assert runs(service.timer(1.0)) == ["start.0"]
    service.ended("start.0", True, Exit(signal=signal.SIGTERM))
    assert Arm(0.0) not in service.group_empty()


def test_a_stop_overrides_a_restart_on_request() -> None:
    service = started()
    service.restart()
    service.stop()
    service.ended("start.0", True, Exit(signal=signal.SIGTERM))
    service.group_empty()
    assert service.sub is Sub.DEAD


def test_a_restart_on_request_does_not_interrupt_the_preparation_of_a_start() -> None:
    service = make("ExecStartPre=/bin/p\nExecStart=/bin/a\n")
    service.start(0.0)
    assert service.restart() == []
    assert runs(service.ended("start-pre.0", False, Exit())) == ["start.0"]
