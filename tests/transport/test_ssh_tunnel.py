"""The client reaches a host whose port is closed through a real ssh and sshd on loopback."""

from __future__ import annotations

import os
import pwd
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from transport import ssh_tunnel
from transport.client import Client, UnreachableError
from transport.context import Context, ContextError
from transport.ssh_tunnel import Tunnel

from ..real.network.current_engine import unpacked
from ..waiting import PATIENCE_S, wait_until
from .nets import LOOPBACK, Cluster
from .test_client import Listener, credentials

thorough = pytest.mark.thorough("It needs an SSH server and a real cluster.")
#: The options of the key for CI in docs/guides/ci.md.
FORWARD_ONLY = 'restrict,port-forwarding,permitopen="{}",permitlisten="1",command="false"'
FORWARDER = """import select, socket, sys
near, far = socket.socket(fileno=0), socket.create_connection(sys.argv[sys.argv.index("-W") + 1].split(":"))
while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
    (far if ready is near else near).sendall(data)
"""


@dataclass
class Server:
    """``ssh server`` starts an sshd for that one connection, which lets the key forward to the host only."""

    folder: Path
    host: Listener
    closed: str  # an endpoint that refuses connections

    def client(self, cluster: Cluster, endpoint: str = "", address: str = "") -> Client:
        endpoint, tunnel = endpoint or self.closed, Tunnel("server", address or self.host.endpoint)
        return Client([endpoint], credentials(cluster), tunnels={endpoint: tunnel})

    def runs(self) -> list[str]:
        """The process id and the arguments of each ssh."""
        return (self.folder / "runs").read_text().splitlines()


@pytest.fixture(scope="module")
def sshd() -> Path:
    """Unpacked, because installing it would open this machine's port 22."""
    if (installed := Path("/usr/sbin/sshd")).exists():
        return installed
    return unpacked("sshd", "openssh-server", suite="bookworm") / "usr/sbin/sshd"


@pytest.fixture
def folder() -> Iterator[Path]:
    """One that any user may enter."""
    with tempfile.TemporaryDirectory(prefix="argosy-sshd-") as name:
        os.chmod(name, 0o755)
        yield Path(name)


