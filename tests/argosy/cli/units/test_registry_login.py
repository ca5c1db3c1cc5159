"""``registry login`` against a registry on loopback: what it checks, and what it stores."""

from __future__ import annotations

import json
import socket
import ssl
import threading
from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from click.testing import CliRunner, Result
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from argosy.cli.main import cli
from argosy.cli.session import ClientSession
from argosy.cli.units import registry_login

KEY = '{\n  "type": "service_account",\n  "private_key": "pä:ss"\n}'


class Registry(ThreadingHTTPServer):
    """Accepts the user ``me`` with one password, directly or at its token service."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.password = "right"
        self.challenge = 'Basic realm="test"'
        self.token_answer = json.dumps({"token": "t0ken"})
        self.denial = 401
        self.status = 0  # instead of any other answer
        self.requests: list[tuple[str, str]] = []

    def use_tokens(self, realm: str = "") -> None:
        self.challenge = f'Bearer realm="{realm or f"http://{self.host}/token?v=1"}",service="a, b"'


class Handler(BaseHTTPRequestHandler):
    server: Registry
    timeout = 5

    def handle(self) -> None:
        is_tls = isinstance(self.connection, ssl.SSLSocket)
        if is_tls or self.connection.recv(1, socket.MSG_PEEK) == b"G":  # else a TLS handshake is refused
            super().handle()

    def do_GET(self) -> None:
        server, shown = self.server, self.headers.get("Authorization", "")
        server.requests.append((self.path, shown))
        basic = "Basic " + b64encode(f"me:{server.password}".encode()).decode()
        is_token = self.path.startswith("/token")
        expected = basic if is_token or server.challenge.startswith("Basic") else "Bearer t0ken"
        self.send_response(server.status or (200 if shown == expected else server.denial if shown else 401))
        self.send_header("WWW-Authenticate", server.challenge)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(server.token_answer.encode() if is_token else b"{}")

    def log_message(self, *_: object) -> None:
        """Quiet."""


@pytest.fixture
def registry() -> Iterator[Registry]:
    with Registry() as made:
        threading.Thread(target=made.serve_forever, args=(0.01,), daemon=True).start()
        yield made
        made.shutdown()


@pytest.fixture
def stored(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The passwords that reach the cluster."""
    passwords: list[str] = []

    def try_ask(_: ClientSession, verb: str, timeout: float, **args: Any) -> object:
        if verb == "secret.list":
            return []
        assert verb == "secret.set"
        passwords.append(args["password"])
        return True

    monkeypatch.setattr(ClientSession, "try_ask", try_ask)
    return passwords


def login(host: str, password: str | bytes, *more: str, endpoint: str = "unix:///nonexistent") -> Result:
    words = ["--endpoint", endpoint, "registry", "login", host, "-u", "me", "--password-stdin", *more]
    return CliRunner().invoke(cli, words, input=password, catch_exceptions=False)


@pytest.mark.parametrize("denial", [401, 403])
@pytest.mark.parametrize("with_tokens", [False, True])
def test_only_a_password_that_the_registry_accepts_is_stored(
    registry: Registry, stored: list[str], with_tokens: bool, denial: int
) -> None:
    registry.denial = denial
    if with_tokens:
        registry.use_tokens()
    refused = login(registry.host, "wr0ng\n")
    assert (refused.exit_code, stored) == (1, [])
    assert "rejects the login of me" in refused.stderr and "wr0ng" not in refused.output
    done = login(registry.host, "right\r\n")
    assert (done.exit_code, done.stderr, stored) == (0, "", ["right"])


@pytest.mark.parametrize("endpoint", ["cluster.invalid:7001", "127.0.0.1:1,cluster.invalid:7001"])
def test_a_loopback_registry_of_a_remote_cluster_is_not_asked(
    registry: Registry, stored: list[str], endpoint: str
) -> None:
    done = login(registry.host, "other", endpoint=endpoint)
    assert (done.exit_code, registry.requests, stored) == (0, [], ["other"])
    assert "not checked" in done.stderr


@pytest.mark.parametrize("endpoint", ["127.0.0.1:1", "localhost:1,[::1]:1"])
def test_a_loopback_registry_of_a_local_cluster_is_asked(registry: Registry, stored: list[str], endpoint: str) -> None:
    assert "checked and stored" in login(registry.host, "right", endpoint=endpoint).stdout


