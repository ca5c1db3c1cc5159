"""Traefik's labels become routes on request, and only if all of a service's labels are understood."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import Project
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.traefik import rules
from argosy_core.rules.compose.traefik.labels import Untranslatable
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.unitfile.ingress.routes import parse

from .projects import HOME, IMAGE, MemoryDisk, notes, project, spec

USER = f"ann:$2y$05${'a' * 53}"
ADMIN = "R.b.rule=Host(`a.test`) && PathPrefix(`/admin/`)\nR.b.middlewares=m\n"
USED = "R.a.middlewares=m@docker\n"
ASKS = "M.m.forwardAuth.address=http://web:4180/check?rd=%2F\n"


def labels(text: str) -> dict[str, str]:
    """Those of a router for a.test, and these lines; R, S and M stand for routers, services and middlewares."""
    short = {"R": "http.routers", "S": "http.services", "M": "http.middlewares"}
    pairs = (line.split("=", 1) for line in f"R.a.rule=Host(`a.test`)\n{text}".splitlines())
    return {f"traefik.{short.get(key[0], key[0])}{key[1:]}": value for key, value in pairs}


def adopted(text: str, deployed: Deployed | None = None, **others: Any) -> Project:
    services = {"web": IMAGE | {"labels": labels(text)}, **others}
    config = json.dumps({"name": "shop", "services": services}).replace("$", "$$").encode()
    return translate(Source("compose.yaml", HOME, config, MemoryDisk({}), adopts_routes=True, deployed=deployed))


def traefik(*flags: str, address: str = "") -> dict[str, Any]:
    ports = [{"target": port, "published": str(port), "host_ip": address} for port in (443, 2222)]
    command = ["--entryPoints.public.address=:443", "--entrypoints.ssh.address", ":2222", *flags]
    return {"image": "traefik:v3", "command": command, "ports": ports}


def test_without_the_option_routes_are_only_shown() -> None:
    for keys in ({"labels": labels("")}, {"deploy": {"labels": labels("")}}):
        found = project({"web": keys})
        assert "--adopt-routes publishes the route a.test" in notes(found)
        assert (spec(found).routes, found.offered_routes) == ((), ["a.test"])


def test_a_written_route_may_have_spaces_and_quotes_in_a_header() -> None:
    route = "a.test,header=Content-Security-Policy:default-src 'self' b.test"
    found = project({"web": {"x-argosy": {"route": [route, "c.test d.test"]}}})
    assert spec(found).routes == tuple(map(parse, (route, "c.test", "d.test")))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("enable=True\nS.s.loadBalancer.server.port=8080", "a.test,port=8080"),
        ("enable=false", ""),
        ("R.a.entrypoints=web", "a.test,tls=none"),
        ("R.a.entrypoints=web, websecure", "a.test"),
        ("R.a.rule=(Host(`a.test`,`b.test`) || Host(`c.test`)) && PathPrefix(`/x`)", "a.test/x|b.test/x|c.test/x"),
        (f"{USED}R.a.entrypoints=web\nM.m.redirectscheme.scheme=https\nR.b.rule=Host(`a.test`)", "a.test"),
        (f"{ADMIN}M.m.ipwhitelist.sourcerange=10.0.0.1/8, ::1", "a.test|a.test/admin,allow=10.0.0.0/8,allow=::1"),
        (f"{ADMIN}M.m.stripprefix.prefixes=/admin", "a.test|a.test/admin,strip-prefix"),
        (f"{USED}M.m.basicauth.users={USER}", "a.test,password-secret=traefik.m"),
        (
            f"{USED}{ASKS}M.m.forwardAuth.authResponseHeaders=A, B\nM.m.forwardAuth.trustForwardHeader=true",
            "a.test,auth=http://web.shop.internal:4180/check?rd=%2F,auth-header=A,auth-header=B",
        ),
        (f"{USED}M.m.chain.middlewares=n,o\nM.n.compress=true\nM.o.ratelimit.average=5", "a.test,rate=5/s"),
        (f"{USED}M.m.ratelimit.average=5\nM.m.ratelimit.burst=48", "a.test,rate=50/10s"),
        (f"{USED}M.m.headers.stsSeconds=31536000", "a.test,hsts"),
        (f"{USED}M.m.headers.customResponseHeaders.X=%i 'a',tls=none", "a.test,header=x:%i 'a',,tls=none"),
        ("S.s.loadbalancer.sticky.cookie=true\nS.s.loadbalancer.server.scheme=h2c", "a.test,sticky,protocol=h2c"),
    ],
)
def test_labels_become_routes(text: str, expected: str) -> None:
    found = adopted(text)
    assert spec(found).routes == tuple(map(parse, filter(None, expected.split("|")))), notes(found)
    assert found.secrets.get("traefik.m") == (f"{USER}\n".encode() if USER in text else None)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("R.a.entrypoints=websecure,vpn", "entry point vpn is unknown"),
        ("R.a.tls.options=clients@file", "tls.options"),
        ("R.a.middlewares=sso@file", "sso@file is missing or ambiguous"),
        ("R.a.service=api@internal", "api@internal"),
        ("R.a.rule=Host(`a.test`) && ClientIP(`10.0.0.0/8`)", "has ClientIP"),
        ("R.a.rule=Host(`a.test`) && !PathPrefix(`/admin`)", "has !"),
        ("R.a.rule=Host(`a.test`) || PathPrefix(`/x`)", "any host name"),
        ("R.a.rule=Host(`a.test,tls=none`)", "plain host name"),
        ("R.a.rule=" + "(" * 900, "has ("),
        ("frontend.auth.basic=x", "frontend.auth.basic"),
        ("S.s.loadbalancer.server.scheme=https", "only http and h2c"),
        (f"{ADMIN}M.m.forwardauth.address=http://sso", "not plain HTTP to a service of this project"),
        (f"{USED}M.m.forwardauth.address=https://web", "not plain HTTP"),
        (f"{USED}M.m.forwardauth.trustforwardheader=true", "only with an address"),
        (f"{USED}{ASKS}M.m.forwardauth.authResponseHeadersRegex=^X-", "authresponseheadersregex"),
        (f"R.a.middlewares=n,m\nM.n.stripprefix.prefixes=/x\n{ASKS}", "before any stripprefix"),
        (f"{ADMIN.replace('/admin/', '/admin')}M.m.basicauth.users={USER}", "/admin.php"),
        (f"{USED}M.m.basicauth.users=ann:$apr1$a$b", "htpasswd -nB"),
        (f"{USED}M.m.ipallowlist.sourcerange=", "the middleware m"),
        (f"{USED}M.m.ipallowlist.sourcerange=::1\nM.m.ipallowlist.ipstrategy.depth=2", "ipstrategy"),
        (f"{USED}M.m.chain.middlewares=m", "exceeds the limit"),
        (f"{USED}M.m.stripprefix.prefixes=/x", "only its own path"),
        (f"{USED}M.m.ipallowlist.sourcerange=::1\nR.b.rule=Host(`a.test`)", "two routers"),
        (f"{USED}{ADMIN}R.b.middlewares=\nM.m.ipallowlist.sourcerange=::1\nR.a.priority=99", "has priority"),
    ],
    ids=lambda text: text[-24:],
)
def test_what_is_not_understood_leaves_the_service_without_any_route(text: str, reason: str) -> None:
    found = adopted(text)
    assert not spec(found).routes and reason in notes(found)


def test_the_labels_that_authelia_and_authentik_recommend_are_translated() -> None:
    text = "R.a.entrypoints=public\nR.a.tls.options=default\nport=9000\nM.m.forwardauth.maxResponseBodySize=8192\n"
    text += "M.m.forwardauth.trustForwardHeader=true\nM.m.forwardauth.addAuthCookiesToResponse=session\n"
    text += f"M.m.forwardauth.authResponseHeaders={','.join(f'X-authentik-{number}' for number in range(12))}"
    (route,) = spec(adopted(USED + ASKS + text, proxy=traefik("--entrypoints.public=true"))).routes
    assert len(route.options.auth.headers) == 12


def test_an_existing_application_gets_a_sign_on_only_from_an_administrator() -> None:
    unrouted = {"shop-web.service": "[Container]\nImage=web\n"}
    assert spec(adopted(USED + ASKS, Deployed(unrouted))).routes
    refused = adopted(USED + ASKS, Deployed(unrouted, keeps_rights=True))
    assert not spec(refused).routes and "from an administrator" in notes(refused)
    routed = {"shop-web.service": "[Service]\nExecStart=/bin/web\n[X-Argosy]\nRoute=a.test\n"}
    assert spec(adopted(USED + ASKS, Deployed(routed, keeps_rights=True))).routes[0].options.auth


def test_a_traefik_in_the_project_defines_the_entry_points() -> None:
    text = "R.a.entrypoints=public\ntcp.routers.git.rule=HostSNI(`*`)\ntcp.routers.git.entrypoints=ssh\n"
    text += "tcp.services.git.loadbalancer.server.port=22\nM.m.ipallowlist.sourcerange=::1"
    found = adopted(text, proxy=traefik("--entrypoints.public.http.middlewares=m@docker"))
    assert spec(found).routes == (parse("a.test,allow=::1"), parse("tcp:2222,port=22"))
    for proxy in (
        traefik(address="127.0.0.1"),
        traefik("--providers.docker.exposedByDefault=false"),
        traefik("--entrypoints.public.http.tls.options=clients@file"),
        traefik("--configFile=/static.yaml"),
    ):
        assert not spec(adopted(text, proxy=proxy)).routes


def test_no_middleware_of_an_entry_point_is_overlooked() -> None:
    flags = "--entrypoints.public.http.middlewares=m", "--entrypoints.public.http.middlewares=n"
    text = "R.a.entrypoints=public\nM.m.ipallowlist.sourcerange=::1\nM.n.compress=true"
    for image in ("traefik:v3", "own-proxy"):
        assert spec(adopted(text, proxy=traefik(*flags) | {"image": image})).routes == (parse("a.test,allow=::1"),)


@pytest.mark.parametrize(
    ("router", "is_served"),
    [
        ("rule=Host(`A.test`) && PathPrefix(`/x/admin`)", False),
        ("rule=Host(`a.test`) && Method(`POST`)", False),
        ("rule=Host(`a.test`)\nR.a.priority=99", False),
        ("rule=PathPrefix(`/x/admin`)\nR.a.service=s@docker", False),
        ("rule=Host(`a.test`)", True),
        ("rule=Host(`b.a.test`) && Method(`POST`)", True),
        ("rule=Host(`a.test`) && PathPrefix(`/x/api`)\nR.a.service=api@internal", True),
    ],
)
def test_a_route_takes_no_requests_from_another_services_untranslated_router(router: str, is_served: bool) -> None:
    guard = IMAGE | {"labels": labels(f"R.a.middlewares=sso@file\nR.a.{router}")}
    found = adopted("R.a.rule=Host(`a.test`) && PathPrefix(`/x`)\nS.s.loadbalancer.server.port=80", guard=guard)
    assert (bool(spec(found).routes), "a router of guard" in notes(found)) == (is_served, not is_served)


@given(st.lists(st.sampled_from(["Host(", "PathPrefix(`/a`)", "Host(`a`)", "`a`", "`", "(", ")", ",", "&&", "||"])))
def test_any_rule_is_translated_or_declined(tokens: list[str]) -> None:
    with suppress(Untranslatable):
        assert all(match.host for match in rules.matches("".join(tokens)))
