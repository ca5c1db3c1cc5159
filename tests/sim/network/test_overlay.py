"""The private network in a simulated cluster: enabling it, subnets, agents' rights, and life without a quorum."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from actors.agent.errors import NotAllowed
from actors.agent.rights import check_command
from actors.operator.command import Command
from argosy.control.handlers.traffic import network_check
from argosy_core.rules.network.ranges import Route
from argosy_core.rules.network.records import CONFIG, NETWORK, PEERS, SUBNETS
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..ports.network import SimNetwork, SimOverlay, simulated_peer
from ..shell import in_front_of


class Networked(Fleet):
    """The voters m1, ... and the agents a1 and a2."""

    def __init__(self, world: World, voters: int) -> None:
        super().__init__(1, voters, world, agents=2)
        self.add_networks()

    def __getitem__(self, name: str) -> SimOverlay:
        return self.networks[name].overlay

    def machine(self, name: str) -> Any:
        return next(machine for machine in self.machines if machine.name == name)

    def ready(self) -> None:
        self.start()
        self.until(lambda: [row["state"] for row in self.do("machine.list")] == ["ready"] * len(self.machines))

    def until(self, condition: Callable[[], object]) -> None:
        deadline = self.world.now + 40
        while not condition():
            assert self.world.now < deadline, self.report("not so")
            self.world.run(0.25)

    def states(self) -> dict[str, str]:
        return {row["machine"]: row["state"] for row in self.do("network.status")}

    def refusal(self, verb: str, **args: Any) -> str:
        future = self.machines[0].host.control.ask(Command(verb, args), block=False)
        assert self.world.run_until(lambda: future.done, 30)
        assert future.error is not None
        return str(future.error)

    def stored(self) -> set[bytes]:
        return {key for key in self.machines[0].host.raft.view.store.live if key.startswith(NETWORK)}


@pytest.fixture
def fleet() -> Iterator[Networked]:
    with World(1, Faults()) as world:
        yield Networked(world, 1)


def test_enabling_gives_each_machine_a_subnet_and_then_writes_nothing(fleet: Networked) -> None:
    del fleet.networks["a2"]
    fleet.ready()
    assert (fleet.stored(), fleet["m1"].passes, fleet.do("network.status")) == (set(), 0, [])
    assert fleet.networks["a1"].state.is_known

    rows = {row["machine"]: row for row in fleet.do("network.enable")}
    assert {name: row["state"] for name, row in rows.items()} == {"a1": "ready", "a2": "off", "m1": "ready"}
    assert fleet.networks["a1"].state.subnet == rows["a1"]["subnet"] != rows["m1"]["subnet"]
    store = fleet.machines[0].host.raft.view.store
    revision = store.revision
    fleet.world.run(12)
    assert store.revision == revision
    assert [peer.subnet for peer in fleet["a1"].plan.peers] == [rows["m1"]["subnet"]]

    fleet.do("network.enable", mode="vxlan")
    assert {row["mode"] for row in fleet.do("network.enable", mtu=1300)} == {"vxlan"}
    assert (fleet["a1"].plan.config.mtu, fleet["a1"].plan.subnet) == (1300, rows["a1"]["subnet"])


def test_nothing_is_stored_if_a_machine_cannot_apply_it(fleet: Networked) -> None:
    fleet["a1"].missing = "nft is not installed"
    fleet["a2"].routes = [Route("10.132.0.0/20", "eth0")]
    fleet.ready()
    assert "a1: nft is not installed" in fleet.refusal("network.enable")
    fleet["a1"].missing = ""
    text = fleet.refusal("network.enable", container_range="10.128.0.0/11")
    assert "a2: the container range 10.128.0.0/11 overlaps the route to 10.132.0.0/20 on eth0" in text
    assert "2 subnets, for 3 machines" in fleet.refusal("network.enable", container_range="10.9.0.0/23")
    assert fleet.stored() == set()
    assert {row["container_range"] for row in fleet.do("network.enable")} == {"10.32.0.0/11"}


def test_a_range_must_not_cut_off_a_machine_that_takes_no_part(fleet: Networked) -> None:
    del fleet.networks["a2"]
    fleet._about["a2"] = {"address": "10.8.0.5:7001"}
    fleet.ready()
    assert "a2: its address 10.8.0.5 is in" in fleet.refusal("network.enable", container_range="10.8.0.0/16")


def test_ranges_are_replaced_only_while_no_container_uses_them(fleet: Networked) -> None:
    fleet.ready()
    before = [row["subnet"] for row in fleet.do("network.enable", container_range="10.8.0.0/16")]
    fleet["a1"].containers = 1
    assert "a1: containers use" in fleet.refusal("network.enable", container_range="10.9.0.0/16")
    assert [row["subnet"] for row in fleet.do("network.enable", container_range="10.8.0.0/15")] == before
    fleet["a1"].containers = 0
    rows = fleet.do("network.enable", container_range="10.20.0.0/16")
    assert {row["subnet"] for row in rows} == {f"10.20.{n}.0/24" for n in range(3)}
    assert fleet["a1"].plan.subnet == rows[0]["subnet"]


@pytest.mark.parametrize(
    ("containers", "services", "wider"),
    [
        ("10.128.0.0/11", "10.160.0.0/16", "10.128.0.0/10"),
        ("10.32.0.0/11", "10.31.0.0/16", "10.0.0.0/10"),
        ("198.18.0.0/16", "198.19.0.0/16", "198.18.0.0/15"),
    ],
)
def test_services_in_the_way_of_a_wider_range_move_as_the_error_says(
    fleet: Networked, containers: str, services: str, wider: str
) -> None:
    for number, name in enumerate(fleet.networks, 1):
        fleet[name].peer = structs.replace(fleet[name].peer, address=f"192.168.0.{number}")
        fleet._about[name] = {"address": f"192.168.0.{number}:7001"}
    fleet.ready()
    before = [row["subnet"] for row in fleet.do("network.enable", container_range=containers, service_range=services)]
    fleet["a1"].containers = 1
    text = fleet.refusal("network.enable", container_range=wider)
    assert "'argosy app stop'" in text
    free = text.partition(f"--container-range {wider} --service-range ")[2].partition("'")[0]
    assert "a1: containers use" in fleet.refusal("network.enable", container_range=wider, service_range=free)
    fleet["a1"].containers = 0
    rows = fleet.do("network.enable", container_range=wider, service_range=free)
    assert [(row["subnet"], row["state"]) for row in rows] == [(subnet, "ready") for subnet in before]


def test_the_commands_that_change_a_range_say_what_must_be_restarted(fleet: Networked, tmp_path: Path) -> None:
    fleet.ready()
    settings = tmp_path / "settings.yaml"
    with in_front_of(fleet) as shell:
        assert "restart" not in shell.run("network", "enable", "--container-range", "10.128.0.0/12").output
        assert "restart" not in shell.run("network", "enable", "--container-range", "10.128.0.0/12").output
        assert "VPN clients" in shell.run("network", "enable", "--container-range", "10.128.0.0/11").output
        for containers, words in (("10.128.0.0/10", "VPN clients"), ("10.32.0.0/11", "resolver")):
            settings.write_text(f"network: {{container-range: {containers}}}")
            assert words in shell.run("cluster", "apply", "--dry-run", str(settings)).output


def test_a_founder_enables_it_and_a_machine_with_a_collision_reports_that(fleet: Networked) -> None:
    fleet["m1"].founds = True
    fleet["a2"].routes = [Route("10.0.0.0/8", "eth1")]
    fleet.ready()
    fleet.until(lambda: fleet.states() == {"a1": "ready", "a2": "failed", "m1": "ready"})
    (problem,) = next(row["problems"] for row in fleet.do("machine.list") if row["name"] == "a2")
    assert problem.startswith("network broken: the container range 10.128.0.0/11 overlaps the route to 10.0.0.0/8")
    assert (fleet["a2"].plan, fleet["m1"].founds) == (None, False)
    fleet["a2"].routes = []
    fleet.until(lambda: fleet.states()["a2"] == "ready")


def test_a_founder_that_lacks_a_program_starts_without_it(fleet: Networked) -> None:
    fleet["m1"].founds, fleet["m1"].missing = True, "wg is not installed"
    fleet.ready()
    assert (fleet.stored(), fleet["m1"].founds) == (set(), False)
    assert not any(row["problems"] for row in fleet.do("machine.list"))


def test_a_lost_machine_keeps_its_subnet_until_it_is_removed(fleet: Networked) -> None:
    fleet.ready()
    fleet.do("network.enable")
    fleet.machine("a2").crash(power=True)
    fleet.until(lambda: fleet.states()["a2"] == "lost")
    assert len(fleet["a1"].plan.peers) == 2
    failed = [(row["machine"], row["step"]) for row in fleet.do("network.check") if row["result"] == "failed"]
    assert failed == [("a2", "setup")]
    fleet.do("machine.remove", machine="a2")
    fleet.until(lambda: len(fleet["a1"].plan.peers) == 1)
    assert not {PEERS + b"a2", SUBNETS + b"a2"} & fleet.stored()


def test_a_host_that_starts_without_a_quorum_applies_its_saved_plan(fleet: Networked) -> None:
    fleet.ready()
    fleet.do("network.enable")
    fleet.until(lambda: len(fleet["a1"].plan.peers) == 2)
    plan = fleet["a1"].plan
    for name in ("m1", "a1"):
        fleet.machine(name).crash(power=True)
    fleet.networks["a1"] = SimNetwork(2)
    fleet["a1"].plan = plan
    fleet.machine("a1").start()
    fleet.until(lambda: fleet["a1"].passes >= 2)
    assert (fleet["a1"].plan, fleet.networks["a1"].state.subnet) == (plan, plan.subnet)


def test_a_check_of_a_large_fleet_is_bounded_and_says_so(fleet: Networked, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network_check, "MACHINES_MAX", 2)
    fleet.ready()
    assert "has no private network" in fleet.refusal("network.check")
    fleet.do("network.enable")
    assert "1 of 3 machines were not tested" in fleet.do("network.check")[-1]["detail"]
    assert sum(len(fleet[name].checked) for name in fleet.networks) == 2
    assert "machines_max" in fleet.refusal("network.check", machines=["m1", "a1", "a2"])


def test_an_agent_writes_only_its_own_peer_record() -> None:
    peer = simulated_peer(1).dump()
    assert check_command("a1", "a1", commands.put(PEERS + b"a1", peer))
    for key, value in ((PEERS + b"a2", peer), (SUBNETS + b"a1", peer), (CONFIG, peer), (PEERS + b"a1", b"[]")):
        with pytest.raises(NotAllowed):
            check_command("a1", "a1", commands.put(key, value))
