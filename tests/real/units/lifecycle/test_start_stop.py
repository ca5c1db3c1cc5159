"""Starting and stopping: failures, timeouts, kill modes, and crashes of the shim or the host."""

from __future__ import annotations

import json
import signal
import time
from pathlib import Path

import pytest

from ....waiting import wait_until
from ...cluster import Cluster, alive, signal_process
from .services import UNIT, announced, main_pid, service_file, started_pids


def test_failed_start_pre(cluster: Cluster, tmp_path: Path) -> None:
    """The main process is not started, ExecStopPost runs, and the prefix ``-`` ignores a failure."""
    cluster.submit(
        "refused",
        service_file(
            f"ExecStartPre={UNIT} exit 4",
            f"ExecStart={UNIT} mark {tmp_path}/main sleep",
            f"ExecStopPost={UNIT} mark {tmp_path}/post",
        ),
    )
    done = cluster.argosy("unit", "start", "refused")
    assert done.returncode == 1
    assert "refused.service failed: exit-code" in done.stderr
    wait_until("ExecStopPost", lambda: (tmp_path / "post").exists())
    assert not (tmp_path / "main").exists()
    assert (cluster.row("refused")["active"], cluster.row("refused")["result"]) == ("failed", "exit-code")
    cluster.submit("lenient", service_file(f"ExecStartPre=-{UNIT} exit 4", f"ExecStart={UNIT} sleep"))
    cluster.start("lenient")


def test_missing_program(cluster: Cluster) -> None:
    """The unit fails with the program and the reason in its log, and the command says so."""
    cluster.submit("nowhere", service_file("ExecStart=/no/such/program"))
    done = cluster.argosy("unit", "start", "nowhere")
    assert done.returncode == 1
    assert "nowhere.service failed: /no/such/program: No such file or directory" in done.stderr
    assert "'argosy unit status nowhere.service'" in done.stderr
    assert cluster.log("nowhere") == ["/no/such/program: No such file or directory"]


def test_start_timeout(cluster: Cluster) -> None:
    """A start that takes longer than TimeoutStartSec is ended and has failed with ``timeout``."""
    cluster.submit(
        "slow", service_file(f"ExecStartPre={UNIT} sleep", f"ExecStart={UNIT} sleep", "TimeoutStartSec=300ms")
    )
    done = cluster.argosy("unit", "start", "slow")
    assert done.returncode == 1
    assert cluster.row("slow")["result"] == "timeout"


def test_stop_kills_the_whole_group(cluster: Cluster, tmp_path: Path) -> None:
    """Processes that ignore SIGTERM are killed after TimeoutStopSec, even grandchildren in other sessions."""
    child = tmp_path / "child"
    cluster.submit(
        "tough", service_file(f"ExecStart={UNIT} ignore child {child} sleep", "TimeoutStopSec=500ms", "Restart=always")
    )
    cluster.start("tough")
    main = main_pid(cluster, "tough")
    (grandchild,) = wait_until("the grandchild", lambda: started_pids(child))
    assert alive(main)
    assert alive(grandchild)
    cluster.ok("unit", "stop", "tough")
    assert not alive(main)
    assert not alive(grandchild)
    row = cluster.row("tough")
    assert (row["active"], row["result"], row["desired"]) == ("failed", "timeout", "loaded")


@pytest.mark.parametrize("mode", ["process", "mixed"])
def test_kill_modes(cluster: Cluster, tmp_path: Path, mode: str) -> None:
    """``process`` signals only the main process; ``mixed`` kills the remaining ones at once."""
    child = tmp_path / "child"
    cluster.submit(
        "moded", service_file(f"ExecStart={UNIT} child {child} sleep", f"KillMode={mode}", "TimeoutStopSec=30s")
    )
    cluster.start("moded")
    (grandchild,) = wait_until("the grandchild", lambda: started_pids(child))
    cluster.ask("unit.stop", 25, units=["moded"], within=20)
    assert (cluster.row("moded")["active"], cluster.row("moded")["result"]) == ("inactive", "success")
    assert alive(grandchild) == (mode == "process")
    cluster.destroy("moded")
    assert not alive(grandchild), "nothing of a destroyed unit is left"


def _start_another_on(cluster: Cluster, machine: str) -> None:
    """Start another unit as a barrier: anything that the machine would start by itself has started by then."""
    name = f"later-{machine}"
    cluster.submit(name, service_file(f"ExecStart={UNIT} sleep", fleet=f"MachineID={machine}"))
    cluster.start(name)


