"""Locks, elections and leases."""

from __future__ import annotations

import json
import socket
from typing import Any

import pytest

from ....waiting import wait_until
from ...peers import ANSWER_S, SOON_S, Background, Peers, b64, text

pytestmark = pytest.mark.slow("Its tests share one cluster, and check the API of etcd.")


def _lease(peers: Peers, ttl: int = 60) -> str:
    return str(peers.did(0, "lease/grant", {"TTL": ttl})["ID"])


def _await_claims(peers: Peers, name: str, count: int) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = []

    def poll() -> bool:
        found[:] = peers.keys(0, f"{name}/")
        return len(found) == count

    wait_until(f"{count} claims of {name}", poll)
    return found


def _raw_lock(peers: Peers, number: int, message: Any) -> socket.socket:
    """A lock request whose answer nobody reads."""
    body = json.dumps(message).encode()
    raw = socket.create_connection(("127.0.0.1", peers.client_ports[number]), timeout=ANSWER_S)
    raw.sendall(b"POST /v3/lock/lock HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
    return raw


def test_locks_are_granted_in_queue_order(peers: Peers) -> None:
    """Across peers, one at a time, first come first served."""
    name = b64("lock-order")
    held = peers.did(0, "lock/lock", {"name": name, "lease": _lease(peers)})["key"]
    turns: list[int] = []
    waiting = []
    for n in range(1, 4):

        def claim(n: int = n, lease: str = "") -> Any:
            answer = peers.v3(n % 3, "lock/lock", {"name": name, "lease": lease}, seconds=30)
            turns.append(n)
            return answer

        lease = _lease(peers)
        waiting.append(Background(lambda n=n, lease=lease: claim(n, lease)))  # type: ignore[misc]
        _await_claims(peers, "lock-order", n + 1)
    for n, one in enumerate(waiting, 1):
        assert turns == list(range(1, n))
        assert one.waits
        peers.did(n % 3, "lock/unlock", {"key": held})
        answer = one.join()
        assert answer.status == 200, answer.text
        held = answer.json()["key"]
    peers.did(0, "lock/unlock", {"key": held})
    assert turns == [1, 2, 3] and _await_claims(peers, "lock-order", 0) == []


def test_a_waiter_that_disconnects_leaves_the_queue(peers: Peers) -> None:
    """Its claim is removed at once, and the next waiter is served."""
    name = b64("lock-gone")
    held = peers.did(0, "lock/lock", {"name": name, "lease": _lease(peers)})["key"]
    raw = _raw_lock(peers, 1, {"name": name, "lease": _lease(peers)})
    _await_claims(peers, "lock-gone", 2)
    behind = Background(lambda: peers.v3(2, "lock/lock", {"name": name, "lease": _lease(peers)}, seconds=30))
    _await_claims(peers, "lock-gone", 3)
    raw.close()
    _await_claims(peers, "lock-gone", 2)
    assert behind.waits
    peers.did(0, "lock/unlock", {"key": held})
    assert behind.join().status == 200


def test_a_waiter_that_hangs_up_at_once_holds_nothing(peers: Peers) -> None:
    """A client that disconnects before the answer does not keep the lock; none is answered while it is held."""
    name = b64("lock-dash")
    held = peers.did(0, "lock/lock", {"name": name, "lease": _lease(peers)})["key"]
    for n in range(5):
        raw = _raw_lock(peers, n % 3, {"name": name})
        raw.close()
    peers.did(0, "lock/unlock", {"key": held})
    answer = peers.v3(0, "lock/lock", {"name": name, "lease": _lease(peers)}, seconds=SOON_S)
    assert answer.status == 200


def test_a_lease_that_ends_while_its_lock_waits(peers: Peers) -> None:
    """The waiter gets an error, and the holder keeps the lock."""
    name = b64("lock-lease")
    held = peers.did(0, "lock/lock", {"name": name, "lease": _lease(peers)})["key"]
    answer = peers.v3(1, "lock/lock", {"name": name, "lease": _lease(peers, 2)}, seconds=SOON_S)
    assert (answer.status, answer.json()["code"]) == (404, 5), answer.text
    assert [kv["key"] for kv in peers.keys(1, "lock-lease/")] == [held]
    unknown = peers.v3(0, "lock/lock", {"name": name, "lease": "12345"})
    assert (unknown.status, unknown.json()["code"]) == (404, 5)
    assert [kv["key"] for kv in peers.keys(1, "lock-lease/")] == [held]


def test_a_lock_passes_on_when_its_holders_lease_ends(peers: Peers) -> None:
    """A waiter at another peer gets it, across a change of leader."""
    name = b64("lock-dead")
    peers.did(0, "lock/lock", {"name": name, "lease": _lease(peers, 3)})
    behind = Background(lambda: peers.v3(1, "lock/lock", {"name": name, "lease": _lease(peers)}, seconds=30))
    _await_claims(peers, "lock-dead", 2)
    leader = peers.leader()
    peers.move_leadership(leader, (leader + 1) % 3)
    assert behind.join(20).status == 200


# -- elections -------------------------------------------------------------------------------------


def test_an_election_from_campaign_to_resignation(peers: Peers) -> None:
    """One leads, the other waits; observers of another peer see each change."""
    name = b64("vote")
    nobody = peers.v3(0, "election/leader", {"name": name}).json()
    assert (nobody["code"], nobody["error"]) == (2, "election: no leader")
    with peers.stream(2, "/v3/election/observe", {"name": name}) as observer:

        def seen() -> str:
            return text(json.loads(observer.line(SOON_S) or "{}")["result"]["kv"]["value"])

        first = peers.did(0, "election/campaign", {"name": name, "lease": _lease(peers), "value": b64("a1")})["leader"]
        assert seen() == "a1"
        found = peers.did(1, "election/leader", {"name": name})["kv"]
        assert (found["key"], found["create_revision"]) == (first["key"], first["rev"])
        asked = {"name": name, "lease": _lease(peers), "value": b64("b1")}
        second = Background(lambda: peers.v3(1, "election/campaign", asked, seconds=30))
        _await_claims(peers, "vote", 2)
        peers.did(2, "election/proclaim", {"leader": first, "value": b64("a2")})
        assert seen() == "a2"
        assert second.waits
        wrong = peers.v3(0, "election/proclaim", {"leader": {**first, "rev": "1"}, "value": ""}).json()
        assert wrong["code"] == 2
        peers.did(0, "election/resign", {"leader": first})
        elected = second.join().json()["leader"]
        assert seen() == "b1"
        peers.did(0, "election/resign", {"leader": first})  # no longer the leader: no effect
        assert peers.did(0, "election/leader", {"name": name})["kv"]["key"] == elected["key"]
        peers.did(0, "election/resign", {"leader": elected})
    assert peers.v3(2, "election/leader", {"name": name}).json()["code"] == 2


# -- leases ----------------------------------------------------------------------------------------


def test_leases_survive_and_expire_under_a_new_leader(peers: Peers) -> None:
    """After the change a lease lasts no longer than its TTL; a keepalive renews it at any peer."""
    long, short = _lease(peers, 30), _lease(peers, 3)
    peers.put(0, "lease/long", lease=long)
    peers.put(0, "lease/short", lease=short)
    leader = peers.leader()
    peers.move_leadership(leader, (leader + 1) % 3)
    for n in range(3):
        left = peers.did(n, "lease/timetolive", {"ID": long, "keys": True})
        assert 20 < int(left["TTL"]) <= int(left["grantedTTL"]) == 30
        assert left["keys"] == [b64("lease/long")]
        assert peers.did(n, "lease/keepalive", {"ID": long})["result"]["TTL"] == "30"
    wait_until("the short lease to end", lambda: len(peers.keys(0, "lease/")) == 1)
    for n in range(3):
        assert peers.did(n, "lease/timetolive", {"ID": short})["TTL"] == "-1"
        assert "TTL" not in peers.did(n, "lease/keepalive", {"ID": short})["result"]


def test_a_lease_that_was_granted_is_known_everywhere(peers: Peers) -> None:
    """A lease that one peer granted is known to the others at once."""
    wrong = 0
    for _ in range(100):
        lease = peers.did(0, "lease/grant", {"TTL": 60})["ID"]
        for n in (1, 2):
            wrong += peers.did(n, "lease/timetolive", {"ID": lease})["TTL"] == "-1"
        peers.did(0, "lease/revoke", {"ID": lease})
    assert wrong == 0
