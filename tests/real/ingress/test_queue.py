"""Real HAProxy, 2.6 and 3: which requests the waiting room holds, which it drops, and how fast it releases them."""

from __future__ import annotations

import resource
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path

import pytest

from argosy.drivers.ingress.control import SERVERS, Control
from argosy_core.rules.ingress.haproxy import request_log, waiting_room
from argosy_core.rules.ingress.haproxy.config import backend_name
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.ingress.route_options import RouteOptions

from ...waiting import PATIENCE_S, wait_until
from .clients import needs_haproxy
from .driven import Ingress
from .test_handover import await_room, search_path  # noqa: F401 - It is a fixture.

pytestmark = needs_haproxy


@pytest.fixture(scope="module")
def ingress(tmp_path_factory: pytest.TempPathFactory, search_path: str) -> Iterator[Ingress]:  # noqa: F811
    """It is shared, and none of its waits ends by itself."""
    with pytest.MonkeyPatch.context() as patch, ExitStack() as stack:
        for name in ("HOLD_S", "LAPSE_S", "ANSWER_S"):
            patch.setattr(waiting_room, name, 3600)
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, search_path)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


def send(ingress: Ingress, host: str, line: str = "POST /", source: str = "127.0.0.1", flags: int = 0) -> socket.socket:
    client = socket.create_connection(("127.0.0.1", ingress.http), PATIENCE_S, (source, 0))
    client.sendall(f"{line} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n".encode(), flags)
    return client


def status_of(client: socket.socket) -> int:
    with client:
        return int(client.recv(12)[9:])


def hold(ingress: Ingress, host: str, is_paused: bool = True) -> None:
    """Make the requests of a route wait, either beside a healthy instance or for lack of one."""
    (ingress.paused if is_paused else ingress.held).add(host)
    ingress.route(host, *([host] if is_paused else []))


def resume(ingress: Ingress, host: str) -> None:
    ingress.paused.discard(host)
    ingress.route(host, host)


def outwait_patience(ingress: Ingress, host: str, count: int) -> None:
    await_room(ingress, host, count)
    time.sleep(2 * waiting_room.PATIENCE_S)  # This is the client's timeout.


@pytest.mark.parametrize(("method", "is_paused"), [("POST", True), ("POST", False), ("GET", True)])
def test_a_request_is_dropped_if_its_client_gives_up(ingress: Ingress, method: str, is_paused: bool) -> None:
    host = f"{method.lower()}{is_paused:d}.test"
    hold(ingress, host, is_paused)
    patient = send(ingress, host, f"{method} /")
    with send(ingress, host, f"{method} /"):
        outwait_patience(ingress, host, 2)
    await_room(ingress, host, 1)
    resume(ingress, host)
    assert status_of(patient) == 200
    assert len(ingress.backend(host).bodies) == 1
    (dropped,) = ingress.requests(route=host, status=str(request_log.ABANDONED))
    assert "its client had left" in dropped.reason


def test_a_beacon_and_a_client_that_closes_its_side_are_delivered(ingress: Ingress) -> None:
    host = "beacon.test"
    hold(ingress, host)
    send(ingress, host, flags=socket.MSG_MORE).close()  # The kernel sends the request together with its end.
    finished = send(ingress, host, flags=socket.MSG_MORE)
    finished.shutdown(socket.SHUT_WR)
    outwait_patience(ingress, host, 2)
    resume(ingress, host)
    status = status_of(finished)
    if Control(Path(ingress.port.directory)).info()["Version"].startswith("2.6"):
        assert status == 200, "later versions see the disconnect only in the relay, which then gives no answer"
    wait_until("both requests", lambda: len(ingress.backend(host).bodies) == 2)


def test_an_option_delivers_abandoned_requests(ingress: Ingress) -> None:
    host = "webhook.test"
    ingress.options[host] = RouteOptions(delivers_abandoned=True)
    hold(ingress, host)
    with send(ingress, host):
        outwait_patience(ingress, host, 1)
    time.sleep(3 * waiting_room.POLL_MS / 1000)  # The room would drop it now.
    resume(ingress, host)
    wait_until("the request", lambda: ingress.backend(host).bodies)


def test_a_pause_lets_the_awaited_service_pass(ingress: Ingress) -> None:
    host = "issuer.test"
    hold(ingress, host)
    visitor = send(ingress, host)
    early = send(ingress, host, source="127.0.0.9")
    await_room(ingress, host, 2)
    ingress.exempt.add((host, "127.0.0.9"))
    ingress.apply()
    assert status_of(early) == status_of(send(ingress, host, "GET /", "127.0.0.9")) == 200
    forged = send(ingress, f"{host}\r\nX-Real-IP: 127.0.0.9\r\nX-Forwarded-For: 127.0.0.9")
    await_room(ingress, host, 2)
    resume(ingress, host)
    assert status_of(visitor) == status_of(forged) == 200


def next_request(listener: socket.socket) -> tuple[socket.socket, str]:
    """Accept connections until one is no health check, and return it with its path."""
    while True:
        connection = listener.accept()[0]
        with suppress(ConnectionResetError):
            if head := connection.recv(4096):
                return connection, head.split()[1].decode()
        connection.close()


def answer(connection: socket.socket) -> None:
    with connection:
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


def pause_before(ingress: Ingress, host: str, listener: socket.socket) -> None:
    ingress.routes[host] = False
    ingress.servers[host] = frozenset({Server(host, *listener.getsockname())})
    ingress.paused.add(host)
    ingress.apply()


