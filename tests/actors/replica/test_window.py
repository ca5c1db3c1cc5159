"""A window onto the replica shows what a copy of the range would show."""

from __future__ import annotations

import random
from collections import deque

import pytest

from actors.replica import window as windows
from actors.replica.messages import Watched
from actors.replica.window import Window, scan, scan_samples
from actors.stored_units import StoredUnits
from argosy_core.rules.records import UNITS
from argosy_core.store import commands
from argosy_core.store.records import Change
from argosy_core.store.sets import KeySet
from argosy_core.store.store import Store, prefix_end
from argosy_core.store.watch import part_of

from ...argosy_core.store.fleets import fleet, pack, settle

KEYS = [UNITS + b"%c@%d" % (name, number) for name in b"ab" for number in range(6)]
OUTSIDE = [UNITS[:-1], prefix_end(UNITS)]


class Lagging:
    """A store, and the owner of a window who takes its changes later."""

    def __init__(self, seed: int) -> None:
        self.rng, self.store = random.Random(seed), Store()
        for key in [*KEYS[::2], *OUTSIDE]:
            self.store.apply(0, commands.put(key, b""))
        self.copy = dict(self.store.range(UNITS, prefix_end(UNITS)))
        self.window = Window(self.store, UNITS, self)
        self.queued: deque[Change] = deque()

    def offer(self, message: Watched) -> bool:
        self.queued += [change for event in message.events for change in event.changes]
        return True

    def write(self, keys: list[bytes]) -> None:
        some = self.rng.sample(keys, 2)
        steps = [self.rng.choice([commands.put(key, b"x"), commands.delete(key)]) for key in some]
        _, events = self.store.apply(0, commands.txn([], steps))
        self.window.offer(Watched(1, [part for one in events if (part := part_of(one, UNITS, prefix_end(UNITS)))]))
        self.store.apply(0, commands.compact(self.store.revision))  # the window needs no history

    def take(self) -> None:
        change = self.queued.popleft()
        self.window.take(change.key, change.item, change.prev)
        if change.item is None:
            del self.copy[change.key]
        else:
            self.copy[change.key] = change.item


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(windows, "PAGE_KEYS", 2)


@pytest.mark.parametrize("is_packed", [False, True])
def test_a_window_shows_only_the_changes_that_were_taken(is_packed: bool) -> None:
    owner = Lagging(1)
    window, copy = owner.window, owner.copy
    for _ in range(300):
        if owner.queued and owner.rng.random() < 0.6:
            owner.take()
        else:
            owner.write(KEYS + OUTSIDE)
        if is_packed:
            pack(owner.store)
        assert (
            list(window.items()) == sorted(copy.items()) and len(window) == len(copy) and list(window) == sorted(copy)
        )
        assert all((key in window, window.get(key)) == (key in copy, copy.get(key)) for key in KEYS + OUTSIDE)
        assert list(scan(window, UNITS + b"b@")) == sorted(scan(copy, UNITS + b"b@"))
    while owner.queued:
        owner.take()
    assert not window._behind and bool(owner.store.live.sets.count) is is_packed


@pytest.mark.parametrize("seed", range(5))
def test_a_scan_has_each_lasting_key_once_while_others_change(seed: int) -> None:
    owner, found = Lagging(seed), []
    for key in scan(owner.window):
        found.append(key)
        owner.write(KEYS[1::2])
        if owner.queued:
            owner.take()
    assert found == sorted(set(found)) and set(found) >= set(KEYS[::2])


@pytest.mark.parametrize("is_packed", [False, True])
def test_samples_have_the_first_instance_with_each_value(monkeypatch: pytest.MonkeyPatch, is_packed: bool) -> None:
    def firsts(pairs):
        return {(key.partition(b"@")[0], item.value): key for key, item in reversed(pairs)}

    monkeypatch.setattr(windows, "_SAMPLE_KEYS", 1)
    for seed in range(20):
        owner = Lagging(seed)
        for _ in range(15):
            owner.write([*KEYS, UNITS + b"a", UNITS + b"aA"])
            while owner.queued and owner.rng.random() < 0.5:
                owner.take()
            if is_packed:
                pack(owner.store)
            pairs = sorted(owner.copy.items())
            assert firsts(list(scan_samples(owner.window))) == firsts(pairs)
            samples = scan_samples(owner.window, lambda _, item: bool(item.value))
            assert [pair for pair in samples if pair[1].value] == [pair for pair in pairs if pair[1].value]


@pytest.fixture
def unpacked(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The keys that are read from sets."""
    original = KeySet.members_between
    keys = []

    def counted(*args):
        for position, key in original(*args):
            keys.append(key)
            yield position, key

    monkeypatch.setattr(KeySet, "members_between", counted)
    monkeypatch.setattr(windows, "PAGE_KEYS", 500)
    return keys


def test_the_samples_of_a_large_template_are_few(unpacked: list[bytes]) -> None:
    window = Window(settle(fleet(600, 3)), UNITS, None)
    unpacked.clear()
    assert len(list(scan_samples(window))) == 16
    assert len(unpacked) < 20


def test_the_first_instances_are_found_without_the_others(unpacked: list[bytes]) -> None:
    stored = StoredUnits(Window(settle(fleet(600, 3)), UNITS, None))
    expected = stored.all_instances("u@.service")[:5]
    unpacked.clear()
    assert stored.first_instances("u@.service", 5) == expected
    assert len(unpacked) < 10
