"""The view that commands share is updated key by key, and must equal one that is read from scratch."""

from __future__ import annotations

import random

import pytest

from actors.operator.command import Command
from argosy.control import fleet_view
from kernel.sim import Faults, World

from ..seeds import few_of
from ..stage import Stage

FILES = {"web_": "[X-Argosy]\nMemory=1M\nStartAfter=db.service", "db": "StateDirectory=db", "job": ""}
UNITS = ["web@1.service", "web@2.service", "web@3.service", "db.service", "job.service"]


def _contents(view):
    state = view.state
    return {
        "machines": list(state.machines.items()),
        "by load": list(state.by_load()),
        "units": dict(state.units),
        "where": state.where,
        "leaving": state.leaving,
        "loads": {machine: vars(state.load(machine)) for machine in state.machines},
        "volumes": [state.volumes._copies, state.volumes._homes, view.with_volumes],
        "others": [state.failed_on, state.image_platforms],
    }


@pytest.mark.parametrize("seed", few_of(range(16), 2))
def test_a_kept_view_equals_a_new_one(seed, monkeypatch):
    read, views, differences = fleet_view.FleetView.read, [], []

    async def compared(view):
        anew = fleet_view.FleetView(view._fleet, view._pace)
        await read(view)
        await read(anew)
        views.append(view)
        kept = _contents(view)
        differences.extend((what, kept[what], value) for what, value in _contents(anew).items() if kept[what] != value)

    monkeypatch.setattr(fleet_view.FleetView, "read", compared)
    rng = random.Random(seed)
    with World(seed, Faults()) as world:
        stage = Stage(world, seed, size=1, agents=2)
        stage.put(**FILES)

        def ask(verb, **args):
            stage.fleet.machines[0].host.control.ask(Command(verb, args), block=False)
            world.run(rng.choice([0.03, 0.5]))

        for step in range(30):
            ask(f"unit.{rng.choice(['start', 'start', 'stop', 'unload'])}", units=rng.sample(UNITS, 2), no_block=True)
            agent = stage.fleet.machines[1 + seed % 2]
            if step % 10 == 4:
                agent.crash()
                world.run(12)
            elif step % 10 == 8:
                agent.start()
            elif step % 10 == 9:
                ask("unit.destroy", units=[rng.choice(UNITS[:3])], no_block=True)
                ask("machine.metadata", machine="m1", metadata={"step": str(step)})
            text = f"[Service]\nExecStart=/bin/other\nStateDirectory=planned{step}\n"
            ask("unit.plan", files=[{"name": rng.choice(["job.service", "new.service"]), "content": text}])
    assert not differences
    assert len(views) >= 25 and len(set(views)) == 1
