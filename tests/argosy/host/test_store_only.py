"""How a host that runs only the store becomes a member."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from argosy.host import store_only
from argosy.host.config import HostConfig
from argosy.host.membership import HostError, Membership
from transport.client import UnreachableError

PEERS = {"a": "127.0.0.1:1", "b": "127.0.0.1:2", "c": "127.0.0.1:3"}
A, B = (HostConfig(name=name, transport=PEERS[name]) for name in "ab")


@pytest.fixture
def statuses(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """What each peer answers, by address; the others are unreachable."""
    answers: dict[str, Any] = {}

    class Client:
        def __init__(self, addresses: list[str], credentials: object) -> None:
            [self.address] = addresses

        def ask(self, command: object, timeout: float) -> Any:
            if self.address not in answers:
                raise UnreachableError(self.address)
            return answers[self.address]

        def close(self) -> None:
            pass

    monkeypatch.setattr(store_only, "Client", Client)
    return answers


@pytest.mark.usefixtures("statuses")
def test_founders_agree_on_the_cluster_without_talking(tmp_path: Path) -> None:
    a, b = (store_only.found(config, tmp_path / config.name, PEERS, "token") for config in (A, B))
    assert a.cluster == b.cluster and a.machine != b.machine
    assert Membership.load(tmp_path / "a") == a
    assert store_only.found(A, tmp_path / "other", PEERS, "another token").cluster != a.cluster


def test_a_founder_that_lost_its_state_is_refused(tmp_path: Path, statuses: dict[str, Any]) -> None:
    machine = store_only.found(A, tmp_path / "lost", PEERS, "token").machine
    statuses[PEERS["c"]] = {"members": [{"id": machine, "seen": True}]}
    with pytest.raises(HostError, match="has already been bootstrapped"):
        store_only.found(A, tmp_path / "empty", PEERS, "token")
    assert not (tmp_path / "empty").exists()


def test_a_member_joins_once_it_has_been_added(tmp_path: Path, statuses: dict[str, Any]) -> None:
    with pytest.raises(HostError, match=r"no other member answers.*Argosy cannot join them"):
        store_only.join(A, tmp_path, PEERS)
    members = [{"id": "id-c", "address": PEERS["c"]}]
    statuses[PEERS["b"]] = {"name": "cluster", "members": [*members], "commit_index": 1}  # it lags
    statuses[PEERS["c"]] = {"name": "cluster", "members": members, "commit_index": 2}
    with pytest.raises(HostError, match="no member was added"):
        store_only.join(A, tmp_path, PEERS)
    members.append({"id": "id-a", "address": PEERS["a"], "seen": False})
    joined = store_only.join(A, tmp_path, PEERS)
    assert joined == Membership("id-a", "cluster", secure=False, wants_vote=True, seeds={"id-c": PEERS["c"]})
    assert Membership.load(tmp_path) == joined
