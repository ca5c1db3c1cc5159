"""The generated configuration and the runtime commands, on real HAProxy without a cluster."""

from __future__ import annotations

import datetime
import json
import os
import select
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded

from argosy.drivers.ingress import driver, requirements
from argosy.drivers.ingress.control import Control
from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy.config import DEFAULT_CERTIFICATE, Machine
from argosy_core.rules.ingress.proxy import Applied, ProxyError, Server

from ...waiting import PATIENCE_S, wait_until
from .clients import Client, Traffic, finish, get, hold, needs_haproxy, tls_socket, websocket
from .driven import Ingress

pytestmark = [needs_haproxy, pytest.mark.slow("It checks against HAProxy itself, and needs no cluster.")]


@pytest.fixture(scope="module")
def ingress(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ingress]:
    """Shared: each test has its own host names and instances."""
    with ExitStack() as stack:
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack)


def bundle(host: str, more_names: int = 0, is_weak: bool = False) -> bytes:
    """A self-signed certificate and its key. It outlasts a long run, because some are made when tests are collected."""
    key = rsa.generate_private_key(65537, 1024) if is_weak else ec.generate_private_key(ec.SECP256R1())
    name, now = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, host)]), datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    pem = serialization.Encoding.PEM
    names = [x509.DNSName(one) for one in (host, *(f"{number}.{host}" for number in range(more_names)))]
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now - day, now + day)
    certificate = builder.add_extension(x509.SubjectAlternativeName(names), False).sign(key, hashes.SHA256())
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return certificate.public_bytes(pem) + b"\n" + private


def trust(pem: bytes) -> str:
    return pem.decode().partition("-----BEGIN PRIVATE")[0]


def test_connections_are_reused_to_an_instance_that_was_added_at_runtime(ingress: Ingress) -> None:
    ingress.route("reuse.test")
    ingress.route("reuse.test", "reused")
    ports = set()
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        for _ in range(20):
            connection.request("GET", "/", headers={"Host": "reuse.test"})
            ports.add(json.load(connection.getresponse())["port"])
    assert len(ports) < 10


def test_the_longest_route_wins_by_whole_segments(ingress: Ingress) -> None:
    ingress.route("shop.test", "front")
    ingress.route("shop.test/api/v2", "new")
    ingress.route("shop.test/api", "api")
    expected = {
        "shop.test": "front",
        "SHOP.test.:8080/apiary": "front",
        "shop.test/API": "front",
        "shop.test/api": "api",
        "shop.test/api?x=/v2": "api",
        "shop.test/api/v22": "api",
        "shop.test/api/v2/": "new",
    }
    assert {location: get(ingress.http, location).seen["name"] for location in expected} == expected
    assert get(ingress.http, "shop.test/api/v2/a?b=c").seen["path"] == "/api/v2/a?b=c"
    assert get(ingress.http, "shop.test", Host="shop.test/api").seen["name"] == "front"
    assert [get(ingress.http, host).status for host in ("shop.test.evil.test", "shop.tes", "a.shop.test")] == [404] * 3


def test_errors_say_what_is_missing_and_are_counted(ingress: Ingress) -> None:
    ingress.route("empty.test")
    before = ingress.statistics().unrouted
    assert get(ingress.http, "empty.test")[:2] == (503, "503 Service Unavailable: this route has no healthy instance\n")
    for port, tls in ((ingress.http, False), (ingress.https, True)):
        assert get(port, "none.test", tls)[:2] == (404, "404 Not Found: no route for this host name and path\n")
    ingress.route("empty.test", "late")
    assert get(ingress.http, "empty.test").status == 200
    wait_until("the counts", lambda: ingress.statistics().routes["empty.test"] == ((0, 1, 0, 0, 1), 1))
    assert ingress.statistics().unrouted == before + 2


