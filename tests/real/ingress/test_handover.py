"""Real HAProxy, 2.6 and 3, while a route's only instance is replaced or its database moves: held requests, and open streams."""

from __future__ import annotations

import select
import shutil
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from argosy.drivers.ingress.control import BACKENDS, SERVERS, Control
from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.haproxy import config, waiting_room
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.ingress.route_options import RouteOptions

from ...waiting import PATIENCE_S, wait_until
from .clients import Client, Reply, event_stream, finish, get, hold, needs_haproxy, websocket
from .driven import Ingress, version_3

pytestmark = needs_haproxy
#: Larger than HAProxy's buffer.
ORDER = b"order" * 200_000


@pytest.fixture(
    scope="module",
    params=[
        "installed",
        pytest.param("3", marks=pytest.mark.thorough("It repeats the test with HAProxy 3, which must be downloaded.")),
    ],
)
def search_path(request: pytest.FixtureRequest) -> str:
    return version_3() if request.param == "3" else SEARCH_PATH


@pytest.fixture(scope="module")
def ingress(tmp_path_factory: pytest.TempPathFactory, search_path: str) -> Iterator[Ingress]:
    """Shared: each test has its own host names and instances."""
    with ExitStack() as stack:
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, search_path)


def post(ingress: Ingress, host: str, body: bytes = b"order", path: str = "/") -> Reply:
    with Client(ingress.http, host) as client:
        return client.send(path, body)


def waiting_post(ingress: Ingress, host: str, body: bytes = b"order") -> Future[Reply]:
    """A request that HAProxy has found no instance for."""
    ingress.held.add(host)
    ingress.route(host)
    threads, control = ThreadPoolExecutor(1), Control(Path(ingress.port.directory))
    reply = threads.submit(post, ingress, host, body)
    threads.shutdown(wait=False)
    backend = config.backend_name(host)
    wait_until("the request", lambda: reply.done() or control.table(BACKENDS, ("scur",), backend) == [["1"]])
    assert not reply.done()
    return reply


def test_a_post_waits_for_the_next_instance_and_arrives_once(ingress: Ingress) -> None:
    ingress.route("wait.test", "previous")
    reply = waiting_post(ingress, "wait.test", ORDER)
    ingress.restart_host()
    assert not ingress.apply().busy
    ingress.route("wait.test", "next")
    assert reply.result(PATIENCE_S).seen["name"] == "next"
    assert (ingress.backend("previous").bodies, ingress.backend("next").bodies) == ([], [ORDER])
    wait_until("the counts", lambda: ingress.statistics().routes["wait.test"] == ((0, 1, 0, 0, 0), 1))
    servers = Control(Path(ingress.port.directory)).table(SERVERS, ("svname",), config.backend_name("wait.test"))
    assert [config.instance_of(name) for (name,) in servers] == [config.HOLD, "next"]


def test_it_also_waits_until_that_instance_listens(ingress: Ingress) -> None:
    reply, port = waiting_post(ingress, "slow.test"), unused_port()
    ingress.servers["slow.test"] = frozenset({Server("slow", "127.0.0.1", port)})
    ingress.apply()
    wait_until("the checks to fail", lambda: ingress.statistics().routes["slow.test"].servers_up == 0)
    ingress.backend("slow", port)
    assert reply.result(PATIENCE_S).seen["name"] == "slow"


def test_a_post_waits_if_the_only_instance_vanishes_before_anybody_has_announced_that(ingress: Ingress) -> None:
    ingress.guarded.add("cut.test")
    ingress.route("cut.test", "cut")
    assert get(ingress.http, "cut.test/").seen["name"] == "cut"
    ingress.backend("cut").shutdown()
    ingress.backend("cut").server_close()
    wait_until("the checks to fail", lambda: ingress.statistics().routes["cut.test"].servers_up == 0)
    with ThreadPoolExecutor(1) as threads:
        reply = threads.submit(post, ingress, "cut.test")
        await_room(ingress, "cut.test", 1)
        ingress.route("cut.test", "successor")
        assert reply.result(PATIENCE_S).seen["name"] == "successor"
    assert ingress.backend("successor").bodies == [b"order"]


def test_a_held_request_outlives_reloads(ingress: Ingress) -> None:
    reply = waiting_post(ingress, "reloaded.test", ORDER)
    for number in range(3):
        ingress.route(f"{number}.reloaded.test")
    ingress.route("reloaded.test", "reloaded")
    assert reply.result(PATIENCE_S).seen["headers"]["x-forwarded-for"] == ["127.0.0.1"]
    assert ingress.backend("reloaded").bodies == [ORDER]


