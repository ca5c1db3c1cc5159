"""What outgoing requests trust, send and read, against servers on loopback."""

import os
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address

import pytest
from cryptography import x509

from argosy.cli.units.registry_login import LoginUnchecked, check_login
from argosy.drivers.http_client import SlowAnswer, environment_proxy, fetch
from argosy.drivers.ingress import acme_client
from argosy.drivers.slots.reboot_blockers import query
from argosy.drivers.steering.providers import HostProviders
from argosy_core.rules.ingress.certificates.issuer import AcmeError
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.steering.ports import Account, DnsJob, SteeringError
from argosy_core.rules.steering.records import DnsSettings, Election, Provider
from kernel.util.tls_trust import client_context
from tests.outside import pki

from .steering.test_clouds import result

LIMITS = {"seconds": 60, "bytes_max": 1000}
SCALAR = b'{"status": "success", "data": {"resultType": "scalar", "result": [0, "1"]}}'


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.seen.append((self.path, self.headers))
        is_moved = self.path.startswith("/moved")
        self.send_response(302 if is_moved else 200)
        self.send_header("Location", self.path.removeprefix("/moved"))
        if self.path == "/short":
            self.send_header("Content-Length", "500")
        self.end_headers()
        with suppress(OSError):
            self.wfile.write(SCALAR)
            while self.path.endswith("/endless"):
                self.wfile.write(bytes(4096))

    def do_CONNECT(self):
        self.server.seen.append((self.path, self.headers))
        self.send_error(407)

    def log_message(self, *_):
        pass


@pytest.fixture
def serve(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("SSL_CERT_")]:
        monkeypatch.delenv(name)
    with ExitStack() as stack:

        def start(tls=None):
            server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
            if tls:
                server.socket = tls.wrap_socket(server.socket, server_side=True)
            server.seen, server.address = [], f"127.0.0.1:{server.server_port}"
            server.url = f"{'https' if tls else 'http'}://{server.address}"
            threading.Thread(target=server.serve_forever, args=[0.01]).start()
            stack.callback(server.shutdown)
            return server

        yield start


@pytest.fixture
def private(serve, tmp_path):
    """A server whose authority is in the folder ``trusted``."""
    root = pki.make("Root", has_key_usage=False)
    own = pki.make("server", x509.IPAddress(ip_address("127.0.0.1")), issuer=root)
    (tmp_path / "trusted").mkdir()
    (tmp_path / "trusted/root.pem").write_bytes(root.pem)
    (tmp_path / "server.pem").write_bytes(own.pem + own.key_pem)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")
    return serve(tls)


@pytest.mark.parametrize(("variable", "path"), [("SSL_CERT_FILE", "trusted/root.pem"), ("SSL_CERT_DIR", "trusted")])
def test_the_variables_of_the_trust_store_count(private, tmp_path, monkeypatch, variable, path):
    subprocess.run(["openssl", "rehash", tmp_path / "trusted"], check=True)
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(tmp_path / "trusted/root.pem"))
    with pytest.raises(ssl.SSLCertVerificationError):
        fetch(private.url, **LIMITS)
    monkeypatch.setenv(variable, str(tmp_path / path))
    assert fetch(private.url, **LIMITS).body == SCALAR


@pytest.mark.parametrize("provider", ["hetzner", "digitalocean", "powerdns"])
def test_a_provider_may_have_a_private_authority_without_extensions(private, tmp_path, monkeypatch, provider):
    def is_reached():
        with suppress(SteeringError):  # The server's answer is not that of a provider.
            if provider == "powerdns":
                settings = DnsSettings(provider, "cluster", {"shop.example.test": "example.test"}, 60)
                job = DnsJob(settings, f"auth_token=token\npdns_server={private.url}", ("203.0.113.1",))
                result(HostProviders().update_records, job)
            else:
                election = Election(Provider(provider), "cluster", ("198.51.100.10",), private.url)
                result(HostProviders().servers, Account(election, "token"))
        return bool(private.seen)

    assert not is_reached()
    for variable in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
        monkeypatch.setenv(variable, str(tmp_path / "trusted/root.pem"))
    assert is_reached()


