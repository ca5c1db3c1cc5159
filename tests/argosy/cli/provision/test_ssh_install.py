"""What `machine add` reports about a machine on which a host cannot be installed, and how it uses apt."""

from __future__ import annotations

import re
import socket
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from argosy.cli.provision import addition, addresses, local_cluster, ssh_install
from argosy.cli.provision.ssh_install import AddError, Remote, RemoteFacts, install_engine
from argosy.cli.session import ClientSession, default_context
from argosy_core.rules.cluster.user_data import Invitation
from argosy_core.rules.version import VERSION
from transport.client import UnreachableError
from transport.context import Context
from transport.ssh_tunnel import Tunnel

from ....mock_session import mock_session

ALL = frozenset({"root", "apt", "systemd"})
FIT = RemoteFacts("m", ALL, "10.0.0.1", "arm64", 35, 9000, frozenset({22}))
MACHINE = {"id": "1", "name": "m", "address": "10.0.0.1:7001", "metadata": {}, "state": "ready"}
VOTER = {"id": "2", "name": "v", "role": "voter", "state": "active", "seen": True, "certificate_end": 0}
STATUS = {"name": "cluster", "leader": "v", "term": 1, "commit_index": 1, "revision": 1}
WANTED = addition.Wanted(Invitation((), "", "voter"), ingress=True)


class Scripted(Remote):
    """Its first commands fail with these texts."""

    def __init__(self, *failures: str) -> None:
        self.destination, self.is_closed, self.failures = "m", False, list(failures)
        self.commands: list[str] = []

    def call(self, command: tuple[str, ...], data: bytes = b"") -> str:
        self.commands.append(" ".join(command))
        if self.failures:
            raise AddError(self.failures.pop(0))
        return ""


def remote_at(host: str) -> Mock:
    return Mock(destination=f"sam@{host}", host_name=lambda: host)


def target(**changes: Any) -> addition.Target:
    return addition.Target(Scripted(), replace(FIT, **changes))


@pytest.mark.parametrize(
    ("changes", "part"),
    [
        ({"found": ALL - {"root"}}, "must be root"),
        ({"found": ALL - {"apt"}}, "apt-get"),
        ({"found": ALL - {"systemd"}}, "systemd"),
        ({"architecture": "armhf"}, "not amd64 or arm64"),
        ({"glibc_minor": 31}, "older than Debian 12"),
        ({"free_mib": 80}, "80 MiB free"),
        ({"ports": frozenset({443})}, "port 443"),
        ({"name": "my_vm"}, "my_vm"),
    ],
)
def test_each_thing_that_is_missing_is_named(changes: dict[str, Any], part: str) -> None:
    """Nothing else is reported."""
    (phrase,) = addition.machine_problems(target(**changes), WANTED, "")
    assert part in phrase


def test_a_package_must_fit_the_machine() -> None:
    machine = target(found=ALL - {"root"} | {"sudo"})
    assert not list(addition.machine_problems(machine, WANTED, "arm64"))
    assert "is for amd64" in next(addition.machine_problems(machine, WANTED, "amd64"))


def test_a_member_is_not_taken_into_a_new_cluster(tmp_path: Path) -> None:
    (phrase,) = addition.founding_problems([target(), target(found=ALL | {"joined"})], WANTED, tmp_path / "new")
    assert "belongs to a cluster already" in phrase


def test_a_new_machine_gets_a_version_that_its_cluster_runs() -> None:
    assert not list(addition.joining_problems([target()], WANTED, {"a": "0.3.0", "b": VERSION}))
    assert not list(addition.joining_problems([target()], replace(WANTED, package=Path("a.deb")), {"a": "0.3.0"}))
    assert "runs 0.3.0" in next(addition.joining_problems([target()], WANTED, {"a": "0.3.0"}))


def test_the_versions_of_a_cluster_are_listed_by_their_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(addition, "VERSION", "0.11.0")
    (problem,) = addition.joining_problems([target()], WANTED, {"a": "0.10.0", "b": "0.9.0"})
    assert "runs 0.9.0, 0.10.0, and" in problem


