"""The figures of real HAProxy, 2.6 and 3, under traffic that its own counters count twice, early or late."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from argosy_core.rules.figures.requests import RequestMeter
from argosy_core.rules.ingress.haproxy.passes import REFUSED_HEADER
from argosy_core.rules.ingress.outages.gaps import Gaps
from argosy_core.rules.ingress.outages.hangs import HANG_S, Load, loads_of
from argosy_core.rules.ingress.outages.hangs import Site as FollowedSite
from argosy_core.rules.ingress.outages.silent_routes import SILENT_S, SilentRoutes
from argosy_core.rules.ingress.records import RouteRecord
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ...waiting import PATIENCE_S, wait_until
from .clients import get, needs_haproxy
from .driven import Ingress, version_3

pytestmark = needs_haproxy
WEBSOCKET = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n"
CONTINUE = "Expect: 100-continue\r\nContent-Length: 1\r\n"


@pytest.fixture(scope="module", params=["installed", "3"])
def ingress(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Ingress]:
    with ExitStack() as stack:
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, version_3() if request.param == "3" else SEARCH_PATH)


class Site:
    """A route of its own, and the connections of its visitors."""

    def __init__(self, ingress: Ingress, host: str, stack: ExitStack) -> None:
        self.ingress = ingress
        self.host = host
        self._stack = stack
        self.serve()

    def serve(self) -> None:
        self.ingress.route(self.host, self.host)

    def hold(self) -> None:
        self.ingress.held.add(self.host)
        self.ingress.route(self.host)

    def send(self, line: str, headers: str = "") -> socket.socket:
        connection = self._stack.enter_context(socket.create_connection(("127.0.0.1", self.ingress.http), PATIENCE_S))
        connection.sendall(f"{line} HTTP/1.1\r\nHost: {self.host}\r\n{headers}\r\n".encode())
        return connection

    def traffic(self):
        return self.ingress._call(self.ingress.port.traffic, (self.host,))

    def load(self) -> Load:
        return loads_of(self.traffic(), self.ingress.statistics())[self.host]

    def await_open(self, count: int) -> None:
        wait_until(f"{count} open requests", lambda: self.ingress.statistics().open_requests[self.host] == count)

    def await_responses(self, *counts: int) -> None:
        wait_until(f"the counts {counts}", lambda: self.ingress.statistics().routes[self.host].responses == counts)

    def mix(self, is_held: bool) -> list[socket.socket]:
        """Finish two pages and an error. Return a WebSocket, an event stream and a download, which are still open."""
        if is_held:
            self.hold()
        lasting = [self.send("GET /", WEBSOCKET), self.send("GET /news"), self.send("GET /download")]
        upload = self.send("POST /", CONTINUE)
        hinted = self.send("GET /hints")
        failing = self.send("GET /error")
        if is_held:
            self.await_open(6)
            assert self.ingress.statistics().waiting_requests[self.host] == 0
            self.serve()
        assert [status_of(one) for one in (*lasting, upload, hinted, failing)] == [101, 200, 200, 100, 103, 500]
        upload.sendall(b"x")
        assert status_of(upload) == status_of(hinted) == 200
        self.await_open(6 if is_held else 3)
        return lasting


@pytest.fixture
def site(ingress: Ingress) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(ingress, f"site{len(ingress.routes)}.test", stack)


def head_of(connection: socket.socket) -> str:
    head = b""
    while not head.endswith(b"\r\n\r\n") and (byte := connection.recv(1)):
        head += byte
    return head.decode()


def status_of(connection: socket.socket) -> int:
    return int(head_of(connection).split()[1])


def cancel(site: Site, connections: list[socket.socket]) -> None:
    """Leave as a browser does that has unread data: with a reset. HAProxy may notice that only with the next data."""
    for connection in connections:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        connection.close()
    site.ingress.backend(site.host).has_more.set()
    site.await_open(0)
    site.ingress.backend(site.host).has_more.clear()


@pytest.mark.parametrize("is_held", [False, True], ids=["direct", "held"])
def test_each_request_counts_once_and_none_waits_after_its_response_has_begun(site: Site, is_held: bool) -> None:
    lasting = site.mix(is_held)
    site.await_responses(0, 2, 0, 0, 1)
    assert site.load() == Load(requests=6, responses=6, errors=1, waiting=0)
    times = site.ingress.statistics().times[site.host]
    assert (times.counts.total(), times.held.total()) == (4, 4 if is_held else 0)
    cancel(site, lasting)
    site.await_responses(1, 4, 0, 0, 1)
    assert site.load() == Load(requests=6, responses=6, errors=1, waiting=0)


def test_a_request_that_the_waiting_room_refuses_counts_once(site: Site) -> None:
    site.hold()
    refused = site.send("GET /")
    site.await_open(1)
    site.ingress.held.clear()
    site.ingress.apply()
    head = head_of(refused)
    assert " 503 " in head and REFUSED_HEADER not in head
    site.await_responses(0, 0, 0, 0, 1)


@pytest.mark.parametrize("is_held", [False, True], ids=["direct", "held"])
def test_a_hang_is_noticed_whatever_happened_before(site: Site, is_held: bool) -> None:
    for _ in range(3):
        cancel(site, site.mix(is_held))
    site.mix(is_held)
    routes = SilentRoutes()
    followed = FollowedSite(0)

    def verdicts(now: float) -> tuple[bool, bool]:
        routes.note(site.traffic(), site.ingress.statistics(), now)
        followed.note({("m1", site.host): site.load()}, now)
        return followed.visits(now).is_hanging, site.host in routes.silent(now)

    assert verdicts(0) == verdicts(1) == verdicts(1000) == (False, False), "streams and downloads do not wait"
    site.send("GET /stuck")
    site.send("GET /stuck")
    wait_until("two requests", lambda: site.load().waiting == 2)
    assert verdicts(1001) == (False, False)
    assert status_of(site.send("POST /stuck", CONTINUE)) == 100
    assert site.load().waiting == 3
    assert verdicts(1001 + HANG_S) == (True, False), "an interim response is no answer"
    assert verdicts(1001 + SILENT_S)[1]
    assert status_of(site.send("GET /", WEBSOCKET)) == 101
    assert verdicts(1002 + SILENT_S) == (True, False), "three requests still wait, although the route is not silent"


def test_old_errors_count_again_neither_after_a_hold_nor_after_a_reload(site: Site) -> None:
    ingress = site.ingress
    gaps = Gaps({site.host: RouteRecord("web.shop")})
    gaps.observe({site.host: ingress.servers[site.host]}, (), 0.0)
    meter = RequestMeter()

    def new_errors(now: float) -> tuple[int, int]:
        statistics = ingress.statistics()
        gaps.note_responses(statistics.routes, now, statistics.worker)
        meter.observe(statistics, {site.host: "shop"}.get, now)
        noted = sum(one.errors for one in gaps.of_application("shop", now, now, now))
        return noted, round(10 * meter.rates.get("shop", [0, 0])[1])

    def fail(count: int) -> None:
        assert {get(ingress.http, f"{site.host}/error").status for _ in range(count)} == {500}

    new_errors(0)
    cancel(site, site.mix(is_held=False))
    fail(4)
    site.await_responses(1, 4, 0, 0, 5)
    assert new_errors(10) == (5, 5)
    site.hold()
    reconnected = site.send("GET /", WEBSOCKET)
    site.await_open(1)
    site.serve()
    assert status_of(reconnected) == 101
    assert new_errors(20) == (0, 0)
    ingress.reload()
    cancel(site, site.mix(is_held=False))
    fail(4)
    site.await_responses(1, 4, 0, 0, 5)
    assert new_errors(30) == (5, 5), "the new worker has the same counts as the old one"
    assert new_errors(40) == (0, 0)
