"""The pure parts of service names: claims, instances, lookups and the kernel's rules."""

from __future__ import annotations

from ipaddress import IPv4Network

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from argosy_core.rules.network import translation
from argosy_core.rules.network.instances import instance_of
from argosy_core.rules.network.lookup import Absent, Foreign, Found, Target, Unknown, look_up
from argosy_core.rules.network.names_table import Client, Instance, NetworkNames, Scope, Service, ServicePort, Table
from argosy_core.rules.network.resolv_conf import ResolvConf
from argosy_core.rules.network.services import Alias, Claim, Claims, free_address
from argosy_core.rules.records import EndpointRecord, NamedPort, PortMapping

CONTAINERS = IPv4Network("10.128.0.0/11")
PROCESS = EndpointRecord("db", "db.service", "m1", 1, "192.0.2.1", (NamedPort("pg", 40_001),))
ALIASES = [Alias("shop", "db"), Alias("shop", "main")]
CLAIMS = st.none() | st.builds(Claim, st.sampled_from(["a", "A", "b"]), st.frozensets(st.sampled_from(ALIASES)))


@given(st.lists(st.tuples(st.sampled_from("uvw"), CLAIMS)))
def test_claims_report_every_record_that_changes(steps: list[tuple[str, Claim | None]]) -> None:
    claims, units = Claims(), dict[str, Claim | None]()
    services, aliases = dict.fromkeys("ab", ""), dict.fromkeys(ALIASES, ())
    for unit, claim in steps:
        units[unit] = claim
        changed_names, changed_aliases = claims.replace(unit, claim)
        services |= {name: claims.service(name) for name in changed_names}
        aliases |= {alias: claims.names_with(alias) for alias in changed_aliases}
        of = {name: [one for one in units.values() if one and one.service.lower() == name] for name in "ab"}
        assert services == {name: max((one.service for one in of[name]), default="") for name in "ab"}
        shared = {name: set(ALIASES).intersection(*(one.aliases for one in of[name])) for name in "ab" if of[name]}
        assert aliases == {alias: tuple(name for name in shared if alias in shared[name]) for alias in ALIASES}


def test_addresses_fill_the_range_without_its_ends() -> None:
    taken: set[str] = set()
    for name in "abcdef":
        taken.add(free_address(name, IPv4Network("10.160.0.0/29"), taken.__contains__))
    assert taken == {f"10.160.0.{n}" for n in range(1, 7)}


def ports_of(record: EndpointRecord) -> dict[int, int]:
    instance = instance_of(record, CONTAINERS)
    assert instance is not None
    return {port.number: port.target for port in instance.ports}


def test_the_ports_of_each_kind_of_instance() -> None:
    assert ports_of(PROCESS) == {40_001: 40_001, 80: 40_001}
    published = replace(PROCESS, ports=(), mappings=(PortMapping(5432, 15_432, "tcp"), PortMapping(9, 0, "tcp")))
    assert ports_of(published) == {5432: 15_432, 15_432: 15_432}
    assert ports_of(replace(published, container_address="10.128.1.3")) == {5432: 5432, 9: 9}
    named = replace(PROCESS, ports=(NamedPort("http", 40_001),), mappings=(PortMapping(8080, 40_001, "tcp"),))
    assert ports_of(replace(named, container_address="10.128.1.3")) == {8080: 8080, 80: 8080}


@pytest.mark.parametrize("address", ["127.0.0.1", "169.254.0.9", "0.0.0.0", "224.0.0.1", "2001:db8::1", "h1.test"])
def test_an_address_that_packets_cannot_go_to_is_replaced_by_the_bridge(address: str) -> None:
    instance = instance_of(replace(PROCESS, address=address), CONTAINERS, "10.128.1.1")
    assert instance is not None and instance.address == "10.128.1.1"
    assert instance_of(replace(PROCESS, address=address), CONTAINERS) is None


def test_a_container_address_outside_the_range_is_ignored() -> None:
    assert instance_of(replace(PROCESS, container_address="192.0.2.9"), CONTAINERS) is None


