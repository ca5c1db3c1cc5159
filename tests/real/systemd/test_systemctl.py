"""What ``systemctl`` does to a unit of the cluster.  These tests run on the machine that ``test_systemd_units`` boots."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, alive, argosy_command, environment, running

pytestmark = pytest.mark.in_booted_machine

SLEEPS = "ExecStart=/bin/sleep 1000"


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster of one machine, whose units systemd runs."""
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made
        made.destroy_all()


def systemctl(*words: str) -> subprocess.CompletedProcess[str]:
    command = ["systemctl", "--no-pager", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE_S)


def succeeds(*words: str) -> None:
    done = systemctl(*words)
    assert done.returncode == 0, done.stderr


def main_pid(unit: str) -> int:
    return int(systemctl("show", "--property=MainPID", "--value", unit).stdout)


def start(machine: Cluster, unit: str, *lines: str, own: str = STAYS) -> int:
    machine.submit(unit, "\n".join(["[Service]", *lines, "[X-Argosy]", own, ""]))
    machine.start(unit)
    return main_pid(unit)


def reaches(machine: Cluster, unit: str, **wanted: Any) -> None:
    wait_until(f"{unit} to have {wanted}", lambda: wanted.items() <= machine.row(f"{unit}.service").items())


def runs_anew(machine: Cluster, unit: str, old: int) -> int:
    """Wait until systemd and the cluster agree on a main process other than ``old``."""

    def agreed() -> int:
        row, pid = machine.row(f"{unit}.service"), main_pid(unit)
        return pid if pid != old and (row["sub"], row["pid_or_container"]) == ("running", pid) else 0

    return wait_until(f"{unit} to run again", agreed)


def variables(pid: int) -> dict[str, str]:
    words = Path(f"/proc/{pid}/environ").read_text().split("\0")
    return dict(word.split("=", 1) for word in words if word)


@pytest.mark.parametrize(
    ("verb", "policy"), [("restart", "no"), ("try-restart", "always"), ("reload-or-restart", "no")]
)
def test_a_restart_returns_when_the_new_process_runs(machine: Cluster, verb: str, policy: str) -> None:
    unit = f"{verb}@1"
    old = start(machine, unit, SLEEPS, f"Restart={policy}", "RestartSec=1h", "Environment=A=b", own=f"{STAYS}\nPort=p")
    before = variables(old)
    succeeds(verb, unit)
    after = variables(main_pid(unit))
    assert (after["A"], after["PORT"]) == ("b", before["PORT"])
    assert after["INVOCATION_ID"] != before["INVOCATION_ID"]
    runs_anew(machine, unit, old)
    assert not alive(old)
    assert [row["event"] for row in machine.ask("unit.history", unit=unit)] == ["started", "ended", "started"]


def test_a_restart_runs_all_commands_and_leaves_no_process_of_the_old_run(machine: Cluster, tmp_path: Path) -> None:
    steps, child = tmp_path / "steps", tmp_path / "child"
    script = f"trap 'echo signal >> {steps}; exit' USR1; sleep 1000 & echo $$! > {child}; wait"
    hooks = [f"Exec{step}=/bin/sh -c 'echo {step} >> {steps}'" for step in ("StartPre", "Stop", "StopPost")]
    old = start(machine, "whole", f'ExecStart=/bin/sh -c "{script}"', "KillSignal=SIGUSR1", *hooks)
    left = int(wait_until("its child", child.read_text))
    succeeds("restart", "whole")
    assert not alive(old) and not alive(left)
    seen = steps.read_text().split()
    assert (seen[0], sorted(seen[1:3]), seen[3:]) == ("StartPre", ["Stop", "signal"], ["StopPost", "StartPre"])


@pytest.mark.parametrize("user", ["User=nobody", "DynamicUser=yes"])
def test_a_restarted_unit_has_its_secrets_and_they_stay_in_no_environment_file(machine: Cluster, user: str) -> None:
    unit = user.partition("=")[0].lower()
    command = [argosy_command(), "--context", str(machine.context), "secret", "set", unit]
    subprocess.run(command, input=b"s3cret", check=True, env=environment(machine.home), timeout=PATIENCE_S)
    script = f"echo got $PW $(cat $CREDENTIALS_DIRECTORY/{unit}); exec sleep 1000"
    secrets = f"Secret={unit}\nSecret={unit},type=env,target=PW"
    old = start(machine, unit, f"ExecStart=/bin/sh -c '{script}'", user, own=f"{STAYS}\n{secrets}")
    wait_until("its first line", lambda: "got s3cret s3cret" in machine.log(f"{unit}.service"))
    succeeds("restart", unit)
    wait_until("its second line", lambda: machine.log(f"{unit}.service").count("got s3cret s3cret") == 2)
    runs_anew(machine, unit, old)
    wait_until("no file to be left", lambda: not list(Path("/run/argosy/environment").iterdir()))


