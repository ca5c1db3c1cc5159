"""Shared texts and sets make a fleet small, and no command, read or snapshot can tell that they exist."""

from __future__ import annotations

import gc
import sys
import tracemalloc
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from random import Random
from typing import Any

import pytest

from argosy_core.rules.records import PLACES, STATES, UNITS
from argosy_core.store import commands, image, keyspace, kv, loader, packing, restore, retention, sets, snapshot
from argosy_core.store.codec import decode, encode
from argosy_core.store.commands import Command, Operation, Options
from argosy_core.store.image import Image, View
from argosy_core.store.keyspace import COMPACT, FORMAT, PLAIN, weight
from argosy_core.store.store import Store, StoreError, prefix_end
from argosy_core.store.wal import DamagedLogError

from .fleets import META, TEXT, file_of, fleet, pack, settle

LARGE_TEXT = TEXT + "# padding\n" * 1_000
HASHES = (b"0" * 64, b"9f" * 32, b"9F" * 32, b"a" * 63, b"b" * 65, b"c" * 64 + b'","token_hash":"' + b"d" * 64)
ODD_VALUES = [b"x" * 5_000, b"x" * 4_096, b"a\0b", b"a\1b", *(b'{"token_hash":"%b"}' % one for one in HASHES)]


@pytest.fixture(autouse=True)
def _any_saving_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyspace, "PLAIN_SAVED_MAX", 0)