def test_a_key_of_several_lines_is_checked_and_stored_whole(registry: Registry, stored: list[str]) -> None:
    registry.password = KEY
    assert "checked and stored" in login(registry.host, KEY + "\n").stdout
    assert stored == [KEY]


def test_the_token_service_learns_the_service_and_the_account(registry: Registry, stored: list[str]) -> None:
    registry.use_tokens()
    registry.token_answer = json.dumps({"access_token": "t0ken"})
    assert "checked" in login(registry.host, "right").stdout
    assert parse_qs(urlsplit(registry.requests[1][0]).query) == {"v": ["1"], "service": ["a, b"], "account": ["me"]}


def test_a_token_that_the_registry_rejects_is_a_rejection(registry: Registry, stored: list[str]) -> None:
    registry.use_tokens()
    registry.token_answer = json.dumps({"token": "anonymous"})
    assert (login(registry.host, "right").exit_code, stored) == (1, [])


def test_a_registry_that_cannot_be_reached_gets_a_warning(stored: list[str]) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        done = login(f"127.0.0.1:{closed.getsockname()[1]}", "right")
    assert (done.exit_code, stored) == (0, ["right"])
    assert "warning" in done.stderr and "cannot be reached" in done.stderr and "checked" not in done.stdout


@pytest.mark.parametrize("status", [200, 302, 404, 503])
def test_a_server_that_does_not_ask_for_the_password_does_not_get_it(
    registry: Registry, stored: list[str], status: int
) -> None:
    registry.status = status
    assert "not checked" in login(registry.host, "right").stderr
    assert (registry.requests, stored) == ([("/v2/", "")], ["right"])


@pytest.mark.parametrize("realm", ["/token", "ftp://HOST/token", "http://[HOST"])
def test_a_token_service_without_a_usable_url_gets_a_warning(registry: Registry, stored: list[str], realm: str) -> None:
    registry.use_tokens(realm.replace("HOST", registry.host))
    assert "its token service" in login(registry.host, "right").stderr
    assert (registry.requests, stored) == ([("/v2/", "")], ["right"])


@pytest.mark.parametrize("answer", ["<html>", "[]", '{"token": 1}', '{"token": "a\\nb"}'])
def test_an_answer_without_a_token_gets_a_warning(registry: Registry, stored: list[str], answer: str) -> None:
    registry.use_tokens()
    registry.token_answer = answer
    assert "without a token" in login(registry.host, "right").stderr
    assert stored == ["right"]


def test_the_check_can_be_switched_off(registry: Registry, stored: list[str]) -> None:
    assert login(registry.host, "wr0ng", "--no-check").exit_code == 0
    assert (registry.requests, stored) == ([], ["wr0ng"])


def test_bad_input_is_refused_before_any_request(registry: Registry, stored: list[str]) -> None:
    for password in (b"", b"\n", b"\xff", b"x" * 512_001):
        assert login(registry.host, password).exit_code == 2
    assert login(f"{registry.host}/Path/", "right").exit_code == 2
    assert (registry.requests, stored) == ([], [])


def _self_signed() -> tuple[bytes, bytes]:
    """A certificate for loopback, and its key."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=registry")
    now, day, pem = datetime.now(UTC), timedelta(1), serialization.Encoding.PEM
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), False)
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(key, hashes.SHA256()).public_bytes(pem), private


def test_the_authority_that_the_engine_trusts_for_a_registry_is_trusted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certificate, key = _self_signed()
    (tmp_path / "server.pem").write_bytes(certificate + key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    monkeypatch.setattr(registry_login, "AUTHORITIES", tmp_path / registry_login.AUTHORITIES.relative_to("/"))
    monkeypatch.setattr(registry_login, "is_loopback", lambda _: False)  # there, any certificate is accepted
    with Registry() as registry:
        registry.socket = context.wrap_socket(registry.socket, server_side=True)
        threading.Thread(target=registry.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with pytest.raises(registry_login.LoginUnchecked, match="CERTIFICATE_VERIFY_FAILED"):
                registry_login.check_login(registry.host, "me", "right")
            folder = tmp_path / "etc/docker/certs.d" / registry.host
            folder.mkdir(parents=True)
            (folder / "ca.crt").write_bytes(certificate)
            registry_login.check_login(registry.host, "me", "right")
        finally:
            registry.shutdown()
