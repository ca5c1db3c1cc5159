"""What clients and balancers meet before any route, and the log of their requests, on HAProxy 2.6 and 3."""

from __future__ import annotations

import json
import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
from h2.connection import H2Connection

from argosy.drivers.ingress.control import Control
from argosy.drivers.steering.alive import is_alive
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy.listeners import READY_PATH
from argosy_core.rules.ingress.haproxy.request_log import RINGS, Request
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ...waiting import PATIENCE_S, wait_until
from .clients import Client, get, needs_haproxy, tls_socket
from .driven import Ingress, version_3
from .test_haproxy import bundle, trust

pytestmark = [needs_haproxy, pytest.mark.slow("It checks against HAProxy itself, and needs no cluster.")]
PROXY, BALANCER, STRANGER = "127.0.0.2", "127.0.0.3", "127.0.0.1"


@pytest.fixture(
    scope="module",
    params=[
        "installed",
        pytest.param("3", marks=pytest.mark.thorough("It repeats the test with HAProxy 3, which must be downloaded.")),
    ],
)
def ingress(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ingress]:
    with ExitStack() as stack:
        made = Ingress(tmp_path_factory.mktemp("haproxy"), stack, version_3() if request.param == "3" else SEARCH_PATH)
        made.front = Front((PROXY, "10.0.0.0/8"), (BALANCER,))
        made.routes |= {"raw.test": False, "empty.test": False}
        made.route("secure.test", "web", tls=True)
        made.route("plain.test", "web")
        yield made


def exchange(port: int, head: str, source: str = STRANGER, first: bytes = b"") -> str:
    with socket.create_connection(("127.0.0.1", port), PATIENCE_S, (source, 0)) as link, link.makefile() as answer:
        link.sendall(first + f"{head}\r\nConnection: close\r\n\r\n".encode())
        with suppress(ConnectionResetError):
            return answer.read()
    return ""


def visitor(response: str) -> list[str]:
    headers = json.loads(response.partition("\n\n")[2])["headers"]
    assert headers["x-real-ip"] == headers["x-forwarded-for"]
    return [*headers["x-forwarded-for"], *headers["x-forwarded-proto"]]


def curl(ingress: Ingress, host: str, *options: str) -> str:
    own = ("-qsik", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{ingress.https}", f"https://{host}/")
    return subprocess.run(
        ["curl", *own, *options], capture_output=True, text=True, timeout=PATIENCE_S, check=False
    ).stdout


@contextmanager
def raw_instance(ingress: Ingress) -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_S)
        ingress.servers["raw.test"] = frozenset({Server("raw", *server.getsockname())})
        ingress.apply()
        yield server


def next_request(server: socket.socket) -> socket.socket:
    """HAProxy's checks send nothing."""
    while True:
        link = server.accept()[0]
        with suppress(ConnectionResetError):
            if link.recv(1 << 16):
                return link
        link.close()


def answered_with(ingress: Ingress, response: str, *options: str) -> str:
    with raw_instance(ingress) as server, ThreadPoolExecutor(1) as thread:
        answer = thread.submit(curl, ingress, "raw.test", *options)
        with next_request(server) as link:
            link.sendall(response.encode())
        return answer.result()


@contextmanager
def logged(ingress: Ingress, reason: str, status: str = "") -> Iterator[None]:
    since = time.time()
    yield
    wait_until(reason, lambda: any(reason in one.reason for one in ingress.requests(since=since, status=status)), 10)


def test_the_health_path_answers_for_any_name_and_fails_while_routes_are_still_served(ingress: Ingress) -> None:
    def statuses() -> set[int]:
        ways = [(host, tls) for host in ("secure.test", "192.0.2.1") for tls in (False, True)]
        return {get(ingress.https if tls else ingress.http, host + READY_PATH, tls).status for host, tls in ways}

    assert statuses() == {200} and ingress.statistics().health_checks == 4
    assert " 200 " in exchange(ingress.http, f"OPTIONS {READY_PATH} HTTP/1.0")
    with Client(ingress.http, "any.test") as lasting:
        lasting.send(READY_PATH)
        ingress.route("first.test")
        assert lasting.send(READY_PATH).status == 200, "a reload is no stop"
    ingress.is_leaving = True
    ingress.apply()
    assert statuses() == {503} and get(ingress.http, "plain.test").status == 200
    ingress.route("second.test")
    assert statuses() == {503}
    ingress.is_leaving = False
    ingress.restart_host()
    ingress.apply()
    assert statuses() == {200}
    assert READY_PATH not in {one.path for one in ingress.requests()}


