"""Routes whose TLS is passed through, beside those that the ingress terminates, on HAProxy 2.6 and 3."""

from __future__ import annotations

import json
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy.listeners import READY_PATH
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.ingress import routes

from ...waiting import PATIENCE_S, wait_until
from .backend import Backend
from .clients import Client, Traffic, get, needs_haproxy, tls_socket
from .driven import Ingress, version_3
from .test_haproxy import bundle, trust
from .test_listeners import curl

pytestmark = [needs_haproxy, pytest.mark.slow("It checks against HAProxy itself, and needs no cluster.")]
BALANCER, VISITOR = "127.0.0.3", "127.0.0.9"
OWN, TERMINATED = bundle("own.test"), bundle("secure.test")


class OwnProxy(Backend):
    """An instance that has its own certificate."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def finish_request(self, request, address) -> None:
        with self.context.wrap_socket(request, server_side=True) as encrypted:
            super().finish_request(encrypted, address)


@pytest.fixture(
    scope="module",
    params=[
        "installed",
        pytest.param("3", marks=pytest.mark.thorough("It repeats the test with HAProxy 3, which must be downloaded.")),
    ],
)
def ingress(request, tmp_path_factory) -> Iterator[Ingress]:
    folder = tmp_path_factory.mktemp("haproxy")
    (folder / "own.pem").write_bytes(OWN)
    OwnProxy.context.load_cert_chain(folder / "own.pem")
    with ExitStack() as stack:
        proxy = stack.enter_context(OwnProxy("own proxy"))
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        stack.callback(proxy.shutdown)
        made = Ingress(folder, stack, version_3() if request.param == "3" else SEARCH_PATH)
        made.front, made.thumbprint = Front(proxy_protocol=(BALANCER,)), "of-the-ingress"
        made.certificates["secure.test"] = TERMINATED
        for route in ("tls:own.test", "tls:*.wild.test"):
            pass_through(made, route, proxy.server_port)
        made.route("own.test", "own-http")
        made.route("named.wild.test", "web", tls=True)
        made.route("secure.test", "web", tls=True)
        yield made


def pass_through(ingress: Ingress, text: str, port: int) -> None:
    route = routes.parse(text)
    ingress.routes[route.name], ingress.options[route.name] = False, route.options
    ingress.servers[route.name] = frozenset({Server("own", "127.0.0.1", port, protocol=route.options.protocol)})


def client_hello(host: str) -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=host).do_handshake()
    return outgoing.read()


def connect(ingress: Ingress, source: str = VISITOR) -> socket.socket:
    link = socket.create_connection(("127.0.0.1", ingress.https), PATIENCE_S, (source, 0))
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return link


def received(server: socket.socket, ending: bytes) -> bytes:
    """What arrives on the first connection that is not a health check."""
    while True:
        data = b""
        with server.accept()[0] as link, suppress(ConnectionResetError):
            while not data.endswith(ending) and (more := link.recv(4096)):
                data += more
        if data.endswith(ending):
            return data


def test_each_host_name_reaches_its_own_server_with_its_own_certificate(ingress):
    own = get(ingress.https, "own.test", True, trust(OWN)).seen
    assert own["name"] == "own proxy" and "x-forwarded-for" not in own["headers"]
    assert get(ingress.https, "secure.test", True, trust(TERMINATED)).seen["name"] == "web"
    for host, name in (("OWN.test.", "own proxy"), ("any.wild.test", "own proxy"), ("named.wild.test", "web")):
        assert get(ingress.https, host, True).seen["name"] == name
    assert get(ingress.https, "two.labels.wild.test", True).status == 404
    assert get(ingress.https, f"127.0.0.1{READY_PATH}", True).status == 200, "a client that names no server"


def test_port_80_and_its_acme_challenges_go_to_the_unit(ingress):
    assert get(ingress.http, f"own.test{routes.CHALLENGES}/token").seen["name"] == "own-http"
    assert get(ingress.http, f"secure.test{routes.CHALLENGES}/token").text == "token.of-the-ingress"


def test_other_routes_keep_the_visitors_address_and_http2(ingress):
    head, _, body = curl(ingress, "secure.test", "--interface", VISITOR).partition("\n\n")
    headers = json.loads(body)["headers"]
    assert head.startswith("HTTP/2 200")
    assert (headers["x-forwarded-for"], headers["x-forwarded-proto"]) == ([VISITOR], ["https"])
    wait_until("the request in the log", lambda: VISITOR in {request.client for request in ingress.requests()})


def test_the_address_from_a_balancer_reaches_both_kinds_of_route(ingress):
    header = b"PROXY TCP4 192.0.2.7 192.0.2.1 5000 443\r\n"
    link = connect(ingress, BALANCER)
    link.sendall(header)
    context = ssl.create_default_context(cadata=trust(TERMINATED))
    with context.wrap_socket(link, server_hostname="secure.test") as encrypted, encrypted.makefile() as answer:
        encrypted.sendall(b"GET / HTTP/1.0\r\nHost: secure.test\r\n\r\n")
        assert '"x-forwarded-for": ["192.0.2.7"]' in answer.read()
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_S)
        pass_through(ingress, "tls:proxied.test,protocol=proxy,allow=192.0.2.0/24", server.getsockname()[1])
        ingress.apply()
        hello = client_hello("proxied.test")
        with connect(ingress) as stranger, suppress(ConnectionResetError):
            stranger.sendall(hello)
            assert stranger.recv(1) == b""
        with connect(ingress, BALANCER) as link:
            link.sendall(header + hello)
            assert received(server, hello)[16:20] == socket.inet_aton("192.0.2.7")


@pytest.mark.parametrize("first", [1, 9, 100, -5, -1])
def test_a_handshake_that_arrives_in_two_packets_is_passed_through(ingress, first):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_S)
        pass_through(ingress, "tls:split.test", server.getsockname()[1])
        ingress.apply()
        hello = client_hello("split.test")
        with connect(ingress) as link:
            link.sendall(hello[:first])
            assert get(ingress.https, "secure.test", True).status == 200  # meanwhile, HAProxy reads the first part
            link.sendall(hello[first:])
            assert received(server, hello) == hello


def test_a_request_on_the_connection_of_another_name_is_sent_back(ingress):
    with Client(ingress.https, "secure.test", tls=True) as client:
        assert client.send(Host="own.test").status == 421
        assert client.send(Host="any.wild.test:443").status == 421
        assert client.send(Host="named.wild.test").status == 200


def test_open_connections_do_not_delay_the_stop_of_an_instance(ingress):
    servers = ingress.servers["tls:own.test"]
    with tls_socket(ingress.https, "own.test") as link:
        ingress.servers["tls:own.test"] = frozenset()
        assert not ingress.apply().busy
        ingress.stopping.add("own")
        ingress.apply()
        with suppress(OSError):
            assert link.recv(1) == b""
    ingress.servers["tls:own.test"], ingress.stopping = servers, set()
    ingress.apply()


def test_no_request_is_lost_when_the_first_such_route_comes_and_the_last_one_goes(ingress):
    passed = {route: False for route in ingress.routes if route.startswith(routes.TLS)}
    with Traffic("secure.test", ingress.https, tls=True) as traffic:
        ingress.routes = {route: has_tls for route, has_tls in ingress.routes.items() if route not in passed}
        assert not ingress.apply().problem
        traffic.await_more()
        assert get(ingress.https, "any.wild.test", True).status == 404
        ingress.routes |= passed
        assert not ingress.apply().problem
        traffic.await_more()
        assert get(ingress.https, "any.wild.test", True).seen["name"] == "own proxy"
    assert not traffic.failures