class Twins:
    """Two stores that get the same random commands; only one is packed."""

    DIRECTORIES = (UNITS, PLACES + b"a/", PLACES + b"b/", STATES + b"a/", STATES + b"b/", b"/_argosy/timers/", b"/z/")

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.plain, self.packed = Store(), Store()
        self._packing: Iterator[None] = iter(())
        for store in (self.plain, self.packed) if seed % 2 else ():
            restore.jump(store, 2**32 - 30)  # its revisions soon need more bytes
        self.apply(commands.put(FORMAT, COMPACT))
        self.apply(commands.lease_grant(1, 1_000))
        for directory in self.DIRECTORIES[:4]:
            keys = [directory + b"u@%d.service" % number for number in range(70)]
            self.apply(commands.txn([], [commands.put_leased(key, b"text", int(STATES in key)) for key in keys]))
        pack(self.packed)

    def apply(self, command: Command) -> None:
        outcomes = [store.apply(0, command) for store in (self.plain, self.packed)]
        expected, actual = ((r.code if isinstance(r, StoreError) else r, events) for r, events in outcomes)
        assert actual == expected and actual[0] != "fault", command

    def key(self, directory: bytes = b"") -> bytes:
        pick, number = self.random.choice, self.random.randrange(150)
        odd = (b"u@%d" % (number % 5), b"u@1/%d.service" % (number % 9), b"u@1\0u@2.service", b"", b"e")
        return (directory or pick(self.DIRECTORIES)) + (pick(odd) if number % 12 == 0 else b"u@%d.service" % number)

    def bounds(self) -> tuple[bytes, bytes]:
        low, high = sorted([self.key(), self.key()])
        return self.random.choice([(low, high), (low, b""), (b"", high), (high, low), (low, low + b"\0")])

    def _writes(self) -> list[Operation]:
        pick = self.random.choice
        directory, lease = pick(self.DIRECTORIES), pick((0, 0, 1, 2))
        keys = sorted({self.key(directory) for _ in range(pick((1, 3, 100)))})
        values = pick(([b"text"], [b"text", b"other", b""], [b"%d" % n for n in range(99)], ODD_VALUES))
        return [commands.put_leased(key, pick(values), lease) for key in keys]

    def change(self) -> None:
        pick, key = self.random.choice, self.key()
        item = self.plain.live.get(key)
        guard = commands.modified_at(key, item.mod if item is not None else 0)
        unchanged = commands.compare_range(*self.bounds(), "mod", "<", self.plain.revision - 3)
        makers = (
            lambda: commands.txn([guard], self._writes()),
            lambda: commands.txn([commands.absent(key)], self._writes(), [commands.put_leased(key, None, None)]),
            lambda: commands.txn([], [commands.delete(key) for key in sorted({self.key() for _ in range(20)})]),
            lambda: commands.txn([unchanged], self._writes()),
            lambda: commands.delete_range(key, key[:-9] + b"A"),
            lambda: commands.client_delete(*self.bounds()),
            lambda: commands.lease_grant(pick((1, 2)), 1_000),
            lambda: pick((commands.lease_revoke, commands.client_lease_revoke))([pick((1, 2, 3, 4))]),
            lambda: commands.compact(max(1, self.plain.revision - pick((0, 5))), pick((True, False))),
        )
        self.apply(pick(makers)())
        if next(self._packing, True):
            self._packing = packing.steps(self.packed, pick((self.packed.revision, self.packed.compacted)))
        if not self.packed.images and self.random.random() < 0.1:
            self._packing = iter(())
            pack(self.packed)

    def compare_reads(self) -> None:
        pick, plain, packed = self.random.choice, self.plain, self.packed
        low, high = self.bounds()
        revision = pick((0, self.random.randint(max(plain.compacted, plain.compact_revision), plain.revision)))
        options = Options(revision, pick((0, 7)), pick(("", "descend")), outer=pick((True, False)))
        visible = [p for p in plain.range(low, high, revision) if not (options.outer and b"_argosy" in p[0])]
        assert kv.find(packed, low, high, options) == kv.pick(visible, len(visible), options)
        assert View(packed, low, high, revision).read(10_000) == plain.range(low, high, revision)
        span = low, high, (pick((True, False)), pick((True, False))), pick((True, False))
        assert list(packed.live.irange(*span)) == list(plain.live.loose.irange(*span))
        pairs = plain.range(low, high)
        assert packed.live.distinct_values(low, high) == {item.value for _, item in pairs}
        for since in (1, revision, max((item.mod for _, item in pairs), default=0) + pick((0, 1))):
            unchanged = [commands.compare_range(low, high, "mod", "<", since)]
            expected = all(item.mod < since for _, item in pairs) and since > 0
            assert kv.read_txn(packed, unchanged, [], [], False)["succeeded"] == expected
        assert kv.count_keys(packed, low, high, options) == len(visible)
        assert packed.live.containing(low, high, b"oth") == [pair for pair in pairs if b"oth" in pair[1].value]
        assert (low in packed.live, packed.live.get(low)) == (low in plain.live, plain.live.get(low))
        for lease in (1, 2):
            assert packed.count_leased(lease) == plain.count_leased(lease)
            assert packed.is_own_lease(lease) == plain.is_own_lease(lease)

    def reload(self, is_plain: bool) -> None:
        """Replace the packed store by its snapshot, which is read while commands change it."""
        expected, before = contents(self.plain), loader.load(map(decode, Image(self.plain, is_plain=True).records()))
        records = []
        for record in Image(self.packed, is_plain=is_plain).records():
            records.append(decode(record))
            self.change()
        self.plain, self.packed, self._packing = before, loader.load(records), iter(())
        assert contents(self.packed) == expected


def contents(store: Store) -> tuple[Any, ...]:
    return list(store.live.items()), list(store.events), store.hash, store.bytes_plain, store.bytes_history


def check_counts(store: Store) -> None:
    """The counters are what a scan finds."""
    store.release(len(store.events.dropped))
    old = [(key, item) for key, versions in store.history.items() for _, item in versions]
    for texts, pairs in ((store.texts, store.live.items()), (store.old_texts, old)):
        users = Counter(item.value for key, item in pairs if key.startswith((UNITS, PLACES)))
        assert set(texts.values()) == set(users)
        assert texts.saved == sum((count - 1) * len(value) for value, count in users.items())
    packed = list(store.live.sets.pairs(b"", b""))
    loose_bytes = sum(weight(k, item) - len(item.value) * k.startswith((UNITS, PLACES)) for k, item in packed)
    assert store.live.sets.saved == loose_bytes - sum(one.size for one in store.live.sets.all())
    assert len(store.live) == len(set(store.live)) == len(packed) + len(store.live.loose)


