"""The brake: when more than half of the machines are lost at once, no unit is moved."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.local.lease import KEEP_ALIVE_S, LEASE_S
from actors.replica.messages import TransferLeadership
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.rules.scheduling.cold_start import RETURN_S
from kernel.sim import Faults, World

from ..seeds import few_of
from ..stage import Stage
from ..stalls import large_fleet

UNITS = [f"u@{number}" for number in range(1, 17)]


@pytest.fixture(params=few_of([1, 2], 1))
def stage(request: pytest.FixtureRequest) -> Iterator[Stage]:
    """Three voters and five agents with two units each; the agents renew their leases one after the other."""
    with World(request.param, Faults()) as world:
        stage = Stage(world, request.param, agents=5)
        stage.put(u_="")
        for name in stage.fleet.agents:
            stage.machine(name).crash()
            stage.world.run(KEEP_ALIVE_S * 1.2)
            stage.machine(name).start()
        stage.world.run(LEASE_S)
        stage.wait(lambda: len(stage.fleet.do("machine.list")) == 8)
        stage.do("unit.start", *UNITS)
        assert len(set(stage.homes().values())) == 8
        yield stage


def _kill(stage: Stage, *names: str) -> set[str]:
    """Power off machines at the same moment; returns the units that keep running."""
    for name in names:
        stage.machine(name).crash()
    return stage.running()


def test_nothing_moves_when_five_of_eight_are_lost_until_enough_are_back(stage: Stage) -> None:
    """Their leases end one after the other."""
    left = _kill(stage, "a1", "a2", "a3", "a4", "a5")
    stage.world.run(5 * LEASE_S)
    assert stage.running() == left
    assert "5 of 8 machines are lost, so nothing is moved" in stage.why(min(set(UNITS) - left))
    stage.machine("a1").start()
    stage.world.run(RETURN_S - 2)
    assert len(stage.running()) == len(left) + 2  # The other four may be about to return too.
    stage.until(*UNITS)
    assert "a1" in stage.homes().values()


def test_machines_that_were_removed_do_not_count(stage: Stage) -> None:
    """Their units are placed on the others at once."""
    gone = ("a1", "a2", "a3", "a4", "a5")
    left = _kill(stage, *gone)
    stage.world.run(3 * LEASE_S)
    assert stage.running() == left
    for name in gone:
        stage.fleet.do("machine.remove", machine=name)
    stage.until(*UNITS)


def test_machines_that_were_lost_before_do_not_count(stage: Stage) -> None:
    """Two are off for long, their units have moved; three more are no reason to stop."""
    _kill(stage, "a1", "a2")
    stage.until(*UNITS)
    stage.world.run(40)
    _kill(stage, "a3", "a4", "m3")
    stage.until(*UNITS)


def _cut_power(stage: Stage) -> None:
    for machine in stage.fleet.machines:
        machine.crash(power=True)
    stage.world.run(10)


@pytest.mark.parametrize("at_once", [2, 6])
def test_after_a_cold_start_each_unit_is_on_its_own_machine(stage: Stage, at_once: int) -> None:
    """If six machines are back before any lease has ended, the brake never engages."""
    homes = stage.homes()
    _cut_power(stage)
    for number, machine in enumerate(stage.fleet.machines, 1):
        machine.start()
        if number >= at_once:
            stage.world.run(12 if number == at_once else 3)
    stage.until(*UNITS)
    assert stage.homes() == homes

    _kill(stage, "a1")  # A single loss is no outage, however soon it follows one.
    stage.wait(lambda: stage.running() == set(UNITS), 2 * LEASE_S)


def test_units_wait_while_most_machines_have_booted_but_not_registered(stage: Stage) -> None:
    """In a large fleet, a machine whose kernel answers does not count towards the brake."""
    homes = stage.homes()
    with large_fleet(0):
        _cut_power(stage)
        for machine in stage.fleet.machines[:7]:
            machine.start()
        for machine in stage.fleet.machines[3:7]:
            machine.pause(15)
        stage.world.run(20)
        stage.machine("a5").start()
        stage.until(*UNITS)
    assert stage.homes() == homes


def test_a_cold_start_is_recognized_although_the_leader_changes_before_a_lease_ends(stage: Stage) -> None:
    homes = stage.homes()
    _cut_power(stage)
    for machine in stage.fleet.machines[:7]:
        machine.start()
    stage.wait(lambda: stage.fleet.leader() is not None)
    stage.world.run(2)
    leader = stage.fleet.leader()
    successor = next(machine for machine in stage.fleet.machines if machine is not leader)
    leader.host.raft.ask(TransferLeadership(successor.name), block=False)
    stage.world.run(1)
    assert stage.fleet.leader() is successor
    assert key_of(ALIVE, "a5") in successor.host.raft.view.store.live
    stage.world.run(15)
    stage.machine("a5").start()
    stage.until(*UNITS)
    assert stage.homes() == homes


def test_a_machine_that_stalls_during_a_cold_start_keeps_its_units_for_a_while(stage: Stage) -> None:
    own = {unit for unit, machine in stage.homes().items() if machine == "a5"}
    _cut_power(stage)
    for machine in stage.fleet.machines[:7]:
        machine.start()
    stage.world.run(12)
    stage.machine("a5").start()
    store = stage.fleet.leader().host.raft.view.store
    assert stage.world.run_until(lambda: key_of(ALIVE, "a5") in store.live, 10)
    stage.machine("a5").pause(100)
    stage.world.run(RETURN_S / 2)
    assert stage.running() == set(UNITS) - own
    stage.until(*UNITS)


def test_a_new_leader_goes_on_waiting(stage: Stage) -> None:
    homes = stage.homes()
    _cut_power(stage)
    for machine in stage.fleet.machines[:6]:
        machine.start()
        stage.world.run(3)
    leader = stage.fleet.leader()
    leader.crash()
    stage.world.run(3)
    leader.start()
    stage.world.run(12)
    for machine in stage.fleet.machines[6:]:
        machine.start()
    stage.until(*UNITS)
    late = {unit: machine for unit, machine in homes.items() if machine in ("a4", "a5")}
    assert late.items() <= stage.homes().items()


def test_doctor_names_the_remedy_for_a_very_uneven_cluster() -> None:
    def findings() -> list[str]:
        return [problem["fix"] for problem in stage.fleet.do("doctor")["problems"] if problem["id"] == "uneven"]

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(u_="")
        stage.fleet.do("machine.drain", machine="m3")
        stage.do("unit.start", *UNITS)
        assert not findings()
        stage.fleet.do("machine.undrain", machine="m3")
        assert findings() == ["argosy cluster rebalance --apply"]
        stage.fleet.do("cluster.rebalance", apply=True, per_minute=600)
        stage.wait(lambda: list(stage.homes().values()).count("m3") == 5)
        assert not findings()
