"""Containers on the private network in a simulated cluster: their records, the rules of each machine, and pods."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from actors.agent import rights
from actors.agent.errors import NotAllowed
from actors.leader.images.standby_images import ROUND_S
from actors.machine import Identity
from actors.network import members
from actors.operator.command import Command
from actors.ports import Ports
from argosy_core.rules.network import attachments, isolation
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import MEMBERS, MemberRecord
from argosy_core.rules.records import ALIVE, EndpointRecord, NamedPort, key_of
from argosy_core.rules.unitfile.container import companions
from argosy_core.store import commands
from kernel.sim import Faults, SimMachine, World

from ..ports.network import SimBridge
from . import nft
from .test_overlay import Networked


class WithContainers(Networked):
    """The voter m1 and the agents a1 and a2, each with an engine."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 1)
        self.has_engines = True
        self.bridges = {machine.name: SimBridge() for machine in self.machines}

    def _ports(self, machine: SimMachine) -> tuple[Ports, Identity, Callable[[BaseException], None]]:
        ports, identity, fatal = super()._ports(machine)
        return replace(ports, bridge=self.bridges[machine.name]), identity, fatal

    @property
    def store(self) -> Any:
        return self.machines[0].host.raft.view.store

    def submit(self, name: str, text: str) -> None:
        self.do("unit.submit", files=[{"name": name, "content": text}], replace=True)

    def run(self, unit: str, machine: str, network: str) -> str:
        """Start a container that outlives its lease; returns its address."""
        self.submit(f"{unit}.container", member(machine, network))
        self.do("unit.start", units=[unit])
        return next(one.address for one in self.bridges[machine].saved.containers if one.unit == f"{unit}.service")

    def where(self, unit: str) -> str:
        return "".join(sorted(self.books.running.get(f"{unit}.service", ())))

    def records(self) -> list[str]:
        return sorted(key.removeprefix(MEMBERS).decode() for key in self.store.live if key.startswith(MEMBERS))

    def scripts(self, machine: str) -> list[str]:
        return self.networks[machine].scripts[isolation.TABLE]

    def allows(self, machine: str, *addresses: str) -> bool:
        """Whether the rules of a machine have these addresses in one network."""
        return any(network.issuperset(addresses) for network in nft.Table(self.scripts(machine)).networks())


def member(machine: str, network: str) -> str:
    lines = f"Network={network}.network\n[X-Fleet]\nMachineID={machine}\n[X-Argosy]\nOnPartition=keep\n"
    return f"[Container]\nImage=app\n{lines}"


@pytest.fixture
def unconnected() -> Iterator[WithContainers]:
    with World(1, Faults()) as world:
        fleet = WithContainers(world)
        fleet.ready()
        yield fleet


@pytest.fixture
def fleet(unconnected: WithContainers) -> WithContainers:
    unconnected.do("network.enable")
    return unconnected


def test_a_member_is_placed_once_there_is_a_network(unconnected: WithContainers) -> None:
    fleet = unconnected
    fleet.submit("db.container", member("a1", "shop"))
    fleet.do("unit.start", units=["db"], no_block=True)
    fleet.world.run(2)
    assert "run 'argosy network enable'" in str(fleet.do("unit.why", unit="db.service"))
    fleet.do("network.enable")
    fleet.until(lambda: fleet.where("db") == "a1")


def test_only_machines_with_a_member_follow_a_network(fleet: WithContainers) -> None:
    db = fleet.run("db", "a1", "shop")
    loaded = len(fleet.scripts("m1"))
    web = fleet.run("web", "a2", "shop")
    fleet.until(lambda: fleet.allows("a1", db, web))
    assert fleet.allows("a2", db, web) and len(fleet.scripts("m1")) == loaded
    assert fleet.records() == ["systemd-shop/a1/db.service", "systemd-shop/a2/web.service"]
    fleet.world.run(ROUND_S + 1)  # The leader records which machines have the image.
    revision = fleet.store.revision
    fleet.world.run(40)
    assert fleet.store.revision == revision
    fleet.do("unit.stop", units=["web"])
    fleet.until(lambda: not fleet.allows("a1", web) and not fleet.bridges["a2"].saved.networks)
    assert fleet.records() == ["systemd-shop/a1/db.service"]


