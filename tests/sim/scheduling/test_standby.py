"""Every voter keeps the view of the scheduler, so that a new leader need not read the fleet."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from actors.leader.leader_actor import WRITE_S, LeaderActor
from actors.leader.scheduling import phases, scheduler
from actors.leader.updates.scheduler import Scheduler
from actors.replica import window
from actors.replica.messages import TransferLeadership
from actors.replica.window import Window
from argosy_core.rules.records import DONE, MOVES, PLACES, PlaceRecord, key_of
from kernel.sim import Faults, World

from ..fleet import FleetMachine
from ..phantoms import ON_PHANTOMS, Phantoms
from ..stage import Stage

UNITS = 300


def hand_over(stage: Stage) -> FleetMachine:
    """Make another voter the leader."""
    machines = stage.fleet.machines
    stage.wait(lambda: any(machine.host.raft.view.leads for machine in machines))
    leader = next(machine for machine in machines if machine.host.raft.view.leads)
    follower = machines[machines.index(leader) - 1]
    leader.host.raft.ask(TransferLeadership(follower.name), block=False)
    stage.world.run_until(lambda: follower.host.raft.view.leads, 5)
    return follower


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Stage, Phantoms]]:
    """A fleet that a new leader needs half a minute to examine."""
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        phantoms = Phantoms(stage, 3)
        stage.put(u_=ON_PHANTOMS, job="Type=oneshot")
        stage.fleet.do("unit.submit", files=[{"name": "job.timer", "content": "[Timer]\nOnActiveSec=1h\n"}])
        stage.do("unit.start", f"u@{{1..{UNITS}}}")
        monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 1)
        monkeypatch.setattr(scheduler, "DEBOUNCE_S", 0.1)
        yield stage, phantoms


def test_a_new_leader_places_a_unit_without_reading_the_fleet(
    large: tuple[Stage, Phantoms], monkeypatch: pytest.MonkeyPatch
) -> None:
    (stage, phantoms), original, readers = large, Window.keys_below, []

    def counted(self: Window, prefix: bytes) -> Iterator[bytes]:
        for key in original(self, prefix):
            readers.append(self._subscriber._ref.path.rpartition("/")[2])
            yield key

    monkeypatch.setattr(Window, "keys_below", counted)
    monkeypatch.setattr(window, "PAGE_KEYS", 1)
    leader = hand_over(stage)
    stage.do("unit.start", "u@new", no_block=True)
    assert stage.world.run_until(lambda: len(phantoms.placed) == UNITS + 1, 1.0)
    assert leader.host.timers.actor_inbox.actor.may_decide
    assert readers.count("scheduler") < 10 and not {"timers", "control"} & set(readers)


def test_a_new_leader_first_does_what_the_old_one_has_left(
    large: tuple[Stage, Phantoms], monkeypatch: pytest.MonkeyPatch
) -> None:
    stage, phantoms = large
    with monkeypatch.context() as patch:
        patch.setattr(Scheduler, "_is_ahead", lambda self: True)
        stage.do("unit.stop", "u@98", no_block=True)
        stage.do("unit.destroy", "u@99", no_block=True)
        stage.do("unit.start", "u@new", no_block=True)
        stage.world.run(0.5)
        leader = hand_over(stage)
    stage.world.run(1.0)
    places = {key.rpartition(b"/")[2]: key for key in phantoms.placed}
    assert b"u@new.service" in places and b"u@99.service" not in places
    assert not PlaceRecord.load(leader.host.raft.view.store.live[places[b"u@98.service"]].value).launched


def test_a_new_leader_soon_notes_the_end_of_a_job_that_the_old_one_has_missed(
    large: tuple[Stage, Phantoms], monkeypatch: pytest.MonkeyPatch
) -> None:
    stage, _ = large
    stage.put(work="Type=oneshot")
    with monkeypatch.context() as patch:
        patch.setattr(phases, "finish_jobs", lambda turn: None)
        stage.do("unit.start", "work")
        stage.world.run(0.5)
        leader = hand_over(stage)
    stage.wait(lambda: key_of(DONE, "work.service") in leader.host.raft.view.store.live, 2)


def test_a_new_leader_examines_every_unit_in_the_end() -> None:
    """Here a machine has lost its label while no scheduler acted."""
    with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        stage = Stage(world, 1)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"zone": "a"})
        stage.put(web="[X-Fleet]\nMachineMetadata=zone=a")
        stage.do("unit.start", "web")
        patch.setattr(Scheduler, "_is_ahead", lambda self: True)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"zone": "b"})
        world.run(0.5)
        leader = hand_over(stage)
        patch.undo()
        stage.wait(lambda: key_of(PLACES, "m2", "web.service") not in leader.host.raft.view.store.live, 2)


def early_decisions(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each pass of some new leaders with slow disks: whether it preceded the commit of an entry of its term."""
    original, early = Scheduler._decide, []

    def decide(self: Scheduler, silent: set[int]) -> Any:
        raft = self.raft_ref.view.raft
        early.append(raft.log.term(raft.log.applied) < self.term)
        return original(self, silent)

    monkeypatch.setattr(Scheduler, "_decide", decide)
    with World(1, Faults(disk_s_max=0.2)) as world:
        stage = Stage(world, 1)
        stage.put(web="")
        for _ in range(3):
            hand_over(stage)
            stage.do("unit.restart", "web")
    return early


