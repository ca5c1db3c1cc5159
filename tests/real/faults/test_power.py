"""Machines that lose power, and host processes that freeze: units move, and never run twice."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, alive, processes_of
from .exclusive import RunLog, await_moved, exclusive_units, unit_names, units_on

#: The minimum pause in seconds, which is longer than a machine's lease.
PAUSE_S = 8.0


@pytest.fixture
def run_log(cluster: Cluster, tmp_path: Path) -> Iterator[RunLog]:
    with exclusive_units(cluster, tmp_path) as made:
        yield made


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_power_cut(cluster: Cluster, run_log: RunLog, who: str) -> None:
    """The machine's units move and run once each, other units are untouched, and the machine is used again."""
    leader = cluster.leader()
    victim = leader if who == "leader" else next(m for m in cluster.names() if m != leader)
    moved = units_on(cluster, victim)
    stayed = {u: cluster.row(u)["pid_or_container"] for u in unit_names(cluster) if u not in moved}
    assert len(moved) == 2
    cluster.local("kill", victim)
    assert processes_of(cluster.dir / victim) == [], "a power cut leaves no process"
    await_moved(cluster, run_log, moved, victim)
    for unit in unit_names(cluster):
        run_log.assert_never_two(unit)
    assert {u: cluster.row(u)["pid_or_container"] for u in stayed} == stayed
    cluster.local("boot", victim)
    cluster.await_whole()
    assert units_on(cluster, victim) == [], "units do not move back by themselves"
    cluster.start("polite@9")
    assert cluster.row("polite@9")["machine"] == victim, "the empty machine is used first"
    for unit in unit_names(cluster):
        run_log.assert_never_two(unit)


def test_host_process_is_frozen(cluster: Cluster, run_log: RunLog) -> None:
    """After SIGSTOP to a host, its shims stop its units before they start elsewhere, even if they ignore SIGTERM.

    After SIGCONT the machine accepts units again, and runs none of the old ones.
    """
    victim = next(m for m in cluster.names() if m != cluster.leader())
    moved = units_on(cluster, victim)
    old = [cluster.row(u)["pid_or_container"] for u in moved]
    assert len(moved) == 2
    begun = time.monotonic()
    cluster.local("pause", victim)
    try:
        await_moved(cluster, run_log, moved, victim)
        assert not any(alive(pid) for pid in old), "the units were to end before they started elsewhere"
        wait_until("the pause to last", lambda: time.monotonic() - begun > PAUSE_S)
    finally:
        cluster.local("resume", victim)
    cluster.await_whole()
    cluster.start("polite@9")
    assert cluster.row("polite@9")["machine"] == victim
    wait_until("nothing old to be left there", lambda: units_on(cluster, victim) == ["polite@9"])
    for unit in unit_names(cluster):
        runs = run_log.assert_never_two(unit)
        assert len(runs) == 2 if unit in moved else len(runs) <= 1, runs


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
    for unit in unit_names(cluster):
        run_log.assert_never_two(unit)
