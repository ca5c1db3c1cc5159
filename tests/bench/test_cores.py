"""The benchmark in virtual time. Its CPU clock stands still here, so that only explicit charges take time."""

import json
from collections import defaultdict
from contextlib import closing
from functools import partial

import pytest
from msgspec.structs import replace

from actors.machine import Machine
from argosy.control.handlers.app.service_index import ServiceIndex
from argosy_core.rules.records import STATES
from bench.cores import scenarios
from bench.cores.charges import Charges, Cost
from bench.cores.fleet import Fleet, Layout
from bench.cores.rows import large_rows
from bench.cores.timeline import Loop, Processor, Timeline
from bench.fleets.hollow_apps import FIRST_INGRESS, Application, Size
from bench.fleets.roster import Roster
from tests.sim.large import large_rules
from transport.codec import decode

AGENTS = 5
CHARGES = Charges(sync=Cost(0.001), wire=Cost(0.0001))


def still_timeline():
    return Timeline(cpu_time=lambda: 0.0)


def test_a_busy_host_delays_its_own_timers_and_not_those_of_another():
    timeline = still_timeline()
    began = timeline.now
    busy = Loop(Processor(timeline))
    idle = Loop(Processor(timeline))
    rang = {}
    for loop in (busy, idle):
        loop.dispatcher.call_later(0.5, lambda loop=loop: rang.update({loop: loop.clock() - began}))
    busy.call_soon(partial(busy.charge, 2.0))
    timeline.run(3.0)
    assert rang == {busy: 2.0, idle: 0.5}


@pytest.mark.parametrize(("cores", "seconds"), [(4, 1.0), (2, 2.0), (1, 4.0)])
def test_four_busy_loops_share_their_cores(cores, seconds):
    timeline = still_timeline()
    processor = Processor(timeline, cores)
    loops = [Loop(processor) for _ in range(4)]

    def work(loop):
        loop.charge(0.01 + 0.0001 * loops.index(loop))
        loop.call_soon(partial(work, loop))

    for loop in loops:
        loop.call_soon(partial(work, loop))
    timeline.run(seconds)
    assert [loop.used_s for loop in loops] == pytest.approx([1.0] * 4, rel=0.05)


@pytest.mark.parametrize("light", [0, 1, 950, 1_000])
def test_a_fleet_has_the_stated_number_of_light_agents(light):
    assert sum(map(Layout(1_000, light).is_light, range(1_000))) == light


def recorded(folder, layout, work):
    """Run work on a fleet, and lose two machines. Return the fleet, and the frames between agents and voters."""
    folder.mkdir()
    frames = defaultdict(list)

    def send(inner, sender, target, lane, frame):
        if not {sender, target} <= {voter.id for voter in fleet.voters}:
            frames[sender, target].append(decode(frame))
        return inner(target, lane, frame)

    with large_rules(), closing(Fleet(still_timeline(), layout, CHARGES, folder, print)) as fleet:
        fleet.start()
        fleet.timeline.run(2.0)
        for host in fleet.hosts:
            host.links.send = partial(send, host.links.send, host.id)
        work(fleet)
        loss = scenarios.lose(fleet, scenarios.Meter(fleet), [fleet.leader, fleet.agents[0]])
        assert loss["lost"] > 0
        if fleet.applications:  # A replacement is routed only after its health check, a virtual second later.
            assert loss["seconds"] - loss["running_s"] > 0.8
        fleet.timeline.run(1.0)
        assert fleet.lapses() == 0
        assert fleet.ledger.doubled == 0
    return fleet, frames