def test_a_client_cannot_forge_its_address(ingress: Ingress) -> None:
    ingress.route("headers.test", "headers")
    names = "X_Forwarded_For X_Forwarded_Proto X_Forwarded_Host X_Forwarded_Prefix X_Real_IP Forwarded".split()
    for port, scheme in ((ingress.http, "http"), (ingress.https, "https")):
        seen = get(port, "headers.test", scheme == "https", **dict.fromkeys(names, "forged")).seen["headers"]
        assert {name: values for name, values in seen.items() if "forwarded" in name or "real" in name} == {
            "x-forwarded-for": ["127.0.0.1"],
            "x-forwarded-proto": [scheme],
            "x-forwarded-host": ["headers.test"],
            "x-real-ip": ["127.0.0.1"],
        }


def test_nor_with_underscores_which_cgi_and_wsgi_read_as_hyphens(ingress: Ingress) -> None:
    ingress.route("underscores.test", "underscores")
    forged = dict.fromkeys(("X_Forwarded_For", "X-Forwarded_Proto", "X_Forwarded-Host", "X-Real_IP"), "forged")
    forged |= dict.fromkeys(("X.Forwarded.For", "X-Forwarded.Proto", "X.Real.IP", "X~Forwarded+Host"), "forged")
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/", headers={"Host": "underscores.test", "X_Other": "kept", **forged})
        seen = json.load(connection.getresponse())["headers"]
    assert seen["x_other"] == ["kept"] and ["forged"] not in seen.values()


@pytest.mark.parametrize("host", ["other,list.test", "list.test, other", "list.test:80,list.test", ",list.test"])
def test_a_list_of_host_names_is_refused(ingress: Ingress, host: str) -> None:
    ingress.route("list.test", "list")
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/", headers={"Host": host})
        assert connection.getresponse().status == 400


def test_http2_is_routed_by_its_authority(ingress: Ingress) -> None:
    ingress.route("two.test/api", "http2", tls=True)
    client, body, is_over = H2Connection(), b"", False
    client.initiate_connection()
    head = [(":method", "GET"), (":scheme", "https"), (":authority", "Two.test:443"), (":path", "/api/a?b")]
    client.send_headers(1, head, end_stream=True)
    with tls_socket(ingress.https, "two.test", protocols=("h2",)) as connection:
        while not is_over:
            connection.sendall(client.data_to_send())
            data = connection.recv(65536)
            assert data
            events = client.receive_data(data)
            body += b"".join(event.data for event in events if isinstance(event, DataReceived))
            is_over = any(isinstance(event, StreamEnded) for event in events)
    seen = json.loads(body)
    assert (seen["name"], seen["path"]) == ("http2", "/api/a?b")


def test_http_redirects_to_https_but_answers_challenges(ingress: Ingress) -> None:
    ingress.thumbprint = "thumb-print_0"
    ingress.route("plain.test", "plain")
    ingress.route("secure.test/app", tls=True)
    reply = get(ingress.http, "secure.test:80/app/a?b=c")
    assert (reply.status, reply.location) == (308, f"https://secure.test:{ingress.https}/app/a?b=c")
    challenges = ".well-known/acme-challenge"
    assert get(ingress.http, f"secure.test/{challenges}/To-ken_1")[:2] == (200, "To-ken_1.thumb-print_0")
    assert {get(ingress.http, f"secure.test/{challenges}/{bad}").status for bad in ("", "<b>", "a/b", "a.b")} == {404}
    assert get(ingress.http, f"plain.test/{challenges}/token").seen["name"] == "plain"


def test_certificates_change_without_a_reload(ingress: Ingress) -> None:
    reloads = ingress.route("tls.test", "tls", tls=True).reloads
    with Traffic("tls.test", ingress.https, tls=True) as traffic:
        for _ in range(3):
            ingress.certificates["tls.test"] = pem = bundle("tls.test")
            assert ingress.apply().reloads == reloads
            with tls_socket(ingress.https, "tls.test", trust(pem), ("h2", "http/1.1")) as connection:
                assert connection.selected_alpn_protocol() == "h2"
    assert not traffic.failures
    ingress.restart_host()
    assert ingress.apply().reloads == reloads
    assert get(ingress.https, "tls.test", True, trust(pem)).status == 200
    del ingress.certificates["tls.test"]
    assert ingress.apply().reloads == reloads
    with pytest.raises(ssl.SSLCertVerificationError):
        tls_socket(ingress.https, "tls.test", trust(pem))
    assert not list(Path(ingress.port.directory).glob("certificate-*"))


