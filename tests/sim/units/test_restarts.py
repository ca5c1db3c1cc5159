"""Restarts: of units, and of the host processes that supervise them."""

from __future__ import annotations

from typing import Any

import pytest

from actors.local.lease import LEASE_S, RESTART_S
from actors.local.states import UnitStates
from actors.local.store import StoreAccess
from actors.machine import Machine
from argosy_core.rules.records import PLACES
from argosy_core.store.store import Item
from kernel.actor import AskTimeout
from kernel.sim import Faults, World

from ..seeds import repeats
from ..stage import Stage


def test_a_unit_restarted_while_its_machine_regains_its_lease_runs_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """The restart arrives while the supervisor waits for permission to start, which is then refused."""
    read = UnitStates._read_revisions

    def slowly(states: UnitStates) -> None:
        states._revisions_known = False
        states._turns.after(1.0, lambda: read(states))

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web="[X-Fleet]\nMachineID=m3\n[X-Argosy]\nOnPartition=stop")
        stage.do("unit.start", "web")
        stage.until("web")
        supervisor = stage.machine("m3").host.system.find("units/web.service")._mailbox.actor
        monkeypatch.setattr(UnitStates, "_read_revisions", slowly)
        world.partition({"m3"})
        stage.until()
        world.heal()
        assert world.run_until(lambda: supervisor._is_starting, 10)
        stage.do("unit.restart", "web", no_block=True)
        assert world.run_until(lambda: supervisor.placement.run == 1, 1)
        stage.until("web")


def _announced(stage: Stage) -> int:
    voters = [machine for machine in stage.fleet.machines if machine.alive and machine.name in stage.fleet.members]
    store = max((machine.host.raft.view.store for machine in voters), key=lambda store: store.revision)
    return len([key for key in store.live if key.startswith(b"/services/")])


def test_a_stopped_unit_is_not_announced_though_the_first_write_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """The key is deleted by the next write."""
    write, failed = StoreAccess.write, []

    async def fail_once(store: StoreAccess, steps: list[Any], conditions: Any = None) -> int:
        if not failed and any(step[0] == "delete" for step in steps):
            failed.append(steps)
            raise AskTimeout("no answer")
        return await write(store, steps, conditions)

    with World(6, Faults()) as world:
        stage = Stage(world, 6)
        stage.put(web="[X-Argosy]\nPort=http\nAnnounce=/services/%p")
        stage.do("unit.start", "web")
        assert world.run_until(lambda: _announced(stage) == 1, 5)
        monkeypatch.setattr(StoreAccess, "write", fail_once)
        stage.do("unit.stop", "web")
        assert world.run_until(lambda: bool(failed) and not _announced(stage), 3)


@pytest.mark.soak
@pytest.mark.parametrize("restarts", [repeats(9, 200)])
def test_planned_restarts_of_hosts_move_and_restart_no_unit(restarts: int) -> None:
    """Each host is away for longer than the lease of a machine that runs."""
    with World(2, Faults()) as world:
        stage = Stage(world, 2)
        names = [f"web{number}" for number in range(9)]
        stage.put(**dict.fromkeys(names, "[X-Argosy]\nPort=http\nAnnounce=/services/%p"))
        stage.do("unit.start", *names)
        stage.until(*names)
        homes = stage.homes()
        assert stage.world.run_until(lambda: _announced(stage) == len(names), 5)
        undisturbed = (homes, len(names), len(names))
        for number in range(restarts):
            host = stage.fleet.machines[number % 3]
            assert stage.fleet.stop_host(host)
            world.run(LEASE_S + 1 + number % 5)
            host.start()
            world.run(number % 4)
            now = (stage.homes(), stage.fleet.books.starts, _announced(stage))
            assert now == undisturbed, f"after {number + 1} restarts"
        world.run(RESTART_S + LEASE_S)  # until what was bound to the last restart's lease would end
        assert (stage.homes(), stage.fleet.books.starts, _announced(stage)) == undisturbed


def test_units_of_a_host_that_does_not_return_from_a_restart_move_when_its_time_is_over() -> None:
    """Not before, and never two copies."""
    with World(3, Faults()) as world:
        stage = Stage(world, 3)
        stage.put(web="[X-Argosy]\nOnPartition=stop")
        stage.do("unit.start", "web")
        stage.until("web")
        home = stage.machine(stage.where("web"))
        assert stage.fleet.stop_host(home)
        world.run(RESTART_S / 2)
        assert stage.where("web") == home.name
        assert world.run_until(lambda: stage.where("web") not in ("", home.name), RESTART_S)


