"""No port of a Compose file is open by accident, and those that are meant to be open stay so."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps import confinement
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import Project

from .projects import lines, notes, project
from .test_routing import chosen, ports, reach

ALLOW = "allow=192.0.2.0/24"
INTERNAL = {"default": {"internal": True}, "front": {}}


def live(*published: str, service: str = "web", **facts) -> Deployed:
    text = "".join(f"PublishPort={port}\n" for port in published)
    unit = f"[Container]\nImage=app:1\n{text}[X-Argosy]\nApplication=shop\n"
    return Deployed({f"shop-{service}.service": unit}, **facts)


def routed(published: str, route: str | list[str], **source) -> Project:
    return chosen({"web": {"ports": ports(*published.split()), "x-argosy": {"route": route}}}, **source)


def published(found: Project, file: str = "web.container") -> set[str]:
    return {line.removeprefix("PublishPort=") for line in lines(found, file) if line.startswith("PublishPort=")}


@pytest.mark.parametrize(
    ("written", "route", "left"),
    [
        ("6101:6100 2222:22", f"a.test,port=6100,{ALLOW}", "2222:22"),
        ("6101:6100 6102:6100 6101:6100/udp", "a.test/admin,port=6100,password-secret=staff", "6101:6100/udp"),
        ("6101:6100", "a.test,port=6100,auth=http://login.shop.internal/check", ""),
        ("2222:22", f"tcp:2200,port=22,{ALLOW}", ""),
        ("8443:443 8443:443/udp", f"tls:a.test,{ALLOW}", ""),
        ("0.0.0.0:6101:6100 127.0.0.1:6102:6100", f"a.test,{ALLOW}", "0.0.0.0:6101:6100 127.0.0.1:6102:6100"),
        ("6101:6100", "a.test,port=6100", "6101:6100"),
        ("6101:6100", "a.test,port=6100,rate=5/s", "6101:6100"),
    ],
)
def test_a_protected_route_closes_only_the_port_that_it_serves(written, route, left):
    assert published(routed(written, route)) == set(left.split())


def test_routes_without_a_port_do_not_turn_to_the_next_one():
    found = routed("8080:80 2222:22", [f"a.test,{ALLOW}", f"b.test,{ALLOW}", "c.test"])
    expected = {f"Route=a.test,port=80,{ALLOW}", f"Route=b.test,port=80,{ALLOW}", "Route=c.test,port=80"}
    assert reach(found) == expected | {"PublishPort=2222:22"}


def test_each_route_of_a_value_with_several_counts():
    found = routed("8080:80 2222:22", f"a.test b.test,{ALLOW} tcp:2200,port=22")
    assert reach(found) == {f"Route=a.test,port=80 b.test,port=80,{ALLOW} tcp:2200,port=22", "PublishPort=2222:22"}


def test_a_protected_route_from_labels_closes_its_port():
    labels = {
        "traefik.http.routers.a.rule": "Host(`a.test`)",
        "traefik.http.routers.a.middlewares": "office",
        "traefik.http.middlewares.office.ipallowlist.sourcerange": "192.0.2.0/24",
    }
    services = {"web": {"ports": ports("8080:80", "2222:22"), "labels": labels}}
    (route,) = reach(chosen(services, adopts_routes=True)) - {"PublishPort=2222:22"}
    assert route.startswith("Route=a.test,port=80,") and ALLOW in route
    assert published(chosen(services)) == {"8080:80", "2222:22"}


def test_a_protected_route_closes_the_port_of_a_shared_network():
    guest = {"network_mode": "service:vpn", "x-argosy": {"route": f"a.test,{ALLOW}"}}
    found = chosen({"vpn": {"ports": ports("8080:80", "2222:22")}, "web": guest})
    assert published(found, "vpn.pod") == {"2222:22"} and reach(found) == {f"Route=a.test,port=80,{ALLOW}"}


def test_the_ingress_still_reaches_a_service_of_the_default_bridge():
    web = {"network_mode": "bridge", "ports": ports("8080:80"), "x-argosy": {"route": f"a.test,{ALLOW}"}}
    found = chosen({"web": web})
    assert not published(found) and "Network=default-bridge.network" in lines(found)


def test_a_release_says_which_live_port_it_closes():
    found = routed("8080:80", f"a.test,{ALLOW}", deployed=live("8080:80"))
    assert not published(found) and "warning: web: ports: this release closes 8080:80" in notes(found)
    assert "warning" not in notes(routed("8080:80", f"a.test,{ALLOW}", deployed=live()))


def test_an_earlier_translation_changes_nothing_for_an_operator_and_reopens_nothing():
    def translated(deployed: Deployed) -> set[str]:
        return published(routed("8080:80", f"a.test,{ALLOW}", deployed=deployed, version="0.11.0"))

    assert translated(live("8080:80", keeps_rights=True)) == {"8080:80"}
    assert translated(live(keeps_rights=True)) == translated(live("8080:80")) == set()


@pytest.mark.parametrize(
    ("stored", "new", "is_allowed"),
    [
        (f"a.test,{ALLOW}", f"a.test,port=80,{ALLOW}", True),
        (f"a.test,{ALLOW}", "a.test,port=80", False),
        (f"a.test,{ALLOW}", f"b.test,port=80,{ALLOW}", False),
        ("a.test,port=80", "a.test,port=22", False),
        (f"a.test,port=81 b.test,{ALLOW}", f"a.test,port=81 b.test,port=80,{ALLOW}", True),
        (f"a.test b.test,{ALLOW}", "a.test,port=80 b.test,port=80", False),
        (f"a.test a.test/admin,{ALLOW}", "a.test,port=80", False),
        ("a.test,hsts,port=80", "a.test,port=22,hsts,port=80", False),
    ],
)
def test_an_operator_may_only_add_the_port_to_a_route(stored, new, is_allowed):
    def text(route: str) -> str:
        return f"[Container]\nImage=app:1\nNetwork=none\n[X-Argosy]\nApplication=shop\nRoute={route}\n"

    problem = confinement.problem("shop", "shop-web.service", text(new), text(stored), ["shop-web.service"])
    assert problem == ("" if is_allowed else f"only administrators can write Route={new} in [X-Argosy]")


def test_a_service_with_only_internal_networks_publishes_nothing_and_keeps_its_route():
    web = {"ports": ports("8080:80", "0.0.0.0:81:81", "127.0.0.1:82:82", "83:83/udp"), "x-argosy": {"route": "a.test"}}
    assert reach(project({"web": web}, networks=INTERNAL)) == {"Route=a.test,port=80"}
    said = notes(project({"web": web}, deployed=live("8080:80"), networks=INTERNAL))
    assert "warning: web: ports: this release closes 8080:80, because all networks" in said


def test_an_ordinary_network_keeps_the_ports():
    web = {"ports": ports("8080:80"), "networks": {"default": None, "front": None}}
    assert published(project({"web": web}, networks=INTERNAL)) == {"8080:80"}


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("15432:5432", "127.0.0.1:15432:5432"),
        (":6379", "127.0.0.1::6379"),
        ("11211:11211/udp", "127.0.0.1:11211:11211/udp"),
        ("0.0.0.0:5432:5432", "0.0.0.0:5432:5432"),
        ("192.0.2.1:5432:5432", "192.0.2.1:5432:5432"),
        ("5432:80", "5432:80"),
        ("5432:5432/udp", "5432:5432/udp"),
    ],
)
def test_a_database_is_published_on_the_loopback_unless_the_file_has_an_address(written, expected):
    assert published(chosen({"web": {"ports": ports(written)}})) == {expected}


@pytest.mark.parametrize(
    ("first", "last", "protocol", "expected"),
    [
        (11000, 11300, "/udp", {"11000-11300:11000-11300/udp"}),
        (27015, 27030, "", {"27015-27030:27015-27030"}),
        (27017, 27019, "", {"127.0.0.1:27017:27017", "27018-27019:27018-27019"}),
        (5671, 5672, "", {"5671:5671", "127.0.0.1:5672:5672"}),
    ],
)
def test_a_range_that_only_passes_a_databases_port_has_no_hole(first, last, protocol, expected):
    found = chosen({"web": {"ports": ports(*(f"{port}:{port}{protocol}" for port in range(first, last + 1)))}})
    assert published(found) == expected


def test_the_address_of_a_network_counts_for_a_database():
    network = {"driver_opts": {"com.docker.network.bridge.host_binding_ipv4": "192.0.2.1"}}
    found = project({"web": {"ports": ports("5432:5432")}}, networks={"default": network})
    assert published(found) == {"192.0.2.1:5432:5432"}


@pytest.mark.parametrize(
    ("deployed", "expected"),
    [
        (live("5432:5432"), "5432:5432"),
        (live("5432:5432", service="renamed"), "5432:5432"),
        (live("5432:5432", service="other"), "127.0.0.1:5432:5432"),
        (live("15432:5432"), "127.0.0.1:5432:5432"),
        (live("127.0.0.1:5432:5432"), "127.0.0.1:5432:5432"),
        (live(), "127.0.0.1:5432:5432"),
    ],
)
def test_only_a_port_that_is_open_stays_open(deployed, expected):
    assert published(chosen({"web": {"ports": ports("5432:5432")}, "other": {}}, deployed=deployed)) == {expected}


@pytest.mark.parametrize(("route", "network"), [("a.test", "default-bridge.network"), ("a.test,port=80", "bridge")])
def test_the_ingress_still_reaches_a_database_of_the_default_bridge(route, network):
    web = {"network_mode": "bridge", "ports": ports("9200:9200", "8080:80"), "x-argosy": {"route": route}}
    found = chosen({"web": web})
    assert "127.0.0.1:9200:9200" in published(found) and f"Network={network}" in lines(found)
