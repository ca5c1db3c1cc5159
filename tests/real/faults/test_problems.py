"""Hosts on small file systems: a full disk is reported everywhere, until space is freed."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

from argosy.drivers.machine.disk_check import MIB, DiskCheck

from ...waiting import wait_until
from ..cluster import request
from ..disks import filled, small_disk
from ..hosts import Hosts

before_merge = pytest.mark.slow("It adds little to the merge check.")


@contextmanager
def _on_small_disks(folder: Path, voters: int, agents: int) -> Iterator[Hosts]:
    with ExitStack() as stack:
        for number in range(1, voters + agents + 1):
            stack.enter_context(small_disk(folder / f"h{number}", "size=64m,mode=0700"))
        hosts = stack.enter_context(Hosts.at_free_ports(folder, voters + agents))
        hosts.found(voters, agents)
        yield hosts


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """The only voter h1, and the agent h2."""
    with _on_small_disks(tmp_path_factory.mktemp("pair"), 1, 1) as hosts:
        yield hosts


def _problems(hosts: Hosts, through: int = 1) -> dict[str, list[str]]:
    """The problems as the web page lists them."""
    machines = request(hosts.port(through), "GET", "/ui/v1/overview").json()["machines"]
    assert machines
    return {row["name"]: row["problems"] for row in machines if row["problems"]}


def _health(hosts: Hosts, number: int) -> int:
    return request(hosts.port(number), "GET", "/health").status


def _metrics(hosts: Hosts, number: int) -> list[str]:
    return request(hosts.port(number), "GET", "/metrics").text.splitlines()


@pytest.mark.parametrize(("full", "other", "margin"), [(1, 2, -1), (2, 1, 0)], ids=["voter", "agent"])
def test_a_full_disk_is_reported_everywhere_until_space_is_freed(
    pair: Hosts, full: int, other: int, margin: int
) -> None:
    name = f"h{full}"
    with filled(pair.folder / name):
        assert wait_until("the problem", lambda: _problems(pair).get(name)) == ["disk full"]
        assert _health(pair, full) == 503
        wait_until("the other machine to be healthy", lambda: _health(pair, other) == 200)
        assert {"argosy_machine_cannot_write 1.0", 'argosy_machine_problem{source="disk"} 1.0'} <= {
            *_metrics(pair, full)
        }
        seen = pair.json("top")
        assert seen["cluster"]["quorum_margin"] == margin
        ((text,),) = (row["problems"] for row in seen["machines"] if row["name"] == name)
        assert text.startswith(f"disk full: {pair.folder / name}")
        assert seen["cluster"]["problems"] == [{"machine": name, "text": text}]
    wait_until("the problem to end", lambda: not _problems(pair) and _health(pair, full) == 200)
    assert "argosy_machine_cannot_write 0.0" in _metrics(pair, full)
    log = (pair.folder / f"{name}.log").read_text()
    assert (log.count(f"problem: {text}"), log.count(f"problem resolved: {text}")) == (1, 1)


@pytest.mark.parametrize("number", [1, 2], ids=["voter", "agent"])
def test_only_metrics_are_served_under_any_host_name(pair: Hosts, number: int) -> None:
    def status(method: str, path: str) -> int:
        connection = HTTPConnection("127.0.0.1", pair.port(number), timeout=10)
        try:
            connection.request(method, path, headers={"Host": "node1.example:4001"})
            return connection.getresponse().status
        finally:
            connection.close()

    assert status("GET", "/metrics") == status("HEAD", "/metrics") == 200
    for path in ("/", "/health", "/ui/v1/overview", "/v2/keys/", "/metrics/", "/metrics/../v2/keys/"):
        assert status("GET", path) == 403, path
    assert status("POST", "/metrics") == 403


@pytest.mark.parametrize("number", [1, 2], ids=["voter", "agent"])
def test_a_host_starts_again_on_a_full_disk(pair: Hosts, number: int) -> None:
    with filled(pair.folder / f"h{number}"):
        pair.kill(number)
        pair.start(number)
        wait_until("the new host's report", lambda: "argosy_machine_cannot_write 1.0" in _metrics(pair, number))
        wait_until("its lease", lambda: "argosy_machine_lease_held 1.0" in _metrics(pair, number))
        wait_until("its record", lambda: f"h{number}" in _problems(pair))
    wait_until("the problem to end", lambda: not _problems(pair))
    assert pair.running[number].poll() is None


def test_the_margin_follows_full_disks_until_the_log_stops(tmp_path: Path) -> None:
    """First the leader's disk, then a second one, and then so many writes that nothing can be committed."""
    with _on_small_disks(tmp_path, 3, 0) as hosts:

        def margin() -> int:
            return int(hosts.json("cluster", "status")["quorum_margin"])

        def is_log_stopped() -> bool:
            request(hosts.port(spare), "PUT", "/v2/keys/large", {"value": "x" * 500_000})
            return all("argosy_raft_disk_full 1.0" in _metrics(hosts, number) for number in (leader, follower))

        leader = int(hosts.json("cluster", "status")["leader"][1:])
        follower, spare = {1, 2, 3} - {leader}
        with filled(tmp_path / f"h{leader}"):
            wait_until("no margin", lambda: margin() == 0)
            with filled(tmp_path / f"h{follower}"):
                wait_until("a negative margin", lambda: margin() == -1)
                wait_until("both logs to wait for room", is_log_stopped)
                wait_until(
                    "both logs to be named, which no record can do",
                    lambda: [len(texts) for texts in _problems(hosts, spare).values()] == [2, 2],
                )
                assert "NO QUORUM THAT CAN WRITE" in hosts.ok("cluster", "status")
        wait_until("all to be well", lambda: margin() == 1 and not _problems(hosts, spare))
        wait_until("all to be healthy", lambda: all(_health(hosts, number) == 200 for number in (1, 2, 3)))


@before_merge
def test_a_disk_counts_as_full_until_it_has_more_than_the_minimum(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=16m") as folder:
        check, full = DiskCheck(folder, 4 * MIB), []
        for used in (10, 13, 10, 7):
            (folder / "data").write_bytes(bytes(used * MIB))
            full.append(check.run().startswith("disk full"))
        assert full == [False, True, True, False]
        assert (check.free_bytes, [path.name for path in folder.iterdir()]) == (9 * MIB, ["data"])


@before_merge
def test_a_disk_without_inodes_is_full(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=16m,nr_inodes=2") as folder:
        (folder / "last").touch()
        assert DiskCheck(folder, MIB).run().startswith("disk full")


@before_merge
def test_a_disk_that_was_remounted_read_only_is_a_fault(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=16m") as folder:
        subprocess.run(["mount", "-o", "remount,ro", str(folder)], check=True, timeout=10)
        assert DiskCheck(folder, MIB).run().startswith(f"disk fault: {folder} cannot be written (Read-only")
