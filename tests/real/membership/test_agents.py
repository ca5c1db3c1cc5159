"""Machines without a vote, as real hosts: three voters, and two agents that connect to them."""

from __future__ import annotations

import json
import os
import signal
import threading
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import grpc
import pytest

from actors.operator.command import Command
from transport.local import SOCKET_NAME, LocalClient, LocalConnection

from ...waiting import PATIENCE_S, wait_until
from ..api.test_grpc import b64, client, text, watching
from ..cluster import alive, processes_of, request, run_argosy
from ..hosts import Hosts

WEB = """[Service]
ExecStart=/usr/bin/env python3 -c 'import os,socket,time; s=socket.create_server(("127.0.0.1", int(os.environ["PORT"]))); print("serving", flush=True); time.sleep(9999)'
[X-Fleet]
{fleet}
[X-Argosy]
Port=web
Announce=/services/{name}
WithdrawDelay=0
LostAfter=1s
"""


class AgentHosts(Hosts):
    """Three voters h1 to h3, and the agents h4 and h5."""

    def unit(self, name: str) -> dict[str, object]:
        return self.units().get(f"{name}.service", {})

    def runs_on(self, name: str) -> str:
        row = self.unit(name)
        return str(row["machine"]) if row.get("sub") == "running" else ""

    def submit(self, name: str, fleet: str) -> None:
        path = self.folder / f"{name}.service"
        path.write_text(WEB.format(fleet=fleet, name=name))
        assert self.argosy("unit", "start", str(path), "--no-block").returncode in (0,), name

    def asked_by(self, number: int) -> float:
        """How often an agent switched to another voter."""
        page = request(self.port(number), "GET", "/metrics").text
        return next(float(line.split()[-1]) for line in page.splitlines() if line.startswith("argosy_agent_failovers"))


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentHosts]:
    with AgentHosts.at_free_ports(tmp_path_factory.mktemp("agents"), 5) as made:
        made.found(voters=3, agents=2)
        yield made


def _run_pinned(hosts: AgentHosts) -> None:
    """Have a unit run on the agent, which other tests of this module may have started."""
    hosts.submit("pinned", "MachineID=h4")
    wait_until("the unit to run on the agent", lambda: hosts.runs_on("pinned") == "h4")


def test_an_agent_is_a_regular_machine_without_a_vote(hosts: AgentHosts) -> None:
    """It is listed, takes units, shows their logs; the store has three members."""
    rows = {row["name"]: row for row in hosts.json("machine", "list")}
    assert [rows[f"h{n}"]["voter"] for n in range(1, 6)] == [True, True, True, False, False]
    assert {rows["h4"]["role"], rows["h5"]["role"]} == {"agent"}
    assert len(hosts.json("cluster", "status")["members"]) == 3
    assert not (hosts.folder / "h4" / "raft").exists() or not list((hosts.folder / "h4" / "raft").iterdir())
    _run_pinned(hosts)
    wait_until("its log", lambda: "serving" in hosts.argosy("unit", "logs", "pinned").stdout)
    done = hosts.argosy("unit", "exec", "pinned", "--", "sh", "-c", "echo here $((6 * 7))")
    assert done.stdout == "here 42\n", done
    actors = {row["path"] for row in hosts.json("actor", "list")}
    assert {"h4/machine", "h4/units/pinned.service", "h4/raft"} <= actors
    assert "h4/scheduler" not in actors
    announced = request(hosts.port(1), "GET", "/v2/keys/services/pinned").json()["node"]["nodes"]
    assert len(announced) == 1


def test_the_gateway_of_an_agent_answers_like_a_voters(hosts: AgentHosts) -> None:
    """v2 and v3, reads, writes, refusals, long polls, streams, several requests on one connection."""
    agent, voter = hosts.port(4), hosts.port(2)
    assert request(agent, "PUT", "/v2/keys/agents/a", {"value": "1"}).status == 201
    assert request(voter, "GET", "/v2/keys/agents/a").json()["node"]["value"] == "1"
    refused = request(agent, "PUT", "/v2/keys/agents/a", {"value": "2", "prevValue": "9"})
    assert (refused.status, refused.json()["errorCode"]) == (412, 101)
    connection = HTTPConnection("127.0.0.1", agent, timeout=10)
    for number in range(20):  # one connection
        connection.request(
            "PUT",
            f"/v2/keys/agents/n{number}",
            f"value={number}",
            {"Content-Type": "application/x-www-form-urlencoded"},
        )
        answer = connection.getresponse()
        assert answer.status == 201 and json.loads(answer.read())["node"]["value"] == str(number)
    socket_before = connection.sock
    connection.request("GET", "/version")
    assert json.loads(connection.getresponse().read())["etcdserver"] == "3.5.33"
    assert connection.sock is socket_before, "the connection was not kept"
    connection.close()
    big = "x" * 900_000
    assert request(agent, "PUT", "/v2/keys/agents/big", {"value": big}).status == 201
    assert request(agent, "GET", "/v2/keys/agents/big").json()["node"]["value"] == big
    said: list[str] = []
    waiting = threading.Thread(
        target=lambda: said.append(
            request(agent, "GET", "/v2/keys/agents/w?wait=true", seconds=30).json()["node"]["value"]
        )
    )
    waiting.start()
    time.sleep(0.3)  # either order is legal; this one is the subject
    request(voter, "PUT", "/v2/keys/agents/w", {"value": "told"})
    waiting.join(30)
    assert said == ["told"]
    assert b"argosy_agent_voters 3" in request(agent, "GET", "/metrics").text.encode()
    assert request(agent, "GET", "/health").json() == {"health": "true"}
    assert [request(agent, "GET", path).text for path in ("/livez", "/readyz")] == ["ok\n", "ok\n"]


