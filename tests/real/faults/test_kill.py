"""SIGKILL to host processes: nothing acknowledged is lost, and no unit notices."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

from argosy.drivers.fence import LeaseFile

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, alive

#: Prints a number each 50 ms, from 1 on.
COUNTER = """
[Service]
ExecStart=/bin/sh -c 'i=0; while :; do i=$((i+1)); echo $i; sleep 0.05; done'
Restart=always
[X-Argosy]
"""
COUNTER += STAYS


def _printed(cluster: Cluster, unit: str, number: int) -> bool:
    return int(cluster.log(unit, 1)[0]) > number


def _reported(cluster: Cluster, unit: str) -> dict[str, Any] | None:
    """The row of a unit, if it has a process: a host that restarts slowly loses its states with its lease."""
    row = cluster.row(unit)
    return row if row["pid_or_container"] else None


def test_leader_is_killed_while_a_client_writes(cluster: Cluster) -> None:
    """The others elect a leader and resume within seconds; no acknowledged write is lost."""
    cluster.await_whole()
    victim = cluster.leader()
    with cluster.writer("/leader-killed") as writer:
        writer.await_more(20)
        old = cluster.kill_host(victim)
        successor = wait_until(
            "another leader", lambda: n if (n := cluster.ask("cluster.status")["leader"]) != victim else ""
        )
        writer.await_more(20)
        cluster.await_new_host(victim, old)
    assert successor
    cluster.await_whole()
    cluster.assert_kept(writer, "/leader-killed")
    number = int(victim[1:])
    for key, value in writer.acknowledged.items():  # the one that was away has caught up
        assert cluster.http(number, "GET", f"/v2/keys{key}").json()["node"]["value"] == value


def test_follower_is_killed_while_a_client_writes(cluster: Cluster) -> None:
    """The other hosts refuse no write meanwhile, and the leader stays."""
    cluster.await_whole()
    leader = cluster.leader()
    term = cluster.ask("cluster.status")["term"]
    victim = next(name for name in cluster.names() if name != leader)
    others = [n for n in range(1, 4) if f"m{n}" != victim]
    with cluster.writer("/follower-killed", *others) as writer:
        writer.await_more(20)
        old = cluster.kill_host(victim)
        writer.await_more(40)
        cluster.await_new_host(victim, old)
        cluster.await_whole()
        writer.await_more(10)
    assert not writer.failures
    cluster.assert_kept(writer, "/follower-killed")
    status = cluster.ask("cluster.status")
    assert (status["leader"], status["term"]) == (leader, term), "a follower's return deposed the leader"


def test_a_paused_host_keeps_its_service(cluster: Cluster) -> None:
    """Its kernel answers, so its unit is neither withdrawn nor moved, and the stall is reported."""
    cluster.await_whole()
    cluster.submit("patient", "[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\nPort=http\n")
    cluster.start("patient")
    before, lease = cluster.row("patient"), LeaseFile(cluster.dir / cluster.row("patient")["machine"] / "lease")
    machine = before["machine"]
    cluster.local("pause", machine)
    try:
        wait_until("the lease to be long over", lambda: lease.seconds_to_kill() < -2)
        (row,) = wait_until("the report", lambda: [one for one in cluster.ask("machine.list") if one["problems"]])
        assert (row["name"], row["state"]) == (machine, "ready") and row["problems"][0].startswith("host stalled")
        assert [one["machine"] for one in cluster.ask("service.list")[0]["endpoints"]] == [machine]
    finally:
        cluster.local("resume", machine)
    wait_until("the end of the stall", lambda: not any(one["problems"] for one in cluster.ask("machine.list")))
    assert cluster.row("patient")["pid_or_container"] == before["pid_or_container"]
    cluster.destroy("patient")


def test_all_hosts_are_killed_at_once(cluster: Cluster) -> None:
    """All restart by themselves with every acknowledged write, in a later term, and accept new writes."""
    cluster.await_whole()
    term = cluster.ask("cluster.status")["term"]
    with cluster.writer("/all-killed") as writer:
        writer.await_more(30)
        old = {name: cluster.kill_host(name) for name in cluster.names()}
        for name, pid in old.items():
            cluster.await_new_host(name, pid)
        cluster.await_whole()
        writer.await_more(10)
    cluster.assert_kept(writer, "/all-killed")
    assert cluster.ask("cluster.status")["term"] > term


def test_a_restarted_host_serves_no_stale_data(cluster: Cluster) -> None:
    """The first answer of a restarted host includes every acknowledged write, even without ``quorum``.

    The host reads its log, but must learn from the leader how much of it is committed.
    """
    cluster.await_whole()
    written = {}
    for number in range(10):
        written[f"/past/{number}"] = str(number)
        assert cluster.http(1, "PUT", f"/v2/keys/past/{number}", {"value": str(number)}).status == 201
    index = cluster.http(1, "GET", "/v2/keys/past?quorum=true").index
    for name in cluster.names():
        cluster.await_new_host(name, cluster.kill_host(name))
        reply = wait_until("the listener to open", partial(cluster.http, int(name[1:]), "GET", "/v2/keys/past"))
        assert reply.status == 200, reply.text
        assert {n["key"]: n["value"] for n in reply.json()["node"]["nodes"]} == written
        assert reply.index >= index
        cluster.await_whole()


def test_units_outlive_their_host_process(cluster: Cluster) -> None:
    """Host processes are killed one after another: no pid changes, no restart, no line is missing."""
    cluster.await_whole()
    cluster.submit("count@.service", COUNTER + "\n[X-Fleet]\nMachineID=%i\n")
    units = [f"count@{name}" for name in cluster.names()]
    cluster.start(*units)
    cluster.ask("unit.restart", 60, units=units, within=50)  # their history has more than one start
    before = {unit: cluster.row(unit) for unit in units}
    assert {row["machine"] for row in before.values()} == set(cluster.names())
    for name in cluster.names():
        old = cluster.kill_host(name)
        cluster.await_new_host(name, old)
        cluster.await_whole()
    for unit in units:
        seen = int(cluster.log(unit, 1)[0])
        wait_until("the unit to go on", partial(_printed, cluster, unit, seen + 5))
        after = wait_until("its state", partial(_reported, cluster, unit))
        for key in ("pid_or_container", "restarts", "machine", "fence", "active", "hash"):
            assert after[key] == before[unit][key], f"{unit}: {key} changed"
        printed = [int(line) for line in cluster.log(unit, 100_000)]
        begins = [position for position, number in enumerate(printed) if number == 1]
        assert len(begins) == 2, f"{unit}: it began other than by our start and restart"
        last = printed[begins[1] :]
        assert last == list(range(1, len(last) + 1)), f"{unit}: lines are missing or doubled"
    cluster.destroy_all()


def test_a_unit_that_ends_while_its_host_is_away_is_restarted_once(fresh_cluster: Cluster, tmp_path: Path) -> None:
    """The restarted host learns from the shim what happened to the unit, and acts on it."""
    cluster = fresh_cluster
    mark = tmp_path / "go"
    cluster.submit(
        "mortal",
        f"""
[Service]
ExecStart=/bin/sh -c 'echo began; while [ ! -e {mark} ]; do sleep 0.05; done; rm {mark}; echo ends; exit 3'
Restart=on-failure
RestartSec=100ms
[X-Argosy]
{STAYS}
""",
    )
    cluster.start("mortal")
    machine = cluster.row("mortal")["machine"]
    first = cluster.row("mortal")["pid_or_container"]
    cluster.local("pause", machine)
    mark.touch()
    wait_until("the unit to end", lambda: not mark.exists() and not alive(first))
    cluster.kill_host(machine)  # what its shim had reported is lost with it
    wait_until(
        "the restart",
        lambda: (
            (r := cluster.row("mortal"))["restarts"] == 1
            and r["active"] == "active"
            and r["pid_or_container"] not in (None, first)
        ),
    )
    wait_until("its log", lambda: cluster.log("mortal") == ["began", "ends", "began"])