@pytest.fixture
def server(cluster: Cluster, sshd: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    """sshd runs without privileges, so that it needs no user of its own."""
    user = pwd.getpwnam("daemon") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
    unprivileged = f"setpriv --reuid={user.pw_uid} --regid={user.pw_gid} --clear-groups " * (os.geteuid() == 0)
    shutil.copy(sshd, folder)
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True)
    os.chown(folder / "host", user.pw_uid, -1)
    host = Listener(cluster.identity("m1"))
    files = {
        "runs": "",
        "authorized": f"{FORWARD_ONLY.format(host.endpoint)} {(folder / 'user.pub').read_text()}",
        "known": f"server {(folder / 'host.pub').read_text()}",
        "sshd_config": f"HostKey {folder}/host\nAuthorizedKeysFile {folder}/authorized\nStrictModes no\n"
        "UsePAM no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nKexAlgorithms curve25519-sha256\n",
        "ssh_config": f"ProxyCommand {unprivileged}{folder}/sshd -i -q -f {folder}/sshd_config\nUser {user.pw_name}\n"
        f"IdentityFile {folder}/user\nIdentityAgent none\nUserKnownHostsFile {folder}/known\n",
        "ssh": f'#!/bin/sh\necho $$ "$@" >> {folder}/runs\n'
        f'exec /usr/bin/ssh -F {folder}/ssh_config -oConnectTimeout={PATIENCE_S:.0f} "$@"\n',
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    (folder / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    with socket.socket() as unused:
        unused.bind((LOOPBACK, 0))
        yield Server(folder, host, f"{LOOPBACK}:{unused.getsockname()[1]}")
    host.close()


def test_a_closed_port_is_reached_through_the_program_ssh(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a substitute, so that `make test` need not install an ssh server."""
    (tmp_path / "ssh").write_text(f"#!{sys.executable} -S\n{FORWARDER}")
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with closing(Listener(cluster.identity("m1"))) as host, socket.socket() as unused:
        unused.bind((LOOPBACK, 0))
        with closing(Server(tmp_path, host, f"{LOOPBACK}:{unused.getsockname()[1]}").client(cluster)) as client:
            assert client.ask("hello", PATIENCE_S) == ["client", "hello"]


@thorough
def test_a_closed_port_is_reached_with_a_key_that_can_only_forward(server: Server, cluster: Cluster) -> None:
    client, large = server.client(cluster), "x" * 500_000
    assert client.ask("hello", PATIENCE_S) == ["client", "hello"]
    assert client.ask(large, PATIENCE_S) == ["client", large]
    client.close()
    (run,) = server.runs()
    assert "-oBatchMode=yes" in run and not Path(f"/proc/{run.split()[0]}").exists()
    assert subprocess.run(["ssh", "server", "true"], stdin=subprocess.DEVNULL, check=False).returncode == 1


@thorough
@pytest.mark.parametrize("first", ["works", "fails", "is slow"])
def test_three_closed_ports_cause_no_abandoned_login(
    server: Server, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    """OpenSSH blocks an address whose connections end before they have authenticated."""
    monkeypatch.setattr("transport.client._LOGIN_S", 0.3 if first == "is slow" else PATIENCE_S, raising=False)
    ssh, gate, outcomes = (server.folder / name for name in ("ssh", "gate", "outcomes"))
    outcomes.touch()
    delay = {"works": "sleep 1", "fails": "exit 255", "is slow": f"until [ -e {gate} ]; do sleep 0.1; done"}[first]
    script = ssh.read_text().replace("exec ", f'case "$*" in *sam@server) {delay} ;; esac\n')
    ssh.write_text(f"{script}echo finished >> {outcomes}\n")
    user = pwd.getpwnam("daemon").pw_name if os.geteuid() == 0 else pwd.getpwuid(os.geteuid()).pw_name
    ssh.write_text(ssh.read_text().replace("/usr/bin/ssh ", f"/usr/bin/ssh -l {user} "))
    endpoints = [f"127.0.0.{number}:{server.closed.rpartition(':')[2]}" for number in (1, 2, 3)]
    destinations = ["sam@server", "server", "server"]
    tunnels = {at: Tunnel(to, server.host.endpoint) for at, to in zip(endpoints, destinations, strict=True)}
    with closing(Client(endpoints, credentials(cluster), tunnels=tunnels)) as client:
        assert client.ask("hello", 12 * PATIENCE_S) == ["client", "hello"]
        if first == "is slow":
            gate.touch()
            wait_until(
                "the other logins end by themselves", lambda: outcomes.read_text().count("\n") == len(server.runs()) - 1
            )
        else:
            assert len(server.runs()) == (1 if first == "works" else 2)


@thorough
def test_an_open_port_needs_no_ssh(server: Server, cluster: Cluster) -> None:
    client = server.client(cluster, server.host.endpoint)
    assert client.ask("hello", PATIENCE_S) == ["client", "hello"] and not server.runs()
    client.close()


@thorough
def test_a_tunnel_that_has_ended_is_opened_again(server: Server, cluster: Cluster) -> None:
    client = server.client(cluster)
    client.ask("hello", PATIENCE_S)
    os.kill(pid := int(server.runs()[0].split()[0]), 9)
    wait_until("ssh has ended", lambda: "zombie" in Path(f"/proc/{pid}/status").read_text())
    assert client.ask("again", PATIENCE_S) == ["client", "again"]
    client.close()


@thorough
def test_a_login_does_not_replace_the_certificates(server: Server, strangers: Cluster) -> None:
    with pytest.raises(UnreachableError, match="ssh server: its certificate is not signed by the context's authority"):
        server.client(strangers).ask("hello", PATIENCE_S)


@thorough
def test_a_refusal_to_forward_is_named(server: Server, cluster: Cluster) -> None:
    with pytest.raises(UnreachableError, match=f"ssh server: .*prohibited.*{server.closed}: connection refused"):
        server.client(cluster, address=server.closed).ask("hello", PATIENCE_S)


@pytest.mark.parametrize("has_terminal", [False, True])
@thorough
def test_a_changed_host_key_is_refused_and_ssh_may_prompt_only_at_a_terminal(
    server: Server, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, has_terminal: bool
) -> None:
    (server.folder / "known").write_text(f"server {(server.folder / 'user.pub').read_text()}")
    for stream in (ssh_tunnel.sys.stdin, ssh_tunnel.sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: has_terminal)
    with pytest.raises(UnreachableError, match="Host key verification failed"):
        server.client(cluster).ask("hello", PATIENCE_S)
    assert ["BatchMode" in run for run in server.runs()] == ([True, False] if has_terminal else [True])


def test_the_context_keeps_tunnels_for_both_addresses_of_a_host(tmp_path: Path) -> None:
    tunnel = Tunnel("ssh://sam@[2001:db8::1]:2222", "10.0.0.1:7001")
    Context(path := tmp_path / "context.toml", (), None, {"a:7001": "public:7001"}, {"a:7001": tunnel}).save()
    assert Context.load(path).tunnels == {"a:7001": tunnel, "public:7001": tunnel}
    assert tunnel.for_user("ci").destination == "ssh://ci@[2001:db8::1]:2222"
    assert Tunnel("root@b", "b:7001").for_user("").destination == "b"


@pytest.mark.parametrize(
    "entry", ['"b"', "{}", "{destination = 1}", '{destination = "-F x"}', '{destination = "a b"}', '{host = "b"}']
)
def test_a_context_with_a_malformed_tunnel_is_refused(tmp_path: Path, entry: str) -> None:
    (path := tmp_path / "context.toml").write_text(f'[ssh]\n"a:7001" = {entry}\n')
    with pytest.raises(ContextError, match="^ssh: "):
        Context.load(path)