def service(address: str, *instances: str, withdrawn: str = "") -> Service:
    ports = (ServicePort("http", "tcp", 80, 8080),)
    return Service(address, tuple(Instance("m1", one, ports, is_withdrawn=one == withdrawn) for one in instances))


TABLE = Table(
    Scope("10.128.0.0/24", ("10.128.0.0/11",)),
    {
        "db": service("10.160.0.1"),
        "shop-db": service("10.160.0.2", "10.128.1.2", "10.128.2.2", withdrawn="10.128.2.2"),
        "local": service("", "127.0.0.1", "::1", "h1.test"),
    },
    {"shop": NetworkNames({"db": ("shop-db",), "both": ("db", "shop-db"), "far": ("new",)}, {"n.1": ("10.128.1.4",)})},
)
SHOP = Client(("shop",))


@pytest.mark.parametrize(
    ("client", "name", "addresses"),
    [
        (Client(), "db", ("10.160.0.1",)),
        (SHOP, "db", ("10.160.0.2",)),
        (SHOP, "db.internal", ("10.160.0.2",)),
        (SHOP, "both", ("10.160.0.2",)),
        (SHOP, "db.shop", ("10.160.0.2",)),
        (SHOP, "tasks.db", ("10.128.1.2",)),
        (SHOP, "n.1", ("10.128.1.4",)),
        (SHOP, "instances.db.internal", ("10.128.1.2",)),
        (Client(), "10-128-2-2.shop-db.internal", ("10.128.2.2",)),
        (Client(), "local", ("127.0.0.1", "::1")),
    ],
)
def test_addresses_of_names(client: Client, name: str, addresses: tuple[str, ...]) -> None:
    found = look_up(TABLE, client, name)
    assert isinstance(found, Found) and found.addresses == addresses


def test_a_service_has_the_name_that_swarm_gives_it() -> None:
    services = {"web-app.my-shop": service("10.160.0.3", "10.128.1.6")}
    table = Table(TABLE.scope, services, {"shop": NetworkNames({"web-app": ("web-app.my-shop",)})})
    assert look_up(table, SHOP, "my_shop_web_app") == look_up(table, SHOP, "web-app")
    assert look_up(table, SHOP, "tasks.my-shop_web-app") == look_up(table, SHOP, "instances.web-app.internal")
    assert isinstance(look_up(table, SHOP, "blog_web-app"), Unknown)


@pytest.mark.parametrize("networks", [("one.default", "proxy"), ("proxy", "one.default"), ("proxy",)])
def test_a_name_of_the_own_application_hides_those_of_others(networks: tuple[str, ...]) -> None:
    services = {
        "db.one": Service("10.160.0.1"),  # it has no healthy instance, which is no reason to use another
        "db.two": service("10.160.0.2", "10.128.1.2"),
        "api.two": service("10.160.0.3", "10.128.1.4"),
        "api.some-one": service("10.160.0.4", "10.128.1.6"),
    }
    shared = NetworkNames({"db": ("db.one", "db.two"), "api": ("api.some-one", "api.two")})
    table = Table(TABLE.scope, services, {"one.default": NetworkNames({"db": ("db.one",)}), "proxy": shared})
    client = Client(networks, application="one")
    for name in ("db", "db.internal", "db.proxy", "tasks.db", "instances.db.internal", "_80._tcp.db.internal"):
        assert look_up(table, client, name).services == ("db.one",), name
    assert look_up(table, client, "db.two.internal").addresses == ("10.160.0.2",)
    assert look_up(table, client, "api").addresses == ("10.160.0.4", "10.160.0.3")
    for other in (Client(("proxy",)), Client(("proxy",), application="three")):
        assert look_up(table, other, "db").services == ("db.one", "db.two")