def test_oneshot(cluster: Cluster, tmp_path: Path) -> None:
    """A oneshot is done when its commands are; with RemainAfterExit it counts as active.

    A restart of its supervisor or host process neither repeats nor interrupts it.
    """
    runs = {name: tmp_path / name for name in ("job", "setup")}
    cluster.submit("job", service_file("Type=oneshot", f"ExecStart={UNIT} mark {runs['job']}"))
    cluster.submit(
        "setup",
        service_file(
            "Type=oneshot",
            "RemainAfterExit=yes",
            f"ExecStart={UNIT} mark {runs['setup']}",
            f"ExecStart={UNIT} mark {runs['setup']}",
            f"ExecStop={UNIT} mark {tmp_path}/undone",
        ),
    )
    gate = tmp_path / "gate"
    cluster.submit(
        "long",
        service_file(
            "Type=oneshot",
            "RemainAfterExit=yes",
            f"ExecStart={UNIT} mark {tmp_path}/long await {gate}",
            f"ExecStart={UNIT} mark {tmp_path}/long",
        ),
    )
    cluster.start("job", "setup")
    cluster.ask("unit.start", units=["long"], no_block=True)
    (working,) = wait_until("the long one to work", lambda: started_pids(tmp_path / "long"))
    assert (cluster.row("job")["active"], cluster.row("job")["result"]) == ("inactive", "success")
    assert (cluster.row("setup")["active"], cluster.row("setup")["sub"]) == ("active", "exited")
    for unit in ("job", "setup"):
        cluster.ask("actor.kill", path=f"{cluster.row(unit)['machine']}/units/{unit}.service")
    for machine in {row["machine"] for row in cluster.units()}:
        cluster.await_new_host(machine, cluster.kill_host(machine))
        cluster.await_whole()
    wait_until("setup to be known again", lambda: cluster.row("setup")["sub"] == "exited")
    wait_until("job to be known again", lambda: cluster.row("job")["sub"] == "dead")
    for unit in runs:
        _start_another_on(cluster, cluster.row(unit)["machine"])
    assert {name: len(started_pids(path)) for name, path in runs.items()} == {"job": 1, "setup": 2}
    assert alive(working), "a oneshot that works is left to work"
    assert cluster.row("long")["active"] == "activating"
    gate.touch()
    wait_until("the long one to be done", lambda: cluster.row("long")["sub"] == "exited")
    assert len(started_pids(tmp_path / "long")) == 2
    cluster.ok("unit", "stop", "setup")
    assert (tmp_path / "undone").exists()


def test_failed_unit_stays_failed_when_its_host_restarts(cluster: Cluster, tmp_path: Path) -> None:
    """A restart of the host process does not retry a unit that has failed or exited."""
    runs = tmp_path / "runs"
    cluster.submit("once", service_file(f"ExecStart={UNIT} mark {runs} exit 5"))
    cluster.ask("unit.start", units=["once"], no_block=True)
    wait_until("the failure", lambda: cluster.row("once")["active"] == "failed")
    machine = cluster.row("once")["machine"]
    cluster.await_new_host(machine, cluster.kill_host(machine))
    cluster.await_whole()
    _start_another_on(cluster, machine)
    assert cluster.row("once")["active"] == "failed"
    assert len(started_pids(runs)) == 1


def test_a_stop_that_ends_in_failure_does_not_keep_the_unit_from_its_next_start(cluster: Cluster) -> None:
    """It was stopped all the same; one start is enough."""
    cluster.submit("grumpy", service_file("ExecStart=/bin/sh -c 'trap \"exit 3\" TERM; while :; do sleep 0.05; done'"))
    cluster.start("grumpy")
    cluster.ok("unit", "stop", "grumpy")
    assert cluster.row("grumpy")["active"] == "failed"
    cluster.start("grumpy")
    assert cluster.row("grumpy")["active"] == "active"


def test_a_unit_survives_its_shim_and_is_restarted_if_its_guard_dies_too(cluster: Cluster, tmp_path: Path) -> None:
    """It keeps its port and its key, and a later restart of its host leaves it alone."""
    cluster.submit(
        "web@.service",
        service_file(
            f"ExecStart={UNIT} serve {tmp_path}",
            "Restart=always",
            "RestartSec=100ms",
            own="Port=http\nAnnounce=/services/web\nWithdrawDelay=0\nHealthCheck=tcp://:PORT\nHealthInterval=100ms",
        ),
    )
    cluster.start("web@3")
    machine, pid = cluster.row("web@3")["machine"], main_pid(cluster, "web@3")
    file = cluster.dir / machine / "units" / "web@3.service" / "state.json"
    before = cluster.row("web@3")["restarts"]
    shim = json.loads(file.read_text())["shim"]["pid"]
    signal_process(shim, signal.SIGKILL)
    heir = wait_until("its guard", lambda: {json.loads(file.read_text())["shim"]["pid"]} - {shim}).pop()
    cluster.ok("unit", "exec", "web@3", "--", "/bin/true")  # the host has the link to it
    row = cluster.row("web@3")
    assert (row["pid_or_container"], row["active"], row["restarts"]) == (pid, "active", before), "nothing was restarted"
    signal_process(heir, signal.SIGKILL)
    wait_until("it to be back", lambda: main_pid(cluster, "web@3") not in (0, pid))
    again, port = main_pid(cluster, "web@3"), cluster.row("web@3")["ports"]["http"]
    wait_until("its key", lambda: announced(cluster) == {"/services/web/3": f"127.0.0.1:{port}"})
    cluster.await_new_host(machine, cluster.kill_host(machine))
    cluster.await_whole()
    wait_until("it to be found", lambda: cluster.row("web@3")["active"] == "active")
    assert main_pid(cluster, "web@3") == again and alive(again)


def test_the_result_of_a_unit_survives_a_restart_of_its_host(cluster: Cluster, tmp_path: Path) -> None:
    """Timers count from that time."""
    cluster.submit("brief", service_file(f"ExecStart={UNIT} mark {tmp_path}/runs exit 5"))
    cluster.ask("unit.start", units=["brief"], no_block=True)
    wait_until("the failure", lambda: cluster.row("brief")["active"] == "failed")
    ended = time.time()
    machine, reason = cluster.row("brief")["machine"], cluster.ask("unit.why", unit="brief")["reason"]
    assert "exit status 5" in reason
    cluster.await_new_host(machine, cluster.kill_host(machine))
    cluster.await_whole()
    _start_another_on(cluster, machine)
    assert cluster.ask("unit.why", unit="brief")["reason"] == reason
    assert cluster.row("brief")["since_s"] >= time.time() - ended - 0.5