def test_a_container_waits_for_its_rules(fleet: WithContainers) -> None:
    fleet.submit("db.container", member("a1", "shop"))
    fleet.networks["a1"].failure = "nft failed: out of memory"
    fleet.do("unit.start", units=["db"], no_block=True)
    fleet.until(lambda: "out of memory" in str(fleet.do("unit.why", unit="db.service")))
    assert not fleet.where("db")
    fleet.networks["a1"].failure = ""
    fleet.until(lambda: fleet.where("db"))


def test_an_address_is_reused_safely_while_another_machine_is_cut_off(
    fleet: WithContainers, monkeypatch: pytest.MonkeyPatch
) -> None:
    db, web = fleet.run("db", "a1", "shop"), fleet.run("web", "a2", "shop")
    fleet.until(lambda: fleet.allows("a1", db, web))
    fleet.world.partition({"a1"}, {"m1", "a2"})
    fleet.world.run(15)
    fleet.do("unit.stop", units=["web"])
    monkeypatch.setattr(attachments, "next_address", lambda *_: web)
    assert fleet.run("blog", "a2", "blog") == web
    assert fleet.allows("a1", db, web) and not fleet.allows("a2", db, web)
    assert "systemd-shop/a1/db.service" in fleet.records()


def test_a_restarted_host_keeps_the_rules_until_it_has_read_the_store(fleet: WithContainers) -> None:
    db, web = fleet.run("db", "a1", "shop"), fleet.run("web", "a2", "shop")
    fleet.until(lambda: fleet.allows("a1", db, web))
    fleet.world.partition({"a1"}, {"m1", "a2"})
    loaded = len(fleet.scripts("a1"))
    fleet.machine("a1").crash(power=False)
    fleet.machine("a1").start()
    fleet.world.run(10)
    assert len(fleet.scripts("a1")) == loaded
    fleet.do("unit.stop", units=["web"])
    fleet.world.heal()
    fleet.until(lambda: not fleet.allows("a1", web))
    assert fleet.allows("a1", db)


def test_the_actor_may_be_killed(fleet: WithContainers) -> None:
    db = fleet.run("db", "m1", "shop")
    fleet.do("actor.kill", path="m1/attachments")
    assert fleet.allows("m1", db, fleet.run("web", "m1", "shop"))


def test_no_record_stays_of_a_unit_that_left_or_of_a_removed_machine(fleet: WithContainers) -> None:
    fleet.run("db", "a1", "shop")
    fleet.run("web", "a2", "shop")
    for name in ("a1", "a2"):
        fleet.machine(name).crash()
    fleet.world.run(10)
    fleet.do("unit.destroy", units=["db"], no_block=True)
    fleet.do("machine.remove", machine="a2")
    fleet.machine("a1").start()
    fleet.until(lambda: not fleet.records())


def test_an_agent_records_only_its_own_addresses_in_the_networks_of_its_units(fleet: WithContainers) -> None:
    own, other = fleet.run("db", "a1", "shop"), fleet.run("web", "a2", "shop")

    def put(path: str, address: str, *aliases: str) -> None:
        command = commands.put(key_of(MEMBERS, path), MemberRecord(address, aliases).dump())
        rights.permitted(fleet.store, "a1", rights.check_command("a1", "a1", command), 0)

    put("systemd-shop/a1/db.service", own, "db")
    for refused in (
        ("systemd-shop/a1/db.service", other),
        ("systemd-shop/a1/db.service", f"{own} }}"),
        ("systemd-shop/a1/db.service", own, "a b"),
        ("systemd-shop/a1/web.service", own),
        ("systemd-shop/a2/web.service", own),
        ("systemd-blog/a1/db.service", own),
    ):
        with pytest.raises(NotAllowed):
            put(*refused)


def test_an_agent_leads_no_traffic_to_the_container_of_another_machine(fleet: WithContainers) -> None:
    own, other = fleet.run("db", "a1", "shop"), fleet.run("web", "a2", "shop")

    def put(address: str, container_address: str) -> None:
        record = EndpointRecord("db", "db.service", "a1", 1, address, (NamedPort("sql", 5432),), container_address)
        command = [commands.PUT, record.key, record.dump(), fleet.store.live[key_of(ALIVE, "a1")].lease]
        rights.permitted(fleet.store, "a1", rights.check_command("a1", "a1", command), 0)

    put("a1", own)
    put("192.0.2.1", "")
    for refused in (("a1", other), ("a1", "192.0.2.1"), (other, ""), (other, own), (f"::ffff:{other}", "")):
        with pytest.raises(NotAllowed):
            put(*refused)


