"""A pass examines only the units that a change affects, and leaves nothing that a pass over all units would do."""

from __future__ import annotations

import random

import pytest

from actors.leader.scheduling import placing, reactions
from actors.leader.scheduling.decisions import Pass
from actors.leader.scheduling.leaving import drop_unwanted
from actors.leader.scheduling.losses import Losses
from actors.leader.scheduling.view import View, spec_of
from actors.operator.command import Command
from argosy_core.rules.scheduling.ordering.dependency_index import DependencyIndex
from kernel.sim import Faults, World

from ..seeds import few_of
from ..stage import Stage

FILES = {
    "db": "[X-Fleet]\nMachineMetadata=disk=ssd",
    "job": "Type=oneshot\nRemainAfterExit=yes\n[X-Argosy]\nStartAfter=db.service",
    "api_": "[X-Argosy]\nStartAfter=db.service\nStartRequires=job.service",
    "web_": "[X-Argosy]\nStartAfter=api@.service\nRestartWith=db.service",
    "side": "[Unit]\nBindsTo=web@1.service\nAfter=web@1.service\n[X-Fleet]\nMachineOf=web@1.service",
    "tail": "[X-Fleet]\nMachineOf=side.service",
    "late": "[Unit]\nAfter=side.service db.service",
}
UNITS = ["db", "job", "api@1", "api@2", "web@1", "web@2", "side", "tail", "late"]


def _undone(stage):
    """Return the changes that a pass over all units would make now."""
    scheduler = stage.fleet.leader().host.scheduler.actor_inbox.actor
    view = View(scheduler.items, spec_of, scheduler._view.now)
    turn = Pass(view, sorted({*view.units, *view.places.placed}), Losses())
    for phase in (drop_unwanted, placing.update_places, placing.place_missing, reactions.finish_jobs):
        phase(turn)
    return [change for _, changes in turn.steps.batches() for change in changes]


def _disturb(stage, rng):
    units = [f"{unit}.service" for unit in rng.sample(UNITS, rng.choice([1, 1, 3, len(UNITS)]))]
    action = rng.choice(["start", "start", "start", "stop", "restart", "destroy", "end", "metadata", "elect"])
    leader = stage.fleet.leader()
    if action == "end":
        stage.end(units[0].removesuffix(".service"))
    elif action == "metadata":
        stage.fleet.do("machine.metadata", machine="m2", metadata={"disk": rng.choice(["ssd", "ssd", "none"])})
    elif action == "elect":
        leader.crash()
        stage.world.run(rng.choice([1, 12]))
        leader.start()
        stage.world.run(8)
    else:  # a refusal does no harm
        named = units[:1] if action == "destroy" else units
        leader.host.control.ask(Command(f"unit.{action}", {"units": named, "no_block": True}), block=False)
    if action == "destroy":
        stage.world.run(1)
        stage.put(replace=True, **FILES)


def _play(seed):
    """Return what the scheduler has left undone after the first disturbance that it has not fully handled."""
    rng = random.Random(seed)
    with World(seed, Faults()) as world:
        stage = Stage(world, seed)
        stage.put(**FILES)
        stage.do("unit.start", *UNITS, no_block=True)
        world.run(1)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"disk": "ssd"})
        for _ in range(12):
            world.run(2)
            if undone := _undone(stage):
                return undone
            _disturb(stage, rng)
    return []


@pytest.mark.parametrize("seed", few_of(range(20), 2))
def test_no_decision_is_left_undone(seed):
    assert _play(seed) == []


@pytest.mark.parametrize("method", ["note_awaiting", "note_lingering"])
def test_a_forgotten_wait_is_detected(method, monkeypatch):
    monkeypatch.setattr(DependencyIndex, method, lambda *_: None)
    assert any(_play(seed) for seed in range(20))
