"""A state that is read out while the store changes has the same bytes as if it had not changed."""

from __future__ import annotations

import random

import pytest

from argosy_core.store import image, loader
from argosy_core.store.image import Image, View
from argosy_core.store.store import Store
from argosy_core.store.watch import HistoryIndex, part_of


def change(target: Store, rng: random.Random, now: int) -> None:
    """One command of any kind that touches keys, leases, directories or history."""
    key = b"/k/%d" % rng.randrange(40)
    lease = rng.choice([0, 0, *list(target.leases)[:3]])
    command = rng.choice(
        [
            ["put", key, rng.randbytes(rng.randrange(6)), lease],
            ["put", key, rng.randbytes(3), 0],
            ["delete", key],
            ["delete", key, b"/k/%d" % rng.randrange(40)],
            ["txn", [], [["put", key, b"t", 0], ["delete", b"/k/x"], ["put", b"/k/y", b"", 0]], []],
            ["lease_grant", rng.randrange(1, 6), 5000],
            ["lease_revoke", [rng.randrange(1, 6)]],
            ["compact", max(0, target.revision - rng.randrange(12))],
            ["v2_set", f"/k/d{rng.randrange(3)}/f", b"v", rng.choice([None, 50]), False],
            ["v2_delete", f"/k/d{rng.randrange(3)}", False, True],
            ["expire"],
        ]
    )
    target.apply(now, command)


@pytest.mark.parametrize("seed", range(60))
def test_an_image_shows_one_moment_however_long_it_is_read(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever is written, deleted, compacted or forgotten meanwhile."""
    monkeypatch.setattr(image, "ROWS_PER_RECORD", 3)
    monkeypatch.setattr(image, "RECORD_BYTES", 150)
    rng = random.Random(seed)
    target = Store()
    target.history_revisions = 15
    for now in range(rng.randrange(120)):
        change(target, rng, now)
    expected = loaded(list(target.dump()))
    frozen = Image(target)
    records = []
    for record in frozen.records():
        records.append(record)
        for now in range(rng.randrange(4)):
            change(target, rng, 200 + now)
    assert loaded(records) == expected
    assert not target.images


@pytest.mark.parametrize("seed", range(100))
def test_a_view_shows_one_revision_however_long_it_is_read(seed: int) -> None:
    """The same as a range that is read at once, of now or of the past."""
    rng = random.Random(seed)
    target = Store()
    target.history_revisions = 15
    for now in range(rng.randrange(120)):
        change(target, rng, now)
    key, end = rng.choice([(b"", b""), (b"/k/1", b"/k/3"), (b"/k/2", b"")])
    oldest = max(target.compacted, target.compact_revision, 1)
    revision = rng.choice([0, rng.randint(oldest, target.revision)])
    expected = target.range(key, end, revision)
    view = View(target, key, end, revision)
    found = []
    while part := view.read(rng.randint(1, 5)):
        found += part
        for now in range(rng.randrange(4)):
            change(target, rng, 200 + now)
    assert found == expected
    assert view.read(5) == []
    assert not target.images


def loaded(records: list[bytes]) -> list[bytes]:
    """The canonical form of what was read out: restored, and read out again at once."""
    from argosy_core.store.codec import decode

    back = loader.load([decode(record) for record in records])
    return list(back.dump())


def test_a_closed_image_retains_nothing() -> None:
    """Closed by hand, or with its reader."""
    target = Store()
    target.apply(0, ["put", b"a", b"", 0])
    Image(target).close()
    reader = Image(target).records()
    next(reader)
    assert len(target.images) == 1
    reader.close()
    assert not target.images


def test_a_version_is_written_once_and_no_record_is_much_longer_than_a_value() -> None:
    """Also when one command superseded everything there is."""
    value = bytes(100_000)
    target = Store()
    for round_number in range(3):
        for number in range(20):
            target.apply(0, ["put", b"%d" % number, bytes([round_number]) + value, 0])
    target.apply(0, ["delete", b"", b""])
    records = list(target.dump())
    assert sum(map(len, records)) < 60 * len(value) * 1.02
    assert max(map(len, records)) < image.RECORD_BYTES + len(value) + 1000
    assert loaded(records) == records


@pytest.mark.parametrize("seed", range(20))
def test_the_index_of_history_misses_no_change(seed: int) -> None:
    rng, target, index = random.Random(seed), Store(), HistoryIndex()
    target.history_revisions = 15
    ranges = [(b"", b""), (b"/k/1", b"/k/3"), (b"/k/y", None), (b"/k/d1/", b"/k/d10"), (b"/k/d1/f", b"")]
    for now in range(100):
        for _ in range(rng.choice([1, 1, 3, 40])):
            change(target, rng, now)
        (key, end), start = rng.choice(ranges), rng.randint(target.first_revision, target.revision + 1)
        events = list(target.events_since(start))
        changed = {event.revision for event in events if (part := part_of(event, key, end)) and part.changes}
        assert changed <= set(index.revisions(target, key, end, start)) <= {event.revision for event in events}
        assert not index.revisions(target, b"/other/", b"/other0", start)
