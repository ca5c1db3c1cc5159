"""The rules for the route of a preview, on HAProxy without a cluster."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import quote, unquote

import pytest

from argosy_core.rules.ingress.proxy import Server

from .clients import Client, get, needs_haproxy
from .driven import Ingress
from .test_route_options import ask, await_held, ingress, login, serve, users

__all__ = ["ingress"]
pytestmark = [needs_haproxy, pytest.mark.slow("It checks against HAProxy itself, and needs no cluster.")]
PROTECTED = "preview,password-secret=reviewers"


class _Redirecting(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(302)
        self.send_header("Location", unquote(self.path[1:]))
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_a_preview_gets_no_password_and_is_not_indexed(ingress: Ingress) -> None:
    ingress.users["reviewers"] = users("one")
    serve(ingress, f"pr-7.test,{PROTECTED}", "a")
    answer = ask(ingress.http, "pr-7.test/", Authorization=login("one"))
    assert "authorization" not in answer.seen["headers"]
    assert answer.headers["x-robots-tag"] == "noindex,nofollow"
    with Client(ingress.http, "pr-7.test") as client:
        assert "authorization" not in client.send("/", b"order", Authorization=login("one")).seen["headers"]
    (mark,) = answer.seen["headers"]["x-forwarded-admitted"]
    refused = ask(ingress.http, "pr-7.test/", X_Forwarded_Admitted=mark)
    assert (refused.status, refused.headers["x-robots-tag"]) == (401, "noindex,nofollow")


def test_a_held_request_needs_its_password_only_once(ingress: Ingress) -> None:
    ingress.users["reviewers"] = users("one")
    ingress.held.add("held.test")
    serve(ingress, f"held.test,{PROTECTED}")
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(ask, ingress.http, "held.test/", Authorization=login("one"))
        await_held(ingress, "held.test")
        ingress.route("held.test", "a")
        assert "authorization" not in answer.result().seen["headers"]


def test_secrets_without_a_common_line_admit_nobody(ingress: Ingress) -> None:
    ingress.users["a+b"] = ()
    serve(ingress, "both.test,preview,password-secret=a+b", "a")
    assert ask(ingress.http, "both.test/", Authorization=login("one")).status == 401


def test_a_redirect_to_another_site_is_shown_instead_of_followed(ingress: Ingress) -> None:
    with HTTPServer(("127.0.0.1", 0), _Redirecting) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        serve(ingress, "pr-8.test,preview,allow=127.0.0.0/8")
        ingress.servers["pr-8.test"] = frozenset({Server("a", "127.0.0.1", server.server_port)})
        ingress.apply()
        own = ["/login?next=https://shop.test", "cart", "https://pr-8.test", "//PR-8.test:8443/a"]
        foreign = ["https://shop.test/a,b", "//shop.test", "https://pr-8.test.shop.test/", r"/\shop.test"]
        replies = {target: get(ingress.http, f"pr-8.test/{quote(target, safe='')}") for target in own + foreign}
        server.shutdown()
    for target in own:
        assert (replies[target].status, replies[target].location) == (302, target)
    for target in foreign:
        assert (replies[target].status, replies[target].location) == (409, "")
        assert f"\n{target}\n" in replies[target].text
