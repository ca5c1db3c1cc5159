"""The console's server in front of a fake host: whom it refuses, and its limits."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection
from urllib.parse import urlsplit

import msgspec
import pytest

from actors.operator.command import Command
from actors.operator.verbs.access import Caller
from argosy.cli.commands.console import fragment_of
from argosy.cli.console import allowed, calls, launch, peers
from argosy.cli.console.calls import Calls
from argosy.cli.console.links import Links
from argosy.cli.console.server import ConsoleServer, Ticket
from argosy.control.call import Right
from argosy.control.table import COMMANDS
from argosy.gateway import public_views
from transport.errors import RemoteError

from ....real.console.running import call, send
from ....waiting import PATIENCE_S, wait_until

thorough = pytest.mark.thorough("It needs lsof or a browser; the other tests check the same guards.")
RESTART = json.dumps({"verb": "unit.restart", "arguments": {"units": ["web"]}}).encode()


class FakeHost:
    """Records the commands that reach it, and does not know ``unit.page``."""

    def __init__(self) -> None:
        self.executed: list[str] = []
        self.may_answer = threading.Event()
        self.may_answer.set()

    def ask(self, message: Command, timeout: float) -> object:
        if message.verb == "access.whoami":
            return msgspec.to_builtins(Caller("", "", [], [], []))
        if message.verb == "unit.page":
            raise RemoteError("bad_request", f"no command is called {message.verb!r}; this host has version 0.11.0")
        if message.verb != "raft.status":
            self.executed.append(message.verb)
            self.may_answer.wait(PATIENCE_S)
        return {"leader": "m1", "name": "test"}

    def close(self) -> None:
        pass


@contextmanager
def serving(host: FakeHost, user: int, ticket: Ticket | None = None) -> Iterator[str]:
    server = ConsoleServer(Calls(Links(["m1"], lambda _: host), "test.toml"), frozenset({user}), ticket)
    listening, stop = launch.listen(0), threading.Event()

    async def serve() -> None:
        await server.serve(listening)
        await asyncio.to_thread(stop.wait)
        server.close()
        await asyncio.sleep(0)

    thread = threading.Thread(target=lambda: asyncio.run(serve()))
    thread.start()
    try:
        yield f"http://127.0.0.1:{listening.getsockname()[1]}"
    finally:
        host.may_answer.set()
        stop.set()
        thread.join()


@pytest.fixture
def host() -> FakeHost:
    return FakeHost()


@pytest.fixture
def url(host: FakeHost) -> Iterator[str]:
    with serving(host, os.geteuid()) as found:
        yield found


def test_only_the_own_page_can_call(url: str, host: FakeHost) -> None:
    own = {"Origin": url, "Content_Type": "application/json"}
    port = urlsplit(url).port
    for headers, status in (
        ({"Origin": "https://other.example"}, 403),
        ({"Origin": "http://127.0.0.1:1"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": ""}, 403),
        ({"Host": f"other.example:{port}", "Origin": f"http://other.example:{port}"}, 403),
        ({"Host": "localhost.other.example", "Origin": "http://localhost.other.example"}, 403),
        ({"Sec_Fetch_Site": "same-site"}, 403),
        ({"X_Forwarded_For": "192.0.2.1"}, 403),
        ({"Content_Type": "text/plain"}, 415),
    ):
        assert send(url, "POST", "/ui/v1/call", RESTART, **own | headers).status == status, headers
    assert send(url, "GET", "/ui/v1/call?verb=unit.restart").status == 405
    preflight = send(url, "OPTIONS", "/ui/v1/call", Origin="https://other.example")
    assert preflight.status == 403 and "access-control-allow-origin" not in preflight.headers
    assert host.executed == []
    tunnel = {"Host": "localhost:9", "Origin": "http://localhost:9"}
    assert send(url, "POST", "/ui/v1/call", RESTART, **own | tunnel).status == 200


def test_another_site_may_only_link_to_the_page(url: str) -> None:
    assert send(url, "GET", "/", Sec_Fetch_Site="cross-site", Sec_Fetch_Dest="document").status == 200
    assert send(url, "GET", "/", Sec_Fetch_Site="cross-site", Sec_Fetch_Dest="iframe").status == 403
    assert send(url, "GET", "/ui/v1/session", Sec_Fetch_Site="cross-site", Sec_Fetch_Dest="document").status == 403
    assert send(url, "GET", "/ui/v1/session", Host="other.example").status == 403


def test_another_user_gets_nothing(host: FakeHost) -> None:
    with serving(host, os.geteuid() + 1) as url:
        answer = wait_until("the refusal", lambda: call(url, "unit.restart", units=["web"]))
    assert answer.status == 403 and "belongs to another user" in answer.text and host.executed == []


@pytest.mark.parametrize("address", ["127.0.0.1", "::ffff:127.0.0.1"])
def test_a_socket_has_an_owner_only_while_it_is_open(address: str) -> None:
    """The kernel lists a closed socket as root's."""
    with launch.listen(0) as listening, socket.create_connection((address, listening.getsockname()[1])) as client:
        accepted, peer = listening.accept()
        with accepted:
            assert peers.owner_of(peer, accepted.getsockname()) == os.geteuid()
            client.close()
            assert peers.owner_of(peer, accepted.getsockname()) is None


def test_sudo_admits_its_caller_only_for_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SUDO_UID", "1000")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert launch.admitted_users() == {0, 1000}
    monkeypatch.setattr(os, "geteuid", lambda: 1001)
    assert launch.admitted_users() == {1001}


