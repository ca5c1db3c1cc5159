"""Units that systemd runs: on a machine that the real systemd has booted, as it would run them in production.

The tests of this file run there; the one that is not marked boots the machine and starts them.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..booted import ROOT, Booted, missing
from ..cluster import Cluster, alive, running

there = pytest.mark.in_booted_machine
here = pytest.mark.skipif(bool(missing()), reason=missing())

SLEEPS = "[Service]\nExecStart=/bin/sleep 1000\n"


def systemctl(*words: str) -> str:
    return subprocess.run(["systemctl", "--no-pager", *words], capture_output=True, text=True, check=False).stdout


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster of one machine, whose units systemd runs."""
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made


@there
def test_systemctl_and_journalctl_know_units_by_their_names(machine: Cluster) -> None:
    machine.submit(
        "api@1.service", "[Unit]\nDescription=An API\n[Service]\nExecStart=/bin/sh -c 'echo up; sleep 1000'\n"
    )
    machine.start("api@1")
    status = systemctl("status", "api@1")
    assert "api@1.service - An API" in status and "active (running)" in status
    assert f"Main PID: {machine.row('api@1.service')['pid_or_container']} " in status
    read = ["journalctl", "--quiet", "--output=cat", "--unit=api@1"]
    wait_until("its line", lambda: "up\n" in subprocess.run(read, capture_output=True, text=True, check=False).stdout)
    assert machine.log("api@1.service")[-1] == "up"
    machine.destroy("api@1")
    assert "loaded (" not in systemctl("status", "api@1")


@there
def test_a_unit_runs_again_after_systemctl_restart(machine: Cluster) -> None:
    """``test_systemctl.py`` has the other cases."""
    machine.submit("again.service", SLEEPS)
    machine.start("again")
    old = machine.row("again.service")["pid_or_container"]
    subprocess.run(["systemctl", "restart", "again"], check=True)
    wait_until("it runs again", lambda: machine.row("again.service")["pid_or_container"] not in (None, old))


@there
def test_all_processes_of_a_unit_are_measured(machine: Cluster) -> None:
    script = "head -c 20000000 /dev/zero | tail | sleep 1000"  # tail holds its one line until sleep reads it
    machine.submit("large.service", f"[Service]\nExecStart=/bin/sh -c '{script}'\n")
    machine.start("large")
    wait_until("its memory", lambda: (machine.row("large.service")["memory_bytes"] or 0) > 20_000_000)
    machine.destroy("large")


@there
def test_systemd_is_used_where_it_is_available(machine: Cluster) -> None:
    """The cluster's configuration says only ``auto``."""
    assert machine.json("machine", "show", "m1")["supervisor"] == "systemd"


@there
def test_the_sandbox_of_a_unit_is_applied(machine: Cluster) -> None:
    script = "id -un; touch /usr/x || echo read-only; ls /tmp | wc -l; cat $CREDENTIALS_DIRECTORY/word; unshare -U true || echo filtered"
    keys = "DynamicUser=yes\nProtectSystem=strict\nPrivateTmp=yes\nSetCredential=word:secret\nSystemCallFilter=~unshare\nSystemCallErrorNumber=EPERM\n"
    machine.submit(
        "boxed.service", f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c '{script}'\n{keys}"
    )
    machine.start("boxed")
    log = "\n".join(machine.log("boxed.service"))
    for line in ("boxed", "read-only", "0", "secret", "filtered"):
        assert line in log, log


@there
def test_after_a_failure_the_last_command_has_a_tmp_of_its_own(machine: Cluster) -> None:
    commands = "ExecStart=/bin/sh -c 'touch /tmp/left; exit 1'\nExecStopPost=/bin/sh -c 'ls /tmp | wc -l'"
    machine.submit("littering.service", f"[Service]\n{commands}\nPrivateTmp=yes\n")
    machine.ask("unit.start", units=["littering"], no_block=True)
    assert wait_until("its last command", lambda: machine.log("littering.service")) == ["0"]


@there
def test_supported_keys_cause_no_warning(machine: Cluster) -> None:
    path = machine.write_unit("boxed-too.service", f"{SLEEPS}PrivateTmp=yes\n")
    assert "without effect" not in machine.ok("unit", "verify", str(path)) + machine.ok("unit", "submit", str(path))


@there
def test_the_host_reconnects_to_a_restarted_system_bus(machine: Cluster) -> None:
    """Units that exited meanwhile are noticed, and the others keep running."""
    machine.submit("steady.service", SLEEPS)
    machine.submit("short.service", SLEEPS)
    machine.start("steady", "short")
    steady, short = (machine.row(f"{unit}.service")["pid_or_container"] for unit in ("steady", "short"))
    systemctl("stop", "dbus.socket", "dbus.service")
    os.kill(short, signal.SIGKILL)
    systemctl("start", "dbus.service")
    wait_until("its end is known", lambda: machine.row("short.service")["result"] == "signal")
    assert machine.row("steady.service")["pid_or_container"] == steady
    machine.ok("unit", "restart", "steady")


@there
def test_the_fence_process_is_replaced(machine: Cluster) -> None:
    before = systemctl("show", "--property=MainPID", "--value", "argosy-fence")
    os.kill(int(before), signal.SIGKILL)
    wait_until(
        "there is another",
        lambda: systemctl("show", "--property=MainPID", "--value", "argosy-fence") not in (before, "0\n"),
    )


