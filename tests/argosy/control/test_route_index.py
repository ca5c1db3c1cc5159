"""The index of routes finds the same conflicts as a comparison with all stored units."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from actors.ingress.route_keeper import stored_claims
from actors.stored_units import new_record
from argosy.control.route_index import RouteIndex
from argosy_core.rules.ingress.claims import claims_of, conflict
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.unitfile import dialect
from argosy_core.store.store import Item

ROUTES = ["a.test", "a.test/api", "tls:a.test", "b.test", "tls:b.test", "c.test", "tcp:5432", "tcp:6379"]


def _file(rng):
    return dialect.marked(f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\nPort=http\nRoute={rng.choice(ROUTES)}\n")


@pytest.mark.parametrize("seed", range(3))
def test_the_index_finds_the_same_conflicts(seed):
    rng, items, verdicts = random.Random(seed), {}, set()
    index = RouteIndex(SimpleNamespace(items=lambda _: items))
    for step in range(200):
        key = key_of(UNITS, f"u{rng.randrange(5)}.service")
        if rng.random() < 0.3:
            items.pop(key, None)
        else:
            items[key] = Item(**dict.fromkeys(Item.__struct_fields__, 1) | {"value": new_record(_file(rng)).dump()})
        index.changed(UNITS, key)
        if step % 50 == 49:
            index.reset()
        if rng.random() < 0.5:
            asyncio.run(index.refresh(AsyncMock()))
            held = [claim for key in sorted(items) for claim in stored_claims(name_in(UNITS, key), items[key])]
            new = claims_of("new.service", _file(rng))
            assert index.claims() == held
            assert index.route_count == len({claim.route for claim in held})
            assert conflict(index.claims(new), new) == conflict(held, new)
            verdicts.add(bool(conflict(held, new)))
    assert verdicts == {True, False}