def test_a_new_leader_decides_only_when_it_has_applied_all_earlier_terms(monkeypatch: pytest.MonkeyPatch) -> None:
    early = early_decisions(monkeypatch)
    assert early and not any(early)


def test_a_leader_that_trusts_its_standby_view_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def trusting(self: LeaderActor, term: int) -> None:
        self._is_current = True
        self.on_current()

    monkeypatch.setattr(LeaderActor, "_catch_up", trusting)
    assert any(early_decisions(monkeypatch))


def test_a_placement_is_checked_if_its_machine_changes_while_it_is_written(monkeypatch: pytest.MonkeyPatch) -> None:
    original = Scheduler._write

    async def late(self: Scheduler, turn: Any) -> None:
        if turn.final:
            self._writing = True
            await self.sleep(1.0)
        await original(self, turn)

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"zone": "a"})
        stage.put(web="[X-Fleet]\nMachineMetadata=zone=a")
        monkeypatch.setattr(Scheduler, "_write", late)
        stage.do("unit.start", "web", no_block=True)
        world.run(0.3)
        stage.fleet.do("machine.metadata", machine="m2", metadata={"zone": "b"})
        world.run(3)
        live = stage.fleet.machines[0].host.raft.view.store.live
        assert key_of(MOVES, "web.service") in live and key_of(PLACES, "m2", "web.service") not in live


def test_a_placement_whose_write_has_timed_out_is_not_made_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is still in the log, and the next passes would choose other machines."""
    held: list[Callable[[], None]] = []

    def hold(submit: Callable[..., None], *arguments: Any, **more: Any) -> None:
        held.append(partial(submit, *arguments, **more))

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(u_="")
        world.run(0.1)
        monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 2)
        with monkeypatch.context() as patch:
            patch.setattr(Scheduler, "_is_ahead", lambda self: True)
            stage.do("unit.start", "u@2", "u@3", no_block=True)
            stage.do("unit.start", "u@1", no_block=True)
            world.run(0.5)
        with monkeypatch.context() as patch:
            for machine in stage.fleet.machines:
                patch.setattr(machine.disk, "submit", partial(hold, machine.disk.submit))
            world.run(WRITE_S + 2)
        for submit in held:
            submit()
        stage.until("u@1", "u@2", "u@3")
        world.run(1)
        assert not any(key.startswith(MOVES) for key in stage.fleet.machines[0].host.raft.view.store.live)