def await_room(ingress: Ingress, host: str, count: int) -> None:
    """Wait until so many requests of a route are in the waiting room."""
    control = Control(Path(ingress.port.directory))
    row = [config.HOLD, str(count)]
    wait_until("held requests", lambda: row in control.table(SERVERS, ("svname", "scur"), config.backend_name(host)))


def test_a_paused_route_finishes_its_requests_and_forwards_each_new_one_once(
    ingress: Ingress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting_room, "LAPSE_S", 3600)
    host = "paused.test"
    ingress.options[host] = RouteOptions(is_sticky=True, timeout_s=600)
    ingress.route(host, "healthy")
    (server,) = ingress.servers[host]
    cookie = f"argosy-{config.backend_name(host)[-16:-8]}={config.server_name(server)}"
    in_flight = hold(ingress.http, host)
    with websocket(ingress.http, host), ThreadPoolExecutor() as threads:
        ingress.paused.add(host)
        assert ingress.apply().busy_routes == {host}
        replies = [threads.submit(post, ingress, host, ORDER), threads.submit(get, ingress.http, host, Cookie=cookie)]
        await_room(ingress, host, 2)
        assert ingress.route("unpaused.test", "unpaused").busy_routes == {host}, "the old worker has the request"
        assert get(ingress.http, "unpaused.test").status == 200
        finish(in_flight)
        wait_until("a quiet route", lambda: not ingress.apply().busy_routes)
        await_room(ingress, host, 2)
        assert ingress.backend("healthy").bodies == [b"x"]
        ingress.restart_host()
        ingress.paused.clear()
        ingress.apply()
        assert [reply.result(PATIENCE_S).status for reply in replies] == [200, 200]
    assert sorted(ingress.backend("healthy").bodies) == [b"", ORDER, b"x"]


