"""The usage of real processes: in listings, across a restart of the host, and when the kernel kills one."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, Popen
from tempfile import TemporaryDirectory

import pytest

from argosy.drivers.figures.groups import group_of
from argosy.drivers.shim.groups import Group

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running

#: Holds 30 MB and works a little; after SIGUSR1 it takes 300 MB more.
PROGRAM = """
import signal, time
signal.signal(signal.SIGUSR1, lambda *_: b"x" * 300_000_000)
held = b"x" * 30_000_000
while True:
    sum(range(100_000))
    time.sleep(0.05)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine, on which ``work`` has been measured."""
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        (program := made.home / "work.py").write_text(PROGRAM)
        made.submit("work", f"[Service]\nExecStart={sys.executable} {program}\nRestart=always\n[X-Argosy]\n{STAYS}\n")
        made.start("work")
        wait_until("its figures", lambda: made.row("work")["cpu"] and made.row("work")["memory_bytes"] > 30_000_000)
        yield made


def test_people_see_the_figures(cluster: Cluster) -> None:
    for command in (("unit", "list"), ("unit", "status", "work"), ("top", "--sort", "memory")):
        lines = [line.split() for line in cluster.ok(*command).splitlines()]
        titles = next(line for line in lines if line[:1] == ["UNIT"])
        row = dict(zip(titles, lines[lines.index(titles) + 1], strict=True))
        assert row["MEMORY"].endswith("M") and float(row["CPU"]) >= 0
    [machine] = cluster.json("machine", "list")
    assert 30_000_000 < machine["memory_bytes"] < machine["memory_total_bytes"] and machine["disk_free_bytes"] > 0


def test_series_outlive_the_host_process(cluster: Cluster) -> None:
    before = cluster.ask("figures.series", unit="work")
    old = cluster.host_pid("m1")
    os.kill(old, signal.SIGTERM)
    cluster.await_new_host("m1", old)
    assert (cluster.dir / "m1/figures/work.service").exists()
    first = next(time for time, size in zip(before["times"], before["series"]["memory_bytes"], strict=True) if size)
    after = wait_until("the series", lambda: cluster.ask("figures.series", unit="work", since=first, until=first + 60))
    assert any(after["series"]["memory_peak_bytes"])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root makes control groups and reads the kernel's log")
def test_a_kill_for_memory_is_recognized_without_a_control_group(cluster: Cluster) -> None:
    """The test's group stands for a machine that is out of memory: Argosy does not know of it."""
    pid = wait_until("its process", lambda: cluster.row("work")["pid_or_container"])
    group = Group(f"argosy-test-{pid}")
    try:
        group.make({"memory_max": 64 * 2**20})
        for folder in group.folders.values():
            group.write_setting(folder, "cgroup.procs", str(pid))
        os.kill(pid, signal.SIGUSR1)
        wait_until("its restart", lambda: cluster.row("work")["restarts"])
    finally:
        group.remove()
    assert "killed for lack of memory" in cluster.ok("unit", "why", "work")
    wait_until(
        "the restart in its series", lambda: any(cluster.ask("figures.series", unit="work")["series"]["restarts"])
    )
    os.kill(wait_until("its process", lambda: cluster.row("work")["pid_or_container"]), signal.SIGKILL)
    wait_until("another cause", lambda: "memory" not in cluster.ok("unit", "why", "work"))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root makes control groups")
def test_a_file_that_is_read_again_and_again_counts_as_cache() -> None:
    group = Group(f"argosy-test-{os.getpid()}")
    script = "read go; dd if=/dev/zero of=data bs=1M count=64 conv=fsync; cat data data data >/dev/null; echo; read end"
    try:
        group.make({"memory_max": 512 * 2**20})
        with (
            TemporaryDirectory(dir="/var/tmp") as disk,  # /tmp may be in memory.
            Popen(["sh", "-c", script], cwd=disk, stdin=PIPE, stdout=PIPE, bufsize=0) as reader,
        ):
            for folder in group.folders.values():
                group.write_setting(folder, "cgroup.procs", str(reader.pid))
            reader.stdin.write(b"\n")
            reader.stdout.readline()
            memberships = Path(f"/proc/{reader.pid}/cgroup").read_text()
            counters = group_of(memberships, lambda name: name.startswith("argosy-test-"))
            wait_until(
                "the cache's deduction", lambda: counters.memory_bytes() - counters.memory_and_cache_bytes()[1] < 2**24
            )
    finally:
        group.remove()


def test_measured_memory_reaches_the_ranking_and_the_verdict(tmp_path: Path) -> None:
    """By their numbers of units the machines are equal, and the first would get the fourth unit."""
    holds = f'{sys.executable} -c "import time; held = 400_000_000 * str(1); time.sleep(1000)"'
    (folder := tmp_path / "shop").mkdir()
    for name, command in {"big": holds, "small": "/bin/sleep 1000", "tiny": "/bin/sleep 1000"}.items():
        text = f"[Service]\nExecStart={command}\n[X-Argosy]\nUpdate=monitor 0s\n{STAYS}\n"
        (folder / f"{name}.service").write_text(text)
    with running(tmp_path, 3) as cluster:
        cluster.ok("app", "deploy", str(folder))
        wait_until("its growth", lambda: (cluster.row("shop-big")["memory_bytes"] or 0) > 400_000_000)
        wait_until("the check", lambda: cluster.ask("app.status", name="shop")["survival"]["is_memory_checked"])
        assert "yes (the other machines have enough capacity)" in cluster.ok("app", "status", "shop")
        cluster.submit("next", "[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\nMemory=64M\n")
        cluster.start("next")
        assert cluster.row("next")["machine"] != cluster.row("shop-big")["machine"]
        assert "was chosen because" in cluster.ok("unit", "why", "next")
