"""The index of placements or states, while its keys change as it is read."""

from __future__ import annotations

import random

import pytest

from actors.record_index import RecordIndex
from argosy_core.rules.records import STATES, key_of
from argosy_core.store.store import Item

ITEM = Item(b"", 1, 1, 1, 0, 0)
MACHINES, UNITS = "mn", "abcdef"


@pytest.mark.parametrize("steps", [0, 3, 6, 30])
def test_an_index_is_exact_wherever_its_reading_was_interrupted(steps: int) -> None:
    rng, keys = random.Random(steps), [key_of(STATES, machine, unit) for machine in MACHINES for unit in UNITS]
    items = dict.fromkeys(keys[1:], ITEM)
    index = RecordIndex(STATES, items)
    for _ in range(steps):
        index.read_more(1)
        for key in rng.sample(keys, 3):
            if items.pop(key, None) is None:
                items[key] = ITEM
            index.update(key, key in items)
    assert {key_of(STATES, machine, unit) for unit in index.units() for machine in index.machines(unit)} == set(items)
    assert [index.count(m) for m in MACHINES] == [sum(key_of(STATES, m, u) in items for u in UNITS) for m in MACHINES]
