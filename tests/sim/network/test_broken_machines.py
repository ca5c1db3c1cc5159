"""Machines on which the private network, or a part of it, does not work."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.network.overlay import READING_S
from actors.unit.hooks.names import NETWORK_WAIT_S
from argosy_core.rules.network import isolation
from argosy_core.rules.network.port import NetworkState
from kernel.sim import Faults, World

from .test_attachments import WithContainers

PLACED = "[X-Fleet]\nMachineID=a1\n[X-Argosy]\nOnPartition=keep\n"


@pytest.fixture
def fleet() -> Iterator[WithContainers]:
    with World(1, Faults()) as world:
        fleet = WithContainers(world)
        fleet.ready()
        yield fleet


def restart_alone(fleet: WithContainers) -> None:
    """Restart the host process of a1, which then reaches no voter."""
    fleet.world.partition({"a1"}, {"m1", "a2"})
    fleet.machine("a1").crash(power=False)
    fleet.networks["a1"].state = NetworkState()
    fleet.machine("a1").start()


def test_starts_do_not_wait_for_a_network_that_has_failed(fleet: WithContainers) -> None:
    fleet.machine("a1").crash()
    fleet.until(lambda: "lost" in [row["state"] for row in fleet.do("machine.list")])
    fleet.do("network.enable")
    fleet["a1"].missing = "nft is not installed"
    fleet.machine("a1").start()
    fleet.until(lambda: fleet.states()["a1"] == "failed")
    for name, text in (("job.service", "[Service]\nExecStart=/bin/app\n"), ("box.container", "[Container]\nImage=a\n")):
        fleet.submit(name, text + PLACED)
        began = fleet.world.now
        fleet.do("unit.start", units=[name])
        assert fleet.where(name.partition(".")[0]) == "a1" and fleet.world.now - began < NETWORK_WAIT_S / 2


def test_a_host_without_a_quorum_stops_expecting_a_network_that_it_never_had(fleet: WithContainers) -> None:
    restart_alone(fleet)
    fleet.world.run(1)
    assert fleet.networks["a1"].state.is_coming
    fleet.world.run(READING_S)
    assert not fleet.networks["a1"].state.is_coming


def test_a_restarted_host_restores_the_isolation_without_a_quorum(fleet: WithContainers) -> None:
    fleet.do("network.enable")
    db, web = fleet.run("db", "a1", "shop"), fleet.run("web", "a1", "shop")
    scripts = fleet.networks["a1"].scripts
    restart_alone(fleet)
    scripts.clear()  # the tables are gone, and the new process watches none yet
    fleet.until(lambda: scripts.get(isolation.TABLE))
    assert fleet.allows("a1", db, web)


def test_a_machine_without_its_isolation_is_not_ready(fleet: WithContainers) -> None:
    fleet.do("network.enable")
    fleet.networks["a1"].failure = "nft failed: out of memory"
    fleet.networks["a1"].flush()
    fleet.until(lambda: fleet.states()["a1"] == "failed")
    (row,) = (row for row in fleet.do("network.check") if row["result"] == "failed")
    assert (row["machine"], row["detail"]) == ("a1", "containers cannot be isolated: nft failed: out of memory")
    fleet.networks["a1"].failure = ""
    fleet.until(lambda: fleet.states()["a1"] == "ready")
