"""Transactions beyond the store's own limit, and the check for keys that are written twice."""

from __future__ import annotations

import random

from argosy_core.store import commands
from argosy_core.store.store import Store, StoreError


def test_a_long_transaction_is_one_revision_within_the_limit_that_it_names() -> None:
    store, puts = Store(), [commands.put(b"%d" % n, b"") for n in range(600)]
    for refused in (commands.client_txn([], puts), commands.long_txn([], puts, [], 599)):
        assert store.apply(0, refused)[0].code == "too_many_operations"
    assert store.apply(0, commands.long_txn([], puts, [], 600))[0]["revision"] == 2
    assert len(store.live) == 600


def test_a_put_is_refused_exactly_if_a_deletion_covers_it() -> None:
    draw, keys = random.Random(0), [b"a", b"a\0", b"b", b"c", b"d", b"e", b"f", b"g"]
    for _ in range(500):
        ranges = [(draw.choice(keys), draw.choice([*keys, None, None, b""])) for _ in range(draw.randrange(5))]
        key = draw.choice(keys)
        steps = [*(commands.delete_range(*one) for one in ranges), commands.put(key, b"")]
        steps = [commands.txn([], [step]) if draw.random() < 0.3 else step for step in steps[:-1]] + steps[-1:]
        is_covered = any(key == low if end is None else low <= key and (not end or key < end) for low, end in ranges)
        assert isinstance(Store().apply(0, commands.txn([], steps))[0], StoreError) == is_covered, steps
