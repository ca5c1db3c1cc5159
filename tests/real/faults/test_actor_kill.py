"""``actor kill`` of every actor of every machine while ``examples/picture`` serves its pages."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from argosy.cli.demo import application
from argosy.cli.demo.traffic import Traffic, fetch

from ...chaos import Chaos, actors_of, kill, kinds_in_order, processes_of_units, serving
from ...waiting import wait_until
from ..cluster import Cluster

OWN_ACTORS = ("raft", "machine", "scheduler", "timers", "rollouts", "lock-manager", "updater", "control", "gateway")


@pytest.fixture(scope="module")
def served(cluster: Cluster) -> Iterator[Traffic]:
    """Six API servers behind two load balancers, and a client that never stops asking."""
    with serving(cluster) as client:
        yield client


def _begin(cluster: Cluster, client: Traffic) -> dict[str, Any]:
    """Discard earlier connection failures caused by reloads of a balancer; returns the current units."""
    client.last_error = ""
    return processes_of_units(cluster)


def _serves(cluster: Cluster, client: Traffic, pids: dict[str, Any]) -> None:
    """Assert that pages are served without a failure, by the same processes, all healthy and announced."""
    good = client.good
    wait_until("more pages", lambda: client.good > good + 20)
    assert (client.failed, client.last_error) == (0, "")
    assert processes_of_units(cluster) == pids
    rows = cluster.units()
    assert all((row["active"], row["health"]) == ("active", "passing") for row in rows), rows
    announced = {i["key"] for i in cluster.ask("kv.ls", key="/services/")["items"]}
    assert announced == {f"/services/api/{n}" for n in range(1, 7)} | {"/services/lb/1", "/services/lb/2"}


def _change_database(cluster: Cluster, client: Traffic, address: str) -> None:
    """The API servers follow a key by long polls, which must have outlived the kill."""
    cluster.ask("kv.put", key="/config/db", value=address)
    wait_until(
        "the changed key on every page",
        lambda: all(fetch(port)["database"] == address for port in client.ports for _ in application.APIS),
        10,
    )


@pytest.mark.parametrize("name", OWN_ACTORS)
def test_a_host_actor_is_killed_on_every_machine(cluster: Cluster, served: Traffic, name: str) -> None:
    """The actor restarts on each machine, the leader's last. No request fails, no unit is touched, and it works."""
    pids = _begin(cluster, served)
    leader = cluster.leader()
    for machine in sorted(cluster.names(), key=lambda m: m == leader):
        kill(cluster, f"{machine}/{name}")
    cluster.await_whole()
    _serves(cluster, served, pids)
    for number in range(1, 4):
        value = f"{name} {number}"
        assert cluster.http(number, "PUT", "/v2/keys/after", {"value": value}).status in (200, 201)
        assert cluster.http(number, "GET", "/v2/keys/after?quorum=true").json()["node"]["value"] == value
    granted = cluster.ask("lock.acquire", machine="m1", group=name)
    cluster.ask("lock.release", machine="m1", group=name, token=granted["token"])
    _change_database(cluster, served, f"after-{name}.example")
    cluster.start("api@9")  # placement, starts and announcements still work
    cluster.destroy("api@9")


def test_unit_actors_are_killed(cluster: Cluster, served: Traffic) -> None:
    """A unit's supervisor finds its running process again: same pid, same counter, still announced."""
    pids = _begin(cluster, served)
    for unit, (machine, _, _) in sorted(pids.items()):
        kill(cluster, f"{machine}/units/{unit}")
    _serves(cluster, served, pids)


def test_all_actors_of_the_leader_are_killed_at_once(cluster: Cluster, served: Traffic) -> None:
    """Clients notice nothing when every actor of the leader's host is killed at the same time."""
    pids = _begin(cluster, served)
    leader = cluster.leader()
    before = actors_of(cluster)
    mine = [path for path in before if path.startswith(f"{leader}/")]
    order = {name: rank for rank, name in enumerate(("units", *OWN_ACTORS))} | {"control": len(mine)}
    for path in sorted(mine, key=lambda path: (order.get(path.split("/")[1], len(order)), path)):
        cluster.ask("actor.kill", path=path)
    own = [path for path in mine if "/units/" not in path]  # a unit's actor may be the new child of a new parent
    wait_until(
        "all of them to come back",
        lambda: (
            set(mine) <= set(now := actors_of(cluster))
            and all(now[path]["restarts"] == before[path]["restarts"] + 1 for path in own)
        ),
    )
    cluster.await_whole()
    _serves(cluster, served, pids)


def test_make_chaos_kills_every_kind_of_actor(cluster, served, capsys):
    actors = actors_of(cluster)
    kinds = kinds_in_order(actors, 1)
    assert kinds == kinds_in_order(actors, 1) != kinds_in_order(actors, 2)
    chaos = Chaos(cluster, served)
    chaos.run(kinds)
    assert not chaos.faults and not served.failed
    table = capsys.readouterr().out.splitlines()[1:-1]
    assert {line.split()[0] for line in table} == {row["class"] for row in actors.values()}


def test_make_chaos_notices_a_restarted_unit_and_a_lost_write(cluster, served):
    class Destructive(Chaos):
        def strike(self, kind, path, writer):
            writer.await_more(1)
            cluster.ok("kv", "del", min(writer.acknowledged.copy()))
            cluster.ok("unit", "restart", "api@1")

    chaos = Destructive(cluster, served)
    chaos.run([("RaftPeer", ["m1/raft"])])
    restarted, lost = chaos.faults
    assert restarted == "api@1.service was restarted or moved"
    assert lost.startswith("the acknowledged write of /chaos/")
