"""TLS at the HTTP and gRPC ports of hosts: two voters and an agent with the cluster's authority, one with the user's."""

from __future__ import annotations

import json
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from actors.operator.verbs import identity as identity_verbs
from transport import ca
from transport.client import Client, Credentials, UnreachableError
from transport.context import Context
from transport.errors import RemoteError
from transport.tls import Identity

from ... import real_etcd
from ...answers import Answer
from ...conformance.servers import plain_variables
from ...outside.etcd_pki import Authority, Files, client_context
from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, argosy_command, request, run_argosy
from ..hosts import Hosts

FOUNDER, JOINED, OWN, AGENT = 1, 2, 3, 4


class SecureHosts(Hosts):
    """Each host has TLS at one more port."""

    users: Authority
    cluster_authority: Path

    def tls_port(self, number: int) -> int:
        return 8400 + self.offset + number

    def start(self, number: int, *more: str) -> None:
        super().start(number, "--client-tls", f"127.0.0.1:{self.tls_port(number)}", *more)

    def authority_of(self, number: int) -> Path:
        return self.users.file if number == OWN else self.cluster_authority

    def get(self, number: int, path: str, own: Files | None = None, **headers: str) -> Answer:
        context = client_context(self.authority_of(number), own)
        context.verify_flags |= ssl.VERIFY_X509_STRICT if number != OWN else 0
        connection = HTTPSConnection("127.0.0.1", self.tls_port(number), timeout=PATIENCE_S, context=context)
        try:
            connection.request("GET", path, headers=headers)
            return Answer.read(connection.getresponse())
        finally:
            connection.close()

    def etcdctl(self, number: int, *words: str) -> str:
        """With TLS; at the founder's Unix socket for host 0."""
        options = [f"--endpoints=unix://{self.folder}/h1/argosy.sock"]
        if number:
            options = [f"--endpoints=https://127.0.0.1:{self.tls_port(number)}"]
            options.append(f"--cacert={self.authority_of(number)}")
        command = [real_etcd.program("etcdctl"), "--dial-timeout=30s", "--command-timeout=30s", *options, *words]
        return subprocess.check_output(command, env=plain_variables(), text=True, timeout=PATIENCE_S)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureHosts]:
    with SecureHosts.at_free_ports(tmp_path_factory.mktemp("tls"), 4) as made:
        made.users = Authority(made.folder / "pki")
        made.found(1, 0, "--tls-name", "store.example.test")
        made.cluster_authority = made.folder / "cluster.crt"
        made.cluster_authority.write_text(made.ok("cluster", "authority"))
        both = made.folder / "both.crt"
        both.write_bytes(made.users.file.read_bytes() + made.cluster_authority.read_bytes())
        own = made.users.issue("server", "127.0.0.1")
        made.join(JOINED)
        made.join(
            OWN, "voter", f"--tls-certificate={own.certificate}", f"--tls-key={own.key}", f"--tls-client-ca={both}"
        )
        made.join(AGENT, "agent", "--tls-name", "store.example.test")
        wait_until("all machines", lambda: len(made.ready()) == 4)
        for number in (FOUNDER, JOINED, AGENT):
            wait_until(f"the certificate of h{number}", lambda n=number: made.get(n, "/health").status == 200)
        yield made


@pytest.mark.parametrize("number", [FOUNDER, JOINED, AGENT])
def test_grpc_tokens_and_metrics_work_with_the_clusters_authority(hosts: SecureHosts, number: int) -> None:
    hosts.etcdctl(number, "put", f"/from/{number}", "here")
    assert hosts.get(number, f"/v2/keys/from/{number}?quorum=true").json()["node"]["value"] == "here"
    token = hosts.ok("access", "grant", f"reader{number}", "--token").split()[-1]
    assert hosts.get(number, "/fleet/v1/units", Authorization=f"Bearer {token}", Host="any.test").status == 200
    assert 'argosy_tls_remaining_seconds{certificate="client"}' in hosts.get(number, "/metrics").text


def test_an_agent_gets_no_certificate_for_a_voters_name(hosts: SecureHosts) -> None:
    def is_for_the_name(number: int) -> bool:
        return b"store.example.test" in ssl.PEM_cert_to_DER_cert(
            ssl.get_server_certificate(("127.0.0.1", hosts.tls_port(number)))
        )

    assert (is_for_the_name(FOUNDER), is_for_the_name(AGENT)) == (True, False)
    assert "not valid for store.example.test" in (hosts.folder / "h4.log").read_text()