def test_the_socket_of_an_agent_administers_that_machine_only(hosts: AgentHosts) -> None:
    """Root of one machine is not root of the fleet."""
    socket = hosts.folder / "h4" / SOCKET_NAME
    connection = LocalConnection(socket, 10)
    for method, path in (("PUT", "/fleet/v1/units/x.service"), ("GET", "/fleet/v1/units"), ("PUT", "/v2/auth/enable")):
        connection.request(method, path, "{}", {"Content-Type": "application/json"})
        answer = connection.getresponse()
        assert (answer.status, b"only administrators" in answer.read()) == (403, True), path
    connection.close()
    assert LocalClient(socket).ask(Command("version", {}), 10)["machine"]
    refused = run_argosy(hosts.folder, "--endpoint", f"unix://{socket}", "machine", "remove", "h1")
    assert refused.returncode == 1 and "has no vote" in refused.stderr


def test_an_agent_relays_requests_to_the_gateway_of_a_voter(hosts: AgentHosts) -> None:
    """A voter answers its calls, refusals and a watch."""
    with (
        client(f"127.0.0.1:{2378 + hosts.offset + 4}") as agent,
        client(f"127.0.0.1:{2378 + hosts.offset + 2}") as voter,
    ):
        agent.put("/agents/grpc", "1")
        assert voter.get("/agents/grpc") == [("/agents/grpc", "1")]
        with pytest.raises(grpc.RpcError) as refused:
            agent.put("", "1")
        assert refused.value.code() == grpc.StatusCode.INVALID_ARGUMENT
        with watching(agent, {"create_request": {"key": b64("/agents/grpc")}}) as (said, ask):
            assert said.get(timeout=10)["created"]
            voter.put("/agents/grpc", "2")
            assert said.get(timeout=10)["events"][0]["kv"]["value"] == b64("2")
            ask(None)
            voter.put("/agents/grpc", "after its half is closed")
            assert said.get(timeout=10)["events"][0]["kv"]["value"] == b64("after its half is closed")


def test_a_large_answer_passes_an_agent_in_pieces(hosts: AgentHosts) -> None:
    pairs = [(f"/agents/large/{number}", str(number) * 400_000) for number in range(6)]
    with client(f"127.0.0.1:{2378 + hosts.offset + 4}") as agent:
        for key, value in pairs:
            agent.put(key, value)
        assert agent.get("/agents/large/", "/agents/large0") == pairs


def test_an_agent_holds_no_large_answer_whole(hosts: AgentHosts) -> None:
    """Four lists of 60 MB at once: over gRPC, as JSON, of v2, and one whose client leaves."""
    pairs = [(f"/agents/lists/{number:02d}", "x" * 1_000_000) for number in range(60)]
    process = Path(f"/proc/{hosts.running[4].pid}")

    def peak_mb() -> float:
        return int((process / "status").read_text().partition("VmHWM:")[2].split()[0]) / 1024

    with client(f"127.0.0.1:{hosts.port(1)}") as voter, client(f"127.0.0.1:{hosts.port(4)}") as agent:
        for key, value in pairs:
            voter.put(key, value)
        (process / "clear_refs").write_text("5")
        before, asked = peak_mb(), {"key": b64("/agents/lists/"), "range_end": b64("/agents/lists0")}
        over_grpc = agent.call("etcdserverpb.KV", "Range").future(asked, timeout=4 * PATIENCE_S)
        connections = as_json, leaving, of_v2 = [HTTPConnection("127.0.0.1", hosts.port(4)) for _ in range(3)]
        for connection in (as_json, leaving):
            connection.request("POST", "/v3/kv/range", json.dumps(asked))
        of_v2.request("GET", "/v2/keys/agents/lists?quorum=true")
        responses = [connection.getresponse() for connection in connections]
        leaving.close()
        for answer in (json.load(responses[0]), over_grpc.result()):
            assert [(text(kv["key"]), text(kv["value"])) for kv in answer["kvs"]] == pairs
        assert [(node["key"], node["value"]) for node in json.load(responses[2])["node"]["nodes"]] == pairs
        assert peak_mb() - before < 45
        for connection in connections:
            connection.close()
        voter.call("etcdserverpb.KV", "DeleteRange")(asked, timeout=PATIENCE_S)


