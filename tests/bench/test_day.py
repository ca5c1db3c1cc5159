"""The benchmark of a fleet's day, at a tiny size and with a CPU clock that stands still."""

from contextlib import closing

import pytest

from actors.replica.messages import Propose
from argosy_core.store import commands
from bench.cores import day
from bench.cores.fleet import Layout
from bench.cores.rows import day_rows
from bench.cores.sited_fleet import SitedFleet
from bench.fleets.hollow_apps import Size
from tests.bench.test_cores import CHARGES, still_timeline
from tests.sim.large import large_rules


@pytest.mark.thorough("It checks a benchmark, which no user runs.")
def test_a_tiny_fleet_meets_the_goals_of_the_day_and_a_lost_lease_is_counted(tmp_path, monkeypatch):
    monkeypatch.setattr(day, "_OFF_S", 6.0)
    monkeypatch.setattr(day, "_BOOTS_S", 10.0)
    monkeypatch.setattr(day, "_AFTERMATH_S", 5.0)
    size = Size(machines=3, containers=6, applications=2)
    layout = Layout(size.machines, ingresses=1)
    with large_rules(), closing(SitedFleet(still_timeline(), layout, CHARGES, tmp_path, print)) as fleet:
        fleet.start()
        steps = dict(day.day(fleet, size, 100))
        steps["safety"] |= {"cpu_s": 0.0, "peak_gib": 0.0}
        assert [row.met for row in day_rows(steps)] == [True, True, True, True], steps
        assert steps["site-lost"]["lost"] > 0
        assert steps["cold-start"]["starts"] == size.containers
        assert fleet.scrapes > len(fleet.hosts)

        agent = fleet.agents[0]
        fleet.leader.actors.raft.ask(Propose(commands.lease_revoke([fleet._lease_of(agent)])), block=False)
        fleet.timeline.run(1.0)
        assert fleet.lapses() == 1
        fleet.cut_power([agent])
        assert fleet.lapses() == 1

        stops = fleet.stops
        fleet.cut_power(fleet.voters[:2])
        fleet.timeline.run(30.0)
        assert fleet.stops - stops == fleet.fenced_stops == 1, "only the exclusive backend stops without a quorum"


def test_a_slow_recovery_and_the_steps_that_were_not_reached_miss_their_goals():
    rows = day_rows({"site-lost": {"running_s": 181.0}})
    assert [row.argosy for row in rows] == ["181.0 s", "not reached", "not reached", "failed"]
    assert not any(row.met for row in rows)