def test_names_without_records() -> None:
    assert look_up(TABLE, SHOP, "tasks.n.1") == look_up(TABLE, Client(), "tasks.db") == Foreign()
    assert look_up(TABLE, Client(), "far") == Unknown("far", may_be_foreign=True)
    assert look_up(TABLE, SHOP, "far") == Unknown("new")
    assert look_up(TABLE, Client(("blog",)), "db") == Unknown(), "not the db of another application"
    for name in ("n.1", "db.example", "instances.db", "1.2.0.192.in-addr.arpa"):
        assert look_up(TABLE, Client(), name) == Foreign()
    for name in ("10-0-0-1.db.internal", "2.1.128.10.in-addr.arpa"):
        assert look_up(TABLE, Client(), name) == Absent()


def test_the_first_search_domain_has_only_the_names_of_the_own_networks() -> None:
    for name in ("db", "n.1", "tasks.db"):
        assert look_up(TABLE, SHOP, f"{name}._argosy.internal") == look_up(TABLE, SHOP, name)
    for name in ("local", "wiki"):
        assert look_up(TABLE, SHOP, f"{name}._argosy.internal") == Absent()
    assert look_up(TABLE, Client(("blog",)), "db._argosy.internal") == Unknown()


@pytest.mark.parametrize("address", ["10.160.0.2", "10.128.1.2"])
def test_only_neighbours_get_the_name_of_an_address_and_it_leads_back(address: str) -> None:
    services = {"db.shop": Service("10.160.0.2", (Instance("m1", "10.128.1.2", has_own_address=True),))}
    scope = Scope(ranges=("10.128.0.0/11", "10.160.0.0/16"))
    table = Table(scope, services, {"shop": NetworkNames({"db": ("db.shop",)})})
    reverse = ".".join(reversed(address.split("."))) + ".in-addr.arpa"
    for client in (SHOP, replace(SHOP, is_sealed=True)):
        assert look_up(table, client, look_up(table, client, reverse).pointer).addresses == (address,)
    assert look_up(table, Client(), reverse) == Absent()


def test_srv_records_leave_out_withdrawn_instances() -> None:
    for name in ("db", "_http._tcp.db.internal", "_80._tcp.db.internal"):
        found = look_up(TABLE, SHOP, name)
        assert isinstance(found, Found)
        assert found.targets == (Target("10-128-1-2.shop-db.internal", 8080, "10.128.1.2"),)


def test_only_rules_that_differ_are_written() -> None:
    one = service("10.160.0.2", "10.128.1.2")
    assert translation.changes({one.address: one}, {one.address: TABLE.services["shop-db"]}) == ""
    two = service("10.160.0.2", "10.128.1.2", "10.128.2.2")
    assert translation.changes({one.address: one}, {one.address: two}).replace(" ip argosy-services", "").split(
        "\n"
    ) == [
        "flush chain service-10.160.0.2",
        "add rule service-10.160.0.2 tcp dport 80 numgen inc mod 2 == 0 dnat to 10.128.1.2:8080",
        "add rule service-10.160.0.2 tcp dport 80 dnat to 10.128.2.2:8080",
        "",
    ]


def test_text_never_reaches_a_script() -> None:
    with pytest.raises(ValueError, match="flush"):
        translation.changes({}, {"10.160.0.2": service("10.160.0.2", "1.2.3.4; flush ruleset")})


def test_units_keep_the_search_domains_and_options_of_the_machine() -> None:
    machine = ResolvConf.parse("# comment\nnameserver 127.0.0.53\ndomain old\nsearch corp.test . ;x\noptions edns0\n")
    conf = machine.through("10.128.0.1")
    assert conf.text() == "nameserver 10.128.0.1\nsearch internal corp.test\noptions edns0\n"
    assert conf.host_config({"NetworkMode": "default", "DnsSearch": ["own"]}) == {"Dns": ["10.128.0.1"]}
    for own in ({"Dns": ["192.0.2.53"]}, {"NetworkMode": "none"}, {"NetworkMode": "macvlan0"}):
        assert conf.host_config(own) == {}
    assert machine.through("10.128.0.1", has_docker0=False).host_config({"NetworkMode": "default"}) == {}