def test_no_authority_is_added_to_a_context(private, tmp_path):
    tls = client_context(str(tmp_path / "trusted/root.pem"))
    assert fetch(private.url, tls=tls, **LIMITS).status == 200
    assert tls.cert_store_stats()["x509"] == 1


def test_only_the_credentials_of_the_caller_are_sent(serve, tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("default login root password private\n")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    server = serve()
    fetch(server.url, **LIMITS)
    answer = fetch(f"http://a:b@{server.address}/moved/there", headers={"Authorization": "Bearer own"}, **LIMITS)
    assert (answer.status, answer.location) == (302, "/there")
    assert [headers["Authorization"] for _, headers in server.seen] == [None, "Bearer own"]


def test_the_proxy_of_the_environment_is_used_only_by_callers_that_ask_for_it(serve, monkeypatch):
    server, proxy = serve(), serve()
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, proxy.url)
    fetch(server.url, **LIMITS)
    with pytest.raises(LoginUnchecked, match="does not ask for one"):
        check_login(server.address, "me", "private")
    assert not proxy.seen
    assert query(server.url, "up", 60) == "up is 1"
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    assert query(server.url, "down", 60) == "down is 1"
    assert [path for path, _ in proxy.seen] == [f"{server.url}/api/v1/query?query=up"]


@pytest.mark.parametrize("scheme", ["", "http://", "https://"])
def test_a_proxy_gets_its_own_password_and_not_that_of_the_server(serve, private, monkeypatch, scheme):
    proxy = serve()
    monkeypatch.setenv("https_proxy", f"{scheme}me:secret@{proxy.address}")
    with pytest.raises(OSError, match=r"^Tunnel connection failed: 407[\w ]*$"):
        fetch(private.url, headers={"Authorization": "Bearer own"}, proxy=environment_proxy(private.url), **LIMITS)
    ((target, headers),) = proxy.seen
    assert target == private.address
    assert (headers["Proxy-Authorization"], headers["Authorization"]) == ("Basic bWU6c2VjcmV0", None)


def test_an_error_does_not_repeat_a_malformed_proxy(serve):
    with pytest.raises(OSError) as caught:
        fetch(serve().url, proxy="http://me:secret@127.0.0.1:port", **LIMITS)
    assert "secret" not in str(caught.value)


def test_a_query_follows_a_limited_number_of_redirects(serve):
    server = serve()
    assert query(server.url + "/moved" * 10, "up", 60) == "up is 1"
    with pytest.raises(ValueError, match="answers HTTP 302"):
        query(server.url + "/moved" * 11, "up", 60)


@pytest.mark.parametrize("path", ["/endless", "/moved/endless"])
def test_an_endless_answer_ends_at_the_limit_of_size_or_time(serve, path):
    url = serve().url + path
    assert len(fetch(url, **LIMITS).body) == 1000
    with pytest.raises(TimeoutError):
        fetch(url, deadline=0, **LIMITS)


def test_an_answer_that_breaks_off_is_an_error(serve):
    with pytest.raises(OSError, match="answer is incomplete"):
        fetch(serve().url + "/short", **LIMITS)


def test_a_silent_server_differs_from_an_absent_one():
    with socket.socket() as own:
        own.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{own.getsockname()[1]}"
        with pytest.raises(ConnectionRefusedError):
            fetch(url, **LIMITS)
        own.listen()
        with pytest.raises(SlowAnswer):
            fetch(url, seconds=0.2, bytes_max=1)


def test_hosts_and_commands_load_no_client_before_they_need_it():
    modules = "argosy.cli.main, argosy.cli.commands.secret, argosy.host.process, argosy.drivers.restic.packs, argosy.drivers.slots.reboot_blockers"
    subprocess.run([sys.executable, "-c", f"import sys, {modules}; assert 'requests' not in sys.modules"], check=True)


def test_a_certificate_authority_gets_no_password_from_a_netrc_file(private, tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("default login root password private\n")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    config = IngressConfig(acme=private.url, acme_authority=(tmp_path / "trusted/root.pem").read_text())
    with pytest.raises(AcmeError), acme_client._connected(config, None):
        pass
    assert [headers["Authorization"] for _, headers in private.seen] == [None]
