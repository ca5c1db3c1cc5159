"""Small sets by key behave like sets, and equal ones of one member are one object."""

from __future__ import annotations

import random

from actors.unit_keys import UnitKeys
from argosy_core.rules.scheduling.members import Members, keep


def test_members_are_kept_like_in_plain_sets() -> None:
    """Random additions and removals, beside a dictionary of sets."""
    rng = random.Random(1)
    members: Members = {}
    plain: dict[str, set[str]] = {}
    for _ in range(5_000):
        key, member, belongs = rng.choice("abc"), rng.choice("1234"), rng.random() < 0.5
        keep(members, key, member, belongs)
        (plain.setdefault(key, set()).add if belongs else plain.setdefault(key, set()).discard)(member)
        assert members == {key: some for key, some in plain.items() if some}


def test_units_with_the_same_machine_share_its_set() -> None:
    """That is what they are for."""
    members: Members = {}
    keep(members, "u1", "m", True)
    keep(members, "u2", "m", True)
    keep(members, "u2", "n", True)
    keep(members, "u3", "m", True)
    assert members["u1"] is members["u3"] == {"m"} and members["u2"] == {"m", "n"}


def test_keys_of_units_come_in_the_order_in_which_they_were_added() -> None:
    """Random additions and removals, beside a dictionary of dictionaries."""
    rng = random.Random(2)
    keys = UnitKeys()
    plain: dict[str, dict[str, None]] = {}
    for _ in range(5_000):
        unit, key = rng.choice("abc"), rng.choice("123")
        if rng.random() < 0.5:
            keys.add(unit, key)
            plain.setdefault(unit, {})[key] = None
        else:
            keys.remove(unit, key)
            plain.get(unit, {}).pop(key, None)
        assert {unit: keys.of(unit) for unit in keys} == {unit: tuple(some) for unit, some in plain.items() if some}
