"""Timers of the whole cluster: each elapse is acted on once, whoever leads when."""

from __future__ import annotations

import json
from itertools import pairwise
from typing import Any

import pytest

from argosy_core.rules.records import TIMERS, UNITS, UnitRecord
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..seeds import few_of

TIMER = "[Timer]\nOnCalendar=*:*:0/5\n"
JOB = "[Service]\nType=oneshot\nExecStart=/bin/job\n"
SECONDS = 90


def store_of(fleet: Fleet) -> Any:
    """The newest store of a living host."""
    peers = [m.host.raft.view for m in fleet.machines if m.alive]
    return max((peer.store for peer in peers), key=lambda store: store.revision)


def files(**units: str) -> list[dict[str, str]]:
    """What a submit is given."""
    return [{"name": name.replace("_", "."), "content": text} for name, text in units.items()]


@pytest.mark.parametrize("seed", few_of(range(6), 1))
def test_each_elapse_is_acted_on_once_though_leaders_come_and_go(seed: int) -> None:
    """Under leader crashes and lost or late messages, no elapse is handled twice or missed."""
    world = World(seed, Faults(loss=0.02, duplicate=0.05, delay_s_max=0.02))
    fleet = Fleet(seed, 3, world)
    with world:
        for machine in fleet.machines:
            machine.start()
        fleet.do("unit.submit", files=files(job_timer=TIMER, job_service=JOB))
        fleet.do("unit.start", units=["job.timer"])
        began = world.now
        while world.now < began + SECONDS:
            world.run(world.random.uniform(2, 9))
            leaders = [m for m in fleet.machines if m.alive and m.host.timers._mailbox.actor.active]
            if leaders and world.random.random() < 0.7:
                victim = leaders[0]
                victim.crash()
                world.call_later(world.random.uniform(0.5, 1.9), victim.start)  # before the next poll
        world.heal()
        world.run(15)
        store = store_of(fleet)
        acted: list[float] = []
        started: list[int] = []
        for event in store.events:
            keys = {change.key: change.item for change in event.changes}
            record = keys.get(TIMERS + b"job.timer")
            if record is not None and json.loads(record.value)["last"]:
                acted.append(json.loads(record.value)["last"])
                if UNITS + b"job.service" in keys:
                    started.append(json.loads(keys[UNITS + b"job.service"].value)["restarts"])
        assert acted == sorted(set(acted)), "an elapse was acted on twice"
        assert all(later - earlier == 5 for earlier, later in pairwise(acted)), acted
        assert started == list(range(1, len(started) + 1))
        assert len(started) >= SECONDS / 5 * 0.6


def test_a_timer_that_was_stopped_starts_nothing() -> None:
    """It resumes when it is started again; nothing is written between two elapses."""
    world = World(1, Faults())
    fleet = Fleet(1, 3, world)
    with world:
        for machine in fleet.machines:
            machine.start()
        fleet.do("unit.submit", files=files(job_timer="[Timer]\nOnActiveSec=4\n", job_service=JOB))
        fleet.do("unit.start", units=["job.timer"])
        [row] = fleet.do("unit.status", unit="job.timer")["rows"]
        assert (row["active"], row["sub"], row["machine"]) == ("active", "waiting", "")
        assert "starts job.service at" in fleet.do("unit.why", unit="job.timer")["reason"]
        fleet.do("unit.stop", units=["job.timer"])
        told = "the timer is stopped; 'argosy unit start job.timer' starts it"
        assert fleet.do("unit.why", unit="job.timer")["reason"] == told
        world.run(10)
        assert UnitRecord.load(store_of(fleet).live[UNITS + b"job.service"].value).run == 0
        fleet.do("unit.start", units=["job.timer"])
        world.run(6)
        assert UnitRecord.load(store_of(fleet).live[UNITS + b"job.service"].value).run == 1
        log = [m.host.raft.view.raft.log for m in fleet.machines]
        before = [one.last_index for one in log]
        world.run(60)
        assert [one.last_index for one in log] == before


@pytest.mark.parametrize("schedule", ["OnCalendar=minutely\nPersistent=yes", "OnActiveSec=1\nOnUnitActiveSec=60"])
def test_a_timer_goes_on_after_the_clock_was_far_ahead(schedule: str) -> None:
    with World(1, Faults()) as world:
        fleet = Fleet(1, 1, world)
        (machine,) = fleet.machines
        machine.start()
        fleet.do("unit.submit", files=files(job_timer=f"[Timer]\n{schedule}\n", job_service=JOB))
        fleet.do("unit.start", units=["job.timer"])
        runs = []
        for days in (0, 300, -300):
            machine.offset += days * 86400
            world.run(180)
            runs.append(UnitRecord.load(store_of(fleet).live[UNITS + b"job.service"].value).run)
        assert all(2 <= after - before <= 4 for before, after in pairwise(runs)), runs