def test_docker_is_installed_only_where_there_is_none() -> None:
    """Debian's package would replace that of Docker's own repository."""
    for found, is_installed in ((ALL, True), (ALL | {"docker"}, False), (ALL | {"docker", "half-docker"}, True)):
        install_engine(remote := Scripted(), RemoteFacts("m", found), print)
        assert any("docker.io apparmor" in command for command in remote.commands) == is_installed


def test_an_installation_that_a_power_cut_has_interrupted_is_completed() -> None:
    ssh_install.install_storage(remote := Scripted("E: dpkg was interrupted, you must manually run ..."), print)
    assert "--configure" in remote.commands[1] and remote.commands[-1] == remote.commands[0]


def test_a_repaired_host_is_awaited_although_its_old_record_is_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    member = target(found=ALL | {"joined", "installed"})
    trial = Mock()
    trial.inspect.return_value.holds_lease = False
    monkeypatch.setattr(addition, "_probe", lambda *_: [member])
    monkeypatch.setattr(addition, "Trial", lambda _: trial)
    monkeypatch.setattr(addition, "reinstall", lambda _session, trials, *_: trials)
    session = mock_session(timeout=-1, context=None, try_call=Mock(return_value=[MACHINE]))
    wanted = replace(WANTED, package=Path("a.deb"))
    with pytest.raises(AddError, match="has not joined"):
        addition.add_machines(session, [], wanted)
    trial.inspect.return_value.holds_lease = True
    assert addition.add_machines(session, [], wanted) == [member.facts.name]


def test_a_slow_first_host_is_awaited_and_a_closed_port_is_named() -> None:
    silent = UnreachableError("no answer in time")
    session = mock_session(timeout=600, try_call=Mock(side_effect=[silent, [MACHINE], silent]))
    addition._await_ready(session, target())
    session.timeout = -1
    with pytest.raises(AddError, match="no answer in time.*port 7001"):
        addition._await_ready(session, target())


