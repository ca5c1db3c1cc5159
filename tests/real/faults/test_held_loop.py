"""Hosts whose event loop is held: one that computes keeps its lease and its term, one that hangs loses them."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from actors.local.lease import LEASE_S
from argosy.host.stand_in.stand_in import HUNG_S

from ...waiting import wait_until
from ..cluster import Cluster, running
from .exclusive import RunLog, await_moved, exclusive_units, unit_names, units_on

HELD_LOOP = Path(__file__).parents[1] / "data" / "held_loop"
#: Seconds for which a loop computes: without the stand-in, that always ends a lease.
BUSY_S = LEASE_S + 2


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(HELD_LOOP), prepend=os.pathsep)
        patch.setenv("HELD_LOOP_DIR", str(folder))
        with running(folder) as made:
            yield made


@pytest.fixture(scope="module")
def run_log(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunLog]:
    with exclusive_units(cluster, tmp_path_factory.mktemp("runs")) as made:
        yield made


@contextmanager
def _held(cluster: Cluster, machine: str, is_blocked: bool = False) -> Iterator[None]:
    """The machine's event loop computes meanwhile, or is blocked in a system call."""
    pid = cluster.host_pid(machine)
    path = cluster.home / str(pid)
    if is_blocked:
        os.mkfifo(path)
    else:
        path.touch()
    os.kill(pid, signal.SIGUSR1)
    try:
        yield
    finally:
        path.open("w").close()
        path.unlink()


def _metric(cluster: Cluster, machine: str, name: str) -> float:
    lines = cluster.http(int(machine[1:]), "GET", "/metrics").text.splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(name))


def _kept(cluster: Cluster) -> object:
    """What a long turn must not change: terms, leases, and the processes of units."""
    cluster.await_whole()
    rows = wait_until(
        "all units to run",
        lambda: (
            all(row["active"] == "active" and row["pid_or_container"] for row in cluster.units()) and cluster.units()
        ),
    )
    return (
        [_metric(cluster, machine, "argosy_raft_term") for machine in cluster.names()],
        [(cluster.dir / machine / "host.log").read_text().count("holds lease") for machine in cluster.names()],
        {row["unit"]: row["pid_or_container"] for row in rows},
    )


@pytest.mark.parametrize("who", ["leader", "all"])
def test_a_busy_host_keeps_its_term_its_lease_and_its_units(cluster: Cluster, run_log: RunLog, who: str) -> None:
    """A machine that starves the whole process may spoil an attempt; without the stand-in, all would fail."""

    def is_nothing_lost() -> bool:
        before = _kept(cluster)
        busy = [cluster.leader()] if who == "leader" else cluster.names()
        with ExitStack() as holds:
            for machine in busy:
                holds.enter_context(_held(cluster, machine))
            until = time.monotonic() + BUSY_S
            wait_until("the turn to last", lambda: time.monotonic() > until)
        with cluster.writer(f"/after-{who}") as writer:
            writer.await_more(3)
        turns = [_metric(cluster, machine, "argosy_loop_longest_turn_seconds") for machine in busy]
        return min(turns) > LEASE_S and _kept(cluster) == before

    wait_until("a long turn that changes nothing", is_nothing_lost)
    assert _metric(cluster, cluster.leader(), "argosy_loop_stand_in_seconds_total") > LEASE_S
    for unit in unit_names(cluster):
        run_log.assert_never_two(unit)


@pytest.mark.parametrize("is_blocked", [False, True], ids=["endless loop", "blocked"])
def test_a_leader_that_hangs_loses_them(cluster: Cluster, run_log: RunLog, is_blocked: bool) -> None:
    """Its units end before they start elsewhere.  ``test_power`` has the host process that is stopped."""
    cluster.await_whole()
    leader = cluster.leader()
    for _ in range(len(unit_names(cluster)) + 1):  # an earlier test may have emptied it
        if not units_on(cluster, leader):
            cluster.start(f"stubborn@{len(unit_names(cluster))}")
    moved = units_on(cluster, leader)
    wait_until("its units to have written", lambda: all(run_log.runs(unit) for unit in moved))
    assert moved
    with _held(cluster, leader, is_blocked):
        await_moved(cluster, run_log, moved, leader)
        assert cluster.leader() != leader
    cluster.await_whole()
    for unit in unit_names(cluster):
        run_log.assert_never_two(unit)
    log = (cluster.dir / leader / "host.log").read_text()
    assert "lost its lease" in log
    assert is_blocked or f"after {HUNG_S:g} s without progress: in sitecustomize." in log
