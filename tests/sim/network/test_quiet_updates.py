"""What the machines of a large fleet hear of, and what they still know in advance."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from ipaddress import IPv4Address

import pytest
from msgspec.structs import replace

from actors.network.attachments import LINGER_S, SWEEP_S, Attach, Detach
from actors.network.departures import RETURN_S
from actors.replica.messages import Propose
from argosy_core.rules.network import attachments, isolation, translation
from argosy_core.rules.network.attachments import Attachment
from argosy_core.rules.network.lookup import Absent, Found, Unknown
from argosy_core.rules.network.names_port import Flows
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import MEMBERS
from argosy_core.rules.network.services import ALIASES, AliasRecord
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..large import large_rules
from ..seeds import few_of
from .connected import Connected, play

WEB = "shop-web@1"
OTHER = "shop-web@2"


@pytest.fixture
def site(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Connected]:
    """A web server on each of two agents.  The parameter is the number of agents from which a fleet is large."""
    monkeypatch.setattr(translation, "POOLED_FROM", 2)
    with large_rules(getattr(request, "param", 2)), World(1, Faults()) as world:
        made = Connected(world, monkeypatch)
        made.deploy("shop")
        assert made.where(WEB) != made.where(OTHER)
        yield made


def watched(site: Connected, machine: str) -> list[bytes]:
    system = site.machine(machine).host.system
    return [one.prefix for name in ("names", "attachments") for one in system.find(name).actor_inbox.actor._mirrors]


def restart_host(site: Connected, machine: str) -> None:
    site.machine(machine).crash(power=False)
    site.machine(machine).start()
    site.world.run(3)


def attach(site: Connected, wanted: Attachment, preferred: str = "") -> str:
    actor = site.machine(site.where(WEB)).host.system.find("attachments")
    future = actor.ask(Attach(wanted, preferred=preferred), block=False)
    site.wait(lambda: future.done)
    return future.get()


def attachment_of(site: Connected, unit: str) -> Attachment:
    return next(one for one in site.containers(site.where(unit)) if one.unit == f"{unit}.service")


def test_only_the_last_holder_of_a_free_address_gets_it_back_for_its_kept_container(site: Connected) -> None:
    own = replace(attachment_of(site, WEB), unit="shop-kept.service", address="", networks=())
    first = attach(site, own)
    site.machine(site.where(WEB)).host.system.find("attachments").offer(Detach(own.unit))
    site.world.run(LINGER_S + 1)
    assert attach(site, replace(own, unit="shop-other.service"), preferred=first) != first
    assert attach(site, own, preferred=first) == first


def test_updating_a_service_that_nobody_calls_changes_no_rules_or_names(site: Connected) -> None:
    def work() -> object:
        scripts = [len(some) for network in site.fleet.networks.values() for some in network.scripts.values()]
        return scripts, [len(names.changes) for names in site.names.values()], site.stored(MEMBERS)

    before = work()
    starts = site.fleet.books.starts
    site.deploy("shop", release=2)
    site.world.run(LINGER_S + 1)
    assert site.fleet.books.starts == starts + 2
    assert work() == before
    assert sum(key.startswith(MEMBERS) for key in watched(site, "a1")) == 1


def test_updating_a_called_service_reloads_no_table_and_reads_no_lease(site: Connected) -> None:
    site.resolve(WEB, "web")
    scripts = site.fleet.networks[site.where(WEB)].scripts[translation.TABLE]
    loaded = len(scripts)
    site.deploy("shop", release=2)
    site.world.run(RETURN_S + 1)
    assert ["delete table" in script for script in scripts[loaded:]] == [False] * 4
    assert not any(key.startswith(ALIVE) for key in watched(site, site.where(WEB)))
    assert not site.differences()


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_connections_to_a_lost_machine_are_still_reset(site: Connected, is_withdrawn: bool) -> None:
    flows = Flows("tcp", *site.resolve(WEB, "web").addresses, site.address(OTHER))
    names = site.names[site.where(WEB)]
    lost = site.where(OTHER)
    if is_withdrawn:
        site.fleet.do("app.deploy", **site.arguments("shop", 2, 2))
        site.wait(
            lambda: any(one.is_withdrawn and one.machine == lost for one in names.table.services["web.shop"].instances)
        )
    site.machine(lost).crash()
    site.wait(lambda: not site.stored(key_of(ALIVE, lost)))
    site.wait(lambda: flows in names.disconnected, 1 + RETURN_S * is_withdrawn)


@pytest.mark.parametrize(("site", "unused"), [(2, Unknown), (3, Found)], indirect=["site"], ids=["large", "small"])
def test_names_resolve_without_a_quorum_and_across_restarts(site: Connected, unused: type) -> None:
    used = site.resolve(WEB, "web")
    restart_host(site, site.where(WEB))
    site.machine("m1").crash()
    restart_host(site, site.where(WEB))
    assert site.look_up(WEB, "web") == used
    assert len(site.rules(site.where(WEB), translation.TABLE).targets(*used.addresses)) == 2
    assert [target.address for target in site.look_up(WEB, "the_db").targets] == [site.address("shop-the-db")]
    assert site.look_up(WEB, "shop-web-2").addresses == (site.address(OTHER),)
    assert isinstance(site.look_up(WEB, "cache"), unused)


def test_a_fleet_that_becomes_small_follows_all_names_again(site: Connected) -> None:
    assert not site.names["m1"].table.services
    site.machine("a2").crash()
    site.wait(lambda: site.state("a2") == "lost")
    site.fleet.do("machine.remove", machine="a2")
    site.wait(lambda: len(site.names["a1"].table.services) == 3 and site.names["m1"].table.scope.is_complete)
    site.fleet._admit("a3")
    site.wait(lambda: not site.names["m1"].table.scope.is_complete)


def test_a_used_alias_is_followed_to_another_service(site: Connected) -> None:
    site.resolve(WEB, "web")
    (key,) = (key for key in site.stored(ALIASES) if key.endswith(b"/web"))
    put = commands.put(key, AliasRecord(("cache.shop", "web.shop")).dump())
    site.machine("m1").host.raft.ask(Propose(put), block=False)
    site.wait(lambda: "cache.shop" in site.names[site.where(WEB)].table.services)
    assert "cache.shop" not in site.names[site.where(OTHER)].table.services


def test_a_reverse_lookup_finds_a_service_that_was_not_used(site: Connected) -> None:
    bridge = site.fleet.networks["m1"].state.bridge_address
    assert site.look_up(WEB, IPv4Address(bridge).reverse_pointer) == Absent()
    assert site.resolve(WEB, IPv4Address(site.address(OTHER)).reverse_pointer).pointer.endswith(".web.shop.internal")


def test_a_sealed_container_gets_all_services_of_its_network_in_advance(site: Connected) -> None:
    address = attach(site, replace(attachment_of(site, WEB), is_internal=True, is_sealed=True))
    virtual = {row["address"] for row in site.fleet.do("service.list")}
    peers = virtual.union(map(site.address, site.running()))
    site.wait(lambda: site.bridges[site.where(WEB)].peers == {address: peers})


def test_a_kept_address_does_not_pass_to_a_unit_of_that_name_in_another_application(site: Connected) -> None:
    before = attachment_of(site, WEB)
    site.machine(site.where(WEB)).host.system.find("attachments").tell(Detach(before.unit))
    assert attach(site, replace(before, application="shop-web")) != before.address


def test_an_address_passes_to_another_application_only_behind_new_rules(site: Connected, monkeypatch) -> None:
    """The machine has no other address, and a client that lags keeps sending to this one."""
    (virtual,) = site.resolve(OTHER, "web").addresses
    home = site.where(WEB)
    lagging = site.where(OTHER)
    address = site.address(WEB)
    monkeypatch.setattr(attachments, "_usable", lambda *_: (address,))
    site.machine(lagging).host.system.find("names").stop(block=False)
    site.do("unit.stop", WEB)
    stopped_at = site.world.now
    text = f"[Container]\nImage=app\nNetwork=blog.network\n[X-Fleet]\nMachineID={home}\n"
    site.fleet.do("unit.submit", files=[{"name": "blog.container", "content": text}])
    site.do("unit.start", "blog", no_block=True)
    assert site.world.run_until(lambda: bool(site.where("blog")), 30)
    assert site.address("blog") == address and site.world.now > stopped_at + LINGER_S - 1
    assert address in site.rules(lagging, translation.TABLE).targets(virtual)
    assert [network for network in site.rules(home).networks() if address in network] == [{address}]


@pytest.mark.parametrize("loses_power", [False, True])
def test_a_unit_that_stops_around_a_crash_releases_its_address(site: Connected, loses_power: bool) -> None:
    home = site.where(WEB)
    others = tuple(one for one in site.containers(home) if one.unit != f"{WEB}.service")
    if loses_power:
        site.machine(home).crash(power=True)
        site.do("unit.stop", WEB, no_block=True)
        site.machine(home).start()
    else:
        site.do("unit.stop", WEB)
        restart_host(site, home)
    site.world.run(SWEEP_S + 2 * LINGER_S)
    assert others and site.containers(home) == others
    assert not site.differences()


@pytest.mark.parametrize("site", [3], indirect=True)
@pytest.mark.parametrize("unused", [1, 3])
def test_restarts_never_take_the_address_of_another_unit(site: Connected, monkeypatch, unused: int) -> None:
    home = site.where(WEB)
    stem = site.address(WEB).rpartition(".")[0]
    monkeypatch.setattr(attachments, "_usable", lambda *_: tuple(f"{stem}.{100 + 2 * n}" for n in range(unused + 1)))

    text = f"[Container]\nImage=app\nNetwork=shared.network\n[X-Fleet]\nMachineID={home}\n"
    files = [{"name": f"site-{name}.container", "content": text} for name in ("bank", "blog", "wiki")]
    site.fleet.do("unit.submit", files=files)

    def run_job(name: str) -> str:
        site.do("unit.start", f"site-{name}")
        address = site.address(f"site-{name}")
        site.do("unit.stop", f"site-{name}")
        site.world.run(0.2)
        return address

    stale = run_job("bank")
    used = {run_job("blog") for _ in range(4)}
    restart_host(site, home)
    used |= {run_job("blog") for _ in range(4)}
    assert stale not in used
    assert len(used) == min(unused, 2)
    assert (run_job("wiki") == stale) == (unused == 1), "only a newcomer takes it, and only for lack of another"


@pytest.mark.parametrize("table", [isolation.TABLE, translation.TABLE])
def test_a_refused_difference_is_followed_by_the_whole_table(site: Connected, table: str) -> None:
    site.resolve(WEB, "web")
    network = site.fleet.networks[site.where(WEB)]
    load = network.nft
    refused = []

    def refuse_differences(name, script, done):
        if name == table and "delete table" not in script:
            refused.append(script)
            done(None, NetworkError("nft failed"))
        else:
            load(name, script, done)

    network.nft = refuse_differences
    site.deploy("shop", 3)
    assert refused and not site.differences()
    assert not site.machine(site.where(WEB)).host.system.problems.texts


@pytest.mark.parametrize("seed", few_of(range(32), 1))
def test_rules_and_names_follow_the_store_amid_faults(seed: int) -> None:
    with nullcontext() if seed % 2 else large_rules():
        play(seed)
