"""The watch hub: every watch gets its events once, in order, and nothing else."""

from __future__ import annotations

import sys
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy_core.store import watch as watch_module
from argosy_core.store.events import MANY_CHANGES
from argosy_core.store.ranges import Ranges
from argosy_core.store.store import Event, Store, StoreError, prefix_end
from argosy_core.store.watch import WatchHub, part_of


def events_of(*commands: Any) -> list[Event]:
    """The events that these commands make on a fresh store."""
    store = Store()
    out: list[Event] = []
    for now, command in enumerate(commands):
        out += store.apply(now * 1000, list(command))[1]
    return out


def revisions(hub: WatchHub, events: list[Event]) -> dict[int, list[int]]:
    """Which watch hears of which revisions."""
    return {watch: [event.revision for event in found] for watch, found in hub.match(events).items()}


PUTS = events_of(
    ["put", b"a", b"1"], ["put", b"b", b"1"], ["put", b"a", b"2"], ["delete", b"a", b"c"], ["put", b"c", b"1"]
)


def test_watches_on_one_key() -> None:
    """Several on the same key each get their own list; an unknown key gets nothing."""
    hub = WatchHub()
    for number, key in enumerate((b"a", b"a", b"b", b"nosuch")):
        hub.add(number, key, None)
    assert revisions(hub, PUTS) == {0: [2, 4, 5], 1: [2, 4, 5], 2: [3, 5]}


def test_watches_on_ranges() -> None:
    """Half open; an empty end is no bound; a prefix is a range."""
    hub = WatchHub()
    for number, (low, high) in enumerate([(b"a", b"b"), (b"b", b""), (b"", b""), (b"c", b"d"), (b"x", b"z")]):
        hub.add(number, low, high)
    assert revisions(hub, PUTS) == {0: [2, 4, 5], 1: [3, 5, 6], 2: [2, 3, 4, 5, 6], 3: [6]}


def test_an_event_that_matches_twice_comes_once() -> None:
    """One revision with several changes inside a range is one event."""
    hub = WatchHub()
    hub.add(1, b"a", b"z")
    found = hub.match(PUTS)[1]
    assert [event.revision for event in found] == [2, 3, 4, 5, 6]
    assert len(found[3].changes) == 2


def test_a_removed_watch_gets_no_events() -> None:
    """Removing twice, or what never was, is no harm, and nothing stays behind."""
    hub = WatchHub()
    hub.add(1, b"a", None)
    hub.add(2, b"a", None)
    hub.add(3, b"a", b"b")
    assert len(hub) == 3
    for watch in (1, 1, 3, 99):
        hub.remove(watch)
    assert revisions(hub, PUTS) == {2: [2, 4, 5]}
    hub.remove(2)
    assert len(hub) == 0
    assert hub._by_key == {}


def test_the_number_of_watches_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """The limit has a name, counts both kinds, and a removed one makes room."""
    monkeypatch.setattr(watch_module, "WATCHES_MAX", 2)
    hub = WatchHub()
    hub.add(1, b"a", None)
    hub.add(2, b"a", b"b")
    with pytest.raises(StoreError, match="watches_max: this peer serves 2 watches"):
        hub.add(3, b"c", None)
    hub.remove(1)
    hub.add(3, b"c", None)


def test_a_watch_gets_its_part_of_a_revision() -> None:
    """Only the changes in its range, from the hub as from history."""
    [both] = [event for event in PUTS if len(event.changes) == 2]
    ranges: list[tuple[bytes, bytes | None, list[bytes]]] = [
        (b"a", None, [b"a"]),
        (b"a", b"b", [b"a"]),
        (b"b", b"", [b"b"]),
        (b"a", b"c", [b"a", b"b"]),
    ]
    hub = WatchHub()
    for number, (key, end, _) in enumerate(ranges):
        hub.add(number, key, end)
    heard = hub.match([both])
    for number, (key, end, changed) in enumerate(ranges):
        assert [change.key for change in heard[number][0].changes] == changed
        assert part_of(both, key, end) == heard[number][0]
    assert part_of(both, b"x", None) is None


keys = st.sampled_from([b"/a", b"/a/b", b"/a/b/c", b"/a/c", b"/ab", b"/b", b"x", b"\xff" * 4])
ends = st.none() | st.sampled_from([b"", b"/a0", b"/b", b"/a/b0", b"/a/c", b"/a/c\0", b"z"])


@given(
    st.lists(st.tuples(keys, ends), max_size=6),
    st.lists(st.lists(keys, min_size=1, max_size=3, unique=True) | st.sampled_from(["/a", "/a/b", "/c"]), max_size=6),
)
@settings(max_examples=150)
def test_matching_agrees_with_the_plain_definition(
    watches: list[tuple[bytes, bytes | None]], writes: list[list[bytes] | str]
) -> None:
    """For any watches and any writes, of keys and of directories: the hub and history say the same."""
    hub = WatchHub()
    for number, (key, end) in enumerate(watches):
        hub.add(number, key, end)
    events = events_of(
        *(
            ["v2_delete", write, True, True]
            if isinstance(write, str)
            else ["txn", [], [["put", key, b""] for key in write], []]
            for write in writes
        )
    )
    wanted: dict[int, list[Event]] = {}
    for number, (key, end) in enumerate(watches):
        seen = [part for event in events if (part := part_of(event, key, end)) is not None]
        if seen:
            wanted[number] = seen
    assert hub.match(events) == wanted


