"""Instances of a template share its text in the memory of a voter."""

from __future__ import annotations

import pytest

from brain import snapshot
from brain.keyspace import SHARED_MAX
from brain.raft import Config
from brain.store import Store
from fleet.records import PLACES, UNITS


@pytest.mark.parametrize("prefix", [UNITS, PLACES])
def test_equal_records_are_one_object_also_after_a_restart(prefix: bytes) -> None:
    store = Store()
    for number in range(10):
        store.apply(0, ["put", prefix + b"%d" % number, bytes(1000)])
    _, loaded = snapshot.load("snap", snapshot.dump(snapshot.Meta(1, 1, Config(frozenset("a"))), store))
    for one in (store, loaded):
        assert len({id(item.value) for item in one.live.values()}) == 1


def test_only_recent_records_are_remembered() -> None:
    store = Store()
    for number in range(3 * SHARED_MAX):
        store.apply(0, ["put", UNITS + b"a", b"%d" % number])
    assert len(store._shared) <= SHARED_MAX
