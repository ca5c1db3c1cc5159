"""What ``--route`` and ``--omit`` make of a Compose file, and which routes a plan offers."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.apps import choices
from argosy_core.rules.apps.choices import Choice, Kind
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.exposure import stored_routes
from argosy_core.rules.apps.project import Project, ProjectError
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.unitfile.dialect import marked

from .projects import HOME, IMAGE, MemoryDisk, lines, notes, project
from .test_traefik import labels, traefik


def ports(*written: str) -> list[dict[str, object]]:
    """As Compose prints ``[ADDRESS:]PUBLISHED:TARGET[/udp]``."""
    found = []
    for text in written:
        numbers, _, protocol = text.partition("/")
        *address, published, target = numbers.split(":")
        found.append(
            {"host_ip": "".join(address), "published": published, "target": int(target), "protocol": protocol or "tcp"}
        )
    return found


def chosen(services: dict, *options: str | Choice, **source) -> Project:
    config = json.dumps({"name": "shop", "services": {name: IMAGE | keys for name, keys in services.items()}})
    made = [stored_routes.choice_of(option) if isinstance(option, str) else option for option in options]
    return translate(Source("compose.yaml", HOME, config.encode(), MemoryDisk({}), choices=made, **source))


def reach(found: Project, file: str = "web.container") -> set[str]:
    """The routes and published ports of a unit."""
    return {line.replace('"', "") for line in lines(found, file) if line.startswith(("Route=", "PublishPort="))}


@pytest.mark.parametrize(
    ("published", "route", "expected"),
    [
        ("8080:3000", "a.test", "Route=a.test,port=3000"),
        ("80:80", "A.test/api/,hsts,rate=5/s", "Route=a.test/api,port=80,hsts,rate=5/s"),
        ("2222:22 3000:3000", "a.test,port=3000", "Route=a.test,port=3000 PublishPort=2222:22"),
        ("127.0.0.1:8080:80", "a.test", "Route=a.test,port=80 PublishPort=127.0.0.1:8080:80"),
        ("8080:80 8081:80 8080:80/udp", "a.test", "Route=a.test,port=80 PublishPort=8080:80/udp"),
        ("2222:22 3000:3000", "tcp:2222", "Route=tcp:2222,port=22 PublishPort=3000:3000"),
        ("2222:22", "tcp:2200,protocol=proxy", "Route=tcp:2200,port=22,protocol=proxy"),
        ("80:80 443:443 443:443/udp", "a.test", "Route=tls:a.test,port=443 Route=a.test,port=80,tls=none"),
        (
            "80:8080 443:8443 81:81",
            "a.test",
            "Route=tls:a.test,port=8443 Route=a.test,port=8080,tls=none PublishPort=81:81",
        ),
        ("443:443", "*.a.test", "Route=tls:*.a.test,port=443"),
        ("127.0.0.1:80:80 443:443", "a.test", "Route=tls:a.test,port=443 PublishPort=127.0.0.1:80:80"),
        ("8443:8443", "tls:a.test,port=8443", "Route=tls:a.test,port=8443"),
        ("80:80 443:443", "a.test,protocol=h2c,port=80", "Route=a.test,port=80,protocol=h2c PublishPort=443:443"),
        (
            "80:80 443:443",
            "tls:a.test,protocol=proxy,allow=10.0.0.0/8",
            "Route=tls:a.test,port=443,protocol=proxy,allow=10.0.0.0/8 Route=a.test,port=80,tls=none,allow=10.0.0.0/8",
        ),
    ],
)
def test_a_route_takes_its_port_from_the_file_and_replaces_only_that_publication(published, route, expected):
    found = chosen({"web": {"ports": ports(*published.split())}}, f"web={route}")
    assert reach(found) == set(expected.split())
    assert choices.read(found.files.values()) == [stored_routes.choice_of(f"web={route}")]


@pytest.mark.parametrize(
    ("published", "route", "message"),
    [
        ("2222:22 3000:3000", "web=a.test", "as in '--route web=a.test,port=3000'; the file names 22, 3000"),
        ("2222:22", "web=a.test", "choose the port for a.test"),
        ("8080:80", "web=a.test,port=8080", "8080 is the machine's; write port=80"),
        ("8080:80", "web=a.test,port=http", "is not the number of a port"),
        ("127.0.0.1:5432:5432", "web=tcp:5432", "the file binds port 5432 to 127.0.0.1"),
        ("127.0.0.1:5432:5432", "web=tcp:6000,port=5432", "the file binds port 5432 to 127.0.0.1"),
        ("192.0.2.1:443:443", "web=a.test", "the file binds port 443 to 192.0.2.1"),
        ("80:80 443:443", "web=a.test,password-secret=staff", "password-secret cannot apply to 'a.test'"),
        ("80:80 443:443", "web=a.test/admin", "a path cannot apply to 'a.test/admin'"),
        ("8080:80", "wbe=a.test", "there is no service 'wbe' for a.test; there are web"),
    ],
)
def test_a_route_that_is_in_doubt_or_would_open_too_much_is_refused(published, route, message):
    with pytest.raises(ProjectError, match=message):
        chosen({"web": {"ports": ports(*published.split())}}, route)


def test_a_name_that_is_passed_through_cannot_bypass_the_protection_of_another():
    with pytest.raises(ProjectError, match=r"tls:a\.test would bypass the protection of"):
        chosen({"web": {"ports": ports("443:443")}}, "web=a.test", "web=b.test,allow=10.0.0.0/8")


def test_the_plan_says_what_a_route_changes():
    said = notes(chosen({"web": {"ports": ports("5432:5432")}}, "web=tcp:5432"))
    assert "5432:5432 is no longer published, because that would bypass its route" in said
    assert "sees the ingress's address" in said and "opens PostgreSQL to the network" in said
    assert "the file names no port, so a.test leads to 80" in notes(chosen({"web": {}}, "web=a.test"))
    assert reach(chosen({"web": {"expose": ["3000"]}}, "web=a.test")) == {"Route=a.test,port=3000"}


def test_without_an_option_ports_stay_and_only_unbound_ones_are_offered():
    found = project({"web": {"ports": ports("8080:80", "127.0.0.1:9000:9000", "53:53/udp", "443:443")}})
    assert len(reach(found)) == 4 and not choices.read(found.files.values())
    assert "'--route web=tcp:8080' makes 8080 answer on every ingress machine" in notes(found)
    assert "unless it accepts the PROXY protocol" in notes(found)
    assert "with '--route web=HOST', the ingress passes its TLS through" in notes(found)


def test_the_resolvers_port_is_not_offered_as_a_route():
    service = {"ports": ports("53:53", "8080:80")}
    said = notes(project({"web": service}))
    assert "'--route web=tcp:8080' makes 8080 answer" in said and "tcp:53" not in said
    assert "tcp:53 collides with Argosy's resolver" in notes(chosen({"web": service}, "web=tcp:53"))


def test_a_route_in_the_file_keeps_its_port_and_names_the_doubt():
    git = {"ports": ports("2222:22", "3000:3000", "9000:9000"), "x-argosy": {"route": "git.test"}}
    assert "git.test leads to 22, the first of the ports 22, 3000, 9000" in notes(project({"web": git}))
    with pytest.raises(ProjectError, match="each route here needs ',port=N'"):
        chosen({"web": git}, "web=tcp:2222")


def test_a_stored_route_follows_the_file_and_never_disappears_silently():
    route = "web=a.test"
    first = chosen({"web": {"ports": ports("3000:3000")}}, route)
    deployed = live(first)
    more = chosen({"web": {"ports": ports("2222:22", "3000:3000")}}, route, deployed=deployed)
    assert reach(more) == {"Route=a.test,port=3000", "PublishPort=2222:22"}
    assert reach(chosen({"web": {"ports": ports("80:8000")}}, route, deployed=deployed)) == {"Route=a.test,port=8000"}
    with pytest.raises(ProjectError, match=r"there is no service 'web'.*'--no-route a\.test' removes it"):
        chosen({"renamed": {}}, route, deployed=deployed)


def live(found: Project) -> Deployed:
    text = "".join(f"{line}\n" for line in found.files["web.container"].splitlines() if "Network" not in line)
    return Deployed({"shop-web.service": marked(text)})


def test_a_stored_tcp_route_never_turns_to_another_port_of_the_file():
    routes = ("web=tcp:2222", "web=a.test,port=3000,allow=10.0.0.0/8")
    deployed = live(chosen({"web": {"ports": ports("2222:22", "3000:3000")}}, *routes))
    with pytest.raises(ProjectError, match=r"choose the port for tcp:2222.*'--no-route tcp:2222' removes it"):
        chosen({"web": {"ports": ports("3000:3000")}}, *routes, deployed=deployed)


@pytest.mark.parametrize("route", ["a.test", "tcp:8080"])
def test_a_stored_route_keeps_its_port_when_the_file_no_longer_names_any(route):
    deployed = live(chosen({"web": {"ports": ports("8080:3000")}}, f"web={route}"))
    assert reach(chosen({"web": {}}, f"web={route}", deployed=deployed)) == {f"Route={route},port=3000"}


@pytest.mark.parametrize(("options", "is_bypassed"), [("", True), (",allow=10.0.0.0/8", False)])
def test_the_plan_warns_of_a_tcp_route_past_the_protection_of_another(options, is_bypassed):
    found = chosen({"web": {"ports": ports("8080:80")}}, f"web=tcp:8080{options}", "web=a.test,allow=10.0.0.0/8")
    assert ("tcp:8080 bypasses the protection of a.test" in notes(found)) == is_bypassed


def test_a_service_behind_another_ones_network_takes_its_port_from_there():
    services = {"vpn": {"ports": ports("8080:8080")}, "web": {"network_mode": "service:vpn"}}
    found = chosen(services, "web=a.test")
    assert (reach(found), reach(found, "vpn.pod")) == ({"Route=a.test,port=8080"}, set())


def test_a_projects_traefik_is_replaced_by_its_labels():
    services = {
        "web": {"labels": labels("R.a.entrypoints=public"), "depends_on": {"proxy": {"condition": "service_started"}}},
        "proxy": traefik(),
    }
    assert "with '--adopt-routes --omit proxy', the ingress replaces Traefik" in notes(project(services))
    found = chosen(services, Choice(Kind.OMISSION, "proxy"), adopts_routes=True)
    assert {"Replicas=0", "Choice=omission proxy"} <= lines(found, "proxy@.container")
    assert any(line.startswith("Route=a.test") for line in reach(found))
    assert "cannot be published" not in notes(found)
    with pytest.raises(ProjectError, match="there is no service 'porxy'"):
        chosen(services, Choice(Kind.OMISSION, "porxy"))


@pytest.mark.parametrize("written", ["a.test/x=1", "A.test./x=1/", "web=a.test/x=1,port=80"])
def test_a_route_is_removed_by_any_of_its_spellings(written):
    assert stored_routes.key_of(written) == stored_routes.choice_of("web=a.test/x=1").key
