"""The ACME client against Pebble, and against a server that answers as a real one does under limits and outages."""

from __future__ import annotations

import json
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
from acme import messages
from cryptography.x509 import IPAddress
from msgspec.structs import replace

from argosy.drivers.ingress import acme_client, x509
from argosy.drivers.ingress.acme_client import thumbprint
from argosy.drivers.ingress.issuer import HostIssuer
from argosy.drivers.ingress.probe import probe
from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError, Issued, Pending
from argosy_core.rules.ingress.records import IngressConfig

from ....outside import pki
from ....real.pebble import CURRENT, INSTALLED, Pebble, free_port, pebble
from ....waiting import wait_until

KEY = x509.new_key()
#: Status, headers and body, given the server's own URL and a path.
Respond = Callable[[str, str], tuple[int, dict[str, str], str]]


@contextmanager
def serving(respond: Respond, context: ssl.SSLContext | None = None) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers, body = respond(f"https://{self.headers['Host']}", self.path)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        do_POST = do_HEAD = do_GET

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def challenge(_: str, path: str) -> tuple[int, dict[str, str], str]:
    return 200, {}, f"{path.rpartition('/')[2]}.{thumbprint(KEY)}"


@pytest.fixture(
    scope="module",
    params=[
        INSTALLED,
        pytest.param(
            CURRENT, marks=pytest.mark.thorough("It repeats the test with a newer server, which must be downloaded.")
        ),
    ],
)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pebble]:
    folder = tmp_path_factory.mktemp("acme") / "pebble"
    with serving(challenge) as port, pebble(folder, request.param, ("127.0.0.1", port)) as running:
        yield running


def account_at(server: Pebble, email: str = "") -> Account:
    config = IngressConfig(acme=server.directory, acme_email=email, acme_authority=server.authority.read_text())
    return Account(config, KEY)


def obtain(account: Account, host: str, replaces: str = "") -> Issued:
    """Each step is taken by a new client, as after a change of the leader."""
    url, key = HostIssuer().order(account, host, replaces), x509.new_key()

    def step() -> Issued | None:
        result = HostIssuer().advance(account, url, host, key)
        return result if isinstance(result, Issued) else None

    issued = wait_until("the certificate", step)
    assert issued.pem.endswith(key) and issued.pem.count(b"BEGIN CERTIFICATE") >= 2
    return issued


def test_an_order_is_completed_and_renewed_by_whoever_has_its_url_and_key(server: Pebble) -> None:
    host = f"{'long' * 15}.shop.test"  # too long for a common name
    first = obtain(account_at(server, "old@example.test"), host).record
    assert (first.id, first.hosts) == (f"acme/{host}", (host,))
    account = account_at(server, "new@example.test")
    window = HostIssuer().window(account.config, first.renewal_id)
    if "renewalInfo" in server.curl(server.directory):
        assert window is not None and first.not_before < window.start < window.end < first.not_after
        assert window.retry_after_s > 0
    else:
        assert window is None
    renewed = [obtain(account, host, first.renewal_id).record for _ in range(2)]  # the second is already replaced
    assert len({record.fingerprint for record in (first, *renewed)}) == 3
    assert server.count("is a replacement of") == (window is not None)


def test_a_challenge_that_passes_just_before_it_is_answered_again_fails_no_order(server: Pebble, monkeypatch) -> None:
    read = acme_client._pending_challenges

    def outdated(client, order):
        """The previous leader's answer is validated after this leader has read the challenge."""
        found = list(read(client, order))
        for challenge in found:
            client.answer_challenge(challenge, challenge.chall.response(client.net.key))
        wait_until("the validation", lambda: not list(read(client, order)))
        return found

    monkeypatch.setattr(acme_client, "_pending_challenges", outdated)
    assert obtain(account_at(server), "late.shop.test").record.hosts == ("late.shop.test",)


def test_a_name_that_leads_elsewhere_or_is_forbidden_is_a_refusal(server: Pebble) -> None:
    server.point("elsewhere.test", "127.0.0.2")
    for host, reason in (
        ("elsewhere.test", "port 80 of an ingress: .*connection"),
        ("blocked.test", "rejectedIdentifier"),
    ):
        with pytest.raises(AcmeError, match=reason) as caught:
            obtain(account_at(server), host)
        assert caught.value.is_refusal


def test_an_order_that_the_server_has_lost_is_given_up(server: Pebble) -> None:
    with pytest.raises(AcmeError) as caught:
        HostIssuer().advance(account_at(server), server.directory.replace("/dir", "/my-order/lost"), "a.test", KEY)
    assert caught.value.is_refusal


def test_wrong_settings_are_named(server: Pebble) -> None:
    config = account_at(server).config
    for wrong, reason in (
        (replace(config, acme_authority=""), "no TLS connection .* --acme-authority FILE"),
        (replace(config, acme_authority=pki.make("Other").pem.decode()), "no TLS connection"),
        (replace(config, acme=server.directory + "ectory"), r"is not an ACME directory \(HTTP status 404\)"),
        (replace(config, acme=f"https://127.0.0.1:{free_port()}/"), "cannot be reached: Connection refused"),
    ):
        with pytest.raises(AcmeError, match=reason) as caught:
            HostIssuer().order(Account(wrong, KEY), "a.test", "")
        assert not caught.value.is_refusal


