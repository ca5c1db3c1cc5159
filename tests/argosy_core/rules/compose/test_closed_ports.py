"""What ``--close-port`` makes of a Compose file, and ``--route`` of a service on Docker's default bridge."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.exposure import closed_ports
from argosy_core.rules.apps.project import Project, ProjectError
from argosy_core.rules.troubles.failover.obstacles import of_container

from .projects import lines, notes, spec
from .test_routing import chosen, ports, reach


def closed(service: dict, option: str, *routes: str, **source) -> Project:
    return chosen({"web": service}, closed_ports.parse(option).choice, *routes, **source)


@pytest.mark.parametrize(
    ("published", "option", "left"),
    [
        ("15432:5432 10.0.0.1:5432:5432 81:80", "web=5432", "81:80"),
        ("5432:5432 127.0.0.1:5433:5432", "web=5432/tcp", "127.0.0.1:5433:5432"),
        ("1900:1900 1900:1900/udp", "web=1900/udp", "1900:1900"),
        ("91:91/udp 92:92/udp 93:93/udp", "web=91-92/udp", "93:93/udp"),
    ],
)
def test_only_the_chosen_ports_are_closed(published, option, left):
    assert reach(closed({"ports": ports(*published.split())}, option)) == {f"PublishPort={left}"}


@pytest.mark.parametrize("option", ["db", "5432", "db=0", "db=70000", "db=9-8", "db=5432:5432", "db=1/ip", "=1"])
def test_a_malformed_option_is_refused(option):
    with pytest.raises(ValueError, match="expected SERVICE=PORT"):
        closed_ports.parse(option)


@pytest.mark.parametrize(
    ("keys", "option", "source", "message"),
    [
        ({}, "web=15432", {}, "as in '--close-port web=5432'"),
        ({}, "wbe=5432", {}, "there is no service 'wbe'"),
        ({"network_mode": "host"}, "web=5432", {}, "cannot be closed with network_mode host"),
        ({}, "web=5432", {"version": "0.6.0"}, "needs Argosy 0.7.0"),
    ],
)
def test_an_option_that_would_leave_the_port_open_is_refused(keys, option, source, message):
    with pytest.raises(ProjectError, match=message):
        closed({"ports": ports("15432:5432"), **keys}, option, **source)


def test_a_route_of_the_file_does_not_turn_to_the_next_port():
    found = closed({"ports": ports("8080:80", "2222:22"), "x-argosy": {"route": "a.test"}}, "web=80")
    assert reach(found) == {"Route=a.test,port=80", "PublishPort=2222:22"}


def test_a_tcp_route_to_a_closed_port_is_named():
    assert "still opens port 5432" in notes(closed({"ports": ports("5432:5432")}, "web=5432", "web=tcp:5432"))


def test_a_database_is_offered_no_route():
    live = Deployed({"shop-web.service": "[Container]\nImage=app:1\nPublishPort=15432:5432\n"})
    found = chosen({"web": {"ports": ports("15432:5432")}}, deployed=live)
    assert "--route" not in notes(found)
    found.files["web.container"] += "[X-Argosy]\nApplication=shop\n"
    assert [one.fix for one in of_container(spec(found))] == ["argosy app deploy . --name shop --close-port web=5432"]


def test_a_range_of_udp_ports_is_one_obstacle():
    found = chosen({"web": {"ports": ports("191:91/udp", "192:92/udp", "193:93/udp", "195:95/udp")}})
    found.files["web.container"] += "[X-Argosy]\nApplication=shop\n"
    several, single = of_container(spec(found))
    assert several.reason.startswith("the range 191-193/udp of web") and several.fix.endswith("web=91-93/udp")
    assert single.reason.startswith("port 195/udp of web") and single.fix.endswith("web=95/udp")


def test_a_route_moves_a_service_from_the_bridge_into_a_network_without_the_other_services():
    services = {"web": {"network_mode": "bridge", "ports": ports("8080:80")}, "db": {}}
    assert "Network=bridge" in lines(chosen(services))
    found = chosen(services, "web=a.test")
    assert reach(found) == {"Route=a.test,port=80"}
    assert {line for line in lines(found) if line.startswith("Network=")} == {"Network=default-bridge.network"}