def test_a_certificate_that_the_runtime_api_cannot_take_comes_by_a_reload(ingress: Ingress) -> None:
    ingress.route("large.test", "large", tls=True)
    ingress.certificates["large.test"] = pem = bundle("large.test", more_names=1000)
    ingress.apply()
    assert get(ingress.https, "large.test", True, trust(pem)).status == 200
    del ingress.certificates["large.test"]


def test_a_certificate_that_openssl_refuses_is_named_and_harms_no_other_route(ingress: Ingress) -> None:
    ingress.certificates["weak.test"] = bundle("weak.test", is_weak=True)
    assert "the certificate of weak.test" in ingress.route("beside.test", "beside").problem
    assert get(ingress.http, "beside.test").status == 200
    del ingress.certificates["weak.test"]
    assert not ingress.apply().problem


def test_a_reload_after_an_update_fails_no_open_request(ingress: Ingress) -> None:
    reloads = ingress.route("patched.test", "patched").reloads
    held = hold(ingress.http, "patched.test")
    applied = ingress.reload()
    assert applied.reloads == reloads + 1 and not applied.awaits_reload
    assert finish(held) == "patched"


def test_an_instance_is_busy_until_its_last_request_has_ended(ingress: Ingress) -> None:
    reloads = ingress.route("drain.test", "old").reloads
    held = hold(ingress.http, "drain.test")
    assert ingress.route("drain.test", "next").busy == {"old"}
    assert {get(ingress.http, "drain.test").seen["name"] for _ in range(4)} == {"next"}
    ingress.restart_host()
    assert ingress.apply() == Applied(True, frozenset({"old"}), reloads=reloads)
    assert finish(held) == "old"
    wait_until("the instance to be idle", lambda: not ingress.apply().busy)
    assert ingress.route("drain.test", "old").reloads == reloads
    assert get(ingress.http, "drain.test").seen["name"] == "old"


def test_a_replaced_worker_finishes_its_requests_and_sends_no_new_ones_to_a_withdrawn_instance(
    ingress: Ingress,
) -> None:
    ingress.route("handover.test", "before")
    held = hold(ingress.http, "handover.test")
    with Client(ingress.http, "handover.test") as idle:
        assert idle.send().seen["name"] == "before"
        ingress.route("reload.handover.test")
        assert ingress.route("handover.test", "after").busy == {"before"}
        seen = idle.send("/", b"order").seen
    assert (seen["name"], seen["headers"]["x-forwarded-for"]) == ("after", ["127.0.0.1"])
    assert finish(held) == "before"
    wait_until("the instance to be idle", lambda: not ingress.apply().busy)


def test_reloads_lose_no_request_and_no_websocket(ingress: Ingress) -> None:
    ingress.route("steady.test", "one", "two")
    with websocket(ingress.http, "steady.test") as tunnel, Traffic("steady.test", ingress.http) as traffic:
        for number in range(3):
            ingress.route(f"{number}.steady.test")
            traffic.await_more()
        tunnel.sendall(b"ping")
        assert tunnel.recv(4) == b"ping"
    assert not traffic.failures
    assert set(traffic.answers) == {"one", "two"}


