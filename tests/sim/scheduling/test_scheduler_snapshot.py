"""The scheduler's snapshot is updated key by key, and must equal one that is built from scratch."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest

from actors.leader.scheduling import scheduler, view_keeper
from actors.leader.scheduling.view import View, spec_of
from actors.leader.updates.scheduler import Scheduler
from argosy_core.rules.records import STATES
from kernel.actor import Actor
from kernel.sim import Faults, World

from ..fleet import FleetFailure, play
from ..seeds import few_of
from ..stage import Stage


def _filled(sets: dict[str, set[str]]) -> dict[str, set[str]]:
    return {key: set(members) for key, members in sets.items() if members}


def decision_inputs(view: View) -> dict[str, Any]:
    """The parts of a snapshot on which decisions depend."""
    state = view.placements
    return {
        "units": view.units,
        "specs": dict(view.specs),
        "timers": [view.timers.counts, view.stored.timers, view.stored.aliases],
        "alive": view.machines.alive,
        "lost and drained": [view.machines.lost, view.machines.draining],
        "missing": view.missing,
        "setbacks": [view._setbacks.flapping(view.now), view._setbacks.failed_on(view.now)],
        "dependencies": {unit: _dependencies(view, unit) for unit in view.specs},
        "placed": _filled(view.places.placed),
        "by machine": _filled(view.places.by_machine),
        "holders": _filled(view.places.holders),
        "where": _filled(state.where),
        "on": _filled(state.on),
        "leaving": _filled(state.leaving),
        "machines": {m: c.metadata for m, c in state.machines.items()},
        "draining": {m for m, c in state.machines.items() if c.draining},
        "loads": {m: vars(state.load(m)) for m in state.machines},
        "states": {unit: view.states(unit) for unit in view.units},
        "kinds": [view.kinds.related, view.kinds.followers, view.kinds.globals, view.kinds.watched],
        "by load": list(state.by_load())
        == [m for _, m in sorted((len(state.on.get(m, ())), m) for m in state.machines)],
        "binding": {
            m: state.binding(m) == {u for u in state.on.get(m, ()) if _binds(state, u)} for m in state.machines
        },
    }


def _dependencies(view: View, unit: str) -> list[Any]:
    index = view.dependencies
    graph = index.graph_of(unit)
    clients = {service: set(index.clients(service)) for service in index.services_of(unit)}
    return [index.is_involved(unit), graph.specs, graph.after, clients, index.followers([unit])]


def _binds(state: Any, unit: str) -> bool:
    spec = state.units.get(unit)
    return spec is not None and bool(spec.conflicts or spec.replaces)


class Compared:
    """How often updated snapshots were compared, and how they differed."""

    def __init__(self) -> None:
        self.count = 0
        self.differences: list[str] = []  # an error raised in an actor would only restart it


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> Compared:
    """Compare at each pass."""
    original = Scheduler._current_view
    seen = Compared()

    def look(self: Scheduler) -> View:
        view = original(self)
        seen.count += 1
        kept, anew = decision_inputs(view), decision_inputs(View(self.items, spec_of, view.now))
        seen.differences += [
            f"{what}: kept {kept[what]}, anew {value}" for what, value in anew.items() if kept[what] != value
        ]
        return view

    monkeypatch.setattr(Scheduler, "_current_view", look)
    return seen


@pytest.mark.parametrize("seed", few_of(range(6), 2))
def test_the_snapshot_is_exact_under_faults(seed: int, compared: Compared) -> None:
    play(seed, agents=seed % 2)
    assert compared.count > 2 and not compared.differences


def test_the_snapshot_is_exact_under_operator_commands(compared: Compared) -> None:
    """Rules, relations, jobs, global units, drains, metadata, other files, names: and each of them taken away again."""
    world = World(5, Faults())
    with world:
        stage = Stage(world, 5)
        stage.put(
            a_="[X-Fleet]\nConflicts=a@*.service", b="[X-Fleet]\nMachineOf=a@1.service", g="[X-Fleet]\nGlobal=yes"
        )
        stage.put(job="Type=oneshot\n[X-Argosy]\nRemoveAfter=5s", c="[Unit]\nAfter=b.service\nBindsTo=b.service")
        stage.do("unit.start", "a@1", "a@2", "a@3", "a@4", "b", "g", "c", no_block=True)
        world.run(8)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"zone": "x"})
        stage.put(replace=True, b="[X-Fleet]\nMachineMetadata=zone=x")
        world.run(6)
        stage.fleet.do("machine.drain", machine="m1", reason="test", deadline_s=20, no_block=True)
        world.run(6)
        stage.fleet.do("machine.undrain", machine="m1")
        stage.put(replace=True, g="# global no more", c="[Install]\nAlias=other.service")
        world.run(6)
        lost = stage.fleet.machines[2]
        lost.crash()
        world.run(12)
        lost.start()
        stage.do("unit.destroy", "b", "c", "a@2")
        world.run(8)
    assert compared.count > 40 and not compared.differences


def test_a_snapshot_that_is_read_in_slices_is_the_same(compared: Compared, monkeypatch: pytest.MonkeyPatch) -> None:
    """As a voter of a large fleet reads it after its start, while the store changes."""
    monkeypatch.setattr(view_keeper, "READ_KEYS_MAX", 1)
    monkeypatch.setattr(Scheduler, "sleep", lambda self, seconds: Actor.sleep(self, seconds or 0.02))
    original, waits = Scheduler.on_change, []

    def on_change(self: Scheduler, *change: Any) -> None:
        waits.append(self._is_reading)
        original(self, *change)

    monkeypatch.setattr(Scheduler, "on_change", on_change)
    for seed in range(4):  # not each of them restarts a voter while units change
        play(seed)
    assert any(waits) and not compared.differences


def test_a_snapshot_that_misses_a_state_is_detected(compared: Compared, monkeypatch: pytest.MonkeyPatch) -> None:
    """The comparison fails when one kind of change is ignored."""
    original = Scheduler.on_change

    def forgetful(self: Scheduler, key: bytes, *items: Any) -> None:
        if not key.startswith(STATES):
            original(self, key, *items)

    monkeypatch.setattr(Scheduler, "on_change", forgetful)
    for seed in range(1, 11):  # in some runs every state changes together with its placement
        with suppress(FleetFailure):
            play(seed, rounds=4)
        if any("states: kept" in difference for difference in compared.differences):
            return
    pytest.fail(f"no difference in the states was found: {compared.differences[:3]}")


def test_units_that_one_pass_skips_are_handled_in_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also units that found no machine: with room for a few at a time, all are placed in the end."""
    monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 7)
    monkeypatch.setattr(scheduler, "RETRY_MIN", 3)
    monkeypatch.setattr(scheduler, "RETRY_COMPARISONS", 3)
    world = World(3, Faults())
    with world:
        stage = Stage(world, 3)
        stage.put(t_="[X-Fleet]\nMachineMetadata=kind=big")
        names = [f"t@{n}" for n in range(40)]
        stage.do("unit.start", *names, no_block=True)
        world.run(5)
        assert not stage.running()
        stage.fleet.do("machine.metadata", machine="m3", metadata={"kind": "big"})
        stage.wait(lambda: len(stage.running()) == 40, 60)