def test_every_key_reaches_its_watch_whatever_its_head() -> None:
    """Also after another watch with the same head has ended."""
    points = [b"", b"/a", b"/a/", b"/a/b", b"/a/b/c", b"/a/b0", b"/a/c", b"/a/c\0", b"/a0", b"\xff" * 4, b"\xff" * 5]
    events = events_of(*(["put", key, b""] for key in points[1:]))
    for key in points:
        for end in (None, *points):
            hub = WatchHub()
            hub.add(1, key, end)
            hub.add(2, key, end)
            hub.remove(2)
            assert hub.match(events).get(1, []) == [event for event in events if part_of(event, key, end)]


def test_the_deletion_of_a_directory_reaches_watches_on_above_and_below_it() -> None:
    """etcd v2: whoever watches inside a deleted tree hears of its deletion, empty or not."""
    for content in ([], [["v2_set", "/d/e/x", b"", None, False]]):
        deletion = events_of(["v2_set", "/d/e", b"", None, True], *content, ["v2_delete", "/d", False, True])[-1]
        hub = WatchHub()
        watches: list[tuple[bytes, bytes | None, bool]] = [
            (b"/d", None, True),
            (b"/d/", b"/d0", True),
            (b"/", b"0", True),
            (b"/d/e", None, True),
            (b"/d/e/", b"/d/e0", True),
            (b"/d/e/x", None, True),
            (b"/d/other", None, True),
            (b"/dd", None, False),
            (b"/d-x", None, False),
            (b"/dd/", b"/dd0", False),
            (b"/c", b"/d", False),
            (b"/x/d", None, False),
        ]
        for number, (key, end, _) in enumerate(watches):
            hub.add(number, key, end)
        heard = hub.match([deletion])
        assert [number in heard for number in range(len(watches))] == [hit for *_, hit in watches]
        assert all([event.revision for event in found] == [deletion.revision] for found in heard.values())


@pytest.mark.parametrize(
    "watches",
    [
        [(b"b%05d" % n, None) for n in range(3000)],
        [(b"b%05d" % n, b"b%05d0" % n) for n in range(3000)],
        [(b"a" * n, prefix_end(b"a" * n)) for n in range(2, 3000)],
        [(b"b%05d" % n, b"c") for n in range(3000)],
        [(b"b" * n, b"") for n in range(1, 3000)],
    ],
    ids=["keys", "ranges", "prefixes of every length", "ranges with one end", "no ends"],
)
def test_the_cost_of_an_event_depends_only_on_matching_watches(watches: list[tuple[bytes, bytes | None]]) -> None:
    """Watches that do not match are not examined, whether the event is of a key or of a directory."""
    hub = WatchHub()
    for number, (key, end) in enumerate(watches):
        hub.add(number, key, end)
    events = events_of(["put", b"a", b""], ["v2_set", "/d", b"", None, True])
    steps = 0

    def count(*_: object) -> None:
        nonlocal steps
        steps += 1

    sys.setprofile(count)
    try:
        found = hub.match(events)
    finally:
        sys.setprofile(None)
    assert found == {}
    assert steps < 1000


byte_strings = st.binary(max_size=4) | st.lists(st.sampled_from(b"\x00\x01ab\xfe\xff"), max_size=4).map(bytes)


@given(st.lists(st.tuples(byte_strings, byte_strings)), st.lists(byte_strings), st.sets(st.integers(0, 20)))
def test_ranges_containing_a_key(pairs: list[tuple[bytes, bytes]], keys: list[bytes], removed: set[int]) -> None:
    """As the plain definition has it, whatever was removed meanwhile."""
    ranges = Ranges()
    for number, (low, high) in enumerate(pairs):
        ranges.add(number, low, high)
    for number in removed:
        ranges.remove(number)
    left = {number: pair for number, pair in enumerate(pairs) if number not in removed}
    for key in keys + [bound for pair in pairs for bound in pair]:
        found = list(ranges.containing(key))
        wanted = [number for number, (low, high) in left.items() if low <= key and (not high or key < high)]
        assert sorted(found) == wanted
    for number in left:
        ranges.remove(number)
    assert (len(ranges), ranges._crossing, ranges._lengths, len(ranges._endless)) == (0, {}, {}, 0)


def test_other_threads_run_while_many_changes_are_matched() -> None:
    """Compiled code keeps the interpreter's lock until it calls interpreted code."""
    store, hub, calls = Store(), WatchHub(), []
    for number in range(MANY_CHANGES):
        store.write(b"key%d" % number, b"")
    hub.add(1, b"key0", None)
    for step in (store.commit, lambda: hub.match(store.events_from(store.revision, 1))):
        calls.clear()
        previous = sys.getprofile()
        sys.setprofile(lambda frame, event, _: calls.append(frame.f_code.co_qualname) if event == "call" else None)
        try:
            step()
        finally:
            sys.setprofile(previous)
        assert calls.count("interpreted.<locals>.<genexpr>") >= MANY_CHANGES
