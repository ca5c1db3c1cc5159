"""Host processes are restarted on purpose, one after the other and under load: units and clients do not notice."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

import pytest

from ...sim.seeds import repeats
from ...waiting import wait_until
from ..cluster import Cluster, signal_process

PROGRAM = f"{sys.executable} -S -E {Path(__file__).parents[1] / 'data' / 'unit.py'}"
UNITS = [f"steady{number}" for number in range(6)]
#: Writes that are acknowledged before and after each restart.
WRITES = 5
#: The restarts are divided among the clusters.  Six take each host twice, and so include the leader.
RESTARTS, CLUSTERS = repeats(6, 200), repeats(1, 5)


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("part", range(CLUSTERS))
def test_planned_restarts_move_no_unit_and_fail_no_request(fresh_cluster: Cluster, part: int) -> None:
    """Each unit has one process from the beginning to the end; the other hosts answer every write."""
    cluster = fresh_cluster
    for unit in UNITS:
        cluster.submit(unit, f"[Service]\nExecStart={PROGRAM} mark {cluster.home}/{unit}.runs sleep\nRestart=always\n")
    cluster.start(*UNITS)
    before = {row["unit"]: (row["machine"], row["pid_or_container"]) for row in cluster.units()}
    for restart in range(part, RESTARTS, CLUSTERS):
        number = restart % cluster.machines + 1
        others = [other for other in range(1, cluster.machines + 1) if other != number]
        old = cluster.host_pid(f"m{number}")
        with cluster.writer(f"/load/{restart}", *others) as writer:
            writer.await_more(WRITES)
            signal_process(old, signal.SIGTERM)
            cluster.await_new_host(f"m{number}", old)
            wait_until("it serves again", lambda at=number: cluster.http(at, "GET", "/health").status == 200)  # type: ignore[misc]
            writer.await_more(WRITES)
        assert writer.failures == [], f"restart {restart + 1}"
        runs = {unit: len((cluster.home / f"{unit}.runs").read_text().split()) for unit in UNITS}
        assert set(runs.values()) == {1}, f"restart {restart + 1}: {runs}"
    cluster.close()
    cluster.await_whole()
    assert {row["unit"]: (row["machine"], row["pid_or_container"]) for row in cluster.units()} == before