def test_after_a_failed_reload_servers_still_change_and_the_reload_is_repeated(
    ingress: Ingress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(driver, "FAILED_RELOAD_GAP_S", driver.RELOAD_GAP_S)
    ingress.route("kept.test", "first")
    default = Path(ingress.port.directory, DEFAULT_CERTIFICATE)
    default.rename(aside := default.with_suffix(".aside"))
    try:
        assert "keeps the old routes" in ingress.route("added.test", "added").problem
        ingress.route("kept.test", "second")
        assert get(ingress.http, "kept.test").seen["name"] == "second"
    finally:
        aside.rename(default)
    wait_until("the next reload", lambda: not ingress.apply().problem)
    assert get(ingress.http, "added.test").status == 200


def test_a_dead_instance_is_avoided_without_any_help(ingress: Ingress) -> None:
    ingress.route("failover.test", "dead", "alive")
    ingress.backend("dead").shutdown()
    ingress.backend("dead").server_close()
    assert {get(ingress.http, "failover.test").seen["name"] for _ in range(6)} == {"alive"}
    wait_until("the checks to fail", lambda: ingress.statistics().routes["failover.test"].servers_up == 1)


@pytest.mark.thorough("It waits for a real time limit.")
def test_requests_that_wait_for_a_lost_instance_are_ended(ingress: Ingress) -> None:
    """A socket with a full backlog drops new connections without an answer, as a lost machine does."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as silent:
        ingress.routes["lost.test"] = False
        ingress.servers["lost.test"] = frozenset({Server("lost", *silent.getsockname())})
        ingress.apply()
        with socket.create_connection(("127.0.0.1", ingress.http), PATIENCE_S) as client:
            client.sendall(b"GET / HTTP/1.1\r\nHost: lost.test\r\n\r\n")
            assert select.select([silent], [], [], PATIENCE_S)[0]
            assert ingress.route("lost.test").busy == {"lost"}
            wait_until("the request to be ended", lambda: not ingress.apply().busy)
            assert client.recv(12) in (b"HTTP/1.1 502", b"HTTP/1.1 503")


def test_an_instance_may_have_an_ipv6_address(ingress: Ingress) -> None:
    ingress.routes["six.test"] = False
    mapped = Server("six", "::ffff:127.0.0.1", ingress.backend("six").server_port)
    for servers in ({mapped}, set(), {mapped}):  # by a reload, then through the runtime API
        ingress.servers["six.test"] = frozenset(servers)
        assert not ingress.apply().problem
        assert get(ingress.http, "six.test").status == (200 if servers else 503)


def test_names_of_machines_are_resolved_but_no_other_machine_is_on_loopback(ingress: Ingress) -> None:
    port = ingress.backend("named").server_port
    ingress.routes["named.test"] = False
    ingress.servers["named.test"] = frozenset({Server("named", "localhost", port)})
    wait_until("the lookup", lambda: ingress.apply() and get(ingress.http, "named.test").status == 200)
    ingress.servers["named.test"] = frozenset(Server("named", host, port, True) for host in ("localhost", "127.0.0.1"))
    ingress.apply()
    assert get(ingress.http, "named.test").status == 503


def test_workers_have_no_rights_and_keys_are_private(ingress: Ingress) -> None:
    directory = Path(ingress.port.directory)
    assert directory.stat().st_mode & 0o777 == 0o700
    worker = Path(f"/proc/{Control(directory).processes().worker}")
    assert "Uid:\t0\t" not in (worker / "status").read_text()
    assert os.geteuid() != 0 or (worker / "root").resolve() == directory / "jail"


def test_a_missing_program_and_a_taken_port_are_named(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as taken:
        machine = Machine(Address("127.0.0.1", unused_port()), Address(*taken.getsockname()))
        with pytest.raises(ProxyError, match="not installed; run 'apt-get install haproxy'"):
            requirements.check(machine, str(tmp_path))
        with pytest.raises(ProxyError, match=rf"port {machine.https.port} is in use by process {os.getpid()} .*-https"):
            requirements.check(machine)


def test_the_traffic_shows_an_instance_that_accepts_a_request_and_answers_nothing(ingress: Ingress) -> None:
    route = "silent.test"

    def traffic():
        return {instance: counts for (_, instance), counts in ingress._call(ingress.port.traffic, (route,)).items()}

    ingress.route(route, "answering")
    assert get(ingress.http, route).status == 200
    assert traffic() == {"answering": (1, 1)}
    assert get(ingress.http, f"{route}/error").status == 500
    assert traffic() == {"answering": (2, 2)} and traffic()["answering"].errors == 1
    with socket.create_server(("127.0.0.1", 0)) as stopped:
        ingress.servers[route] = frozenset([Server("stopped", "127.0.0.1", stopped.getsockname()[1])])
        ingress.apply()
        with socket.create_connection(("127.0.0.1", ingress.http)) as client:
            client.sendall(f"GET / HTTP/1.1\r\nHost: {route}\r\n\r\n".encode())
            wait_until("the request", lambda: traffic()["stopped"] == (1, 0))
    ingress.route(route)