def test_a_watch_of_v3_through_an_agent_is_one_stream(hosts: AgentHosts) -> None:
    """The body of the request stays open, events come as they happen."""
    from base64 import b64decode, b64encode

    connection = HTTPConnection("127.0.0.1", hosts.port(5), timeout=15)
    wanted = {"create_request": {"key": b64encode(b"agents3/").decode(), "range_end": b64encode(b"agents30").decode()}}
    connection.request("POST", "/v3/watch", json.dumps(wanted))
    answer = connection.getresponse()
    assert json.loads(answer.readline())["result"]["created"] is True
    for number in range(3):
        body = {"key": b64encode(f"agents3/{number}".encode()).decode(), "value": b64encode(b"v").decode()}
        assert request(hosts.port(1), "POST", "/v3/kv/put", json.dumps(body).encode()).status == 200
        event = json.loads(answer.readline())["result"]["events"][0]
        assert b64decode(event["kv"]["key"]) == f"agents3/{number}".encode()
    connection.close()


def test_an_operator_who_asks_an_agent_is_answered_by_a_voter(hosts: AgentHosts) -> None:
    """The command line continues with the voters that the agent names."""
    context = str(hosts.folder / "h1" / "context.toml")
    done = run_argosy(hosts.folder, "--context", context, "--endpoint", hosts.address(4), "machine", "list", "--json")
    assert done.returncode == 0 and len(json.loads(done.stdout)) == 5, done.stderr


def test_an_agent_survives_the_restart_of_the_actors_that_serve_it(hosts: AgentHosts) -> None:
    """The agent servers and relays of all voters are killed, and the agent's own actors.

    Its unit keeps running, its API answers, and it accepts other units.
    """
    _run_pinned(hosts)
    before = hosts.unit("pinned")["pid_or_container"]
    paths = [f"h{n}/{name}" for n in (1, 2, 3) for name in ("desk", "relay", "electorate")]
    for path in (*paths, "h4/raft", "h4/gateway", "h4/machine", "h4/control"):
        assert hosts.argosy("actor", "kill", path).returncode == 0, path
    wait_until(
        "the API to answer",
        lambda: request(hosts.port(4), "PUT", "/v2/keys/agents/killed", {"value": "x"}).status in (200, 201),
    )
    hosts.submit("later", "MachineID=h4")
    wait_until("another unit to run", lambda: hosts.runs_on("later") == "h4")
    assert hosts.unit("pinned")["pid_or_container"] == before
    assert hosts.argosy("unit", "destroy", "later").returncode == 0


def test_agents_are_unaffected_by_the_death_of_a_voter(hosts: AgentHosts) -> None:
    """Each voter is killed in turn, including the leader: units stay, and the agent's API keeps working."""
    hosts.submit("steady", "MachineID=h5")
    wait_until("the unit", lambda: hosts.runs_on("steady") == "h5")
    before = hosts.unit("steady")["pid_or_container"]
    for number in (1, 2, 3):
        hosts.kill(number)
        for agent in (4, 5):
            wait_until(
                f"a write through h{agent} without h{number}",
                lambda agent=agent: (
                    request(hosts.port(agent), "PUT", "/v2/keys/agents/after", {"value": "x"}).status in (200, 201)
                ),  # type: ignore[misc]
            )
        assert alive(int(str(before)))
        hosts.start(number)
        # a machine counts as a ready voter until its lease expires: only its API shows that it is back
        wait_until(f"h{number} to be back", lambda: request(hosts.port(number), "GET", "/health").status == 200)
        wait_until("all to be ready", lambda: len(hosts.ready()) == 5 and hosts.voters() == 3)
    row = hosts.unit("steady")
    assert (row["machine"], row["pid_or_container"], row["sub"]) == ("h5", before, "running")
    assert hosts.asked_by(4) + hosts.asked_by(5) >= 2  # each was on one of the three


def test_a_lost_agents_units_move_and_it_comes_back(hosts: AgentHosts) -> None:
    """Its machine's processes die with it; what ran there runs elsewhere, and it is used again."""
    hosts.submit("free", "[X-Argosy]\nAffinity=machine=h4:10")
    wait_until("the unit to be where it likes to be", lambda: hosts.runs_on("free") == "h4")
    hosts.kill(4)
    for process in processes_of(hosts.folder / "h4"):
        os.kill(process.pid, signal.SIGKILL)
    wait_until("the loss to be seen", lambda: "h4" not in hosts.ready())
    wait_until("the unit to run elsewhere", lambda: hosts.runs_on("free") not in ("", "h4"))
    hosts.start(4)
    wait_until("the agent to be back", lambda: "h4" in hosts.ready())
    wait_until("its unit to be back", lambda: hosts.runs_on("pinned") == "h4")


def test_a_removed_agent_is_notified_and_refused(hosts: AgentHosts) -> None:
    """Its certificate is still valid, but the agent server knows that it was removed."""
    hosts.argosy("unit", "destroy", "steady")
    hosts.kill(5)
    wait_until("the loss to be seen", lambda: "h5" not in hosts.ready())
    hosts.ok("machine", "remove", "h5")
    hosts.start(5)
    assert hosts.running[5].wait(PATIENCE_S) != 0
    assert "was removed from the cluster" in (hosts.folder / "h5.log").read_text()
    assert "h5" not in [row["name"] for row in hosts.json("machine", "list")]