@contextmanager
def scripted(about_orders: Respond, folder: Path) -> Iterator[Account]:
    """An account at a server that knows only how to register it."""

    def respond(url: str, path: str) -> tuple[int, dict[str, str], str]:
        if path not in ("/", "/newNonce", "/newAccount"):
            return about_orders(url, path)
        directory = json.dumps({name: f"{url}/{name}" for name in ("newNonce", "newAccount", "newOrder")})
        headers = {"Replay-Nonce": "bm9uY2U", "Location": f"{url}/account"}
        return (201, headers, "{}") if path == "/newAccount" else (200, headers, directory * (path == "/"))

    root = pki.make("Root", has_key_usage=False)
    own = pki.make("server", IPAddress(ip_address("127.0.0.1")), issuer=root)
    (folder / "own.pem").write_bytes(own.pem + own.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "own.pem")
    with serving(respond, context) as port:
        yield Account(IngressConfig(acme=f"https://127.0.0.1:{port}/", acme_authority=root.pem.decode()), KEY)


@pytest.mark.parametrize(
    ("order", "status"), [("pending", "expired"), ("invalid", "expired"), ("pending", "revoked"), ("invalid", "novel")]
)
def test_an_order_whose_authorization_has_ended_is_given_up(order: str, status: str, tmp_path: Path) -> None:
    def respond(url: str, path: str) -> tuple[int, dict[str, str], str]:
        body = {"status": order, "authorizations": [f"{url}/authz"]} if path == "/order" else {"status": status}
        return 200, {"Replay-Nonce": "bm9uY2U"}, json.dumps(body)

    with scripted(respond, tmp_path) as account, pytest.raises(AcmeError, match=status) as caught:
        HostIssuer().advance(account, f"{account.config.acme}order", "a.test", KEY)
    assert caught.value.is_refusal


@pytest.mark.parametrize("outcome", ["ready", "invalid"])
def test_a_validation_that_takes_time_is_awaited(outcome: str, tmp_path: Path) -> None:
    """Let's Encrypt leaves the challenge pending meanwhile, and answers a second request for it with 409."""
    status, requests = ["pending"], []

    def respond(url: str, path: str) -> tuple[int, dict[str, str], str]:
        requests.append(path)
        headers = {"Replay-Nonce": "bm9uY2U", "Link": f'<{url}/authz>;rel="up"'}
        if path == "/challenge" and requests.count(path) > 1:
            return 409, headers, json.dumps({"type": "urn:ietf:params:acme:error:conflict", "detail": "under way"})
        offered = {"type": "http-01", "url": f"{url}/challenge", "token": "t" * 44, "status": "pending"}
        if status[0] == "invalid":
            offered["error"] = {"type": "urn:ietf:params:acme:error:connection", "detail": "port 80 is silent"}
        order = {"status": status[0], "authorizations": [f"{url}/authz"], "finalize": f"{url}/finalize"}
        bodies = {"/challenge": offered, "/authz": {"status": status[0], "challenges": [offered]}}
        return 200, headers, json.dumps(bodies.get(path, order))

    with scripted(respond, tmp_path) as account:
        arguments = account, f"{account.config.acme}order", "a.test", KEY
        first, successor = HostIssuer(), HostIssuer()
        for leader in (first, first, successor, successor):
            assert isinstance(leader.advance(*arguments), Pending)
        assert requests.count("/challenge") == 2
        status[0] = outcome
        if outcome == "ready":
            successor.advance(*arguments)
            assert requests[-1] == "/finalize"
        else:
            with pytest.raises(AcmeError, match="validation failed.*port 80 is silent"):
                successor.advance(*arguments)


@pytest.mark.parametrize(
    ("kind", "remedy"), [("caa", "; the CAA records"), ("dns", "; the name's DNS"), ("serverInternal", ": no")]
)
def test_the_remedy_suits_the_type_of_the_error(kind: str, remedy: str) -> None:
    error = messages.Error(typ=f"urn:ietf:params:acme:error:{kind}", detail="no")
    with patch.object(acme_client, "_authorizations", return_value=[Mock(challenges=[Mock(error=error)])]):
        assert acme_client._why_invalid(Mock(), Mock()).startswith(f"validation failed{remedy}")


LIMITED = json.dumps({"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"})


@pytest.mark.parametrize(
    ("status", "wait", "body", "reason", "seconds"),
    [
        (429, lambda: "7200", LIMITED, r"too many certificates \(rateLimited\)", 7200),
        (429, lambda: formatdate(time.time() + 7200, usegmt=True), LIMITED, "rateLimited", 7200),
        (429, lambda: "soon", LIMITED, "rateLimited", 900),
        (503, lambda: "7200", "<html>maintenance</html>", r"HTTP status 503", 7200),
        (400, str, LIMITED.replace("rateLimited", "accountDoesNotExist"), "accountDoesNotExist", 0),
    ],
)
def test_limits_and_outages_are_no_refusals_and_name_their_pause(
    status: int, wait: Callable[[], str], body: str, reason: str, seconds: int, tmp_path: Path
) -> None:
    limited = scripted(lambda *_: (status, {"Retry-After": wait()}, body), tmp_path)
    with limited as account, pytest.raises(AcmeError, match=reason) as caught:
        HostIssuer().order(account, "a.test", "")
    assert not caught.value.is_refusal and seconds - 200 < caught.value.retry_after_s <= seconds


def test_the_probe_accepts_only_this_cluster() -> None:
    with serving(challenge) as port:
        assert probe("127.0.0.1", thumbprint(KEY), port) == ""
        assert "does not answer as an ingress of this cluster" in probe("127.0.0.1", "another", port)
    with serving(lambda *_: (301, {"Location": "/"}, "private")) as port:
        assert probe("127.0.0.1", "any", port).endswith("(HTTP status 301)")
    assert probe("127.0.0.1", "any", port) == f"port {port} of 127.0.0.1: Connection refused"