def test_light_agents_with_containers_send_and_receive_the_frames_of_full_ones(tmp_path, monkeypatch):
    # Skipped timers shift others by up to a millisecond, which reorders frames. The next test covers the skipping.
    monkeypatch.setattr("bench.cores.hosts.LightMachine", Machine)
    monkeypatch.setattr("bench.cores.links.Links.when_silent", lambda *_: False)

    def deploy(fleet):
        fleet.deploy({"shop": Application(7)}, 100)
        fleet.await_traffic()

    def known_names(fleet):
        return sum(len(names.addresses) for names in fleet.agents[-1].ports.names.table.networks.values())

    full, full_frames = recorded(tmp_path / "full", Layout(AGENTS, 0, 1), deploy)
    light, light_frames = recorded(tmp_path / "light", Layout(AGENTS, AGENTS, 1), deploy)
    assert light_frames == full_frames
    assert 0 < known_names(light) < known_names(full)


def test_light_agents_renew_as_often_as_full_ones_and_leave_a_dead_voter_as_soon(tmp_path):
    def observe(light):
        folder = tmp_path / str(light)
        folder.mkdir()
        with large_rules(), closing(Fleet(still_timeline(), Layout(AGENTS, light), CHARGES, folder, print)) as fleet:
            fleet.start()
            fleet.timeline.run(10.2)
            requests = fleet.requests()
            voters = fleet.agents[0].actors.raft.view
            dead = voters.asked
            fleet.lose(voter for voter in fleet.voters if voter.id == dead)
            fleet.until("another voter", lambda: voters.asked != dead)
            return requests, fleet.timeline.now

    full = observe(0)
    assert full[0]["KeepAlive"] > 5 * AGENTS
    assert observe(AGENTS) == full


def records_in(value):
    """Yield each key and record that a frame writes or delivers."""
    match value:
        case ["put", bytes(key), bytes(record), *_] | [bytes(key), [bytes(record), *_]]:
            yield key, json.loads(record)
        case list():
            for part in value:
                yield from records_in(part)


def test_light_agents_with_plain_units_send_and_receive_the_records_of_full_ones(tmp_path):
    def histories(light):
        _, frames = recorded(tmp_path / str(light), Layout(AGENTS, light), lambda fleet: fleet.start_units(15))
        found = defaultdict(list)
        for key, record in records_in(list(frames.values())):
            found[key].append(record | dict.fromkeys(record.keys() & {"pid", "since", "token_hash", "fence"}))
        return found

    full = histories(0)
    assert sum(key.startswith(STATES) for key in full) > AGENTS
    assert histories(AGENTS) == full


def test_listings_follow_real_changes_and_a_failover_needs_every_address(tmp_path, monkeypatch):
    judged = []
    rows = ServiceIndex.rows

    def counted_rows(index, name, record):
        if not index.has(name):
            judged.append(name)
        return rows(index, name, record)

    def end(meter, items):
        return {"judged": len(judged)}

    monkeypatch.setattr(ServiceIndex, "rows", counted_rows)
    monkeypatch.setattr(scenarios.Meter, "begin", lambda _: judged.clear())
    monkeypatch.setattr(scenarios.Meter, "end", end)
    with large_rules(), closing(Fleet(still_timeline(), Layout(AGENTS, 0, 1), CHARGES, tmp_path, print)) as fleet:
        fleet.start()
        steps = dict(scenarios.listing(fleet, Size(AGENTS, 7, 1), 100))
        assert steps["restart"] == steps["loss"] == {"judged": 1}
        ports = fleet.agents[FIRST_INGRESS].ports
        table = ports.names.table

        def matches(moved):
            roster = Roster.of(
                replace(one, address="192.0.2.2") if one.unit == moved else one for one in fleet.containers()
            )
            return roster.matches_services(table), roster.matches_members(table), ports.proxy.is_current(roster)

        backend, *_, replica = sorted(fleet.ledger.homes)
        assert matches(None) == (True, True, True)
        assert not matches(backend)[0]
        assert matches(replica)[1:] == (False, False)


def test_a_run_that_breaks_off_keeps_its_figures_and_fails_the_benchmark():
    steps = {"start": {"seconds": 60.0, "leader_ms": 1.0, "follower_ms": 0.5}}
    rows = large_rows(steps, {"start": 900.0, "tenth": 120.0})
    assert [(row.argosy, row.met) for row in rows] == [("60.0 s", True), ("not reached", False), ("failed", False)]
