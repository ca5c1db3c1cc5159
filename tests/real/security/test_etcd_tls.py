"""Members of the executable ``etcd`` on machines of their own, with kubeadm's flags and kinds of certificates."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from transport.context import Context
from transport.tls import Identity

from ... import real_etcd
from ...conformance import suite
from ...conformance.environment import etcd_under_test
from ...conformance.servers import plain_variables
from ...outside.etcd_pki import Authority, Files
from ...waiting import PATIENCE_S, wait_until
from ..cluster import run_argosy
from ..namespaces import Network, missing

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]
MEMBERS = ("n1", "n2", "n3")


class Members:
    """n1 and n2 found a cluster, and n3 may be added; clients are on the machine ``op``."""

    def __init__(self, folder: Path, network: Network, stack: ExitStack) -> None:
        self.folder, self.network, self._stack = folder, network, stack
        self.authority = Authority(folder / "pki")
        self.apiserver = self.authority.issue("kube-apiserver-etcd-client", is_rsa=True)
        self.files = {(name, use): self.issue(name, use) for name in MEMBERS for use in ("server", "peer")}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def issue(self, name: str, use: str) -> Files:
        hosts = (name, "localhost", self.network.addresses[name], "127.0.0.1", "::1")
        return self.authority.issue(name, *hosts, stem=f"{name}-{use}", is_rsa=True)

    def url(self, name: str, port: int = 2379) -> str:
        return f"https://{self.network.addresses[name]}:{port}"

    def start(self, name: str, cluster: tuple[str, ...], *more: str) -> None:
        server, peer = self.files[name, "server"], self.files[name, "peer"]
        flags = {
            "name": name,
            "data-dir": self.folder / name,
            "advertise-client-urls": self.url(name),
            "listen-client-urls": f"https://127.0.0.1:2379,{self.url(name)}",
            "listen-metrics-urls": self.url(name, 2381),
            "initial-advertise-peer-urls": self.url(name, 2380),
            "listen-peer-urls": "https://0.0.0.0:2380",
            "initial-cluster": ",".join(f"{member}={self.url(member, 2380)}" for member in cluster),
            "cert-file": server.certificate,
            "key-file": server.key,
            "client-cert-auth": "true",
            "trusted-ca-file": self.authority.file,
            "peer-cert-file": peer.certificate,
            "peer-key-file": peer.key,
            "peer-client-cert-auth": "true",
            "peer-trusted-ca-file": self.authority.file,
        }
        words = [str(etcd_under_test()), *(f"--{flag}={value}" for flag, value in flags.items()), *more]
        started = suite.started([*self.network.command(name, *words)], self.folder, plain_variables(), self.log(name))
        self.processes[name] = self._stack.enter_context(started)

    def log(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = self.network.command("op", *words)
        return subprocess.run(
            command, env=plain_variables(), capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )

    def etcdctl(self, *words: str, own: Files | None = None, at: str = "n1") -> subprocess.CompletedProcess[str]:
        own = own or self.apiserver
        options = [f"--cacert={self.authority.file}", f"--cert={own.certificate}", f"--key={own.key}"]
        options += [f"--endpoints={self.url(at)}", "--dial-timeout=30s", "--command-timeout=30s"]
        return self.run(str(real_etcd.program("etcdctl")), *options, *words)

    def ok(self, *words: str, own: Files | None = None, at: str = "n1") -> str:
        done = self.etcdctl(*words, own=own, at=at)
        assert done.returncode == 0, done.stderr + self.log(at).read_text()
        return done.stdout

    def curl(
        self, path: str, own: Files | None, *more: str, at: str = "n1", port: int = 2379
    ) -> subprocess.CompletedProcess[str]:
        options = ["--cert", str(own.certificate), "--key", str(own.key)] if own else []
        options += ["--noproxy", "*", "--cacert", str(self.authority.file)]
        return self.run("curl", "-sS", *options, *more, self.url(at, port) + path)

    def await_health(self, name: str) -> None:
        wait_until(f"{name} to be healthy", lambda: '"true"' in self.curl("/health", self.apiserver, at=name).stdout)


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    network = Network([*MEMBERS, "op"])
    with ExitStack() as stack:
        stack.callback(network.close)
        network.open()
        made = Members(tmp_path_factory.mktemp("etcd-tls"), network, stack)
        for name in MEMBERS[:2]:
            made.start(name, MEMBERS[:2])
        for name in MEMBERS[:2]:
            made.await_health(name)
        yield made


def test_grpc_and_http_share_a_port_that_needs_a_certificate(members: Members) -> None:
    members.ok("put", "/greeting", "hello")
    answer = members.curl("/v2/keys/greeting?quorum=true", members.apiserver, at="n2")
    assert json.loads(answer.stdout)["node"]["value"] == "hello"
    assert "certificate required" in members.curl("/version", None).stderr
    assert 'argosy_tls_remaining_seconds{certificate="peer"}' in members.curl("/metrics", members.apiserver).stdout


def test_a_metrics_url_with_tls_needs_a_certificate_and_serves_no_keys(members: Members) -> None:
    assert "etcd_server_has_leader" in members.curl("/metrics", members.apiserver, port=2381).stdout
    assert "certificate required" in members.curl("/metrics", None, port=2381).stderr
    assert "404" in members.curl("/v2/keys/", members.apiserver, port=2381).stdout


def test_a_member_is_added_and_comes_back_to_peers_with_renewed_certificates(members: Members) -> None:
    members.ok("member", "add", "n3", "--learner", f"--peer-urls={members.url('n3', 2380)}")
    members.start("n3", MEMBERS, "--initial-cluster-state=existing")
    members.await_health("n3")
    listed = json.loads(members.ok("member", "list", "-w", "json"))["members"]
    expected = [([members.url(name, 2380)], [members.url(name)]) for name in MEMBERS]
    assert sorted((row["peerURLs"], row["clientURLs"]) for row in listed) == expected
    (learner,) = (row["ID"] for row in listed if row.get("isLearner"))
    wait_until("the promotion", lambda: members.etcdctl("member", "promote", f"{learner:x}").returncode == 0)
    wait_until("the vote", lambda: members.curl("/readyz", members.apiserver, at="n3").stdout == "ok\n")

    members.processes["n3"].kill()
    revoked = members.authority.revoke(*(members.files[name, "peer"] for name in MEMBERS[:2]))
    members.start("n3", MEMBERS, f"--peer-crl-file={revoked}")
    wait_until("a refusal", lambda: "is revoked" in members.log("n3").read_text())
    members.ok("put", "/meanwhile", "written")
    for name in MEMBERS[:2]:
        members.issue(name, "peer")
    members.await_health("n3")
    assert members.ok("get", "/meanwhile", "--print-value-only", at="n3") == "written\n"


def test_the_command_line_reaches_the_peer_port_with_a_peers_certificate_only(members: Members) -> None:
    def status(own: Files) -> subprocess.CompletedProcess[str]:
        identity = Identity(*(path.read_bytes() for path in (members.authority.file, own.certificate, own.key)))
        context = Context(members.folder / "context.toml", (f"{members.network.addresses['n1']}:2380",), identity)
        context.save()
        words = ("--context", str(context.path), "cluster", "status")
        return run_argosy(members.folder, *words, before=tuple(members.network.command("op")))

    assert "n2" in status(members.authority.issue("op", members.network.addresses["op"])).stdout
    assert status(members.apiserver).returncode == 3
    assert "names no host" in members.log("n1").read_text()


def test_certificates_are_users(members: Members) -> None:
    root, alice, nobody = (members.authority.issue(name) for name in ("root", "alice", "nobody"))
    for line in (
        "user add root:secret",
        "user grant-role root root",
        "user add alice --no-password",
        "role add own",
        "role grant-permission own --prefix readwrite /alice/",
        "user grant-role alice own",
        "auth enable",
    ):
        members.ok(*line.split())
    try:
        members.ok("put", "/alice/key", "1", own=alice)
        assert "permission denied" in members.etcdctl("put", "/other", "1", own=alice).stderr
        assert "permission denied" in members.etcdctl("get", "/alice/key", own=nobody).stderr
        members.ok("--user=root:secret", "put", "/other", "1", own=alice)  # a password comes first
        assert '"value":"1"' in members.curl("/v2/keys/alice/key", alice).stdout
        assert "Insufficient credentials" in members.curl("/v2/keys/other", alice).stdout
        assert '"count":"1"' in members.curl("/v3/kv/range", alice, "-d", '{"key":"L2FsaWNlL2tleQ=="}').stdout
    finally:
        members.ok("auth", "disable", own=root)