def test_a_daemon_is_restarted(machine: Cluster) -> None:
    start(machine, "daemon", "Type=forking", "ExecStart=/bin/sh -c 'sleep 1000 &'")
    old = runs_anew(machine, "daemon", 0)
    succeeds("restart", "daemon")
    runs_anew(machine, "daemon", old)
    assert not alive(old)


def test_a_unit_that_remains_after_its_exit_is_restarted_and_stopped(machine: Cluster, tmp_path: Path) -> None:
    steps = tmp_path / "steps"
    commands = [f"Exec{step}=/bin/sh -c 'echo {step} >> {steps}'" for step in ("Start", "Stop")]
    start(machine, "remains", "Type=oneshot", "RemainAfterExit=yes", *commands)
    succeeds("restart", "remains")
    reaches(machine, "remains", sub="exited", restarts=1)
    succeeds("stop", "remains")
    reaches(machine, "remains", sub="dead")
    assert steps.read_text().split() == ["Start", "Stop", "Start", "Stop"]


def test_a_unit_is_stopped_and_started(machine: Cluster) -> None:
    """Starting a running unit, and try-restart of a stopped one, change nothing."""
    old = start(machine, "pauses", SLEEPS)
    succeeds("start", "pauses")
    assert main_pid("pauses") == old
    succeeds("stop", "pauses")
    reaches(machine, "pauses", sub="dead")
    succeeds("try-restart", "pauses")
    assert main_pid("pauses") == 0
    succeeds("start", "pauses")
    assert main_pid("pauses")
    runs_anew(machine, "pauses", old)


def test_a_unit_that_the_cluster_has_stopped_does_not_start(machine: Cluster) -> None:
    start(machine, "stopped", SLEEPS)
    machine.ok("unit", "stop", "stopped")
    assert systemctl("start", "stopped").returncode != 0
    assert main_pid("stopped") == 0
    machine.start("stopped")
    assert main_pid("stopped")


def test_a_restart_fails_if_the_start_does(machine: Cluster, tmp_path: Path) -> None:
    start(machine, "once", SLEEPS, f"ExecStartPre=/bin/mkdir {tmp_path}/once")
    assert systemctl("restart", "once").returncode != 0
    reaches(machine, "once", active="failed", result="exit-code")


def test_a_reload_is_refused_and_changes_nothing(machine: Cluster) -> None:
    old = start(machine, "reloads", SLEEPS, "ExecReload=/bin/true")
    assert "not applicable" in systemctl("reload", "reloads").stderr
    assert main_pid("reloads") == old


@pytest.mark.parametrize("verb", ["daemon-reload", "daemon-reexec"])
def test_units_outlive_a_reload_of_systemd(machine: Cluster, verb: str) -> None:
    """A process that ends meanwhile is noticed."""
    steady, short = start(machine, f"{verb}-steady", SLEEPS), start(machine, f"{verb}-short", SLEEPS)
    succeeds(verb)
    os.kill(short, signal.SIGKILL)
    machine.ok("unit", "restart", f"{verb}-short")
    os.kill(runs_anew(machine, f"{verb}-short", short), signal.SIGKILL)
    succeeds(verb)
    reaches(machine, f"{verb}-short", result="signal")
    reaches(machine, f"{verb}-steady", pid_or_container=steady, restarts=0)
    succeeds("restart", f"{verb}-steady")
    runs_anew(machine, f"{verb}-steady", steady)


def test_a_restart_together_with_the_host_process_is_completed_by_the_next_one(machine: Cluster) -> None:
    """needrestart restarts both with one command.  Other units keep the time of their start."""
    old = start(machine, "both", SLEEPS)
    start(machine, "bystander", SLEEPS)
    history = machine.ask("unit.history", unit="bystander")
    host = machine.host_pid("m1")
    os.kill(host, signal.SIGSTOP)
    with subprocess.Popen(["systemctl", "restart", "both"]) as restart:
        try:
            wait_until("the old process to end", lambda: not alive(old))
        finally:
            machine.kill_host("m1")
        restart.wait(PATIENCE_S)
    machine.await_new_host("m1", host)
    machine.await_ready()
    runs_anew(machine, "both", old)
    assert machine.ask("unit.history", unit="bystander") == history


