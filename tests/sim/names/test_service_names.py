"""Service records, and the tables of machines, under faults."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from actors.network import absence, followed, service_names
from actors.replica.messages import Propose
from argosy_core.rules.network.attachments import Attached, Attachment
from argosy_core.rules.network.lookup import Found
from argosy_core.rules.network.names_port import Flows
from argosy_core.rules.network.port import NetworkState
from argosy_core.rules.network.records import CONFIG, MEMBERS, MemberRecord, Mode, NetworkConfig
from argosy_core.rules.network.services import ADDRESSES, ALIASES, SERVICES
from argosy_core.rules.network.translation import TABLE
from argosy_core.rules.records import ENDPOINTS
from argosy_core.rules.unitfile.container.section import PrivateNetwork
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..ports.names import SimNames
from ..stage import Stage

PORT = "[X-Argosy]\nPort=http\n"


def on(machine: str, more: str = "") -> str:
    return f"[X-Fleet]\nMachineID={machine}\n{PORT}{more}"


class Site(Stage):
    """A fleet with the private network; the ports of a machine outlive its host process."""

    def __init__(self, world: World, agents: int = 1, service_range: str = "10.160.0.0/16") -> None:
        super().__init__(world, 1, before=self._equip, agents=agents)
        self.enable(service_range)
        self.wait(lambda: all(network.state.is_ready for network in self.networks.values()))

    def _equip(self, fleet: Fleet) -> None:
        fleet.add_networks()
        self.networks, plain = fleet.networks, fleet._ports
        self.names = {name: SimNames() for name in self.networks}

        def equipped(machine: Any) -> Any:
            ports, identity, fatal = plain(machine)
            self.networks[machine.name].state = NetworkState()  # a new host process knows nothing
            return replace(ports, names=self.names[machine.name]), identity, fatal

        fleet._ports = equipped

    def enable(self, service_range: str) -> None:
        self.write(CONFIG, NetworkConfig(Mode.ROUTES, "10.128.0.0/11", service_range).dump())

    def write(self, key: bytes, value: bytes) -> None:
        put = Propose(commands.put(key, value))
        self.fleet._until(lambda machine: machine.host.raft.ask(put, block=False), 30.0, "a write")

    def run(self, **files: str) -> None:
        self.put(**files)
        self.do("unit.start", *files)

    def addresses(self) -> dict[str, str | None]:
        return {row["service"]: row["address"] for row in msgspec.to_builtins(self.fleet.do("service.list"))}

    def resolve(self, machine: str, name: str, source: str = "") -> Found:
        self.wait(lambda: isinstance(self.names[machine].look_up(name, source), Found))
        found = self.names[machine].look_up(name, source)
        assert isinstance(found, Found)
        return found

    def serving(self, machine: str, name: str) -> list[str]:
        service = self.names[machine].table.services.get(name)
        return sorted(instance.machine for instance in service.serving) if service else []

    def keys(self, prefix: bytes) -> list[bytes]:
        return [key for key in self.machine("m1").host.raft.view.store.live if key.startswith(prefix)]

    def problems(self, machine: str) -> str:
        return " ".join(self.machine(machine).host.system.problems.texts)


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as made:
        yield made


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> None:
    """Voters behave as in a cluster with many services."""
    monkeypatch.setattr(service_names, "SMALL_CLUSTER_SERVICES", 0)


def test_an_address_outlives_instances_and_leaders(world: World) -> None:
    site = Site(world)
    site.put(db=PORT, plain="")
    (address,) = site.resolve("a1", "db.internal").addresses
    assert site.addresses() == {"db": address}, "it has an address before it has an instance"
    site.do("unit.start", "db")
    site.wait(lambda: site.serving("a1", "db"))
    for name in ("m1", "m2", "m3"):
        site.machine(name).crash()
        world.run(8)
        site.machine(name).start()
        world.run(2)
    assert site.addresses() == {"db": address}
    site.do("unit.destroy", "db")
    site.wait(lambda: not site.keys(SERVICES) and not site.keys(ADDRESSES) and not site.names["a1"].table.services)
    revision = site.machine("m1").host.raft.view.store.revision
    world.run(15)
    assert site.machine("m1").host.raft.view.store.revision == revision, "an idle cluster writes nothing"


def test_a_unit_may_be_reached_before_it_is_healthy(world: World) -> None:
    site, early = Site(world), "Reachable=running\nAnnounce=/services/peer\n"
    site.put(peer=on("a1", early + "[Service]\nType=notify\nTimeoutStartSec=1h\n"))
    site.do("unit.start", "peer", no_block=True)
    site.resolve("m1", "peer.internal")
    site.wait(lambda: site.serving("m1", "peer"))
    (row,) = msgspec.to_builtins(site.fleet.do("service.list"))[0]["endpoints"]
    assert (row["state"], row["healthy"]) == ("activating", False) and not site.keys(b"/services/")
    site.do("unit.stop", "peer")
    site.wait(lambda: not site.serving("m1", "peer"))


def test_an_alias_leads_to_a_service_or_to_one_instance(world: World) -> None:
    site = Site(world)
    text = "[Container]\nImage=db\nNetwork=shop.network\nNetworkAlias=db\nNetworkAlias=node-%i\n"
    site.fleet.do("unit.submit", files=[{"name": "shop-db@.container", "content": text}])
    site.do("unit.load", "shop-db@1", no_block=True)
    site.wait(lambda: site.keys(ALIASES))
    (key,) = site.keys(ALIASES)
    network, alias = key.removeprefix(ALIASES).decode().split("/")
    assert alias == "db", "node-1 would lead to the other instances as soon as there are any"

    client = Attachment("web.service", "10.128.3.2", (PrivateNetwork(network),))
    site.machine("a1").host.system.publish(Attached((client,)))
    for machine, address in (("m2", "10.128.1.2"), ("m1", "10.128.0.2")):  # it has moved from a lost machine
        site.write(
            MEMBERS + f"{network}/{machine}/shop-db@1.service".encode(), MemberRecord(address, ("node-1",)).dump()
        )
    world.run(0.5)
    assert site.resolve("a1", "db", client.address).addresses == (site.addresses()["shop-db"],)
    assert site.resolve("a1", "node-1", client.address).addresses == ("10.128.0.2",)
    assert not isinstance(site.names["a1"].look_up("db"), Found)

    site.do("unit.destroy", "shop-db@1")
    site.wait(lambda: not site.keys(ALIASES))
    site.machine("a1").host.system.publish(Attached(()))
    site.wait(lambda: not site.names["a1"].table.networks)


def test_the_alias_of_an_own_container_hides_those_of_other_applications(world: World) -> None:
    site = Site(world)
    text = "[Container]\nImage=probe\nNetwork=proxy.network\nNetworkAlias=leader\n[X-Argosy]\nApplication=blog\n"
    site.fleet.do("unit.submit", files=[{"name": "blog-db.container", "content": text}])
    site.wait(lambda: site.keys(ALIASES))
    members = {"shop-db@1": "10.128.0.2", "shop-staging-db@1": "10.128.0.4"}
    for unit, address in members.items():
        record = MemberRecord(address, ("db", "node-1", "leader"))
        site.write(MEMBERS + f"systemd-proxy/m1/{unit}.service".encode(), record.dump())
    joined = (PrivateNetwork("systemd-proxy", ["web"]),)
    shop = Attachment("shop-web.service", "10.128.3.2", joined, application="shop")
    saved_by_0_5 = Attachment("shop-staging-web@2.service", "10.128.3.4", joined)
    other = Attachment("shop-x-web.service", "10.128.3.6", joined, application="")
    site.machine("a1").host.system.publish(Attached((shop, saved_by_0_5, other)))
    world.run(0.5)
    for name in ("node-1", "leader"):
        assert site.resolve("a1", name, shop.address).addresses == ("10.128.0.2",)
        assert site.resolve("a1", name, saved_by_0_5.address).addresses == ("10.128.0.4",)
    assert site.resolve("a1", "node-1", other.address).addresses == tuple(members.values())
    assert site.resolve("a1", "leader", other.address).services == ("db.blog",)


def test_a_global_unit_has_an_alias_for_each_machine(world: World) -> None:
    site = Site(world)
    text = "[Container]\nImage=probe\nNetwork=shop.network\nHostName=probe-%H\n[X-Fleet]\nGlobal=true\n"
    site.fleet.do("unit.submit", files=[{"name": "probe.container", "content": text}])
    site.wait(lambda: site.keys(ALIASES))
    assert site.keys(ALIASES) == [ALIASES + b"systemd-shop/systemd-probe"]
    client = Attachment("web.service", "10.128.3.2", (PrivateNetwork("systemd-shop"),))
    site.machine("a1").host.system.publish(Attached((client,)))
    members = {"m1": "10.128.0.2", "m2": "10.128.1.2"}
    for machine, address in members.items():
        record = MemberRecord(address, (f"probe-{machine}",))
        site.write(MEMBERS + f"systemd-shop/{machine}/probe.service".encode(), record.dump())
    world.run(0.5)
    for machine, address in members.items():
        assert site.resolve("a1", f"probe-{machine}", client.address).addresses == (address,)


def test_a_full_range_is_reported_and_a_new_one_is_used(world: World) -> None:
    site = Site(world, 0, "10.160.0.0/30")
    site.put(a=PORT, b=PORT, c=PORT)
    site.wait(lambda: any("service range full" in site.problems(name) for name in site.names))
    site.do("unit.destroy", next(name for name, address in site.addresses().items() if address))
    site.wait(lambda: set(site.addresses().values()) == {"10.160.0.1", "10.160.0.2"})
    assert not any("range full" in site.problems(name) for name in site.names)
    site.enable("10.161.0.0/24")
    site.wait(lambda: [(one or "")[:9] for one in site.addresses().values()] == ["10.161.0."] * 2)
    site.wait(lambda: {one.address for one in site.names["m2"].table.services.values()} == {*site.addresses().values()})
    assert len(site.keys(ADDRESSES)) == 2


@pytest.mark.usefixtures("large")
def test_only_machines_that_use_a_service_work_for_it(world: World) -> None:
    site = Site(world, agents=6)
    site.run(db=on("m1"), other=on("m1"))
    for machine, name in (("a1", "db"), ("m2", "db"), ("a2", "other"), ("m3", "other")):
        site.resolve(machine, name)
    world.run(2)

    def work() -> dict[str, tuple[int, int, int]]:
        return {
            name: (site.machine(name).host.system.find("names").actor_inbox.handled, len(names.changes), len(scripts))
            for name, names in site.names.items()
            for scripts in [site.networks[name].scripts[TABLE]]
        }

    before = work()
    site.do("unit.stop", "db")
    site.wait(lambda: not site.serving("a1", "db") and not site.serving("m2", "db"))
    world.run(2)
    assert {name for name, done in work().items() if done != before[name]} == {"a1", "m2"}
    assert site.networks["a1"].scripts[TABLE][before["a1"][2] :] == [
        f"flush chain ip {TABLE} service-{site.addresses()['db']}\n"
    ]


@pytest.mark.usefixtures("large")
def test_without_a_quorum_a_voter_finds_new_names_and_all_keep_their_tables(world: World) -> None:
    site = Site(world)
    site.run(db=on("m1"), api=on("m1"))
    site.resolve("a1", "db")
    world.run(1)
    for name in ("m2", "m3"):
        site.machine(name).crash()
    world.run(3)
    assert site.resolve("m1", "api").targets
    for machine, name in (("m1", "api"), ("a1", "db")):
        service, scripts = site.names[machine].table.services[name], site.networks[machine].scripts[TABLE]
        scripts.clear()
        site.machine(machine).crash(power=False)
        site.machine(machine).start()
        world.run(5)
        assert site.names[machine].table.services[name] == service
        assert scripts and all(f"service-{service.address} tcp dport 80 dnat" in script for script in scripts)


def test_voters_of_a_small_cluster_know_all_names_in_advance(world: World) -> None:
    site = Site(world)
    site.run(db=on("m1"))
    site.wait(lambda: site.serving("m2", "db") and site.names["m2"].table.scope.is_complete)
    assert not site.names["a1"].table.services and not site.names["a1"].table.scope.is_complete


def test_connections_are_reset_for_a_lost_machine_only(world: World) -> None:
    site = Site(world)
    site.run(one=on("m2", "Service=db\nWithdrawDelay=2s\n"), two=on("m3", "Service=db\n"))
    (address,) = site.resolve("a1", "db").addresses
    site.wait(lambda: site.serving("a1", "db") == ["m2", "m3"])
    lost = site.names["a1"].table.services["db"].instances[1].address
    site.do("unit.stop", "one")
    world.run(5)
    assert (site.serving("a1", "db"), site.names["a1"].disconnected) == (["m3"], [])
    site.machine("m3").crash()
    world.run(30)
    assert (site.serving("a1", "db"), site.names["a1"].disconnected) == (["m3"], []), "it has no successor yet"
    site.do("unit.start", "one")
    site.wait(lambda: site.names["a1"].disconnected)
    assert (site.serving("a1", "db"), site.names["a1"].disconnected) == (["m2"], [Flows("tcp", address, lost)])


@pytest.mark.parametrize("end", ["its machine returns without it", "the limit"])
def test_the_last_instance_on_a_lost_machine_is_not_kept_for_ever(
    world: World, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    monkeypatch.setattr(absence, "KEPT_S_MAX", 10.0 if end == "the limit" else 1000.0)
    site = Site(world)
    site.run(db=on("m3"))
    site.resolve("a1", "db")
    site.wait(lambda: site.serving("a1", "db") == ["m3"])
    site.machine("m3").crash()
    site.wait(lambda: site.state("m3") == "lost")
    site.do("unit.unload", "db", no_block=True)
    world.run(1)
    assert site.serving("a1", "db") == ["m3"]
    if end != "the limit":
        site.machine("m3").start()
    site.wait(lambda: not site.serving("a1", "db"), 10)


def test_a_last_instance_that_fails_is_withdrawn_at_once(world: World) -> None:
    site = Site(world)
    site.run(db=on("m3"))
    site.resolve("a1", "db")
    site.wait(lambda: site.serving("a1", "db") == ["m3"])
    site.end("db")
    site.wait(lambda: not site.serving("a1", "db"), 0.1)


def test_a_table_that_fails_or_is_lost_is_loaded_again(world: World) -> None:
    site = Site(world)
    network = site.networks["m2"]
    network.failure = "nft failed"
    site.run(db=on("m1"))
    site.wait(lambda: "virtual addresses do not work: nft failed" in site.problems("m2"))
    failed = [(row["machine"], row["step"]) for row in site.fleet.do("network.check") if row["result"] == "failed"]
    assert failed == [("m2", "names")]
    network.failure = ""
    site.wait(lambda: not site.problems("m2"))
    assert "delete table" in network.scripts[TABLE][-1] and "dnat to" in network.scripts[TABLE][-1]
    network.flush()
    site.wait(lambda: network.scripts[TABLE])
    assert "dnat to" in network.scripts[TABLE][0]


def test_names_that_do_not_exist_are_followed_only_briefly(world: World) -> None:
    site = Site(world, 0)
    watches = site.machine("m1").host.raft.actor_inbox.actor.watches
    before = len(watches)
    for number in range(service_names.SOUGHT_MAX + 50):
        site.names["m1"].look_up(f"x{number}")
    world.run(1)
    assert len(watches) == before + service_names.SOUGHT_MAX
    world.run(service_names.ABSENT_S)
    assert len(watches) == before


def test_a_name_that_is_given_up_while_the_kernel_loads_it_stays_up_to_date(world: World, monkeypatch) -> None:
    site = Site(world)
    site.run(db=on("m1"))
    names = site.names["a1"]
    nft = site.networks["a1"].nft
    with monkeypatch.context() as patch:
        delay_s = service_names.ABSENT_S + 1
        patch.setattr(site.networks["a1"], "nft", lambda *call: world.call_later(delay_s, lambda: nft(*call)))
        for _ in range(2):
            names.look_up("db")
            world.run(1)
    site.wait(lambda: "db" in names.table.services)
    assert names.table.services["db"].serving
    site.do("unit.stop", "db")
    site.wait(lambda: not names.table.services["db"].serving)


def test_a_packet_for_an_address_makes_a_machine_follow_its_service(world: World) -> None:
    site = Site(world)
    site.run(db=on("m1"))
    demand = site.names["a1"].demand
    assert demand is not None
    demand.on_address(site.addresses()["db"] or "")
    site.wait(lambda: site.serving("a1", "db"))


@pytest.mark.usefixtures("large")
def test_an_agent_with_a_stream_does_not_follow_the_endpoints_of_the_whole_fleet(world: World, monkeypatch) -> None:
    monkeypatch.setattr(service_names, "SINGLY_FOLLOWED_MAX", 1)
    site = Site(world)
    site.put(**{f"s{number}": on("m1") for number in range(3)})
    for number in range(3):
        site.resolve("a1", f"s{number}")
    watches = site.machine("a1").host.raft.actor_inbox.actor._follows.values()
    followed_endpoints = [watch.message.key for watch in watches if watch.message.key.startswith(ENDPOINTS)]
    assert len(followed_endpoints) == 3
    assert ENDPOINTS not in followed_endpoints


@pytest.mark.usefixtures("large")
def test_a_machine_that_uses_many_services_needs_few_watches(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Thousands of reads and watches at once, as after a restart, would cost an agent its lease."""
    monkeypatch.setattr(service_names, "_STREAMED_MAX", 4)
    site, agent = Site(world), "a1"

    def watches() -> int:
        follows = site.machine(agent).host.raft.actor_inbox.actor._follows.values()
        return sum(follow.message.key.startswith((SERVICES, ENDPOINTS)) for follow in follows)

    site.put(**{f"s{number}": on("m1") for number in range(12)})
    for number in range(12):
        site.resolve(agent, f"s{number}")
    assert watches() == 2
    site.machine(agent).crash(power=False)
    site.machine(agent).start()
    seen: list[int] = []
    site.do("unit.start", "s7", no_block=True)
    site.wait(lambda: site.serving(agent, "s7"), note=lambda: seen.append(watches()))
    assert max(seen) == 2
    site.do("unit.destroy", "s7")
    site.wait(lambda: len(site.names[agent].table.services) == 11)


def test_a_machine_uses_a_limited_number_of_instances(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(followed, "INSTANCES_MAX", 2)
    site = Site(world, 0)
    site.run(**{f"on-{name}": on(name, "Service=db\n") for name in site.names})
    world.run(1)
    first, _ = site.serving("m1", "db")
    site.do("unit.stop", f"on-{first}")
    site.wait(lambda: site.serving("m1", "db") == sorted(site.names.keys() - {first}))
