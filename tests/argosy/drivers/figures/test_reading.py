"""Counters from the kernel's files: of both versions of control groups, of processes, and of disks."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path

import pytest

from argosy.drivers.figures.disks import disks_of
from argosy.drivers.figures.groups import Group, group_of
from argosy.drivers.figures.machine import MachineReader
from argosy.drivers.figures.rates import Counter, Rates
from argosy.drivers.figures.units import UnitReader, network_bytes
from argosy.drivers.machine.memory_kills import KernelLog
from argosy_core.rules.figures import space
from argosy_core.rules.figures.port import Target

from ....real.disks import filled, small_disk
from ....waiting import wait_until

V2 = {
    "system.slice/own/cpu.stat": "usage_usec 2500000\nuser_usec 1\n",
    "system.slice/own/memory.current": "9000\n",
    "system.slice/own/memory.stat": "anon 1\nactive_file 5\ninactive_file 1000\n",
    "system.slice/own/memory.max": "max\n",
}
V1 = {
    "cpuacct/docker/own/cpuacct.usage": "2500000000\n",
    "memory/docker/own/memory.usage_in_bytes": "9000\n",
    "memory/docker/own/memory.stat": "inactive_file 7\ntotal_inactive_file 1000\n",
    "memory/docker/own/memory.limit_in_bytes": "9223372036854771712\n",
}


def _write(root: Path, files: dict[str, str]) -> str:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return str(root)


@pytest.mark.parametrize(
    ("files", "memberships"),
    [(V2, "0::/system.slice/own/init.scope\n"), (V1, "4:memory:/docker/own\n2:cpu,cpuacct:/docker/own\n0::/\n")],
    ids=["v2", "v1"],
)
def test_a_control_group(tmp_path: Path, files: dict[str, str], memberships: str) -> None:
    root = _write(tmp_path, files)
    group = group_of(memberships, "own".__eq__, root)
    assert (group.cpu_s(), group.memory_bytes(), group.memory_limit_bytes()) == (2.5, 8000, None)
    _write(tmp_path, {list(files)[-1]: "65536\n"})
    assert group.memory_limit_bytes() == 65536
    assert group_of(memberships, "other".__eq__, root) == Group()


def test_processes_without_a_group_count_with_their_ended_children(tmp_path: Path) -> None:
    script = "sh -c 'i=0; while [ $i -lt 40000 ]; do i=$((i+1)); done'; read line"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE) as shell:
        reader, target = UnitReader(tmp_path), Target("job.service", pid=shell.pid)
        wait_until("the child's time", lambda: reader.read([target])["job.service"].cpu_s > 0)
        reading = reader.read([target])["job.service"]
        assert reading.memory_bytes and reading.network_bytes is None
    assert reader.read([target]) == {}


def test_a_container_of_a_remote_engine_is_not_seen(tmp_path: Path) -> None:
    assert UnitReader(tmp_path).read([Target("far.service", pid=os.getpid(), container="f" * 64)]) == {}


def test_traffic_leaves_out_the_loopback_interface() -> None:
    row = " 0 0 0 0 0 0 0 "
    table = f"titles\ntitles\n    lo: 7{row}7{row}\n  eth0:100{row}200{row}\n  eth1: 1{row}2{row}\n"
    assert (network_bytes(table.encode()), network_bytes(b"")) == ((101, 202), None)


def test_a_counter_that_misses_a_process_once_makes_no_spike() -> None:
    counter = Counter()
    values = [100, 105, 3, 110, 2, 4, 9]
    assert [counter.rate(value, 5) for value in values] == [None, 1, None, 1, None, None, 1]
    assert counter.total == 15


def test_restarts_count_from_the_start_of_the_host_process() -> None:
    rates = Rates(began=1000)
    adopted, looping = Target("old", restarts=7, ends=(900,)), Target("new", restarts=2, ends=(1001, 1002))
    assert rates.restarts([adopted, looping]) == {"old": 0, "new": 2}
    assert rates.restarts([adopted._replace(restarts=8), looping._replace(restarts=0)]) == {"old": 1, "new": 0}


def test_a_machine(tmp_path: Path) -> None:
    files = {
        "stat": "cpu  10 0 10 70 10 0 0 0 5 0\n",
        "loadavg": "1.50 1 1",
        "meminfo": "MemTotal:  8 kB\nMemAvailable: 6 kB",
    }
    reader = MachineReader(_write(tmp_path, files))
    first = reader.read(0, 4, ())
    assert (first.cpu, first.memory_bytes, first.memory_total_bytes, first.load) == (None, 2048, 8192, 1.5)
    _write(tmp_path, {"stat": "cpu  30 0 15 120 35 0 0 0 9 0\n"})
    assert reader.read(0, 4, ()).cpu == 1.0


def test_a_disk_is_listed_once_and_is_full_until_it_has_room(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=1m") as folder:
        (folder / "volume").mkdir()
        places = [("volumes", f"{folder}/volume"), ("engine", str(folder)), ("volumes", f"{folder}/missing")]
        (disk,) = disks_of(places)
        assert (disk.path, disk.uses, disk.size_bytes) == (str(folder), ("volumes", "engine"), 2**20)
        with filled(folder):
            text = space.problem(space.full_disks(disks_of(places), ()))
        assert text.startswith("disk full: ") and f"{folder} (for volumes and the container engine)" in text
        (folder / "most").write_bytes(bytes(2**20 - 32_768))
        assert not space.full_disks(disks_of(places), ())
        assert space.full_disks(disks_of(places), {disk.path})


def test_the_kernel_names_what_it_has_killed(tmp_path: Path) -> None:
    now = int(time.monotonic() * 1e6)
    (tmp_path / "kmsg").write_text(
        f"6,1,{now},-;oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),task_memcg=/docker/abc,task=tail,pid=41\n"
        f"3,2,{now},-;Memory cgroup out of memory: Killed process 41 (tail) total-vm:1kB\n"
        f"3,3,{-(10**9)},-;Out of memory: Killed process 42 (old) total-vm:1kB\n"
        f"11,4,{now},-;a program says: Killed process 43 (x)\n"
    )
    log = KernelLog(str(tmp_path / "kmsg"))
    assert [log.was_killed(pid) for pid in (41, 4, 42, 43, 0)] == [True, False, False, False, False]
    assert log.was_killed(0, "abc") and not log.was_killed(0, "abd")
    assert not KernelLog(str(tmp_path / "missing")).was_killed(41)