@pytest.mark.parametrize(
    ("chain", "address"),
    [
        ("192.0.2.7", "192.0.2.7"),
        ("192.0.2.7:4711", "192.0.2.7"),
        ("198.51.100.1, 2001:db8::7", "2001:db8::7"),
        ("10.0.0.9, 192.0.2.7, 10.0.0.1\r\nX-Forwarded-For: 10.0.0.2", "192.0.2.7"),
        ("198.51.100.1, unknown", "0.0.0.0"),
    ],
)
def test_only_a_trusted_proxy_names_the_visitor(ingress: Ingress, chain: str, address: str) -> None:
    head = f"GET / HTTP/1.1\r\nX-Forwarded-For: {chain}\r\nX-Forwarded-Proto: https\r\nHost: "
    assert visitor(exchange(ingress.http, head + "secure.test", PROXY)) == [address, "https"]
    wait_until("the visitor in the log", lambda: [one.client for one in ingress.requests(limit=1)] == [address])
    assert " 308 " in exchange(ingress.http, head + "secure.test")
    assert visitor(exchange(ingress.http, head + "plain.test")) == [STRANGER, "http"]


def test_visitors_who_share_the_connection_of_a_proxy_are_told_apart(ingress: Ingress) -> None:
    heads = [f"GET / HTTP/1.1\r\nHost: plain.test\r\nX-Forwarded-For: 192.0.2.{n}" for n in (1, 2)]
    responses = exchange(ingress.http, "\r\n\r\n".join(heads), PROXY).split("HTTP/1.1 ")[1:]
    assert [visitor(one)[0] for one in responses] == ["192.0.2.1", "192.0.2.2"]


def test_a_visitor_without_tls_is_redirected_to_the_port_of_the_proxy(ingress: Ingress) -> None:
    answer = curl(ingress, "secure.test", "--interface", PROXY, "-H", "X-Forwarded-Proto: http")
    assert "location: https://secure.test/\n" in answer


def test_the_leaders_probe_is_answered_by_haproxy_and_not_by_a_kernel(
    ingress: Ingress, monkeypatch: pytest.MonkeyPatch
) -> None:
    listener = Address("127.0.0.1", ingress.http)
    assert is_alive(listener, [BALANCER], PATIENCE_S)
    with socket.create_server(("127.0.0.1", 0)) as stuck:
        assert not is_alive(Address(*stuck.getsockname()), [], 0.1)
    monkeypatch.setattr(socket, "create_connection", partial(socket.create_connection, source_address=(BALANCER, 0)))
    assert is_alive(listener, [BALANCER], PATIENCE_S)


def test_the_proxy_protocol_is_required_of_its_ranges_and_refused_from_others(ingress: Ingress) -> None:
    head = "GET / HTTP/1.1\r\nHost: plain.test\r\nX-Forwarded-For: 198.51.100.1"
    text = b"PROXY TCP4 192.0.2.7 192.0.2.1 4711 80\r\n"
    binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + struct.pack("!H8B2H", 12, 192, 0, 2, 8, 192, 0, 2, 1, 4711, 443)
    assert visitor(exchange(ingress.http, head, BALANCER, text)) == ["192.0.2.7", "http"]
    assert visitor(exchange(ingress.http, head, BALANCER, binary)) == ["192.0.2.8", "https"]
    assert visitor(curl(ingress, "secure.test", "--interface", BALANCER, "--haproxy-protocol")) == [BALANCER, "https"]
    assert " 400 " in exchange(ingress.http, head, STRANGER, text)
    with logged(ingress, "PROXY protocol"):
        assert not exchange(ingress.http, head, BALANCER)


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_headers_of_32_kib_pass_and_much_larger_ones_are_logged(ingress: Ingress, version: str) -> None:
    cookie, head = "a=" + "b" * 32768, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\nSet-Cookie: "
    assert cookie in curl(ingress, "secure.test", version, "-H", f"Cookie: {cookie}")
    assert cookie in answered_with(ingress, f"{head}{cookie}\r\n\r\n", version)
    with logged(ingress, "headers exceed 32 KiB"):
        curl(ingress, "secure.test", version, "-H", f"Cookie: {cookie}{cookie[:20000]}")
    with logged(ingress, "headers exceed 32 KiB", "502"):
        answered_with(ingress, f"{head}{cookie * 2}\r\n\r\n", version)


def test_a_client_of_http2_may_send_a_megabyte_in_one_round_trip(ingress: Ingress) -> None:
    client = H2Connection()
    client.initiate_connection()
    with tls_socket(ingress.https, "secure.test", protocols=("h2",)) as link:
        link.sendall(client.data_to_send())
        client.receive_data(link.recv(1 << 16))
    assert client.remote_settings.initial_window_size >= 1 << 20