@there
def test_messages_wait_while_the_fence_process_is_replaced(machine: Cluster) -> None:
    machine.submit(
        "talks.service",
        '[Service]\nNotifyAccess=all\nExecStart=/bin/sh -c \'trap "systemd-notify --no-block --status=late; echo sent" USR1; '
        "echo up; while :; do sleep 0.1; done'\n",
    )
    machine.start("talks")
    wait_until("it listens", lambda: "up" in machine.log("talks.service"))
    fence = int(systemctl("show", "--property=MainPID", "--value", "argosy-fence"))
    os.kill(fence, signal.SIGSTOP)
    os.kill(machine.row("talks.service")["pid_or_container"], signal.SIGUSR1)
    wait_until("its message is on the way", lambda: "sent" in machine.log("talks.service"))
    os.kill(fence, signal.SIGKILL)
    wait_until("its message has arrived", lambda: "status: late" in machine.ok("unit", "why", "talks"))


@there
def test_units_outlive_the_host_process_and_are_adopted(machine: Cluster) -> None:
    machine.submit("stays.service", SLEEPS)
    machine.submit("ends.service", "[Service]\nExecStart=/bin/sleep 1000\n")
    machine.start("stays", "ends")
    before, ending = machine.row("stays.service"), machine.row("ends.service")
    old = machine.kill_host("m1")
    os.kill(ending["pid_or_container"], signal.SIGKILL)  # Argosy does not see it
    machine.await_new_host("m1", old)
    machine.await_ready()
    wait_until("its end is known", lambda: machine.row("ends.service")["result"] == "signal")
    after = machine.row("stays.service")
    assert (after["pid_or_container"], after["restarts"]) == (before["pid_or_container"], 0)


@there
@pytest.mark.parametrize("ends_unseen", [False, True])
def test_a_job_completes_if_the_host_restarts_during_its_last_command(machine, tmp_path, ends_unseen) -> None:
    begun, gate = tmp_path / "begun", tmp_path / "gate"
    last = f"/bin/sh -c 'echo $$$$ >> {begun}; until test -e {gate}; do sleep 0.1; done'"
    machine.submit("tidy.service", f"[Service]\nType=oneshot\nExecStart=/bin/true\nExecStopPost={last}\n")
    machine.ask("unit.start", units=["tidy"], no_block=True)
    command = int(wait_until("its last command", lambda: begun.exists() and begun.read_text()))
    wait_until("its state", lambda: machine.row("tidy.service")["sub"] == "stop-post")
    if ends_unseen:
        os.kill(machine.host_pid("m1"), signal.SIGSTOP)
        gate.touch()
        wait_until("the command's end", lambda: not alive(command))
    machine.await_new_host("m1", machine.kill_host("m1"))
    machine.await_ready()
    machine.submit("later.service", SLEEPS)
    machine.start("later")
    gate.touch()
    wait_until("its end", lambda: machine.row("tidy.service")["active"] != "deactivating")
    assert machine.row("tidy.service")["completed"]
    assert begun.read_text() == f"{command}\n"
    machine.destroy("tidy", "later")


@there
def test_the_fence_ends_exclusive_units_of_a_frozen_host(machine: Cluster) -> None:
    """Other units keep running."""
    machine.submit("exclusive.service", f"{SLEEPS}[X-Argosy]\nOnPartition=stop\n")
    machine.submit("free.service", f"{SLEEPS}[X-Argosy]\nOnPartition=keep\n")
    machine.start("exclusive", "free")
    exclusive, free = (machine.row(f"{unit}.service")["pid_or_container"] for unit in ("exclusive", "free"))
    host = machine.host_pid("m1")
    os.kill(host, signal.SIGSTOP)
    try:
        wait_until("the fence has ended it", lambda: not alive(exclusive), 6.0)
        assert alive(free)
    finally:
        os.kill(host, signal.SIGCONT)
    wait_until("it runs again", lambda: machine.row("exclusive.service")["pid_or_container"] not in (None, exclusive))


@there
def test_a_unit_of_the_machine_is_not_replaced(machine: Cluster) -> None:
    """Its own file stays in force, and the unit says why it does not start."""
    machine.submit("dbus.service", SLEEPS)
    machine.ask("unit.start", units=["dbus"], no_block=True)
    why = wait_until("it says why", lambda: machine.ok("unit", "why", "dbus"))
    assert "this machine has a unit of that name" in why


@pytest.fixture(scope="module")
def booted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Booted]:
    folder = tmp_path_factory.mktemp("booted")
    shared = folder / "shared"
    shared.mkdir()
    made = Booted(folder, shared)
    try:
        made.start()
        yield made
    finally:
        made.end()


def run_there(booted: Booted, *words: str) -> None:
    done = booted.run(
        sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--basetemp=/tmp/tests", *words, timeout=600
    )
    assert done.returncode == 0, done.stdout + done.stderr


@here
def test_the_tests_of_this_file_pass_where_systemd_runs_units(booted: Booted) -> None:
    run_there(booted, "-m", there.name, str(Path(__file__).relative_to(ROOT)))


@here
def test_systemd_passes_the_cases_of_all_runners(booted: Booted) -> None:
    run_there(booted, "-k", "systemd", "tests/ports/test_workloads.py")


@here
def test_units_behave_as_under_plain_systemd(booted: Booted) -> None:
    run_there(booted, "tests/conformance/test_systemd.py")


@here
def test_systemctl_restarts_stops_and_starts_units(booted: Booted) -> None:
    run_there(booted, "tests/real/systemd/test_systemctl.py")
