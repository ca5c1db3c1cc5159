"""Adding, promoting and removing members, and transferring the leadership."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from ....waiting import wait_until
from ...peers import Peers, b64, create, text

pytestmark = pytest.mark.slow("Its tests share one cluster, and check the API of etcd.")


def test_a_member_is_added_joins_is_promoted_and_removed(peers: Peers) -> None:
    """A new process joins under its updated URL, votes, serves requests, and is removed."""
    before = peers.put(0, "member/before", "1")
    wrong, right = "http://127.0.0.1:1", f"http://127.0.0.1:{peers.links[3]}"
    added = wait_until(
        "a member to be added",
        lambda: a if (a := peers.v3(1, "cluster/member/add", {"peerURLs": [wrong]})).status == 200 else None,
    ).json()["member"]
    wait_until(
        "the URL to be changed",
        lambda: peers.v3(2, "cluster/member/update", {"ID": added["ID"], "peerURLs": [right]}).status == 200,
    )

    def member() -> dict[str, Any]:
        found = peers.did(0, "cluster/member/list", {})["members"]
        return next((m for m in found if m["ID"] == added["ID"]), {})

    wait_until("the URL to be known", lambda: member().get("peerURLs") == [right])
    assert member()["isLearner"]
    peers.start(3, existing=True)
    wait_until("the member to vote", lambda: member().get("clientURLs") and not member().get("isLearner"))
    peers.did(0, "cluster/member/promote", {"ID": added["ID"]})  # a runbook's last step, which comes too late here
    wait_until("its client port to be open", partial(peers.is_healthy, 3))
    assert peers.did(3, "kv/range", {"key": b64("member/before")})["kvs"][0]["mod_revision"] == str(before)
    with peers.watch(3, create("member/")) as watch:
        watch.created()
        peers.put(0, "member/a")
        peers.put(3, "member/b")
        assert [text(e["kv"]["key"]) for e in watch.events(2)] == ["member/a", "member/b"]
    leader = peers.leader()
    peers.move_leadership(leader, 3)
    wait_until(
        "the leader to be removed",
        lambda: peers.v3(0, "cluster/member/remove", {"ID": added["ID"]}).status in (200, 404),
    )
    wait_until("the member to be gone", lambda: member() == {})
    peers.kill(3)
    assert peers.v3(0, "cluster/member/remove", {"ID": added["ID"]}).json()["code"] == 5
    peers.put(0, "member/after")
    assert peers.leader() in range(3)


def _knows(peers: Peers, number: int, member: str) -> bool:
    return member in peers.members(number)


def _is_removed(peers: Peers, member: str) -> bool:
    return peers.v3(0, "cluster/member/remove", {"ID": member}).status == 404


@pytest.fixture
def newcomer(peers: Peers) -> Iterator[Callable[[], str]]:
    """Adds a member that never starts, at a follower; it is removed afterwards."""
    added: list[str] = []

    def add() -> str:
        message = {"peerURLs": ["http://127.0.0.1:1"]}
        number = (peers.leader() + 1) % 3
        answer = wait_until(
            "a member to be added",
            lambda: a if (a := peers.v3(number, "cluster/member/add", message)).status == 200 else None,
        )
        added.append(answer.json()["member"]["ID"])
        return added[-1]

    yield add
    for member in added:
        wait_until("the member to be removed", partial(_is_removed, peers, member))


def test_a_membership_change_is_answered_once_it_is_applied(peers: Peers, newcomer: Callable[[], str]) -> None:
    """The member list at the same peer shows the change, and another change may follow at once."""
    number = (peers.leader() + 1) % 3
    for _ in range(5):
        member = newcomer()
        assert member in peers.members(number)
        answer = peers.v3(number, "cluster/member/remove", {"ID": member})
        assert answer.status == 200, answer.text
        assert member not in peers.members(number)


def test_a_follower_says_why_a_learner_cannot_vote(peers: Peers, newcomer: Callable[[], str]) -> None:
    """Every peer answers with etcd's code and message."""
    member = newcomer()
    for number in range(3):
        wait_until("the member to be known", partial(_knows, peers, number, member))
    for n in range(120):  # it lags by more than what counts as caught up
        peers.put(n % 3, "learner/a")
    for number in (peers.leader(), (peers.leader() + 1) % 3):
        answer = peers.v3(number, "cluster/member/promote", {"ID": member})
        assert (answer.status, answer.json()["code"]) == (412, 9), f"leader {peers.leader()}, {number}: {answer.text}"


def test_a_member_that_never_started_gets_no_vote(lone: Peers) -> None:
    """etcd: can only promote a learner member which is in sync with leader."""
    member = lone.did(0, "cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"]})["member"]["ID"]
    answer = lone.v3(0, "cluster/member/promote", {"ID": member})
    assert (answer.status, answer.json().get("code")) == (412, 9), answer.text
    lone.put(0, "still", "here")


def test_only_the_leader_transfers_leadership_and_only_to_a_voter(peers: Peers) -> None:
    """Everything else is refused and changes nothing."""
    leader = peers.leader()
    follower = (leader + 1) % 3
    mine = peers.status(follower)["header"]["member_id"]
    refused = peers.v3(follower, "maintenance/transfer-leadership", {"targetID": mine})
    assert (refused.status, refused.json()["error"]) == (412, "etcdserver: not leader")
    stranger = peers.v3(leader, "maintenance/transfer-leadership", {"targetID": "1"})
    assert (stranger.status, stranger.json()["error"]) == (412, "etcdserver: bad leader transferee")
    assert peers.leader() == leader
    peers.did(leader, "maintenance/transfer-leadership", {"targetID": mine})
    assert peers.status(leader)["leader"] == mine, "the answer waits for the transfer"


@pytest.mark.parametrize("path", ["/v2/members", "/v3/cluster/member/add"])
def test_an_unparsable_peer_url_is_refused(peers: Peers, path: str) -> None:
    """It is refused promptly, with status 400."""
    body = json.dumps({"peerURLs": ["http://[::1"]}).encode()
    assert peers.ask(0, "POST", path, body, {"Content-Type": "application/json"}, seconds=2).status == 400