@pytest.mark.parametrize(
    "seed",
    [
        3,
        *(
            pytest.param(seed, marks=pytest.mark.thorough("The first seed runs before each merge."))
            for seed in range(4, 12)
        ),
    ],
)
def test_a_packed_store_behaves_like_one_that_is_not(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    if seed % 4 > 1:  # commands come between more of a snapshot's keys
        monkeypatch.setattr(image, "ROWS_PER_RECORD", 40)
    if seed % 3 == 0:  # sets are split and joined
        monkeypatch.setattr(sets, "MEMBERS_MAX", 16)
        monkeypatch.setattr(sets, "DEFLATED_MEMBERS_MAX", 8)
    twins = Twins(seed)
    assert twins.packed.live.sets.count == 280
    for step in range(1, 151):
        twins.change()
        twins.compare_reads()
        if step % 50 == 0:
            assert contents(twins.packed) == contents(twins.plain)
            check_counts(twins.packed)
            twins.reload(is_plain=step == 100)
            check_counts(twins.packed)


def test_a_backup_that_is_read_while_sets_change_founds_a_cluster_with_the_keys_of_its_moment() -> None:
    twins = Twins(0)
    twins.change()
    expected, pieces = list(twins.plain.live.items()), []
    for piece in snapshot.pieces(META, Image(twins.packed, with_history=False)):
        pieces.append(piece)
        twins.change()
    name, file = restore.refound(snapshot.load("backup", b"".join(pieces))[1], "a", ("a", "", ""))
    founded = snapshot.load(name, file)[1]
    assert founded.was_compact and list(founded.live.items()) == expected
    check_counts(founded)


def test_a_command_that_fails_halfway_leaves_packed_keys_as_they_were() -> None:
    store = settle(fleet(100, 2))
    before = contents(store)
    for key, _ in store.range(PLACES, prefix_end(UNITS))[::3]:
        store.write(key, b"new", 1)
    for key, _ in store.range(PLACES, prefix_end(UNITS))[1::3]:
        store.erase(key)
    store.undo()
    assert contents(store) == before and store.count_leased(1) + store.count_leased(2) == 100
    check_counts(store)


@pytest.mark.parametrize("text", [TEXT, LARGE_TEXT], ids=["short", "long"])
def test_an_instance_costs_less_than_a_hundred_bytes_whatever_its_text(text: str) -> None:
    store = settle(fleet(1_000, 5, text))
    assert max(len(file_of(store)), store.size) < 1_000 * 85 + 3 * len(text)


def test_placements_are_small_even_if_each_has_a_revision_of_its_own() -> None:
    store = Store()
    for number in range(200):
        store.apply(0, commands.put(PLACES + b"m/u@%d.service" % number, b"text"))
    assert settle(store).size < 200 * 25


def test_a_piece_of_a_compact_snapshot_has_few_keys_however_small_they_are(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sets, "MEMBERS_MAX", 8)
    store = settle(fleet(500, 2))
    chunks = [chunk for chunk, _ in snapshot.chunks(META, Image(store))]
    assert len(chunks) > len(store.live.sets.all()) / (snapshot.CHUNK_RECORDS * image.SETS_PER_RECORD) > 3
    assert b"".join(chunks) == file_of(store)


def test_the_size_of_sets_is_what_they_take_in_memory() -> None:
    file = file_of(settle(fleet(1_000, 5)), is_plain=True)
    tracemalloc.start()
    store = snapshot.load("snap", file)[1]
    pack(store)
    sys._clear_internal_caches()  # it keeps the names of attributes that cbor2 looks up, a different number in each run
    gc.collect()
    used = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert 0.85 < used / store.size < 1.15


def test_a_text_is_one_object_and_counts_once_also_in_history_and_after_a_restart() -> None:
    store = Store()
    store.apply(0, commands.put(FORMAT, COMPACT))
    for value in (1, 2, 1, 2):
        for number in range(10):
            store.apply(0, commands.put(UNITS + b"%d" % number, bytes([value]) * 100_000))
    for one in (store, *(snapshot.load("snap", file_of(store, is_plain))[1] for is_plain in (True, False))):
        items = [item for event in one.events for change in event.changes if (item := change.item)][1:]
        assert len({id(item.value) for item in items}) == 2
        assert 300_000 < one.size < 330_000
    assert len(file_of(store)) < 210_000


@pytest.mark.parametrize("chosen", [None, PLAIN], ids=["not yet allowed", "plain"])
def test_what_a_plain_snapshot_would_hold_counts_against_the_quota(
    monkeypatch: pytest.MonkeyPatch, chosen: bytes | None
) -> None:
    monkeypatch.setattr(keyspace, "PLAIN_SAVED_MAX", 10_000)
    store = settle(fleet(100, 2))
    store.apply(0, commands.put(FORMAT, chosen) if chosen else commands.delete(FORMAT))
    assert store.bytes_live == store.bytes_plain - 10_000
    assert file_of(store).startswith(snapshot.MAGIC)


def test_a_store_that_saves_little_keeps_the_plain_format(monkeypatch: pytest.MonkeyPatch) -> None:
    store = settle(fleet(100, 2))
    assert file_of(store).startswith(snapshot.COMPACT_MAGIC)
    monkeypatch.setattr(keyspace, "PLAIN_SAVED_MAX", store.bytes_saved)
    assert file_of(store).startswith(snapshot.MAGIC)


def test_packing_takes_small_steps_and_spares_recent_keys() -> None:
    store = fleet(1_000, 5)
    half, counts = store.revision // 2, [0]
    counts += [store.live.sets.count for _ in packing.steps(store, half)]
    assert max(b - a for a, b in pairwise(counts)) <= 2 * packing.KEYS_PER_STEP
    assert all(item.mod <= half for _, item in store.live.sets.pairs(b"", b"")) and store.live.sets.count == 1_400


def test_a_client_does_not_read_the_keys_of_the_fleet_to_skip_them() -> None:
    store = fleet(100, 2)
    store.apply(0, commands.put(b"z", b""))
    pack(store)
    for one in store.live.sets.all():
        one.data = b""  # reading a version would raise
    for order in ("", "descend"):
        assert [key for key, _ in kv.find(store, b"\0", b"", Options(order=order, outer=True)).items] == [b"z"]


@pytest.mark.parametrize(
    ("field", "wrong"),
    [(0, b"/z/"), (0, 7), (1, b"\0"), (1, b"\0b\0a\0"), (1, b"\0a" * 60 + b"\0"), (3, 9), (5, b"x"), (5, None)],
)
def test_a_snapshot_with_a_damaged_set_is_refused(field: int, wrong: object) -> None:
    records = [decode(record) for record in settle(fleet(20, 1)).dump()]
    row = next(row for record in records if record[0] == "sets" for row in record[1] if row[0].startswith(STATES))
    row[field] = wrong
    parts = [["meta", 1, 1, META.config.dump()], *records, ["end", len(records)]]
    with pytest.raises(DamagedLogError):
        snapshot.load("snap", snapshot.COMPACT_MAGIC + b"".join(snapshot._record(encode(part)) for part in parts))


class TestHistoryOfAFleet:
    """It is compacted after a minute, so that the keys can be packed."""

    @pytest.fixture(autouse=True)
    def _small(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(retention, "OWN_KEYS_MIN", 300)
        monkeypatch.setattr(retention, "OWN_KEPT_CHANGES", 400)
        monkeypatch.setattr(retention, "OWN_DROPPED_MIN", 100)

    def test_recent_changes_stay(self) -> None:
        store = fleet(300, 2)
        assert retention.target_of_own(store, retention.OWN_KEPT_MS - 1) == 0
        store.apply(0, commands.compact(retention.target_of_own(store, retention.OWN_KEPT_MS)))
        assert sum(len(event.changes) for event in store.events) == 400

    def test_a_small_fleet_keeps_it_however_often_it_writes(self) -> None:
        store = fleet(10, 2)
        for _ in range(9):
            store.apply(0, commands.txn([], [commands.put(UNITS + b"%d" % n, b"") for n in range(100)]))
        assert retention.target_of_own(store, retention.OWN_KEPT_MS) == 0

    def test_a_change_that_clients_see_stays_and_all_after_it(self) -> None:
        store = fleet(100, 2)
        revision = store.apply(0, commands.put(b"/announced", b""))[0]["revision"]
        for _ in range(9):
            store.apply(0, commands.txn([], [commands.put(UNITS + b"%d" % n, b"") for n in range(100)]))
        store.apply(0, commands.compact(retention.target_of_own(store, retention.OWN_KEPT_MS)))
        assert store.first_revision == revision and retention.target_of_own(store, retention.OWN_KEPT_MS) == 0