def test_operators_get_no_servers_certificate_and_a_servers_opens_no_link(hosts: SecureHosts) -> None:
    operator = Context.load(hosts.folder / "h1" / "context.toml").identity
    assert operator is not None
    proof, _ = ca.make_request(operator.key)
    command = identity_verbs.SERVER(certificate=operator.certificate, request=proof, names=["localhost"])
    with (
        closing(Client([hosts.address(FOUNDER)], operator)) as client,
        pytest.raises(RemoteError, match="not a machine"),
    ):
        client.ask(command, PATIENCE_S)
    files = Credentials(*(hosts.folder / "h1/identity" / name for name in ("ca.crt", "server.crt", "host.key")))
    with pytest.raises(UnreachableError):
        Client([hosts.address(FOUNDER)], files).ask(identity_verbs.AUTHORITY(), PATIENCE_S)


def test_clients_are_told_the_urls_of_their_own_scheme(hosts: SecureHosts) -> None:
    names = ("store.example.test", "127.0.0.1", "127.0.0.1")
    secure = sorted(f"https://{name}:{hosts.tls_port(number)}" for number, name in enumerate(names, 1))
    wait_until("all URLs", lambda: hosts.get(AGENT, "/v2/machines").text.split(", ") == secure)
    for number in (FOUNDER, AGENT):
        listed = json.loads(hosts.etcdctl(number, "member", "list", "-w", "json"))["members"]
        assert sorted(url for member in listed for url in member["clientURLs"]) == secure
    plain = request(hosts.port(FOUNDER), "GET", "/v2/machines").text
    assert plain.split(", ") == [f"http://127.0.0.1:{hosts.port(number)}" for number in (1, 2, 3)]


def test_units_and_the_command_line_reach_the_store(hosts: SecureHosts) -> None:
    hosts.ok("kv", "put", "/greeting", "hello")
    path = hosts.folder / "reader.service"
    path.write_text(
        f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={argosy_command()} kv get /greeting\n"
        f"[X-Argosy]\n{STAYS}\n"
    )
    hosts.ok("unit", "start", str(path))
    wait_until("the value in the unit's log", lambda: "hello" in hosts.ok("unit", "logs", "reader"))

    alice = hosts.users.issue("alice")
    identity = Identity(*(file.read_bytes() for file in (hosts.users.file, alice.certificate, alice.key)))
    Context(hosts.folder / "alice.toml", (), identity).save()
    for context, number in (("h1/context.toml", FOUNDER), ("alice.toml", OWN)):
        options = ("--context", context, "--endpoint", f"https://127.0.0.1:{hosts.tls_port(number)}")
        assert run_argosy(hosts.folder, *options, "kv", "get", "/greeting").stdout == "hello\n"


def test_only_the_users_own_certificates_name_users(hosts: SecureHosts) -> None:
    operator = Files(hosts.folder / "operator.crt", hosts.folder / "operator.key")
    identity = Context.load(hosts.folder / "h1" / "context.toml").identity
    assert identity is not None
    operator.certificate.write_bytes(identity.certificate)
    operator.key.write_bytes(identity.key)
    machine = Files(hosts.folder / "h1/identity/host.crt", hosts.folder / "h1/identity/host.key")
    for name in ("root", "administrator", json.loads((hosts.folder / "h1/host.json").read_text())["machine"]):
        hosts.etcdctl(0, "user", "add", name, "--no-password")
        hosts.etcdctl(0, "user", "grant-role", name, "root")
    hosts.etcdctl(0, "auth", "enable")
    try:
        wait_until("the operator's refusal", lambda: hosts.get(OWN, "/v2/keys/", operator).status == 401)
        assert hosts.get(OWN, "/v2/keys/", machine).status == 401
        user = hosts.users.issue("administrator")
        assert hosts.get(OWN, "/v2/keys/", user).status == 200
        assert hosts.get(OWN, "/fleet/v1/units", user).status in (401, 403)  # and a user is no operator
    finally:
        hosts.etcdctl(0, "auth", "disable")
