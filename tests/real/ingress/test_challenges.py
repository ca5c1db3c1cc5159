"""Which ACME challenges reach a service, on HAProxy 2.6 and 3 without a cluster."""

from __future__ import annotations

import socket

import pytest

from argosy_core.rules.ingress.challenges import PROBE_PREFIX
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.maintenance_page import MaintenancePage
from argosy_core.rules.unitfile.ingress.routes import CHALLENGES

from ...waiting import PATIENCE_S
from .clients import get, needs_haproxy
from .driven import Ingress
from .test_route_options import ingress, serve

__all__ = ["ingress"]
pytestmark = [needs_haproxy]
ROUTE = f"mail.test{CHALLENGES}"


@pytest.fixture(autouse=True)
def _mail_server(ingress: Ingress) -> None:
    ingress.thumbprint = "cluster"
    ingress.front = Front()
    ingress.tokens = {"mail.test": "ordered"}
    serve(ingress, "mail.test,tls=internal,allow=192.0.2.0/24", "webmail")
    serve(ingress, "other.test,tls=internal", "webmail")
    assert not serve(ingress, ROUTE, "client").problem


def test_the_service_gets_the_tokens_that_are_not_the_clusters(ingress: Ingress) -> None:
    for token in ("tok123", "ordered2", "order"):
        seen = get(ingress.http, f"{ROUTE}/{token}").seen
        assert (seen["name"], seen["path"]) == ("client", f"{CHALLENGES}/{token}")
    for token in ("ordered", f"{PROBE_PREFIX}any"):
        assert get(ingress.http, f"{ROUTE}/{token}").text == f"{token}.cluster"
    assert get(ingress.http, f"other.test{CHALLENGES}/tok123").text == "tok123.cluster"


def test_the_clusters_next_token_is_answered_without_an_instance(ingress: Ingress) -> None:
    serve(ingress, ROUTE)
    ingress.tokens = {"mail.test": "next"}
    ingress.apply()
    assert get(ingress.http, f"{ROUTE}/next").text == "next.cluster"


def test_maintenance_does_not_hold_up_the_services_orders(ingress: Ingress) -> None:
    ingress.maintenance = {ROUTE: MaintenancePage()}
    ingress.apply()
    assert get(ingress.http, f"{ROUTE}/tok123").status == 200


def test_a_proxy_may_redirect_the_acme_server_to_https(ingress: Ingress) -> None:
    ingress.front = Front(trusted_proxies=("127.0.0.10/32",))
    ingress.apply()
    assert get(ingress.https, f"{ROUTE}/ordered", tls=True).text == "ordered.cluster"
    assert get(ingress.https, f"{ROUTE}/tok123", tls=True).seen["name"] == "client"


def test_only_a_get_for_a_token_is_forwarded(ingress: Ingress) -> None:
    def status(request: str, rest: str = "\r\n") -> int:
        with socket.create_connection(("127.0.0.1", ingress.http), PATIENCE_S) as link, link.makefile("rb") as answer:
            link.sendall(f"{request} HTTP/1.1\r\nHost: mail.test\r\n{rest}".encode())
            return int(answer.readline().split()[1])

    path = f"{CHALLENGES}/token"
    assert status(f"GET {path}") == 200
    endings = ("", "/", "/a/b", "/a.php", "/a?b=c", "/a?", "/a;b", "/" + "a" * 257)
    assert {ending: status(f"GET {CHALLENGES}{ending}") for ending in endings} == dict.fromkeys(endings, 404)
    assert {status(f"GET {CHALLENGES}/{ending}") for ending in ("../../admin", "%2e%2e")} == {400}
    assert {status(f"{method} {path}") for method in ("HEAD", "POST", "PUT", "DELETE", "OPTIONS")} == {404}
    assert status(f"GET {path}", "Content-Length: 1\r\n\r\nx") == 404
    assert status(f"GET {path}", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n") == 404


def test_a_visitors_headers_are_not_forwarded(ingress: Ingress) -> None:
    sent = {"Cookie": "a=b", "X_Original_URL": "/admin", "Connection": "upgrade", "Upgrade": "other"}
    headers = get(ingress.http, f"{ROUTE}/token", X_Forwarded_User="ann", **sent).seen["headers"]
    assert set(headers) == {"host", "x-real-ip", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto"}


def test_the_route_of_a_shared_host_name_is_ignored(ingress: Ingress) -> None:
    ingress.tokens = {}
    ingress.apply()
    assert get(ingress.http, f"{ROUTE}/tok123").text == "tok123.cluster"
    assert get(ingress.https, f"{ROUTE}/tok123", tls=True).status in (400, 403)
    ingress.thumbprint = ""
    ingress.apply()
    assert get(ingress.http, f"{ROUTE}/tok123").status == 308
