"""Users and roles: their number and size are limited, and the cost of a change hardly grows with the number of users."""

from __future__ import annotations

import json
from typing import Any

import pytest

from argosy_core.store import auth
from argosy_core.store.store import Store, StoreError

#: As a host without :class:`auth.User` wrote it.
WRITTEN = json.dumps(
    {
        "enabled": True,
        "revision": 7,
        "secret": "s",
        "users": {"root": {"hash": "a", "roles": ["root"]}, "Zoë": {"hash": "none", "roles": ["a", "b"]}},
        "roles": {"a": [["rw", b"/a/".hex(), b"/a0".hex()]], "b": [["r", b"/b".hex(), None]]},
    },
    sort_keys=True,
).encode()


def change(store: Store, verb: str, **arguments: Any) -> Any:
    """One change; raises why it is refused."""
    result, _ = store.apply(0, ["auth", verb, arguments])
    if isinstance(result, StoreError):
        raise result
    return result


def test_the_auth_state_of_an_earlier_version_round_trips() -> None:
    """Peers of both versions hold the same bytes, also after a change."""
    state = auth.load(WRITTEN)
    assert state.users["Zoë"].roles == ("a", "b")
    assert auth.dump(state) == WRITTEN
    store = Store()
    store.write(auth.KEY, WRITTEN)
    store.commit()
    change(store, "user_revoke", name="Zoë", role="a")
    raw = json.loads(WRITTEN)
    raw["revision"] = 8
    raw["users"]["Zoë"]["roles"] = ["b"]
    assert store.live[auth.KEY].value == json.dumps(raw, sort_keys=True).encode()


def test_a_change_does_not_parse_the_auth_state_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is read when a peer starts."""
    store = Store()
    change(store, "user_add", name="al", hash="1")
    monkeypatch.delattr(auth, "load")
    change(store, "user_password", name="al", hash="2")
    assert auth.state_of(store).users["al"].hash == "2"


def test_a_refused_change_changes_nothing() -> None:
    """Not even with the first ones of a list that cannot be made as a whole."""
    store = Store()
    change(store, "user_add", name="al", hash="1")
    before = auth.state_of(store)
    with pytest.raises(auth.AuthError, match="there is no role 'x'"):
        change(store, "all", changes=[["user_delete", {"name": "al"}], ["role_delete", {"name": "x"}]])
    with pytest.raises(auth.AuthError, match="an argument is missing or wrong"):
        change(store, "user_add", name=5, hash="1")
    assert auth.state_of(store) == before == auth.load(store.live[auth.KEY].value)


def test_the_number_of_users_and_roles_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of users, and of roles."""
    monkeypatch.setattr(auth, "NAMES_MAX", 2)
    store = Store()
    for verb, more in (("user_add", {"hash": ""}), ("role_add", {})):
        for name in ("a", "b"):
            change(store, verb, name=name, **more)
        with pytest.raises(auth.AuthError, match="names_max: 2"):
            change(store, verb, name="c", **more)


def test_a_change_that_makes_the_auth_state_too_large_is_not_proposed(monkeypatch: pytest.MonkeyPatch) -> None:
    """One that was too large before may shrink."""
    monkeypatch.setattr(auth, "BYTES_MAX", 1000)
    store = Store()

    def check(verb: str, **arguments: Any) -> None:
        auth.check_size(store, ["auth", verb, arguments], len(str(arguments)))

    check("user_add", name="a", hash="x" * 600)
    change(store, "user_add", name="a", hash="x" * 600)
    with pytest.raises(auth.AuthError, match="bytes_max: users and roles may take at most 1000 bytes"):
        check("user_add", name="b", hash="x" * 600)
    with pytest.raises(auth.AuthError, match="bytes_max"):
        check("user_add", name="\x01" * 100, hash="")
    monkeypatch.setattr(auth, "BYTES_MAX", 10)
    check("user_password", name="a", hash="x" * 500)
    check("user_delete", name="a")
    check("user_delete", name="unknown here, and not to the leader")


def test_a_change_in_the_log_is_made_whatever_limit_a_peer_has(monkeypatch: pytest.MonkeyPatch) -> None:
    """Peers of two versions would hold different auth states otherwise."""
    stores = Store(), Store()
    for store, limit in zip(stores, (10, 1000), strict=True):
        monkeypatch.setattr(auth, "BYTES_MAX", limit)
        change(store, "user_add", name="a", hash="x" * 600)
    assert stores[0].live[auth.KEY].value == stores[1].live[auth.KEY].value
