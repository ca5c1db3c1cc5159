"""``Route=`` in unit files, and where its requests go."""

from __future__ import annotations

import re
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from argosy_core.rules.ingress import claims
from argosy_core.rules.ingress.claims import Claim
from argosy_core.rules.ingress.records import IngressConfig, RouteRecord
from argosy_core.rules.ingress.servers import target
from argosy_core.rules.ingress.settings import check_settings
from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import EndpointRecord, NamedPort, PortMapping
from argosy_core.rules.unitfile import parser, readings
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.ingress.routes import Route, Tls
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.syntax import UnitFileError

HEAD = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\n"


def spec(keys: str) -> UnitSpec:
    return parser.load("shop@eu.service", readings.to_store("shop@eu.service", HEAD + keys))[0]


def test_routes_are_normalized_and_imply_a_port() -> None:
    read = spec("Route=Shop.Test./API/,tls=acme %i.test\nRoute=10.0.0.1,tls=none,port=http\nHealthCheck=tcp://:PORT")
    expected = Route("shop.test", "/API", "", Tls.ACME), Route("eu.test"), Route("10.0.0.1", "", "http", Tls.NONE)
    assert (read.routes, read.ports) == (expected, [("http", 0)])
    assert spec("Route=a.test,port=08080").ports == [("http", 8080)]
    assert spec("Route=a.test\nPort=web").ports == [("web", 0)]
    assert not spec("Route=a.test\nRoute=").routes


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("https://a.test", "is a URL"),
        ("a*.a.test", "wildcards"),
        ("a.test:8080", "',port=' chooses"),
        ("bücher.test", "xn--"),
        ("10.0.0.1", "add ',tls=none'"),
        ("a..test", "not a host name"),
        ("/api", "not a host name"),
        ("a.test/a/../b", "not a path"),
        ("a.test//a", "not a path"),
        ("a.test/*", "not a path"),
        ("a.test/" + "a" * 200, "path_chars_max"),
        ("a.test/.well-known/acme-challenge/x", "reserved"),
        ("a.test,b.test", "one for each host name"),
        ("a.test, tls=none", "without spaces"),
        ("a.test,tls=yes", "acme, internal, none"),
        ("a.test,port=65536", "from 1 to 65535"),
        ("a.test,port=admin", "no such Port=; it has http"),
        ("a.test A.test/", "given twice"),
        ("%H.test", "the same on every machine"),
        (" ".join(f"{number}.test" for number in range(101)), "unit_routes_max"),
    ],
    ids=lambda text: text[:24],
)
def test_a_bad_route_is_refused_with_its_line(value: str, message: str) -> None:
    with pytest.raises(UnitFileError, match=rf":4\b.*Route.*{re.escape(message)}"):
        spec(f"Route={value}")


@given(st.text(" \t\n\0#;\"'\\$%{}[]()<>*!,/.aK\u212a", max_size=3), st.sampled_from(["{}a.test", "a.test/{}"]))
@example("K/", "{}a.test")
def test_an_accepted_route_has_no_character_that_haproxy_interprets(text: str, form: str) -> None:
    try:
        name = routes.parse(form.replace("{}", text)).name
    except ValueError:
        return
    assert re.fullmatch(r"(\*\.)?[a-z.]+(/[a-zK./]*)?", name)


def test_a_cluster_has_a_limited_number_of_routes() -> None:
    held = [Claim(f"{number}.test", "shop", Tls.NONE, "shop.service") for number in range(routes.ROUTES_MAX)]
    assert not claims.conflict(held, held[:1])
    assert "routes_max" in claims.conflict(held, [held[0]._replace(route="more.test")])


@pytest.mark.parametrize(
    "settings",
    [
        {"machine_metadata": ("edge=yes\nExecStart=/bin/sh",)},
        {"machine_metadata": ("edge=%H",)},
        {"acme": "http://acme.test/directory"},
        {"acme": "https://acme.test:x/"},
        {"acme_email": "a@b.test, c@d.test"},
        {"acme_authority": "text"},
    ],
)
def test_bad_settings_are_refused(settings: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=f"--{next(iter(settings)).replace('_', '-')}:"):
        check_settings(IngressConfig(**settings))