def test_the_first_machine_is_told_to_bootstrap(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(addition, "_probe", lambda *_: [target()])
    session = mock_session(context="", endpoint="", try_call=Mock(side_effect=UnreachableError("connection refused")))
    with pytest.raises(AddError, match="no cluster to join.*add --bootstrap"):
        addition.add_machines(session, [], WANTED)


def test_voters_that_a_new_machine_cannot_reach_are_named_before_anything_is_installed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    new = target()
    monkeypatch.setattr(new.remote, "call", lambda command: subprocess.check_output(command, text=True))
    monkeypatch.setattr(addition, "_probe", lambda *_: [new])
    monkeypatch.setattr(addition, "_package_of", Mock(side_effect=AddError("the installation begins")))

    def add(*servers: socket.socket, last_role: str = "voter") -> None:
        members = [VOTER | {"address": f"127.0.0.1:{server.getsockname()[1]}"} for server in servers]
        members[-1]["role"] = last_role
        addition.add_machines(
            mock_session(context="any", call=Mock(side_effect=[[], STATUS | {"members": members}])), [], WANTED
        )

    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(AddError, match="changing-provider.md\nno machine was changed"):
            add(closed)
        with pytest.raises(AddError, match="the installation begins"):
            add(listening, closed)
        assert f"cannot reach the voters at 127.0.0.1:{closed.getsockname()[1]};" in capsys.readouterr().err
        with pytest.raises(AddError, match="the installation begins"):
            add(listening, closed, last_role="learner")  # The standby will vote once the new machine has joined.
        assert f"cannot reach the voters at 127.0.0.1:{closed.getsockname()[1]};" in capsys.readouterr().err
        with pytest.raises(AddError, match="no machine was changed"):
            add(closed, listening, last_role="learner")


def test_hosts_of_0_3_0_tell_their_version_under_another_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(addition, "_probe", lambda *_: [target()])
    session = mock_session(context="any", call=Mock(return_value=[MACHINE | {"name": "a", "version": "0.3.0"}]))
    with pytest.raises(AddError, match="the cluster runs 0.3.0"):
        addition.add_machines(session, [], WANTED)


def test_a_machine_behind_nat_and_ufw_gets_its_public_address_and_the_rules(capsys: pytest.CaptureFixture[str]) -> None:
    remote = Mock(facts=lambda: replace(FIT, found=ALL | {"ufw"}), host_name=lambda: "203.0.113.1")
    for public in (False, True):
        (probed,) = addition._probe([remote], replace(WANTED, public=public))
        assert ('public-address = "203.0.113.1"' in probed.addressed(WANTED.settings).settings()) == public
    assert "ufw allow 7002/udp && ufw allow 80/tcp" in capsys.readouterr().err


def test_the_context_is_saved_with_the_address_that_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.reach.is_reachable", lambda address: address == "public:7001")
    monkeypatch.setattr(addresses, "public_address", lambda *_: "203.0.113.1")
    Context(path := tmp_path / "context.toml", ("first:7001",), None).save()
    session = mock_session(call=lambda _: [MACHINE])
    addition._remember_addresses(session, [addition.Target(remote_at("public"), FIT)], WANTED, path)
    assert Context.load(path).endpoints == ("first:7001", "public:7001")


def found_behind_closed_ports(monkeypatch: pytest.MonkeyPatch, advertised: str = "10.0.0.1:7001") -> Context:
    monkeypatch.setattr("argosy.cli.reach.is_reachable", lambda _: False)
    monkeypatch.setattr(ssh_install, "fetch_context", lambda _, path, __: Context(path, (advertised,), None).save())
    default_context().parent.mkdir(parents=True, exist_ok=True)
    addition._start_founder(ClientSession(), addition.Target(remote_at("203.0.113.1"), FIT), WANTED, default_context())
    return Context.load(default_context())


@pytest.fixture
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    default_context().parent.mkdir()
    return tmp_path


@pytest.mark.parametrize("case", ["first attempt", "after an attempt of 0.4.0", "--public"])
def test_a_founder_behind_nat_with_a_closed_port_is_reached_through_ssh(
    own_home: Path, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    if "0.4.0" in case:
        Context(default_context(), ("10.0.0.1:7001",), None).save()
    context = found_behind_closed_ports(monkeypatch, "203.0.113.1:7001" if case == "--public" else "10.0.0.1:7001")
    assert context.endpoints == ("203.0.113.1:7001",)
    assert context.tunnels["203.0.113.1:7001"] == Tunnel("sam@203.0.113.1", "10.0.0.1:7001")


def test_only_the_context_of_a_local_cluster_is_replaced(own_home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (local := own_home / "local").mkdir()
    Context(local / "context.toml", ("127.0.0.1:7001",), None).save()
    assert local_cluster.make_default(local)
    assert "belongs to another cluster" in next(addition.founding_problems([target()], WANTED, default_context()))
    (local / "cluster.json").touch()
    assert not list(addition.founding_problems([target()], WANTED, default_context()))
    assert found_behind_closed_ports(monkeypatch).endpoints == ("203.0.113.1:7001",)
    assert Context.load(local / "context.toml").endpoints == ("127.0.0.1:7001",)
    assert "belongs to another cluster" in next(addition.founding_problems([target()], WANTED, default_context()))


@pytest.mark.parametrize(
    ("bootstrap", "ingress", "ports"), [(True, True, "80 443"), (False, False, "7001 7002 80 443")]
)
def test_ufw_rules_for_a_single_server_and_for_one_that_joins(
    capsys: pytest.CaptureFixture[str], bootstrap: bool, ingress: bool, ports: str
) -> None:
    remote = Mock(destination="m", facts=lambda: replace(FIT, found=ALL | {"ufw"}))
    addition._probe([remote], replace(WANTED, bootstrap=bootstrap, ingress=ingress))
    assert re.findall(r"ufw allow (\d+)", capsys.readouterr().err) == ports.split()


class Here(Remote):
    """Runs the probes on this machine, with some programs replaced by scripts."""

    def __init__(self, folder: Path, **scripts: str) -> None:
        self.destination, self.is_closed, self._sudo, self._path = "here", False, (), f"{folder}:/usr/bin:/bin"
        for name, text in (scripts | {"sudo": "exit 1"}).items():
            (folder / name).write_text(f"#!/bin/sh\n{text}\n")
            (folder / name).chmod(0o755)

    def _run(self, text: str, data: bytes = b"") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["/bin/sh", "-c", text], env={"PATH": self._path}, capture_output=True, text=True, check=False
        )


def test_the_free_space_is_measured_with_the_options_of_posix(tmp_path: Path) -> None:
    """Rust's coreutils have no ``df -m``."""
    table = "Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/vda1 9000000 1 2097152 1% /"
    facts = Here(tmp_path, df=f'test "$1" = -Pk && echo "{table}"', ss="true").facts()
    assert (facts.free_mib, facts.unknown) == (2048, ())


def test_a_probe_that_fails_is_no_measurement(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    probed = addition._target(Here(tmp_path, df="exit 1", ss="exit 1", getconf="exit 1"), WANTED, is_alone=True)
    assert not list(
        addition.machine_problems(target(glibc_minor=0, free_mib=0, unknown=probed.facts.unknown), WANTED, "")
    )
    assert probed.facts.unknown == ("glibc_minor", "free_mib", "ports")
    assert probed.has_argosy or capsys.readouterr().err.count("is not checked") == 3


def test_an_unsupported_program_is_named_and_the_machine_is_added(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(ssh_install, "SEARCH_PATH", str(tmp_path))
    remote = Here(tmp_path, haproxy="echo HAProxy version 2.4.22; echo Status: 1.0", restic="echo restic 0.14.0")
    addition._install(addition.Target(remote, FIT), WANTED, None)
    (warning,) = capsys.readouterr().err.splitlines()
    assert "for the ingress: HAProxy 2.4.22 is not supported" in warning


def test_the_advice_of_a_server_that_forbids_root_is_shown(tmp_path: Path) -> None:
    """Cloud images force a command that names the right user."""
    advice = 'Please login as the user "ubuntu" rather than the user "root".'
    remote = Here(tmp_path)
    remote._run = lambda _: subprocess.CompletedProcess([], 142, f"{advice}\x1b\n\n")
    with pytest.raises(AddError) as caught:
        remote.facts()
    assert str(caught.value) == f"here: ssh ended with status 142; the server says: {advice}"


ADDRESSES = """echo '2: eth0    inet 203.0.113.1/32 scope global eth0
3: enp7s0    inet6 fd00::2/64 scope global
3: enp7s0    inet 10.0.0.2/32 brd 10.0.0.2 scope global dynamic enp7s0'"""


@pytest.mark.parametrize(
    ("choice", "host"), [("enp7s0", "10.0.0.2"), ("10.0.0.0/16", "10.0.0.2"), ("fd00::/64", "[fd00::2]")]
)
def test_founder_and_joiners_listen_on_the_private_interface(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, choice: str, host: str
) -> None:
    wanted, started = replace(WANTED, private_interface=choice), []
    probed = addition._target(Here(tmp_path, ip=ADDRESSES, iptables="true"), wanted, is_alone=False)
    probed = replace(probed, facts=replace(probed.facts, found=ALL))
    monkeypatch.setattr(addition, "invite_remote", lambda *_: Invitation(("10.0.0.1:7001",), "token", "voter"))
    monkeypatch.setattr(addition, "_await_ready", lambda *_: None)
    monkeypatch.setattr(ssh_install, "start", lambda _, invitation: started.append(invitation))
    addition._start(Mock(), [probed], wanted, tmp_path / "context.toml")
    for invitation in (probed.addressed(wanted.settings), started[0]):
        assert f'transport = "{host}:7001"' in invitation.settings()


def test_a_missing_private_interface_is_refused_with_those_that_exist(tmp_path: Path) -> None:
    with pytest.raises(AddError, match=r"no address on eth1; it has eth0 \(203.0.113.1\), enp7s0"):
        addition._probe([Here(tmp_path, ip=ADDRESSES, iptables="true")], replace(WANTED, private_interface="eth1"))
