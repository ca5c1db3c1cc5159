"""The commands of a container's [Service] run on the machine, around the container."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, alive, running, signal_process
from ..engine import IMAGE, EngineHere, missing

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]
WAITING = """Exec=sh -c 'trap "exit 0" TERM; trap "echo reloaded" HUP; echo up; while :; do sleep 0.1; done'"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, shared_engine: EngineHere) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 1, engine=shared_engine.url) as made:
        yield made


@pytest.fixture(autouse=True)
def _no_units_are_left(cluster: Cluster) -> Iterator[None]:
    yield
    cluster.destroy_all()


def start(cluster: Cluster, unit: str, container: str, *service: str, own: str = STAYS) -> None:
    lines = ["[Container]", f"Image={IMAGE}", "Network=none", container, "[Service]", *service, "[X-Argosy]", own]
    cluster.submit(unit, "\n".join(lines))
    cluster.ask("unit.start", units=[unit], no_block=True)


def reaches(cluster: Cluster, unit: str, sub: str, result: str = "success") -> None:
    def so() -> bool:
        return (row := cluster.row(unit))["sub"] == sub and (row["result"] or "success") == result

    wait_until(f"{unit} to be {sub} with {result}", so)


def lines_of(path: Path) -> list[str]:
    return path.read_text().splitlines() if path.exists() else []


def pid_in(path: Path) -> int:
    return int(wait_until(f"a process id in {path}", lambda: lines_of(path))[0])


def test_they_run_in_order_with_the_variables_of_the_service(cluster: Cluster, tmp_path: Path) -> None:
    data, steps = tmp_path / "data", tmp_path / "steps"
    start(
        cluster,
        "web",
        f"{WAITING}\nVolume={data}:/data",
        f"Environment=DATA={data}",
        f"ExecCondition=sh -c 'echo condition >> {steps}'",
        "ExecStartPre=mkdir -v ${DATA}",
        "ExecStartPre=-/no/such/program",
        f"ExecStartPost=sh -c 'kill -0 $MAINPID && echo post >> {steps}'",
        "ExecReload=sh -c 'kill -HUP $MAINPID'",
        f"ExecStop=sh -c 'kill -0 $MAINPID && echo stop >> {steps}'",
        f"ExecStopPost=sh -c 'echo $SERVICE_RESULT $EXIT_STATUS >> {steps}'",
    )
    reaches(cluster, "web", "running")
    wait_until("its traps", lambda: "up" in cluster.log("web"))
    assert cluster.log("web")[0] == f"argosy: start-pre.0: mkdir: created directory '{data}'"
    cluster.ok("unit", "reload", "web")
    wait_until("the reload", lambda: "reloaded" in cluster.log("web"))
    reaches(cluster, "web", "running")
    cluster.ok("unit", "stop", "web")
    assert lines_of(steps) == ["condition", "post", "stop", "success 0"]


@pytest.mark.parametrize(
    ("key", "sub", "result"), [("ExecCondition", "dead", "exec-condition"), ("ExecStartPre", "failed", "exit-code")]
)
def test_a_failure_prevents_the_container(cluster: Cluster, tmp_path: Path, key: str, sub: str, result: str) -> None:
    start(cluster, key, WAITING, f"{key}=false", f"ExecStopPost=touch {tmp_path}/cleaned")
    reaches(cluster, key, sub, result)
    assert (tmp_path / "cleaned").exists()
    assert cluster.log(key) == []


def test_a_job_has_commands_before_and_after_it(cluster: Cluster) -> None:
    commands = ("ExecStartPre=echo before", "ExecStartPost=echo after")
    start(cluster, "job", "Exec=echo work", "Type=oneshot", "RemainAfterExit=yes", *commands)
    reaches(cluster, "job", "exited")
    assert cluster.log("job") == ["argosy: start-pre.0: before", "work", "argosy: start-post.0: after"]


def test_a_stop_ends_a_command_and_what_it_has_started(cluster: Cluster, tmp_path: Path) -> None:
    start(cluster, "slow", WAITING, f"ExecStartPre=sh -c 'sleep 999 & echo $! > {tmp_path}/pid; wait'")
    child = pid_in(tmp_path / "pid")
    cluster.ok("unit", "stop", "slow")
    assert not alive(child)
    assert "up" not in cluster.log("slow")


@pytest.mark.parametrize("ends_meanwhile", [False, True])
def test_a_command_outlives_the_host_process_and_runs_once(
    cluster: Cluster, tmp_path: Path, ends_meanwhile: bool
) -> None:
    pids, go = tmp_path / "pids", tmp_path / "go"
    start(cluster, "once", WAITING, f"ExecStartPre=sh -c 'echo $$$$ >> {pids}; until test -e {go}; do sleep 0.1; done'")
    pid = pid_in(pids)
    if ends_meanwhile:
        signal_process(cluster.host_pid("m1"), signal.SIGSTOP)
        go.touch()
        wait_until("the end of the command", lambda: not alive(pid))
    cluster.await_new_host("m1", cluster.kill_host("m1"))
    if not ends_meanwhile:
        cluster.await_ready()
        reaches(cluster, "once", "start-pre")
        go.touch()
    reaches(cluster, "once", "running")
    assert lines_of(pids) == [str(pid)]


def test_the_fence_ends_a_command_while_the_host_process_is_frozen(cluster: Cluster, tmp_path: Path) -> None:
    command = f"ExecStartPre=sh -c 'test -e {tmp_path}/pid && exit; echo $$$$ > {tmp_path}/pid; exec sleep 999'"
    start(cluster, "alone", WAITING, command, own="OnPartition=stop")
    pid, host = pid_in(tmp_path / "pid"), cluster.host_pid("m1")
    signal_process(host, signal.SIGSTOP)
    try:
        wait_until("the fence", lambda: not alive(pid))
    finally:
        signal_process(host, signal.SIGCONT)
    reaches(cluster, "alone", "running")
