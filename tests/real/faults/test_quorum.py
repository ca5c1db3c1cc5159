"""Two of three hosts are off: nothing hangs, no answer is wrong, and units follow their partition policy."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, alive

before_merge = pytest.mark.slow("It adds little to the merge check.")
UNIT = "[Service]\nExecStart=/bin/sleep 100000\nRestart=always\n[X-Fleet]\nMachineID={machine}\n"
EXCLUSIVE = UNIT + "[X-Argosy]\nOnPartition=stop\n"


@dataclass
class Alone:
    """The one machine that is left, and what ran on it."""

    name: str
    number: int
    pids: dict[str, int]


@pytest.fixture(scope="module")
def alone(cluster: Cluster) -> Iterator[Alone]:
    """The leader, with one unit that must stop without a quorum and one that must keep running."""
    name = cluster.leader()
    number = int(name[1:])
    cluster.submit("obedient", EXCLUSIVE.format(machine=name))
    cluster.submit("keeper", UNIT.format(machine=name))
    cluster.start("obedient", "keeper")
    cluster.ask("kv.put", key="/before", value="kept")
    assert cluster.http(number, "GET", "/v2/keys/before?quorum=true").status == 200
    wait_until("their processes", lambda: all(row["pid_or_container"] for row in cluster.units()))
    pids = {row["unit"]: row["pid_or_container"] for row in cluster.units()}
    for other in cluster.names():
        if other != name:
            cluster.local("kill", other)
    cluster.close()
    wait_until("the quorum to be missed", lambda: _health(cluster, number) == 503)
    yield Alone(name, number, pids)


def _health(cluster: Cluster, number: int) -> int:
    return cluster.http(number, "GET", "/health").status


COMMANDS = (
    "kv put /x 1",
    "kv get /before",
    "kv del /before",
    "unit stop obedient",
    "lock acquire m1",
    "lock set-max 2",
    "cluster token",
)
REQUESTS: dict[str, tuple[str, str, dict[str, str] | None]] = {
    "PUT": ("PUT", "/v2/keys/x", {"value": "1"}),
    "POST": ("POST", "/v2/keys/x", {"value": "1"}),
    "DELETE": ("DELETE", "/v2/keys/before", None),
    "quorum GET": ("GET", "/v2/keys/before?quorum=true", None),
}


@pytest.fixture(scope="module")
def answers(cluster: Cluster, alone: Alone) -> dict[str, Any]:
    """The answer to each command and request; all are sent at once."""

    asked: dict[str, Callable[[], Any]] = {command: partial(cluster.argosy, *command.split()) for command in COMMANDS}
    for name, (method, path, form) in REQUESTS.items():
        asked[name] = partial(cluster.http, alone.number, method, path, form, 20)
    with ThreadPoolExecutor(len(asked)) as pool:
        futures = {name: pool.submit(ask) for name, ask in asked.items()}
        return {name: future.result() for name, future in futures.items()}


@before_merge
@pytest.mark.parametrize("command", COMMANDS)
def test_commands_that_need_a_quorum_end_with_3(answers: dict[str, Any], command: str) -> None:
    """Each prints one error message and exits with status 3."""
    done = answers[command]
    assert done.returncode == 3, (done.returncode, done.stderr)
    assert done.stderr.startswith("argosy: ")
    assert len(done.stderr.splitlines()) == 1
    assert done.stdout == ""


@before_merge
@pytest.mark.parametrize("name", REQUESTS)
def test_http_that_needs_a_quorum_is_503(answers: dict[str, Any], name: str) -> None:
    """The answer is etcd's error 300, within the gateway's own timeout."""
    reply = answers[name]
    assert (reply.status, reply.json()["errorCode"]) == (503, 300)


def test_local_state_is_still_served(cluster: Cluster, alone: Alone) -> None:
    """Local reads, listings, metrics and the status still answer, and report the lost quorum."""
    reply = cluster.http(alone.number, "GET", "/v2/keys/before")
    assert (reply.status, reply.json()["node"]["value"]) == (200, "kept")
    assert cluster.ok("kv", "get", "/before", "--local").strip() == "kept"
    assert _health(cluster, alone.number) == 503
    status: Any = cluster.json("cluster", "status")
    assert (status["leader"], status["quorum_margin"] < 0) == ("", True)
    assert "NO QUORUM" in cluster.ok("cluster", "status")
    assert [m["name"] for m in cluster.json("machine", "list")] == cluster.names()
    page = cluster.http(alone.number, "GET", "/metrics").text
    assert "\nargosy_raft_has_leader 0.0\n" in page
    assert "\netcd_server_has_leader 0.0\n" in page


def test_units_follow_their_partition_policy(cluster: Cluster, alone: Alone) -> None:
    """By default a unit keeps running; an exclusive one stops, so that another machine may start it."""
    obedient, keeper = alone.pids["obedient.service"], alone.pids["keeper.service"]
    wait_until("the obedient unit to end", lambda: not alive(obedient))
    assert alive(keeper)
    wait_until("the listing to say that it is old", lambda: cluster.row("keeper")["active"] == "unknown")
    listed = cluster.argosy("unit", "list")
    assert "the cluster has had no leader for" in listed.stderr and "passing" not in listed.stdout


def test_the_cluster_resumes_when_the_quorum_returns(cluster: Cluster, alone: Alone) -> None:
    """Writes succeed, the stopped unit runs again, and the other one was never touched."""
    wait_until("the obedient unit to end", lambda: not alive(alone.pids["obedient.service"]))
    for name in cluster.names():
        if name != alone.name:
            cluster.local("boot", name)
    cluster.close()
    cluster.await_whole()
    assert cluster.http(1, "PUT", "/v2/keys/after", {"value": "1"}).status == 201
    assert cluster.http(2, "GET", "/v2/keys/x?quorum=true").status == 404, "a refused write was done all the same"
    assert cluster.http(2, "GET", "/v2/keys/before?quorum=true").json()["node"]["value"] == "kept"
    wait_until("the obedient unit to run", lambda: cluster.row("obedient")["active"] == "active")
    assert cluster.row("obedient")["machine"] == alone.name
    keeper = cluster.row("keeper")
    assert (keeper["pid_or_container"], keeper["restarts"]) == (alone.pids["keeper.service"], 0)
    assert alive(alone.pids["keeper.service"])
