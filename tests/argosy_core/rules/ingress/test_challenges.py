"""Who may have the route for a host name's ACME challenges, and what a plan says about it."""

from __future__ import annotations

import pytest

from argosy_core.rules.ingress import claims
from argosy_core.rules.ingress.records import RouteRecord
from argosy_core.rules.ingress.route_settings import RouteSettings
from argosy_core.rules.unitfile import first_versions
from argosy_core.rules.unitfile.ingress.routes import CHALLENGES, Route, Tls, parse

from ..compose.projects import notes, spec
from ..compose.test_routing import chosen, ports, reach
from ..compose.test_traefik import adopted
from ..test_preview_routes import OFFICE, derived

ROUTE = f"mail.test{CHALLENGES}"


def claim(text: str, service: str) -> claims.Claim:
    route = parse(text)
    return claims.Claim(route.name, service, route.tls, f"{service}.service")


def test_the_route_is_plain_http() -> None:
    assert (
        parse(f"{ROUTE}/,port=80")
        == parse(f"{ROUTE},port=80,tls=none")
        == Route("mail.test", CHALLENGES, "80", Tls.NONE)
    )


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (f"*.{ROUTE}", "many host names"),
        (f"{ROUTE}/token", "reserved"),
        (f"tls:{ROUTE}", "a path cannot apply"),
        *((f"{ROUTE},{option}", "all options but port=") for option in ("tls=acme", "strip-prefix", "redirect=b.test")),
        (f"{ROUTE},preview,{OFFICE}", "all options but port="),
    ],
)
def test_other_forms_are_refused(text: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        parse(text)


def test_the_route_waits_for_the_upgrade_of_all_machines() -> None:
    def versions(route: str) -> list[str]:
        return [version for version, _ in first_versions.needs_of_file("a.service", f"[X-Argosy]\nRoute={route}\n")]

    assert (versions(f"mail.test {ROUTE},port=80"), versions("mail.test/.well-known")) == (["0.12.0"], [])


@pytest.mark.parametrize("other", ["mail.test", "mail.test/api,tls=none", "mail.test,redirect=b.test", "tls:mail.test"])
def test_a_host_name_is_not_shared_whichever_route_comes_first(other: str) -> None:
    own = claim(ROUTE, "acme.mail")
    foreign = claim(other, "web.shop")
    for held, new in (([own], [foreign]), ([foreign], [own]), ([], [own, foreign])):
        assert "the application mail and the application shop cannot share mail.test" in claims.conflict(held, new)
    assert "the service plain" in claims.conflict([own], [claim(other, "plain")])
    assert not claims.conflict([own], [claim(other, "web.mail"), claim("shop.test", "web.shop")])


def test_the_ingress_ignores_the_route_while_its_host_name_is_shared() -> None:
    settings = RouteSettings()
    settings.set_route("mail.test", RouteRecord("web.mail"))
    assert settings.challenged_hosts() == set()
    settings.set_route(ROUTE, RouteRecord("acme.mail", Tls.NONE))
    for route in ("mail.test/api", "tls:mail.test"):
        for record in (RouteRecord("web.shop"), RouteRecord("web.mail", successors=("web.shop",))):
            settings.set_route(route, record)
            assert settings.challenged_hosts() == set()
        settings.set_route(route, None)
        assert settings.challenged_hosts() == {"mail.test"}
    settings.set_route(ROUTE, None)
    assert settings.challenged_hosts() == set()


def test_a_preview_does_not_get_the_route() -> None:
    assert derived(OFFICE, web=f"mail.test,port=81 {ROUTE},port=82") == {"web": [f",port=81,{OFFICE}"]}


def test_a_label_of_traefik_does_not_declare_it() -> None:
    found = adopted(f"R.b.rule=Host(`a.test`) && PathPrefix(`{CHALLENGES}/`)")
    assert not spec(found).routes
    assert "write it as a route instead" in notes(found)


@pytest.mark.parametrize(
    ("published", "routes", "remedy"),
    [
        ("993:993", ["mail.test,port=8080"], f"on port 993, give its ACME client the route {ROUTE},port=N"),
        ("2000:2000", ["mail.test,port=8080", "tcp:8883,port=2000"], "on port 8883"),
        ("993:993", ["*.mail.test,port=8080"], "DNS challenges"),
        ("993:993", ["mail.test,port=8080", f"{ROUTE},port=8080"], ""),
        ("993:993", ["mail.test,port=8080,tls=none"], ""),
        ("2222:22", ["mail.test,port=8080"], ""),
    ],
)
def test_the_plan_names_the_remedy_for_a_server_with_its_own_tls(
    published: str, routes: list[str], remedy: str
) -> None:
    written = chosen({"web": {"ports": ports(published), "x-argosy": {"route": routes}}})
    for found in (written, chosen({"web": {"ports": ports(published)}}, *(f"web={route}" for route in routes))):
        assert ("keeps the certificate" in notes(found)) == bool(remedy)
        assert remedy in notes(found)


def test_the_route_replaces_port_80_even_beside_port_443() -> None:
    found = chosen({"web": {"ports": ports("80:80", "443:443")}}, f"web={ROUTE},port=80")
    assert reach(found) == {f"Route={ROUTE},port=80", "PublishPort=443:443"}