def test_bad_requests_get_a_reason(url: str, host: FakeHost) -> None:
    for body in (
        b"",
        b"[]",
        b'{"verb": 1}',
        b'{"verb": "\xff"}',
        b'{"verb":"events","arguments":{"a":' + b"[" * 99_999,
    ):
        answer = send(url, "POST", "/ui/v1/call", body, Origin=url, Content_Type="application/json")
        assert (answer.status, answer.json()["error"]["code"]) == (400, "bad_request"), body[:30]
    assert "call_bytes_max" in call(url, "events", unit="x" * 300_000).text
    assert call(url, "volume.backups", volume="data", repository="/elsewhere").status == 403
    for path in ("/ui/../web.py", "/ui/%2e%2e/page.js", "/ui//etc/x.js", "/ui/vendor/none.js", "/ui/console.html"):
        assert send(url, "GET", path).status == 404
    assert host.executed == []


def test_an_old_host_is_named_as_such(url: str) -> None:
    answer = call(url, "unit.page")
    assert (answer.status, answer.json()["error"]["code"]) == (501, "too_old")


def test_waiting_calls_are_limited(url: str, host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(calls, "CALLS_MAX", 2)
    host.may_answer.clear()
    with ExitStack() as stack:
        waiting = [HTTPConnection(urlsplit(url).netloc, timeout=PATIENCE_S) for _ in range(2)]
        for connection in waiting:
            stack.callback(connection.close)
            connection.request("POST", "/ui/v1/call", RESTART, {"Origin": url, "Content-Type": "application/json"})
        wait_until("both calls", lambda: len(host.executed) == 2)
        assert call(url, "events").status == 429
        host.may_answer.set()
        for connection in waiting:
            with connection.getresponse() as response:
                assert response.status == 200
    assert call(url, "events").status == 200


def test_views_change_nothing_and_actions_are_audited() -> None:
    def is_audited(verb: str) -> bool:
        return COMMANDS[verb].is_logged and COMMANDS[verb].right not in (Right.LOOK, Right.READ)

    assert not any(map(is_audited, allowed.VIEWS)) and all(map(is_audited, allowed.ACTIONS))
    assert {COMMANDS[verb].right for verb in public_views.VERBS} == {Right.LOOK}
    assert public_views.VERBS < allowed.VIEWS


@pytest.mark.parametrize(
    ("link", "fragment"),
    [
        ("", ""),
        ("http://127.0.0.1:9/", ""),
        ("#/units/web@1.service?since=1h&q=%2F", "#/units/web@1.service?since=1h&q=%2F"),
        ("https://other.example/path#/keys/\x1b[2J 'a'", "#/keys/%1B%5B2J%20%27a%27"),
    ],
)
def test_only_the_view_is_taken_from_a_link(link: str, fragment: str) -> None:
    assert fragment_of(link) == fragment


@thorough
@pytest.mark.skipif(not shutil.which("lsof"), reason="apt-get install lsof")
def test_on_macos_lsof_names_the_owner_of_the_clients_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peers, "IS_MACOS", True)
    monkeypatch.setattr(peers, "LSOF", shutil.which("lsof"))
    monkeypatch.setattr(peers, "LSOF_S", None)
    with launch.listen(0) as listening, socket.create_connection(listening.getsockname()) as client:
        accepted, peer = listening.accept()
        with accepted:
            assert peers.owner_of(peer, accepted.getsockname()) == os.geteuid()
            hidden, other = socket.socketpair()
            with hidden, other:  # in flight, it is open and as invisible as another user's
                socket.send_fds(hidden, [b"x"], [client.fileno()])
                client.close()
                assert peers.owner_of(peer, accepted.getsockname()) is None
    monkeypatch.setattr(peers, "LSOF", "/absent/lsof")
    assert (peers.missing(), peers.owner_of(peer, peer)) == ("/absent/lsof", None)


def test_a_token_admits_one_browser_of_another_user(host: FakeHost) -> None:
    ticket = Ticket()
    with serving(host, os.geteuid() + 1, ticket) as url:
        own = {"Origin": url, "Content_Type": "application/json"}
        assert send(url, "GET", "/").status == 200
        for secret in ("", ticket.token):
            assert send(url, "POST", "/ui/v1/call", RESTART, Argosy_Secret=secret, **own).status == 403
        assert send(url, "POST", "/ui/v1/redeem", Argosy_Token="wrong", **own).status == 403
        secret = send(url, "POST", "/ui/v1/redeem", Argosy_Token=ticket.token, **own).json()["secret"]
        assert send(url, "POST", "/ui/v1/redeem", Argosy_Token=ticket.token, **own).status == 403
        assert send(url, "GET", "/ui/v1/session").status == 403 and host.executed == []
        assert send(url, "POST", "/ui/v1/call", RESTART, Argosy_Secret=secret, **own).status == 200
        assert host.executed == ["unit.restart"]


@thorough
def test_the_page_exchanges_the_token_and_survives_a_reload(host: FakeHost) -> None:
    from ....browser import chromium

    with serving(host, os.geteuid() + 1, ticket := Ticket()) as url, chromium() as browser:
        page = browser.new_page()
        for address in (f"{url}/?token={ticket.token}", url):
            with page.expect_response("**/ui/v1/session", timeout=PATIENCE_S * 1000) as answer:
                page.goto(address)
            assert answer.value.status == 200 and "token" not in page.url