def test_addresses_go_round_and_have_a_limit() -> None:
    taken: list[str] = []
    for _ in range(126):
        taken.append(attachments.next_address("10.1.2.0/24", True, taken, taken[-1] if taken else ""))
    assert (taken[0], taken[-1]) == ("10.1.2.2", "10.1.2.252")
    with pytest.raises(NetworkError, match="addresses_max"):
        attachments.next_address("10.1.2.0/24", True, taken, "")
    assert attachments.next_address("10.1.2.0/24", False, taken, "10.1.2.4") == "10.1.2.5"
    assert attachments.next_address("10.1.2.0/24", False, [], "10.1.2.253") == "10.1.2.3"


def submit_pod(fleet: WithContainers, **members: str) -> None:
    pod = "[Pod]\nNetwork=shop.network\n"
    fleet.submit("app.pod", pod)
    for name, more in members.items():
        text = f"[Container]\nImage=app\nPod=app.pod\n{more}\n"
        fleet.submit(f"{name}.container", text + companions.embedded("app.pod", pod))


def test_a_pod_starts_stops_and_fails_over_with_its_containers(fleet: WithContainers) -> None:
    rule = "[X-Fleet]\nMachineMetadata=machine!=m1"
    submit_pod(fleet, db=rule, web="", tool="StartWithPod=no")
    fleet.do("unit.start", units=["app.pod"])
    fleet.until(lambda: fleet.where("db") == fleet.where("web") == fleet.where("app-pod") == "a1")
    assert not fleet.where("tool")
    fleet.machine("a1").crash()
    fleet.until(lambda: fleet.where("db") == fleet.where("web") == fleet.where("app-pod") == "a2")
    fleet.do("unit.stop", units=["app.pod"])
    fleet.until(lambda: not fleet.where("db") + fleet.where("web"))
    fleet.do("unit.start", units=["web"])
    fleet.until(lambda: fleet.where("db") == "a2")


def test_a_pod_stays_with_the_data_of_its_containers(fleet: WithContainers) -> None:
    submit_pod(fleet, db="Volume=data:/data", web="")
    fleet.do("unit.start", units=["db", "web"])
    home = fleet.where("db")
    assert home != "m1"
    fleet.machine(home).crash()
    fleet.world.run(30)
    assert not fleet.where("app-pod") + fleet.where("web")
    assert "db.service, which is in this pod" in str(fleet.do("unit.why", unit="app-pod.service"))
    fleet.machine(home).start()
    fleet.until(lambda: fleet.where("db") == fleet.where("web") == home)


def test_a_changed_pod_is_applied_with_its_containers(fleet: WithContainers) -> None:
    def files(network: str) -> list[dict[str, str]]:
        pod = f"[Pod]\nNetwork={network}.network\n"
        text = "[Container]\nImage=app\nPod=app.pod\n" + companions.embedded("app.pod", pod)
        return [{"name": "app.pod", "content": pod}, {"name": "db.container", "content": text}]

    for verb, network in (("unit.apply", "shop"), ("unit.apply", "blog"), ("unit.update", "shop")):
        fleet.do(verb, files=files(network))
        fleet.until(lambda: fleet.records() == [f"systemd-{network}/{fleet.where('db')}/app-pod.service"])
        fleet.world.run(20)
        assert fleet.where("db") == fleet.where("app-pod") != ""
        assert {row["sub"] for row in fleet.do("unit.list")} == {"running"}


def test_a_pod_moves_with_the_volume_of_a_container(fleet: WithContainers) -> None:
    submit_pod(fleet, db="Volume=data:/data", web="")
    fleet.do("unit.start", units=["db", "web"])
    assert fleet.where("db") != "m1"
    fleet.data[fleet.where("db")]["data"] = b"rows"
    fleet.do("volume.start-move", volume="data", machine="m1")
    fleet.until(lambda: fleet.where("db") == fleet.where("web") == fleet.where("app-pod") == "m1")


