"""Which keys a unit's token opens: those of ``Keys=``, while the unit is placed on the machine that made it."""

from __future__ import annotations

import json

import pytest

from argosy.gateway.auth.unit_tokens import UnitTokens, describe
from argosy.gateway.http.caller import PlacedUnit
from argosy_core.rules import unit_identity
from argosy_core.rules.records import ALIVE, PLACES, STATES
from argosy_core.store import auth
from argosy_core.store.store import Store, prefix_end

CONTENT = "[Service]\nExecStart=/bin/true\n[X-Argosy]\nKeys=/config/ read, /services/%H/ write\n"
TOKEN = unit_identity.make_token("m", "a.service", "5ec")
WHERE = b"m/a.service"


def write(store: Store, key: bytes, record: dict[str, object]) -> None:
    store.apply(0, ["put", key, json.dumps(record).encode()])


@pytest.fixture
def store() -> Store:
    """A unit runs on the machine ``m``, whose name is ``h1``."""
    made = Store()
    write(made, ALIVE + b"m", {"name": "h1", "boot_id": "b"})
    write(made, PLACES + WHERE, {"content": CONTENT})
    state = {"fence": made.live[PLACES + WHERE].create, "token_hash": unit_identity.token_hash(TOKEN)}
    write(made, STATES + WHERE, state)
    return made


def allows(store: Store, what: str, key: bytes, end: bytes | None = None, token: str = f"Bearer {TOKEN}") -> bool:
    grants = UnitTokens(lambda: store).grants(token)
    return grants is not None and auth.covers(grants, what, key, end)


def test_a_unit_touches_what_its_file_names(store: Store) -> None:
    assert allows(store, "r", b"/config/a")
    assert allows(store, "r", b"/config/", prefix_end(b"/config/"))
    assert allows(store, "r", b"/config"), "API v2 lists the directory by this name"
    assert allows(store, "w", b"/services/h1/x") and allows(store, "r", b"/services/h1/x")
    assert allows(store, "r", b"/config/a", token=TOKEN), "without Bearer, as clients of etcd send tokens"


def test_a_unit_touches_nothing_else(store: Store) -> None:
    assert not allows(store, "w", b"/config/a")
    assert not allows(store, "r", b"/configuration")
    assert not allows(store, "r", b"/services/h2/x")
    assert not allows(store, "r", b"/", b"")
    assert not allows(store, "r", b"/_argosy/units/a.service")


def test_a_star_in_a_key_is_literal(store: Store) -> None:
    """``Keys=/*`` does not open every key."""
    write(store, PLACES + WHERE, {"content": CONTENT.replace("/config/", "/*")})
    assert allows(store, "r", b"/*/a") and not allows(store, "r", b"/config/a")


@pytest.mark.parametrize("token", ["", "Bearer x", f"Bearer {TOKEN}0", f"Bearer {TOKEN.replace('.m.', '.n.')}"])
def test_a_token_cannot_be_guessed(store: Store, token: str) -> None:
    assert UnitTokens(lambda: store).grants(token) is None


@pytest.mark.parametrize("gone", [PLACES + WHERE, STATES + WHERE, ALIVE + b"m"])
def test_a_token_ends_with_the_placement_and_with_the_machine(store: Store, gone: bytes) -> None:
    store.apply(0, ["delete", gone])
    assert UnitTokens(lambda: store).grants(TOKEN) is None


def test_a_machine_makes_no_tokens_for_units_of_others(store: Store) -> None:
    """An agent writes its own states as it likes; placements are written by the scheduler."""
    forged = unit_identity.make_token("agent", "a.service", "f")
    write(store, ALIVE + b"agent", {"name": "h9", "boot_id": "b"})
    write(store, STATES + b"agent/a.service", {"fence": 0, "token_hash": unit_identity.token_hash(forged)})
    assert UnitTokens(lambda: store).grants(forged) is None


def test_another_placement_has_another_token(store: Store) -> None:
    store.apply(0, ["delete", PLACES + WHERE])
    write(store, PLACES + WHERE, {"content": CONTENT})
    assert UnitTokens(lambda: store).grants(TOKEN) is None


def allows_container(store: Store, key: bytes, machine: str = "m") -> bool:
    """Ask a voter that has not heard of the container before."""
    return auth.covers(UnitTokens(lambda: store).grants_of_placed(PlacedUnit(machine, "a.service")), "r", key, None)


@pytest.mark.parametrize("next_placement", [None, {"content": CONTENT.replace("/config/", "/extra/"), "hash": "new"}])
def test_a_run_keeps_its_keys_until_it_has_stopped(store: Store, next_placement) -> None:
    if next_placement is None:
        store.apply(0, ["delete", PLACES + WHERE])
    else:
        write(store, PLACES + WHERE, next_placement)
    assert allows_container(store, b"/config/a")
    assert allows_container(store, b"/extra/a") is (next_placement is not None)
    store.apply(0, ["delete", STATES + WHERE])
    assert not allows_container(store, b"/config/a")


def test_the_run_beside_a_trial_keeps_its_keys_beyond_the_history(store: Store) -> None:
    write(store, PLACES + WHERE, {"content": "[Service]\n", "hash": "new", "previous": {"content": CONTENT}})
    store.history.clear()
    assert allows_container(store, b"/config/a") and allows(store, "r", b"/config/a")


def test_a_state_gives_no_keys_to_a_machine_that_never_had_the_unit(store: Store) -> None:
    write(store, ALIVE + b"agent", {"name": "h9", "boot_id": "b"})
    write(store, STATES + b"agent/a.service", {"fence": store.live[PLACES + WHERE].create})
    assert not allows_container(store, b"/config/a", "agent")


def grants_of(store: Store, keys: str) -> tuple[auth.Grant, ...]:
    write(store, PLACES + WHERE, {"content": f"{CONTENT}Keys=\nKeys={keys}\n"})
    return UnitTokens(lambda: store).grants_of_placed(PlacedUnit("m", "a.service"))


@pytest.mark.parametrize(
    ("keys", "covered"),
    [
        ("/a read", "/a /a/b"),
        ("/a/ read", "/a /a/b"),
        ("/a* read", "/a*"),
        ("/ read", "/a /a/b /ab /a* /b"),
        ("a/ read", "a a/b"),
        ("a read prefix", "a a/b ab"),
        ("a/ read prefix", "a/b"),
        ("/a read prefix", "/a /a/b /ab /a*"),
        ("/ read prefix", "/a /a/b /ab /a* /b"),
        ("_argosy/ read, _ read prefix", ""),
    ],
)
def test_what_each_form_covers(store: Store, keys: str, covered: str) -> None:
    grants = grants_of(store, keys)
    tried = "/a /a/b /ab /a* /b a a/b ab b /_argosy/auth".split()
    assert [key for key in tried if auth.covers(grants, "r", key.encode(), None)] == covered.split()
    assert not any(auth.covers(grants, "w", key.encode(), None) for key in tried)


def test_a_refusal_names_a_limited_number_of_entries(store: Store) -> None:
    entries = "/ read, /a/ write, b/ read, b read prefix, c/ write prefix"
    assert describe(grants_of(store, entries) * 2) == entries
    assert describe(()) == "no keys"
    many = describe(grants_of(store, ", ".join(f"/{number}{'x' * 200} read" for number in range(30))))
    assert many.endswith("... read, and 20 more") and len(many) < 1000
