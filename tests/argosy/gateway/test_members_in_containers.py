"""A container sees one member, at its own endpoint, and no machine."""

from __future__ import annotations

import json
from typing import Any

import h2.connection
import h2.events
import pytest
from msgspec.structs import replace

from actors.replica.messages import MemberInfo
from argosy.gateway.grpc.framing import framed
from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.http.caller import Caller, PlacedUnit
from argosy_core.rules.store_endpoint import ENDPOINT
from argosy_core.store import commands

from ...fuzz import apis
from ...fuzz.apis import FuzzedGateway
from .http2_client import HEAD
from .test_shared_work import Client

CONTAINER = Caller(placed=PlacedUnit("agent", "db.service"))
MACHINES = [digit * 32 for digit in "123"]
#: The voter that answers is a follower.
STATUS = replace(
    apis.STATUS,
    id=MACHINES[0],
    leader=MACHINES[1],
    voters=MACHINES[:2],
    learners=MACHINES[2:],
    info={one: MemberInfo(f"m{one[0]}", f"10.0.0.{one[0]}:7001", f"http://10.0.0.{one[0]}:4001") for one in MACHINES},
)
CLUSTER = "c" * 16
NUMBER = int(CLUSTER, 16)


@pytest.fixture(autouse=True)
def three_members(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apis, "STATUS", STATUS)


def exchange(sent: bytes, caller: Caller = CONTAINER, has_users: bool = False) -> bytes:
    """Return all that a gateway answers on a new connection."""
    written: list[bytes] = []

    def visit(gateway: FuzzedGateway) -> None:
        if has_users:
            gateway.peer.store.apply(0, commands.auth(commands.user_add("root", "none", ["root"])))
            gateway.peer.store.apply(0, commands.auth(commands.auth_enable("secret", guest=False)))
            assert gateway.backend.access.state().enabled
        client = Client(gateway, caller)
        client.protocol.data_received(sent)
        gateway.turns_of_loop.turn()
        written.extend(client.written)
        client.leave()

    FuzzedGateway().serve(visit)
    return b"".join(written)


def ask(
    request: str, caller: Caller = CONTAINER, header: str = "", has_users: bool = False, content: str = "{}"
) -> tuple[int, bytes]:
    sent = f"{request} HTTP/1.1\r\nHost: localhost\r\n{header}Content-Length: {len(content)}\r\n\r\n{content}"
    head, _, body = exchange(sent.encode(), caller, has_users).partition(b"\r\n\r\n")
    return int(head.split()[1]), body


def document(request: str, caller: Caller = CONTAINER) -> Any:
    status, body = ask(request, caller)
    assert status == 200, body
    return json.loads(body)


def call(method: str, answer: str) -> Any:
    state = h2.connection.H2Connection()
    state.initiate_connection()
    head = [HEAD[0], (":path", f"/etcdserverpb.{method}"), *HEAD[2:], ("content-type", "application/grpc")]
    state.send_headers(1, head)
    state.send_data(1, framed(b""), end_stream=True)
    events = state.receive_data(exchange(state.data_to_send()))
    data = b"".join(event.data for event in events if isinstance(event, h2.events.DataReceived))
    return CLASSES[answer].FromString(data[len(framed(b"")) :])


def test_v2_describes_one_member_that_leads() -> None:
    member = {"id": CLUSTER, "name": "argosy", "peerURLs": [], "clientURLs": [ENDPOINT]}
    assert ask("GET /v2/machines") == (200, ENDPOINT.encode())
    assert document("GET /v2/members") == document("GET /v2/members/") == {"members": [member]}
    assert document("GET /v2/members/leader") == member
    own = document("GET /v2/stats/self")
    assert (own["id"], own["name"], own["state"]) == (CLUSTER, "argosy", "StateLeader")
    assert own["leaderInfo"]["leader"] == CLUSTER


@pytest.mark.parametrize("prefix", ["/v3", "/v3beta"])
def test_v3_describes_one_member_that_leads(prefix: str) -> None:
    listing = document(f"POST {prefix}/cluster/member/list")
    status = document(f"POST {prefix}/maintenance/status")
    assert listing["members"] == [{"ID": str(NUMBER), "name": "argosy", "clientURLs": [ENDPOINT]}]
    assert listing["header"]["member_id"] == status["header"]["member_id"] == status["leader"] == str(NUMBER)


def test_grpc_describes_one_member_that_leads() -> None:
    (member,) = call("Cluster/MemberList", "Members").members
    status = call("Maintenance/Status", "StatusResponse")
    assert (member.name, list(member.peerURLs), list(member.clientURLs)) == ("argosy", [], [ENDPOINT])
    assert member.ID == status.header.member_id == status.leader == NUMBER


def test_the_status_shows_faults_without_their_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apis, "STATUS", replace(STATUS, id=MACHINES[2], leader="", disk_full="the log"))
    status = document("POST /v3/maintenance/status")
    assert status["errors"] == ["etcdserver: no leader", f"memberID:{NUMBER} alarm:NOSPACE "]
    assert not status.keys() & {"leader", "isLearner"}
    assert ask("GET /v2/members/leader")[0] == 503


def test_the_alarms_are_those_of_that_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """From version 3.5 on, ``etcdctl endpoint health`` fails unless it can list them."""
    assert "alarms" not in document("POST /v3/maintenance/alarm")
    monkeypatch.setattr(apis, "STATUS", replace(STATUS, disk_full="the log"))
    assert document("POST /v3/maintenance/alarm")["alarms"] == [{"memberID": str(NUMBER), "alarm": "NOSPACE"}]


@pytest.mark.parametrize("action", ["ACTIVATE", "DEACTIVATE"])
def test_alarms_cannot_be_changed(action: str) -> None:
    status, body = ask("POST /v3/maintenance/alarm", content=json.dumps({"action": action, "alarm": "NOSPACE"}))
    assert status == 403 and b"a container reaches only" in body


@pytest.mark.parametrize(
    "line",
    [
        "POST /v2/members",
        "PUT /v2/members/leader",
        f"DELETE /v2/members/{CLUSTER}",
        "GET /v2/stats/leader",
        "GET /v2/stats/store",
        *(f"POST /v3/cluster/member/{verb}" for verb in ("add", "remove", "update", "promote")),
        "POST /v3/maintenance/transfer-leadership",
    ],
)
def test_changes_and_other_statistics_are_refused(line: str) -> None:
    status, body = ask(line)
    assert status == 403 and b"a container reaches only" in body


@pytest.mark.parametrize("line", ["GET /v2/members", "POST /v3/cluster/member/list"])
def test_a_containers_credentials_are_ignored_while_etcd_has_users(line: str) -> None:
    assert ask(line, header="Authorization: Bearer unknown\r\n", has_users=True)[0] == 200


@pytest.mark.parametrize("line", ["GET /v2/members", "POST /v3/cluster/member/list"])
def test_a_client_on_the_machine_sees_all_members(line: str) -> None:
    assert [member["name"] for member in document(line, Caller())["members"]] == ["m1", "m2", "m3"]