def test_a_machine_is_lost_as_fast_after_a_planned_restart_as_before() -> None:
    """The long lease is for the restart only."""
    with World(4, Faults()) as world:
        stage = Stage(world, 4)
        stage.put(web="[X-Argosy]\nOnPartition=stop")
        stage.do("unit.start", "web")
        stage.until("web")
        home = stage.machine(stage.where("web"))
        assert stage.fleet.stop_host(home)
        home.start()
        world.run(2)
        home.crash()
        assert world.run_until(lambda: stage.where("web") not in ("", home.name), 4 * LEASE_S)


def test_an_agent_keeps_its_units_over_a_planned_restart() -> None:
    """A voter lets it bind its keys to the longer lease."""
    with World(5, Faults()) as world:
        stage = Stage(world, 5, agents=1)
        names = [f"web{number}" for number in range(3)]
        stage.put(**dict.fromkeys(names, "[X-Fleet]\nMachineID=a1\n[X-Argosy]\nPort=http\nAnnounce=/services/%p"))
        stage.do("unit.start", *names)
        stage.until(*names)
        assert world.run_until(lambda: _announced(stage) == len(names), 5)
        agent = stage.machine("a1")
        for _ in range(3):
            assert stage.fleet.stop_host(agent)
            world.run(2 * LEASE_S)
            agent.start()
            world.run(LEASE_S)
        world.run(RESTART_S)
        assert (stage.running(), stage.fleet.books.starts, _announced(stage)) == (set(names), 3, 3)


def _announce_on_m3(world: World) -> Stage:
    stage = Stage(world, 6)
    stage.put(web="[X-Fleet]\nMachineID=m3\n[X-Argosy]\nPort=http\nAnnounce=/services/%p")
    stage.do("unit.start", "web")
    assert world.run_until(lambda: _announced(stage) == 1, 5)
    return stage


def test_a_unit_that_stops_right_after_a_restart_of_its_host_is_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its state is overwritten before the host checks for units that are gone."""
    sweep = Machine._sweep

    async def late(machine: Machine) -> None:
        await machine.sleep(5.0)
        await sweep(machine)

    with World(6, Faults()) as world:
        stage = _announce_on_m3(world)
        monkeypatch.setattr(Machine, "_sweep", late)
        stage.machine("m3").crash(power=False)
        stage.machine("m3").start()
        stage.do("unit.stop", "web", no_block=True)
        assert world.run_until(lambda: not _announced(stage), 20)


def test_an_announcement_whose_write_got_no_answer_is_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    """The write succeeds, and the unit ends before the machine knows that."""
    write = StoreAccess.write

    async def unanswered(store: StoreAccess, steps: list[Any], conditions: Any = None) -> int:
        revision = await write(store, steps, conditions)
        if any(step[0] == "put" and step[1].startswith(b"/services/") for step in steps):
            stage.end("web")
            raise AskTimeout("no answer")
        return revision

    with World(6, Faults()) as world:
        stage = Stage(world, 6)
        stage.put(web="[X-Argosy]\nPort=http\nAnnounce=/services/%p")
        monkeypatch.setattr(StoreAccess, "write", unanswered)
        stage.do("unit.start", "web", no_block=True)
        assert world.run_until(lambda: _announced(stage) == 1, 5)
        assert world.run_until(lambda: not _announced(stage), 5)


def test_a_restarted_host_ends_a_destroyed_unit_though_its_first_read_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """The host keeps its lease, so nothing else makes it read its placements again."""
    read, failed = StoreAccess.list, []

    async def fail_once(store: StoreAccess, prefix: bytes) -> dict[bytes, Item]:
        if not failed and prefix.startswith(PLACES):
            failed.append(prefix)
            raise AskTimeout("no answer")
        return await read(store, prefix)

    with World(6, Faults()) as world:
        stage = _announce_on_m3(world)
        stage.machine("m3").crash(power=False)
        stage.do("unit.destroy", "web", no_block=True)
        monkeypatch.setattr(StoreAccess, "list", fail_once)
        stage.machine("m3").start()
        assert world.run_until(lambda: bool(failed) and not stage.running() and not _announced(stage), 20)