def test_events_are_not_held_back(ingress: Ingress) -> None:
    """The kernel would hold every event for 0.2 s; a busy machine delays only some."""
    delays = []
    with raw_instance(ingress) as server, socket.create_connection(("127.0.0.1", ingress.http), PATIENCE_S) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: raw.test\r\n\r\n")
        with next_request(server) as link:
            link.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
            client.recv(1024)
            for _ in range(10):
                sent = time.monotonic()
                link.sendall(b"9\r\ndata: 1\n\n\r\n")
                assert b"data: 1" in client.recv(1024)
                delays.append(time.monotonic() - sent)
    assert sorted(delays)[2] < 0.15


def test_a_name_with_a_final_dot_gets_its_certificate(ingress: Ingress) -> None:
    for step in (ingress.apply, ingress.apply, lambda: ingress.route("dot.test")):  # added, renewed, reloaded
        pem = ingress.certificates["dot.test"] = bundle("dot.test")
        step()
        with tls_socket(ingress.https, "dot.test.") as link:
            assert link.getpeercert(True) == ssl.PEM_cert_to_DER_cert(trust(pem).strip())


def test_the_log_is_searched_by_route_and_status_and_has_no_credentials(ingress: Ingress) -> None:
    ingress.route("log.test/api", "web")
    target = 'http://user:hidden@log.test/api/"ü;id=hidden?key=hidden'
    exchange(ingress.http, f"PATCH {target} HTTP/1.1\r\nHost: log.test\r\nCookie: hidden\r\nAuthorization: hidden")
    get(ingress.http, 'log.test/api/"a";id=hidden?key=hidden', Referer="hidden")
    exchange(ingress.http, "GET /other HTTP/1.1\r\nHost: log.test")
    exchange(ingress.http, "GET / HTTP/1.1\r\nHost: \x1b[2J ü")
    (found,) = wait_until("the request", lambda: ingress.requests(route="log.test/api", status="2xx"))
    assert (found.method, found.host, found.path, found.reason) == ("GET", "log.test", '/api/"a"', "")
    assert (found.route, found.instance) == ("log.test/api", f"127.0.0.1:{ingress.backend('web').server_port}")
    assert [one.path for one in ingress.requests(route="log.test", status="404")] == ["/other"]
    assert all((one.host + one.path).isprintable() for one in ingress.requests())
    assert "hidden" not in Control(Path(ingress.port.directory)).ask("show events requests")


def test_the_log_has_methods_that_haproxy_does_not_know(ingress: Ingress) -> None:
    ingress.route("dav.test", "web")
    exchange(ingress.http, "PROPFIND / HTTP/1.1\r\nHost: dav.test")
    (found,) = wait_until("the request", lambda: ingress.requests(route="dav.test"))
    assert found.method == "PROPFIND"


def test_each_error_of_the_ingress_has_its_reason(ingress: Ingress) -> None:
    for location, status, reason in (
        ("unknown.test", "404", "no route"),
        ("empty.test", "503", "no healthy instance"),
        ("plain.test/drop", "502", "without a response"),
        ("a.test,b.test", "400", "not valid"),
    ):
        with logged(ingress, reason, status):
            get(ingress.http, location)
    with logged(ingress, "SSL handshake", "0"), suppress(UnicodeError):
        exchange(ingress.https, "GET / HTTP/1.1")
    answered_with(ingress, "HTTP/1.1 500 Own\r\nContent-Length: 0\r\n\r\n")
    assert wait_until("the instance's own error", lambda: ingress.requests(status="500"))[0].reason == ""


def test_the_log_outlasts_reloads_and_the_host_process(ingress: Ingress) -> None:
    def both() -> list[Request]:
        return found if len(found := ingress.requests(route="kept.test")) > 1 else []

    ingress.route("kept.test", "web")
    with Client(ingress.http, "kept.test") as lasting:
        lasting.send("/before")
        ingress.route("third.test")
        lasting.send("/after")
    ingress.restart_host()
    ingress.route("fourth.test")
    assert [(one.path, one.client) for one in wait_until("both", both)] == [("/before", STRANGER), ("/after", STRANGER)]


def test_the_log_is_bounded_and_errors_outlast_other_requests(ingress: Ingress) -> None:
    get(ingress.http, "empty.test/failed")
    get(ingress.http, "forgotten.test")
    for _ in range(160):
        exchange(ingress.http, "\r\n\r\n".join([f"GET /{'p' * 250} HTTP/1.1\r\nHost: {'h' * 250}"] * 50))
    ingress.route("fifth.test")
    assert not ingress.requests(route="forgotten.test")
    assert ingress.requests(route="empty.test")[-1].path == "/failed"
    assert Path(ingress.port.directory, "requests.log").stat().st_size <= RINGS["requests"]