def test_each_answer_releases_the_oldest_request_and_new_ones_pass(ingress: Ingress, stack: ExitStack) -> None:
    host = "order.test"
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    listener.settimeout(PATIENCE_S)
    pause_before(ingress, host, listener)
    for _ in range(waiting_room.WINDOW):
        stack.enter_context(send(ingress, host, "GET /early"))
    await_room(ingress, host, waiting_room.WINDOW)
    for number in range(3):
        time.sleep(waiting_room.POLL_MS / 1000)  # The order is that of the room, which they enter a moment later.
        stack.enter_context(send(ingress, host, f"GET /{number}"))
        await_room(ingress, host, waiting_room.WINDOW + number + 1)
    ingress.paused.clear()
    ingress.apply()
    released = [next_request(listener) for _ in range(waiting_room.WINDOW)]
    assert {path for _, path in released} == {"/early"}
    stack.enter_context(send(ingress, host, "GET /new"))
    released.append(next_request(listener))
    assert released[-1][1] == "/new"
    for number in range(3):
        answer(released.pop(0)[0])
        released.append(next_request(listener))
        assert released[-1][1] == f"/{number}"
    for connection, _ in released:
        answer(connection)


def test_no_request_expires_while_the_queue_moves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stack: ExitStack
) -> None:
    """Both the limit of the room and the timeout of the route pass."""
    for name, value in {"HOLD_S": 4, "ROUTE_WINDOW_MAX": 1, "ANSWER_S": 1}.items():
        monkeypatch.setattr(waiting_room, name, value)
    alone = Ingress(tmp_path, stack)
    alone.options["slow.test"] = RouteOptions(timeout_s=3)
    hold(alone, "slow.test", is_paused=False)
    streams = [send(alone, "slow.test", "GET /silent") for _ in range(7)]
    await_room(alone, "slow.test", len(streams))
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    listener.settimeout(PATIENCE_S)
    alone.servers["slow.test"] = frozenset({Server("slow", *listener.getsockname())})
    alone.apply()
    waiting = next_request(listener)[0]
    for _ in streams[1:]:
        following = next_request(listener)[0]  # It comes when the previous one has left the window unanswered.
        answer(waiting)
        waiting = following
    answer(waiting)
    assert [status_of(stream) for stream in streams] == [200] * len(streams)


def queue_before(folder: Path, stack: ExitStack, count: int) -> tuple[Ingress, socket.socket]:
    """Return an ingress that holds so many requests for ``shop.test``, and the socket of that route's instance."""
    alone = Ingress(folder, stack)
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=2 * count))
    listener.settimeout(PATIENCE_S)
    pause_before(alone, "shop.test", listener)
    for _ in range(count):
        stack.enter_context(send(alone, "shop.test", "GET /"))
    await_room(alone, "shop.test", count)
    return alone, listener


@pytest.mark.thorough("It takes over ten seconds.")
def test_long_polls_do_not_keep_a_visitor_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stack: ExitStack
) -> None:
    """At one a second, they would outlast the visitor's patience."""
    for name, value in {"LAPSE_S": 3600, "HOLD_S": 3600, "WINDOW": 1, "ANSWER_S": 1}.items():
        monkeypatch.setattr(waiting_room, name, value)
    polls = int(PATIENCE_S) + 50
    alone, listener = queue_before(tmp_path, stack, polls)
    visitor = send(alone, "shop.test", "GET /page")
    await_room(alone, "shop.test", polls + 1)

    def serve() -> None:
        while (request := next_request(listener))[1] != "/page":
            stack.enter_context(request[0])
        answer(request[0])

    threading.Thread(target=serve, daemon=True).start()
    alone.paused.clear()
    alone.apply()
    assert status_of(visitor) == 200


@pytest.mark.thorough("It waits for a slow instance.")
def test_an_instance_that_answers_slowly_gets_no_more_than_the_window(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stack: ExitStack
) -> None:
    """It needs longer for a whole window than a long poll may stay in it."""
    for name, value in {"LAPSE_S": 3600, "HOLD_S": 3600, "WINDOW": 8, "ANSWER_S": 3}.items():
        monkeypatch.setattr(waiting_room, name, value)
    alone, listener = queue_before(tmp_path, stack, 3 * waiting_room.WINDOW)
    alone.paused.clear()
    times = [time.monotonic()]
    alone.apply()
    released = [stack.enter_context(next_request(listener)[0]) for _ in range(waiting_room.WINDOW)]
    for connection in released[:5]:
        time.sleep(1)  # The instance works on it.
        answer(connection)
        released.append(stack.enter_context(next_request(listener)[0]))
        times.append(time.monotonic())
    servers = Control(Path(alone.port.directory)).table(SERVERS, ("svname", "scur"), backend_name("shop.test"))
    times.append(time.monotonic())
    (unanswered,) = (int(count) for name, count in servers if name != waiting_room.SERVER)
    has_stalled = any(later - earlier > waiting_room.ANSWER_S - 1 for earlier, later in pairwise(times))
    assert unanswered == waiting_room.WINDOW or has_stalled


@pytest.mark.thorough("It takes over ten seconds.")
def test_a_thousand_held_requests_reach_an_instance_that_serves_a_hundred_a_second(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stack: ExitStack
) -> None:
    monkeypatch.setattr(waiting_room, "LAPSE_S", 3600)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
    alone = Ingress(tmp_path, stack)
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=100))
    stack.callback(listener.shutdown, socket.SHUT_RDWR)

    def serve() -> None:
        with suppress(OSError):
            while True:
                connection, _ = next_request(listener)
                time.sleep(0.01)
                answer(connection)

    threading.Thread(target=serve, daemon=True).start()
    pause_before(alone, "shop.test", listener)
    visitors = [send(alone, "shop.test") for _ in range(1000)]
    await_room(alone, "shop.test", len(visitors))
    alone.paused.clear()
    alone.apply()
    assert Counter(map(status_of, visitors)) == {200: len(visitors)}
