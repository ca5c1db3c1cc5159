"""A window onto the replica shows what a copy of the range would show."""

from __future__ import annotations

import random
from collections import deque

import pytest

from actors.replica import window as windows
from actors.replica.messages import Watched
from actors.replica.window import Window, scan
from brain import commands
from brain.records import Change
from brain.store import Store, prefix_end
from brain.watch import part_of
from fleet.records import UNITS

from ...brain.fleets import pack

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
