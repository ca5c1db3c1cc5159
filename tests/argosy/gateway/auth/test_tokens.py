"""How long a token of etcd's v3 API is valid."""

from __future__ import annotations

import pytest

from argosy.gateway.auth.users import Access
from argosy_core.store.store import Store


class Members:
    """Two members with the same users, and one clock."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.store = Store()
        self.store.apply(0, ["auth", "user_add", {"name": "al", "hash": "none"}])
        self.one, self.other = (Access(lambda: self.store, lambda *_: None, lambda: self.now, 60.0) for _ in range(2))
        self.token = self.one.token("al")


@pytest.fixture
def members() -> Members:
    return Members()


def test_a_token_stays_valid_while_it_is_used(members: Members) -> None:
    for _ in range(100):
        members.now += 59
        assert members.one.user_of(members.token) == "al"
    assert members.other.user_of(members.token) is None
    members.now += 61
    assert [members.one.user_of(members.token) for _ in range(2)] == [None, None]


def test_a_token_in_use_ends_with_its_password(members: Members) -> None:
    assert members.other.user_of(members.token) == "al"
    members.store.apply(0, ["auth", "user_password", {"name": "al", "hash": "another"}])
    assert members.other.user_of(members.token) is None


def test_tokens_that_are_no_longer_used_are_forgotten(members: Members) -> None:
    for _ in range(100):
        members.now += 25
        members.one.user_of(members.one.token("al"))
    assert len(members.one._used) == 3