@pytest.mark.parametrize("verb", ["unit.stop", "unit.restart", "machine.drain"])
def test_a_pod_outlasts_the_withdrawal_of_a_container_with_a_route(fleet: WithContainers, verb: str) -> None:
    routed = "[X-Argosy]\nRoute=shop.test\nWithdrawDelay=5s"
    submit_pod(fleet, db="", web=routed)
    fleet.do("unit.start", units=["app.pod"])
    fleet.until(lambda: fleet.where("db") == fleet.where("web") == fleet.where("app-pod") != "")
    home, starts = fleet.where("web"), fleet.books.starts
    arguments = {"machine": home} if verb == "machine.drain" else {"units": ["app.pod"]}
    fleet.machines[0].host.control.ask(Command(verb, arguments), block=False)
    fleet.until(lambda: any(b'"withdrawing"' in item.value for item in fleet.store.live.values()))
    fleet.world.run(4)
    assert all(home in fleet.where(unit) for unit in ("web", "db", "app-pod"))
    assert verb == "machine.drain" or fleet.books.starts == starts
    if verb == "unit.restart":
        fleet.until(lambda: fleet.books.starts == starts + 3)
    else:
        fleet.until(lambda: not any(home in fleet.where(unit) for unit in ("web", "db", "app-pod")))


@pytest.mark.parametrize("verb", ["unit.stop", "unit.restart", "unit.unload"])
@pytest.mark.parametrize("relation", ["pod", "BindsTo", "PartOf"])
def test_containers_and_sidecars_outlast_the_withdrawal(fleet: WithContainers, relation: str, verb: str) -> None:
    routed = "[X-Argosy]\nRoute=shop.test\nWithdrawDelay=5s\n"
    if relation == "pod":
        main, pod = "app-pod", "[Pod]\nNetwork=shop.network\n" + routed
        fleet.submit("app.pod", pod)
        fleet.submit("side.container", "[Container]\nImage=app\nPod=app.pod\n" + companions.embedded("app.pod", pod))
    else:
        main, service = "app", "[Service]\nExecStart=/bin/serve\n"
        fleet.submit("app.service", service + routed)
        fleet.submit("side.service", f"[Unit]\n{relation}=app.service\n{service}[X-Fleet]\nMachineOf=app.service\n")
    fleet.do("unit.start", units=[main, "side"])
    starts = fleet.books.starts
    fleet.machines[0].host.control.ask(Command(verb, {"units": [main]}), block=False)
    fleet.until(lambda: any(b'"withdrawing"' in item.value for item in fleet.store.live.values()))
    fleet.world.run(4)
    assert fleet.where(main) == fleet.where("side") != "" and fleet.books.starts == starts
    if verb == "unit.restart":
        fleet.until(lambda: fleet.books.starts == starts + 2)
    else:
        fleet.until(lambda: not fleet.where(main) + fleet.where("side"))


@pytest.mark.parametrize("event", ["start", "new host process"])
def test_a_stop_that_waits_for_a_withdrawal_can_be_interrupted(fleet: WithContainers, event: str) -> None:
    service = "[Service]\nExecStart=/bin/serve\n"
    fleet.submit("app.service", f"{service}[X-Argosy]\nRoute=shop.test\nWithdrawDelay=5s\n")
    fleet.submit("side.service", f"[Unit]\nBindsTo=app.service\n{service}[X-Fleet]\nMachineOf=app.service\n")
    fleet.do("unit.start", units=["side"])
    fleet.do("unit.stop", units=["app"], no_block=True)
    fleet.until(lambda: any(b'"withdrawing"' in item.value for item in fleet.store.live.values()))
    if event == "start":
        fleet.do("unit.start", units=["side"], no_block=True)
        fleet.world.run(15)
        assert [row["active"] for row in fleet.do("unit.list")] == ["active", "active"]
    else:
        machine = fleet.machine(fleet.where("app"))
        assert fleet.stop_host(machine)
        machine.start()
        fleet.until(lambda: not fleet.where("app") + fleet.where("side"))


def test_a_new_member_makes_a_machine_read_only_that_network(fleet: WithContainers, monkeypatch) -> None:
    for number in range(5):
        fleet.run(f"idle{number}", "a1", f"other{number}")
    first = fleet.run("first", "a1", "shop")
    fleet.world.run(1)
    read = set()
    address_in = members._address_in
    monkeypatch.setattr(members, "_address_in", lambda value: read.add(address_in(value)) or address_in(value))
    second = fleet.run("second", "a2", "shop")
    fleet.until(lambda: fleet.allows("a1", first, second))
    assert read == {first, second}
