"""A cluster of the previous version is upgraded machine by machine, with its units running.

Only two successive versions are promised to work together, so hosts of older releases never run beside this version.
Their clusters are stopped as a whole: see ``test_older_data.py``.
"""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from argosy.cli.session import ClientSession
from argosy_core.rules.version import VERSION

from ...previous import PREVIOUS, install_previous, version_of
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, alive, port_offset, run_argosy, signal_process

VOTERS, AGENT = ("m1", "m2", "m3"), "m4"
UNIT = f"[Service]\nExecStart=/bin/sleep 100000\n[X-Fleet]\nMachineID=%s\n[X-Argosy]\n{STAYS}\n"
#: Commands that only read, and a part of what each prints about a cluster after :func:`fill`, with the unit "talks".
LISTINGS = {
    "cluster status": "leader",
    "machine list": AGENT,
    "machine show m1": "m1",
    "unit list": "on-m1.service",
    "unit files": "on-m1.service",
    "unit cat on-m1": "/bin/sleep",
    "unit status on-m1": "running",
    "unit why on-m1": "m1",
    "unit history on-m1": "m1",
    "unit logs talks": "good morning",
    "unit logs --all talks": "good morning",
    "volume list --json": "[]",
    "secret list": "db",
    "lock status --group db": "somebody",
    "access log": "unit",
    "events": "on-m1",
}


class MixedCluster(Cluster):
    """Three voters and an agent, founded by the previous version; each is started in the version that a test names."""

    def __init__(self, folder: Path, offset: int, commit: str) -> None:
        super().__init__(folder, offset, machines=4)
        self.previous = install_previous(folder / "previous", commit)
        self.upgraded: set[str] = set()

    def by_previous(self, *words: str) -> str:
        """What a command of the previous version prints."""
        done = run_argosy(self.home, *words, PYTHONPATH=str(self.previous), ARGOSY_CONTEXT=str(self.context))
        assert done.returncode == 0, f"argosy {' '.join(words)}: {done.stderr}{done.stdout}{self.host_logs()}"
        return done.stdout

    def up(self) -> None:
        place = ("--dir", str(self.dir))
        offset = ("--port-offset", str(self.offset))
        self.by_previous("up", "--machines", "3", *place, *offset, "--detach", "--no-default")
        # only the test restarts hosts
        watcher = int((self.dir / "up.pid").read_text())
        signal_process(watcher, signal.SIGKILL)
        wait_until("the watcher to be gone", lambda: not Path(f"/proc/{watcher}").exists())
        marker = self.dir / "cluster.json"
        marker.write_text(json.dumps({**json.loads(marker.read_text()), "machines": 4}))
        (self.dir / AGENT).mkdir()
        token = self.by_previous("cluster", "token", "--role", "agent").strip()
        text = (self.dir / "m3" / "host.toml").read_text().replace("m3", AGENT)
        for base in (4000, 2378, 7000):
            text = text.replace(str(base + 3 + self.offset), str(base + 4 + self.offset))
        joining = f'join = ["{self.transport(1)}"]\ntoken = "{token}"\nrole = "agent"\n'
        (self.dir / AGENT / "host.toml").write_text(text + joining)
        self.by_previous("local", "boot", AGENT, *place)
        self.await_ready()

    def stop_host(self, machine: str) -> None:
        pid = self.host_pid(machine)
        signal_process(pid, signal.SIGTERM)
        wait_until(f"{machine}'s host to end", lambda: not alive(pid))

    def upgrade(self, machine: str) -> None:
        """Start a machine's host again, in this version."""
        self.stop_host(machine)
        self.local("boot", machine)
        self.upgraded.add(machine)
        self.await_started(machine, VERSION)

    def upgrade_at_once(self) -> None:
        """Stop all hosts, and then start them in this version."""
        for machine in self.names():
            self.stop_host(machine)
        for machine in self.names():
            self.local("boot", machine)
            self.upgraded.add(machine)
        for machine in self.names():
            self.await_started(machine, VERSION)

    def roll_back(self, machine: str) -> None:
        """Start a machine's host again, in the previous version."""
        self.stop_host(machine)
        self.by_previous("local", "boot", machine, "--dir", str(self.dir))
        self.upgraded.discard(machine)
        self.await_started(machine, version_of(self.previous))

    def await_started(self, machine: str, version: str) -> None:
        def versions() -> dict[str, str]:
            return {row["name"]: row["version"] for row in self.ask("machine.list")}

        wait_until(f"{machine} to run version {version}", lambda: versions()[machine] == version)
        self.await_whole()

    def lead(self, machine: str) -> None:
        """Make a voter the leader."""

        def leads() -> bool:
            leader = self.leader()
            if leader != machine:
                asked = ClientSession(str(self.context), self.transport(int(leader[1:])))
                asked.try_ask("cluster.transfer", to=machine)
                asked.client().close()
            return leader == machine

        wait_until(f"{machine} to lead", leads)

    def pids(self) -> dict[str, int]:
        """The main process of each unit that runs."""
        return {row["unit"]: row["pid_or_container"] for row in self.units() if row["sub"] == "running"}