@pytest.mark.parametrize(("limit", "value"), [("HOLD_S", 3), ("LAPSE_S", 3), ("HELD_MAX", 0)])
def test_a_paused_request_is_forwarded_at_each_limit_without_the_host(
    tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    for name, setting in {"HOLD_S": 3600, "LAPSE_S": 3600, limit: value}.items():
        monkeypatch.setattr(waiting_room, name, setting)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        alone.paused.add("limit.test")
        alone.route("limit.test", "healthy")
        assert post(alone, "limit.test").status == 200
        assert alone.backend("healthy").bodies == [b"order"]


@pytest.mark.slow("It adds little to the merge check.")
def test_a_post_that_an_instance_has_read_is_not_repeated(ingress: Ingress) -> None:
    ingress.held.add("once.test")
    ingress.route("once.test", "a", "b")
    assert post(ingress, "once.test", path="/drop").status == 502
    assert ingress.backend("a").bodies + ingress.backend("b").bodies == [b"order"]


def test_held_requests_fail_when_no_instance_is_expected_any_more(ingress: Ingress) -> None:
    reply = waiting_post(ingress, "over.test")
    ingress.held.remove("over.test")
    ingress.apply()
    assert reply.result(PATIENCE_S).status == 503


def test_the_wait_is_bounded_without_the_host(
    tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting_room, "HOLD_S", 3)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        alone.held.add("never.test")
        alone.route("never.test")
        begun = time.monotonic()
        assert get(alone.http, "never.test", X_Forwarded_Held_Since="9999999999").status == 503
        assert time.monotonic() - begun > 1


def test_each_route_holds_for_its_own_time(tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_room, "HOLD_S", 3)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        alone.options["patient.test"] = RouteOptions(hold_s=300, timeout_s=1)
        alone.hold_s["patient.test"] = 300
        alone.held.add("usual.test")
        alone.route("usual.test")
        reply = waiting_post(alone, "patient.test")
        alone.restart_host()
        alone.apply()
        assert [post(alone, "usual.test").status for _ in range(2)] == [503, 503]
        assert not reply.done()
        alone.options["patient.test"] = RouteOptions(hold_s=300)
        alone.route("patient.test", "next")
        assert reply.result(PATIENCE_S).seen["name"] == "next"


def test_a_full_waiting_room_refuses_further_requests(
    tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting_room, "HELD_MAX", 0)
    monkeypatch.setattr(waiting_room, "HOLD_S", 3600)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        alone.held.add("full.test")
        alone.route("full.test")
        assert post(alone, "full.test").status == 503


def test_held_requests_leave_connections_for_other_routes(
    tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting_room, "HOLD_S", 3600)
    small, dead = tmp_path / "haproxy", [f"{number}.test" for number in range(4)]
    small.write_text(f'#!/bin/sh\nexec {shutil.which("haproxy", path=search_path)} -n 40 "$@"\n')
    small.chmod(0o755)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, str(tmp_path))
        alone.held.update(dead)
        alone.routes.update(dict.fromkeys(dead, False))
        alone.route("well.test", "well")
        for host in dead * 15:
            client = stack.enter_context(socket.create_connection(("127.0.0.1", alone.http), PATIENCE_S))
            client.sendall(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
            select.select([client], [], [], 0.05)
        assert post(alone, "well.test").status == 200


def test_without_lua_nothing_is_held(tmp_path: Path, search_path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = config.configuration
    monkeypatch.setattr(config, "configuration", lambda *given: whole(*given).replace("feature(LUA)", "0"))
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        alone.held.add("plain.test")
        alone.route("plain.test")
        assert post(alone, "plain.test").status == 503
        alone.route("plain.test", "plain")
        assert post(alone, "plain.test").status == 200


@pytest.mark.parametrize("is_reloaded", [False, True])
@pytest.mark.parametrize("opened", [websocket, event_stream])
def test_streams_are_not_waited_for_and_end_with_the_stop(
    ingress: Ingress, opened: Callable[[int, str], socket.socket], is_reloaded: bool
) -> None:
    name = f"{opened.__name__[0]}{is_reloaded:d}"
    host = f"{name}.test"
    ingress.route(host, name)
    with opened(ingress.http, host) as first, opened(ingress.http, host) as second:
        request = hold(ingress.http, host)
        if is_reloaded:
            ingress.route(f"other.{host}")
        assert ingress.route(host).busy == {name}
        assert finish(request) == name
        wait_until("the confirmation", lambda: not ingress.apply().busy)
        ingress.signaled.add(name)
        ingress.apply()
        if opened is websocket:
            first.sendall(b"ping")
            assert first.recv(4) == b"ping"
        ingress.stopping.add(name)
        ingress.apply()
        for stream in (first, second):
            with suppress(ConnectionResetError):
                assert stream.recv(1) == b""


def test_events_that_answer_a_post_are_waited_for(ingress: Ingress) -> None:
    ingress.route("answer.test", "answering")
    with event_stream(ingress.http, "answer.test", "POST"):
        assert ingress.route("answer.test").busy == {"answering"}
        ingress.route("answer.test", "answering")


def lose(ingress: Ingress, host: str, server: Server, is_removed_first: bool) -> None:
    """The store may answer before or after the proxy has removed the instance."""
    ingress.held.add(host)
    if is_removed_first:
        ingress.route(host)
    ingress.servers[host] = frozenset({server._replace(is_lost=True)})
    ingress.apply()


@pytest.mark.parametrize("is_removed_first", [False, True])
def test_the_instance_of_a_lost_machine_serves_if_it_answers(ingress: Ingress, is_removed_first: bool) -> None:
    host = f"kept{is_removed_first:d}.test"
    reloads = ingress.route(host, "kept").reloads
    lose(ingress, host, *ingress.servers[host], is_removed_first)
    assert post(ingress, host).seen["name"] == "kept"
    assert ingress.apply().reloads == reloads


@pytest.mark.parametrize("is_removed_first", [False, True])
def test_no_request_enters_an_idle_connection_to_a_dead_machine(ingress: Ingress, is_removed_first: bool) -> None:
    """A socket with a full backlog drops new connections without an answer, as a dead machine does."""
    host, control = f"dead{is_removed_first:d}.test", Control(Path(ingress.port.directory))
    with ThreadPoolExecutor(2) as threads, ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        server, client = Server("dead", *listener.getsockname()), stack.enter_context(Client(ingress.http, host))
        ingress.routes[host], ingress.servers[host] = False, frozenset({server})
        ingress.apply()

        def accept() -> socket.socket | None:
            """None for a check."""
            link = stack.enter_context(listener.accept()[0])
            with suppress(ConnectionResetError):
                return link if link.recv(4096) else None
            return None

        unanswered = threads.submit(get, ingress.http, host)
        wait_until("a request that stays open", accept)
        first = threads.submit(client.send, "/")
        wait_until("another", accept).sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        assert first.result(PATIENCE_S).status == 200
        filler = stack.enter_context(socket.socket())
        filler.setblocking(False)
        filler.connect_ex(listener.getsockname())

        lose(ingress, host, server, is_removed_first)
        held = threads.submit(client.send, "/", b"order")
        wait_until("the open request to be ended", lambda: ingress.apply() and unanswered.done())
        assert [config.HOLD, "1"] in control.table(SERVERS, ("svname", "scur"), config.backend_name(host))
        ingress.route(host, "successor")
        assert held.result(PATIENCE_S).seen["name"] == "successor"
