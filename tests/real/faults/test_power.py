"""Machines that lose power, and host processes that freeze: units move, and never run twice."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, alive, processes_of

FENCED = Path(__file__).parents[1] / "data" / "fenced.py"
#: The minimum pause in seconds, which is longer than a machine's lease.
PAUSE_S = 8.0


@dataclass
class RunLog:
    """The shared file in which the units record that they run."""

    path: Path

    def runs(self, unit: str) -> list[tuple[int, str, int, int]]:
        """The fence, machine, and first and last heartbeat in ns of each placement of a unit."""
        seen: dict[tuple[int, str], list[int]] = {}
        for line in self.path.read_text().splitlines():
            name, fence, machine, at = line.split()
            if name == f"{unit}.service":
                seen.setdefault((int(fence), machine), []).append(int(at))
        return sorted((fence, machine, min(at), max(at)) for (fence, machine), at in seen.items())

    def assert_never_two(self, unit: str) -> list[tuple[int, str, int, int]]:
        """Placements follow one another: a later one begins only after the earlier one is over."""
        runs = self.runs(unit)
        for (fence, machine, _, last), (later, other, first, _) in pairwise(runs):
            assert fence < later, f"{unit}: {machine} and {other} ran with fences {fence} and {later}"
            assert last < first, (
                f"{unit}: ran on {machine} (fence {fence}) and on {other} (fence {later}) "
                f"at the same time for {(last - first) / 1e9:.3f} s"
            )
        return runs


@pytest.fixture
def run_log(cluster: Cluster, tmp_path: Path) -> Iterator[RunLog]:
    """Six fenced units, two on each machine; one of each pair ignores SIGTERM."""
    cluster.await_whole()
    run_log = RunLog(tmp_path / "runs")
    for name, more in (("polite@.service", ""), ("stubborn@.service", " stubborn")):
        cluster.submit(
            name,
            f"""
[Service]
ExecStart={sys.executable} {FENCED} {run_log.path}{more}
Restart=always
TimeoutStopSec=1s
[X-Argosy]
OnPartition=stop
""",
        )
    for name in ("polite", "stubborn"):
        cluster.start(*[f"{name}@{n}" for n in (1, 2, 3)])
    wait_until(
        "every unit to have written, and its process to be known",
        lambda: all(run_log.runs(u) for u in _units(cluster)) and all(r["pid_or_container"] for r in cluster.units()),
    )
    yield run_log
    for machine in cluster.names():
        if (cluster.dir / machine / "off").exists():
            cluster.local("boot", machine)
    cluster.await_whole()
    cluster.destroy_all()


def _units(cluster: Cluster) -> list[str]:
    return [row["unit"].removesuffix(".service") for row in cluster.units()]


def _on(cluster: Cluster, machine: str) -> list[str]:
    return [r["unit"].removesuffix(".service") for r in cluster.units() if r["machine"] == machine]


def _await_moved(cluster: Cluster, run_log: RunLog, units: list[str], machine: str) -> None:
    """Wait until all of them run and write on other machines."""
    wait_until(
        f"{', '.join(units)} to run elsewhere than on {machine}",
        lambda: (
            all((r := cluster.row(u))["machine"] not in ("", machine) and r["active"] == "active" for u in units)
            and all(run_log.runs(u)[-1][1] != machine for u in units)
        ),
    )


@pytest.mark.parametrize("who", ["leader", pytest.param("follower", marks=pytest.mark.thorough)])
def test_power_cut(cluster: Cluster, run_log: RunLog, who: str) -> None:
    """The machine's units move and run once each, other units are untouched, and the machine is used again."""
    leader = cluster.leader()
    victim = leader if who == "leader" else next(m for m in cluster.names() if m != leader)
    moved = _on(cluster, victim)
    stayed = {u: cluster.row(u)["pid_or_container"] for u in _units(cluster) if u not in moved}
    assert len(moved) == 2
    cluster.local("kill", victim)
    assert processes_of(cluster.dir / victim) == [], "a power cut leaves no process"
    _await_moved(cluster, run_log, moved, victim)
    for unit in _units(cluster):
        run_log.assert_never_two(unit)
    assert {u: cluster.row(u)["pid_or_container"] for u in stayed} == stayed
    cluster.local("boot", victim)
    cluster.await_whole()
    assert _on(cluster, victim) == [], "units do not move back by themselves"
    cluster.start("polite@9")
    assert cluster.row("polite@9")["machine"] == victim, "the empty machine is used first"
    for unit in _units(cluster):
        run_log.assert_never_two(unit)


def test_host_process_is_frozen(cluster: Cluster, run_log: RunLog) -> None:
    """After SIGSTOP to a host, its shims stop its units before they start elsewhere, even if they ignore SIGTERM.

    After SIGCONT the machine accepts units again, and runs none of the old ones.
    """
    victim = next(m for m in cluster.names() if m != cluster.leader())
    moved = _on(cluster, victim)
    old = [cluster.row(u)["pid_or_container"] for u in moved]
    assert len(moved) == 2
    begun = time.monotonic()
    cluster.local("pause", victim)
    try:
        _await_moved(cluster, run_log, moved, victim)
        assert not any(alive(pid) for pid in old), "the units were to end before they started elsewhere"
        wait_until("the pause to last", lambda: time.monotonic() - begun > PAUSE_S)
    finally:
        cluster.local("resume", victim)
    cluster.await_whole()
    cluster.start("polite@9")
    assert cluster.row("polite@9")["machine"] == victim
    wait_until("nothing old to be left there", lambda: _on(cluster, victim) == ["polite@9"])
    for unit in _units(cluster):
        runs = run_log.assert_never_two(unit)
        assert len(runs) == 2 if unit in moved else len(runs) <= 1, runs


@pytest.mark.thorough
def test_all_machines_lose_power(cluster: Cluster, run_log: RunLog) -> None:
    """After all machines are back, every unit runs exactly once, and none ever ran twice."""
    for machine in cluster.names():
        cluster.local("kill", machine)
    assert processes_of(cluster.dir) == [] or all("watch" in p.command for p in processes_of(cluster.dir))
    for machine in cluster.names():
        cluster.local("boot", machine)
    cluster.await_whole()
    wait_until(
        "every unit to run again",
        lambda: len(rows := cluster.units()) == 6 and all(r["active"] == "active" for r in rows),
    )
    for unit in _units(cluster):
        run_log.assert_never_two(unit)