@pytest.fixture
def mixed(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[MixedCluster]:
    """``indirect`` parameter: the commit whose version founds the cluster; by default the previous release."""
    with port_offset(4) as offset:
        made = MixedCluster(tmp_path, offset, getattr(request, "param", PREVIOUS))
        try:
            made.up()
            yield made
        finally:
            made.down()


def fill(cluster: MixedCluster) -> Callable[[], None]:
    """Give a cluster of the previous version units, keys, a lock, a secret and a user; returns what checks them."""
    files = [str(cluster.write_unit(f"on-{machine}.service", UNIT % machine)) for machine in cluster.names()]
    cluster.by_previous("unit", "start", *files)
    pids = cluster.pids()
    assert len(pids) == len(files)
    cluster.by_previous("lock", "acquire", "--group", "db", "somebody")
    secret = cluster.home / "secret"
    secret.write_text("s3cret")
    cluster.by_previous("secret", "set", "db", "--file", str(secret))
    jane = json.dumps({"user": "jane", "password": "x"}).encode()
    made = cluster.http(1, "PUT", "/v2/auth/users/jane", jane)
    if made.status == 403:  # only version 0.1.0 lets everybody do this
        made = cluster.administer(1, "PUT", "/v2/auth/users/jane", jane)
    assert made.status == 201
    assert cluster.http(1, "PUT", "/v2/keys/kept", {"value": "1", "ttl": "100000"}).status == 201

    def check() -> None:
        assert {unit: pid for unit, pid in cluster.pids().items() if unit in pids} == pids, "a unit was restarted"
        assert [row["machine"] for row in cluster.ask("lock.status", group="db")[0]["holders"]] == ["somebody"]
        for voter in cluster.upgraded.intersection(VOTERS):
            assert cluster.administer(int(voter[1:]), "GET", "/v2/auth/users/jane").status == 200
        assert 0 < cluster.http(1, "GET", "/v2/keys/kept").json()["node"]["ttl"] <= 100000

    return check


def start_with_a_secret(cluster: MixedCluster, name: str, machine: str) -> Callable[[], None]:
    """Start a unit that needs a secret, with commands of this version; returns what checks that it keeps its process."""
    cluster.ok("secret", "set", name, "--file", str(cluster.home / "secret"))
    text = UNIT % machine + f"Secret={name}\n"
    cluster.ok("unit", "start", str(cluster.write_unit(f"{name}.service", text)))
    pid = cluster.pids()[f"{name}.service"]

    def check() -> None:
        assert cluster.pids().get(f"{name}.service") == pid, f"{name} was restarted"

    return check


def operate(cluster: MixedCluster, name: str, machine: str) -> None:
    """Commands of both versions, about a unit that runs on one machine."""
    file = cluster.write_unit(f"{name}.service", UNIT % machine)
    cluster.by_previous("unit", "start", str(file))
    assert cluster.row(name)["machine"] == machine
    cluster.destroy(name)
    for number in range(1, cluster.machines + 1):
        assert cluster.http(number, "PUT", f"/v2/keys/{name}", {"value": machine}).status in (200, 201)


def assert_has_keys(cluster: MixedCluster) -> None:
    """The secret of :func:`fill` can be encrypted anew, and every voter can sign certificates."""
    assert "1 secrets encrypted" in cluster.ok("secret", "rotate")
    wait_until(
        "every voter to have the authority's key",
        lambda: all((cluster.dir / voter / "identity" / "ca.key").exists() for voter in VOTERS),
    )


def start_talker(cluster: MixedCluster) -> None:
    """Start the unit whose log :data:`LISTINGS` reads."""
    talks = UNIT.replace("/bin/sleep 100000", "/bin/sh -c 'echo good morning; exec sleep 100000'") % AGENT
    cluster.by_previous("unit", "start", str(cluster.write_unit("talks.service", talks)))
    wait_until(
        "the unit to have written its line", lambda: "good morning" in cluster.by_previous("unit", "logs", "talks")
    )


def assert_listings(run: Callable[..., str]) -> None:
    for words, expected in LISTINGS.items():
        assert expected in run(*words.split()), words


@pytest.mark.parametrize("mixed", [PREVIOUS], ids=["previous"], indirect=True)
def test_a_cluster_of_an_earlier_version_is_upgraded_machine_by_machine(mixed: MixedCluster) -> None:
    """No unit is restarted, no acknowledged write lost; an old leader works with new hosts, and the reverse."""
    check = fill(mixed)
    mixed.lead("m1")
    with mixed.writer("/during") as writer:
        mixed.upgrade("m2")
        operate(mixed, "led-by-old", "m2")
        mixed.lead("m2")
        operate(mixed, "led-by-new", AGENT)
        check()
        mixed.upgrade("m1")
        mixed.upgrade("m3")
        mixed.upgrade(AGENT)
        writer.await_more(10)
    mixed.assert_kept(writer, "/during")
    check()
    assert_has_keys(mixed)


@pytest.mark.parametrize("mixed", [PREVIOUS], ids=["previous"], indirect=True)
def test_an_upgrade_can_be_rolled_back_halfway_and_when_it_is_complete(mixed: MixedCluster) -> None:
    """The previous version takes over the units that this one has started, and reads what this one has stored."""
    check = fill(mixed)
    first = mixed.leader()
    second, last = (machine for machine in VOTERS if machine != first)
    with mixed.writer("/during") as writer:
        for machine in (AGENT, first, second):
            mixed.upgrade(machine)
        mixed.lead(first)
        check_halfway = start_with_a_secret(mixed, "begun-halfway", first)
        start_with_a_secret(mixed, "on-old", last)
        for machine in (first, AGENT):
            mixed.roll_back(machine)
            check()
            check_halfway()
        for machine in (AGENT, first, last):
            mixed.upgrade(machine)
        check_at_the_end = start_with_a_secret(mixed, "begun-at-the-end", AGENT)
        for machine in (*VOTERS, AGENT):
            mixed.roll_back(machine)
            check()
        check_halfway()
        check_at_the_end()
        operate(mixed, "on-old-again", AGENT)
        writer.await_more(10)
    mixed.assert_kept(writer, "/during")


@pytest.mark.parametrize("mixed", [PREVIOUS], ids=["previous"], indirect=True)
def test_the_commands_of_each_version_show_a_cluster_of_the_other(mixed: MixedCluster) -> None:
    """Operators upgrade their own machines before or after the hosts."""
    fill(mixed)
    start_talker(mixed)
    assert_listings(mixed.ok)
    mixed.upgrade("m3")
    assert json.loads(mixed.argosy("doctor", "--json").stdout)["checks"]["versions"] == "problem"
    for machine in ("m1", "m2", AGENT):
        mixed.upgrade(machine)
    assert_listings(mixed.by_previous)
