"""Secrets, logins, passwords and tokens are in no log, metric, listing, page or error message of a machine."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPConnection
from urllib.parse import quote

import pytest

from transport.errors import RemoteError

from ...answers import Answer
from ..cluster import Cluster, run_argosy, running

SECRET = "kept:for:a/unit"
LOGIN = "kept:for:a/registry"
PASSWORD = "kept:for:a/person"
WRONG = "kept:for:a/typo"
LISTINGS = (
    "cluster status",
    "machine list",
    "machine show m1",
    "unit list",
    "unit files",
    "unit history u",
    "unit logs u",
    "kv ls /",
    "kv ls /_argosy/",
    "kv get /_argosy/auth",
    "kv get /_argosy/secrets/word",
    "lock status",
    "lock history",
    "secret list",
    "registry list",
    "actor list",
    "events",
    "top",
)
PAGES = (
    "/",
    "/metrics",
    "/health",
    "/version",
    "/ui/v1/overview",
    "/ui/v1/events",
    "/ui/v1/unit?name=u.service",
    "/v2/keys/?recursive=true",
    "/v2/auth/users",
    "/v2/auth/users/root",
    "/v2/stats/self",
    "/fleet/v1/machines",
    "/fleet/v1/state",
)


def ask(cluster: Cluster, method: str, path: str, message: object = None, **headers: str) -> Answer:
    """Send an HTTP request to the machine."""
    connection = HTTPConnection("127.0.0.1", cluster.client_port(1), timeout=30)
    try:
        body = None if message is None else json.dumps(message).encode()
        connection.request(method, path, body, {"Content-Type": "application/json", **headers})
        return Answer.read(connection.getresponse())
    finally:
        connection.close()


def basic(password: str) -> str:
    """The header of the user root."""
    return "Basic " + b64encode(f"root:{password}".encode()).decode()


@dataclass(frozen=True)
class HostWithSecrets:
    """A machine that holds every kind of secret, and the secrets themselves."""

    cluster: Cluster
    secrets: dict[str, str]
    #: a token to join that the cluster does not know
    wrong_token: str

    def assert_kept(self, where: str, text: str) -> None:
        """Assert that a string contains no secret in any of its usual encodings."""
        for kind, secret in self.secrets.items():
            data = secret.encode()
            for form in (
                secret,
                quote(secret, safe=""),
                json.dumps(secret)[1:-1],
                data.hex(),
                b64encode(data).decode(),
            ):
                assert form not in text, f"{where} shows {kind}"


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HostWithSecrets]:
    """The machine."""
    with running(tmp_path_factory.mktemp("keeper"), 1) as cluster:
        cluster.submit("u", "[Service]\nExecStart=/bin/sleep inf\n")
        cluster.ask("secret.set", name="word", value=SECRET.encode())
        cluster.ask("secret.set", registry="registry.example", username="al", password=LOGIN)
        assert (
            cluster.administer(
                1, "PUT", "/v2/auth/users/root", json.dumps({"user": "root", "password": PASSWORD}).encode()
            ).status
            == 201
        )
        assert cluster.administer(1, "PUT", "/v2/auth/enable").status == 200
        session = ask(cluster, "POST", "/v3/auth/authenticate", {"name": "root", "password": PASSWORD}).json()["token"]
        joining = cluster.ok("cluster", "token").strip().split(".")
        secrets = {
            "a secret": SECRET,
            "the login of a registry": LOGIN,
            "a password": PASSWORD,
            "a wrong password": WRONG,
            "a user's token": session,
            "a token to join": joining[1],
        }
        yield HostWithSecrets(cluster, secrets, ".".join([f"{joining[0]}x", *joining[1:]]))


def test_no_listing_shows_a_secret(host: HostWithSecrets) -> None:
    """This holds for tables and for JSON."""
    for listing in LISTINGS:
        for options in ([], ["--json"]):
            done = host.cluster.argosy(*listing.split(), *options)
            assert done.returncode == 0, f"{listing}: {done.stderr}"
            host.assert_kept(f"argosy {listing}", done.stdout + done.stderr)
    for key in ("/_argosy/auth", "/_argosy/secrets/word"):
        assert host.cluster.ok("kv", "get", key) == "(not shown)\n"


def test_no_page_shows_a_secret(host: HostWithSecrets) -> None:
    """Not even to the root user."""
    for page in PAGES:
        answer = ask(host.cluster, "GET", page, Authorization=basic(PASSWORD))
        assert answer.status == 200, f"{page}: {answer.text}"
        host.assert_kept(page, answer.text)


def test_no_error_message_shows_a_secret(host: HostWithSecrets) -> None:
    """Whatever is wrong with a request that has one."""
    cluster, user = host.cluster, {"name": "root", "password": WRONG}
    answers = {
        "a wrong password": ask(cluster, "GET", "/v2/keys/x", Authorization=basic(WRONG)),
        "a wrong password for a token": ask(cluster, "POST", "/v3/auth/authenticate", user),
        "a password that is a list": ask(cluster, "POST", "/v3/auth/authenticate", {**user, "password": [PASSWORD]}),
        "a user of another name": ask(
            cluster, "PUT", "/v2/auth/users/al", {"user": "bo", "password": PASSWORD}, Authorization=basic(PASSWORD)
        ),
        "a token of a wrong kind": ask(cluster, "GET", "/v2/keys/x", Authorization=host.secrets["a user's token"]),
        "a token with a letter more": ask(
            cluster, "POST", "/v3/kv/range", {"key": "AA=="}, Authorization=host.secrets["a user's token"] + "x"
        ),
    }
    for what, answer in answers.items():
        assert answer.status >= 400, what
        host.assert_kept(what, answer.text)
    for args in ({"name": "a/b", "value": SECRET.encode()}, {"name": "x", "value": SECRET}):
        with pytest.raises(RemoteError) as refused:
            cluster.ask("secret.set", **args)
        host.assert_kept(f"secret.set {args['name']}", str(refused.value))
    place = cluster.home / "stranger"
    join = ["--join", cluster.transport(1), "--transport", "127.0.0.1:1", "--token", host.wrong_token]
    done = run_argosy(cluster.home, "start", "--data-dir", str(place), "--name", "stranger", *join)
    assert done.returncode == 1
    host.assert_kept("argosy start --join", done.stdout + done.stderr)


def test_no_log_has_a_secret(host: HostWithSecrets) -> None:
    """The last test: whatever the others did is in the host's log as well."""
    log = (host.cluster.dir / "m1" / "host.log").read_text()
    assert "host m1 is up" in log
    host.assert_kept("host.log", log)