def endpoint(unit: str = "shop.service", **fields: Any) -> EndpointRecord:
    return EndpointRecord("shop", unit, "m1", 1, "10.0.0.1", fields.pop("ports", ()), **fields)


NAMED = (NamedPort("web", 3000), NamedPort("admin", 3001))
PUBLISHED = (PortMapping(53, 53, "udp"), PortMapping(8080, 3000, "tcp"), PortMapping(9090, 0, "tcp"))


@pytest.mark.parametrize(
    ("fields", "port", "expected"),
    [
        ({"ports": NAMED}, "", ("10.0.0.1", 3000)),
        ({"ports": NAMED}, "admin", ("10.0.0.1", 3001)),
        ({"ports": NAMED}, "gone", None),
        ({"ports": NAMED}, "9" * 5000, None),
        ({"mappings": PUBLISHED}, "", ("10.0.0.1", 3000)),
        ({"mappings": PUBLISHED}, "9090", None),
        ({}, "", None),
        ({"container_address": "10.128.0.3"}, "", ("10.128.0.3", 80)),
        ({"container_address": "10.128.0.3", "mappings": PUBLISHED}, "9090", ("10.128.0.3", 9090)),
        ({"container_address": "10.128.0.3", "mappings": PUBLISHED, "ports": NAMED}, "web", ("10.128.0.3", 8080)),
    ],
    ids=lambda value: str(value)[:20],
)
def test_the_port_of_an_instance(fields: dict[str, Any], port: str, expected: tuple[str, int] | None) -> None:
    assert target(endpoint(**fields), port) == expected


def test_a_change_of_one_endpoint_leaves_the_other_routes_untouched() -> None:
    table = RouteTable("m1", "192.0.2.1")
    for name in ("a", "b"):
        table.set_route(name, RouteRecord("shop"))
        table.set_endpoint(name.encode(), endpoint(ports=NAMED, routes={name: ""}))
    before = table.servers()
    table.set_endpoint(b"a", endpoint(ports=NAMED, routes={"a": ""}, withdrawal=7))
    after = table.servers()
    assert (len(before["a"]), after["a"], list(table.withdrawn)) == (1, frozenset(), [b"a"])
    assert after["b"] is before["b"]


def test_the_endpoints_of_one_application_follow_their_changes() -> None:
    table = RouteTable("m1", "192.0.2.1")
    for name in ("blog-web", "shop-api", "shop-old", "shop-web", "shop-web", "shop2-web"):
        table.set_endpoint(name.encode(), endpoint(f"{name}.service", ports=NAMED, routes={"a": ""}))
    table.set_endpoint(b"shop-old", None)
    assert list(table.endpoints_of("shop-")) == [b"shop-api", b"shop-web"]
    table.set_endpoint(b"shop-web", endpoint("shop-web.service"))
    assert list(table.endpoints_of("shop-")) == [b"shop-api"]


def test_a_route_that_is_passed_through_owns_its_host_name() -> None:
    assert routes.parse("tls:Shop.Test.") == Route("tls:shop.test", "", "443", Tls.NONE)
    passed = Claim("tls:a.test", "own", Tls.NONE, "own.service")
    terminated = Claim("a.test/api", "api", Tls.DEFAULT, "api.service")
    assert "would get the HTTPS requests" in claims.conflict([passed], [terminated])
    assert "would get the HTTPS requests" in claims.conflict([terminated], [passed])
    assert not claims.conflict([terminated._replace(tls=Tls.NONE)], [passed])
    assert not claims.conflict([terminated], [passed], updated=["api.service"])


@pytest.mark.parametrize("protected", ["tls:a.b.test", "a.b.test"])
def test_removing_a_protected_route_must_not_lead_to_an_open_wildcard_that_is_passed_through(protected: str) -> None:
    removed = Claim(protected, "own", Tls.NONE, "own.service", routes.parse("a.test,allow=10.0.0.0/8").options)
    assert claims.unprotected([removed], [Claim("tls:*.b.test", "any", Tls.NONE, "any.service")]) == removed