@pytest.mark.parametrize("verb", ["restart", "stop"])
def test_the_fence_is_restored(machine: Cluster, verb: str) -> None:
    """Without it, exclusive units would outlive the lease.  A stop may be canceled before the process gets its signal."""

    def runs() -> bool:
        return "argosy-fence" not in systemctl("list-jobs").stdout and bool(main_pid("argosy-fence"))

    wait_until("the fence to run", runs)
    for _ in range(5):  # each comes while the host is still answering the one before
        systemctl(verb, "argosy-fence")
    wait_until("the fence to run again", runs)


def test_an_exclusive_unit_does_not_start_without_the_lease(machine: Cluster) -> None:
    """The fence stops it with its own signal."""
    script = "trap 'echo asked; exit' USR1; echo up; sleep 1000 & wait"
    old = start(machine, "alone", f'ExecStart=/bin/sh -c "{script}"', "KillSignal=SIGUSR1", own="OnPartition=stop")
    wait_until("it is up", lambda: "up" in machine.log("alone.service"))
    host = machine.host_pid("m1")
    os.kill(host, signal.SIGSTOP)
    try:
        wait_until("the fence to end it", lambda: not alive(old))
        succeeds("restart", "--no-block", "alone")
        wait_until("the start to wait for the host", lambda: main_pid("alone:request"))
        succeeds("stop", "alone:request")
        wait_until("the start to be over", lambda: "alone.service" not in systemctl("list-jobs").stdout)
        assert main_pid("alone") == 0
    finally:
        os.kill(host, signal.SIGCONT)
    runs_anew(machine, "alone", old)
    wait_until("its last line", lambda: "asked" in machine.log("alone.service"))


@pytest.mark.parametrize("verb", ["restart", "destroy"])
def test_a_graceful_stop_outlives_a_reexec_of_systemd(machine: Cluster, tmp_path: Path, verb: str) -> None:
    unit, go = f"graceful-{verb}", tmp_path / "go"
    shutdown = f"trap : TERM; touch stopping; until test -e {go}; do sleep 0.1; done; touch clean; exit"
    script = tmp_path / "script"
    script.write_text(f"trap '{shutdown}' TERM; touch up; sleep 1000 & wait")
    old = start(machine, unit, f"ExecStart=/bin/sh {script}", f"WorkingDirectory={tmp_path}")
    wait_until("it is up", (tmp_path / "up").exists)
    machine.ok("unit", verb, "--no-block", unit)
    wait_until("its shutdown to begin", (tmp_path / "stopping").exists)
    succeeds("daemon-reexec")
    start(machine, f"after-{verb}", SLEEPS)  # so the host has connected again
    go.touch()
    wait_until("its end", lambda: not alive(old))
    assert (tmp_path / "clean").exists()
    if verb == "restart":
        runs_anew(machine, unit, old)
    else:
        wait_until("it has left", lambda: not Path(f"/run/systemd/system/{unit}.service").exists())


def test_a_start_before_the_host_has_reconnected_is_carried_out(machine: Cluster) -> None:
    old = start(machine, "missed", SLEEPS)
    succeeds("stop", "missed")
    reaches(machine, "missed", sub="dead")
    host = machine.host_pid("m1")
    os.kill(host, signal.SIGSTOP)
    try:
        succeeds("daemon-reexec")
        succeeds("start", "--no-block", "missed")
        wait_until("the start to wait for the host", lambda: main_pid("missed:request"))
    finally:
        os.kill(host, signal.SIGCONT)
    runs_anew(machine, "missed", old)


def test_a_host_that_is_killed_during_a_start_leaves_no_environment_file(machine: Cluster) -> None:
    """systemd still has the job, which fails without the file; the next host process starts the unit itself."""
    Path("/run/systemd/system/obstacle.service").write_text(
        "[Unit]\nBefore=interrupted.service\n[Service]\nType=oneshot\nExecStart=/bin/sleep 1000\n"
    )
    succeeds("start", "--no-block", "obstacle")
    machine.submit("interrupted", f"[Service]\n{SLEEPS}\n[X-Argosy]\n{STAYS}\n")
    machine.ask("unit.start", units=["interrupted"], no_block=True)
    wait_until("its job", lambda: "interrupted.service" in systemctl("list-jobs").stdout)
    folder = Path("/run/argosy/environment")
    (folder / "abandoned.service").write_text('PW="s3cret"\n')  # of a unit that never starts again
    machine.await_new_host("m1", machine.kill_host("m1"))
    machine.await_ready()
    succeeds("stop", "obstacle")
    assert not (folder / "abandoned.service").exists()
    runs_anew(machine, "interrupted", 0)
    wait_until("no file to be left", lambda: not list(folder.iterdir()))
