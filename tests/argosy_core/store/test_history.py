"""A long history: every revision stays readable, and no operation takes time in proportion to it."""

from __future__ import annotations

import pickle
import random
import subprocess
from pathlib import Path

import pytest
from sortedcontainers import SortedDict

from argosy_core.store import commands, events, keyspace, kv, loader, retention, snapshot
from argosy_core.store.codec import decode
from argosy_core.store.commands import Options
from argosy_core.store.image import Image, View
from argosy_core.store.keyspace import REVISION_BYTES, weight
from argosy_core.store.raft import Config
from argosy_core.store.snapshot import Meta
from argosy_core.store.store import Store, StoreError
from argosy_core.store.watch import HistoryIndex

from ...previous import FORMAT_0_2, python_for, unpack_previous
from .test_image import change


def unlimited() -> Store:
    store = Store()
    store.apply(0, commands.set_history(*retention.NONE))
    return store


def reloaded(store: Store, with_history: bool = True) -> Store:
    return loader.load([decode(record) for record in Image(store, with_history).records()])


@pytest.mark.parametrize("seed", range(12))
def test_every_retained_revision_reads_as_it_was(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """In pages with their counts, and in a view; whatever was compacted, released or loaded since."""
    monkeypatch.setattr(events, "BLOCK_CHANGES", 2)
    rng, store = random.Random(seed), Store()
    store.history_revisions = 40
    states = {store.revision: dict(store.live)}
    for now in range(150):
        change(store, rng, now)
        store.apply(now, ["put", b"/k/%d" % rng.randrange(40), b"v"])
        states[store.revision] = dict(store.live)
        if rng.random() < 0.2:
            store.release(1)
        elif rng.random() < 0.03:
            store = reloaded(store)
        revision = rng.choice([known for known in states if known >= max(store.compacted, store.compact_revision)])
        key, end = rng.choice([(b"", b""), (b"/k/1", b"/k/3"), (b"/k/2", b"")])
        pairs = sorted(pair for pair in states[revision].items() if key <= pair[0] and (not end or pair[0] < end))
        limit = rng.randrange(1, 20)
        assert kv.find(store, key, end, Options(revision, limit)) == (pairs[:limit], len(pairs), limit < len(pairs))
        assert kv.count_keys(store, key, end, Options(revision)) == len(pairs)
        assert View(store, key, end, revision).read(1000) == pairs
        assert store.bytes_history == sum(map(events.superseded_bytes, store.events))
        of_v2 = [events.superseded_bytes(event) + REVISION_BYTES for event in store.events if event.note]
        assert store.events.size_of_v2 == sum(of_v2)
        assert list(store.deleted) == sorted(store.history.keys() - store.live.keys())
    store.apply(200, commands.compact(store.revision, inclusive=True))
    store.release(1000)
    assert not store.history and not store.deleted and store.size == store.bytes_live


def test_a_command_that_is_undone_leaves_the_deleted_keys_as_they_were() -> None:
    store = Store()
    for command in (["put", b"gone", b""], ["put", b"kept", b""], ["delete", b"gone"]):
        store.apply(0, command)
    store.write(b"gone", b"")
    store.write(b"new", b"")
    for key in (b"kept", b"new", b"gone"):
        store.erase(key)
    store.undo()
    assert (list(store.live), list(store.deleted)) == ([b"kept"], [b"gone"])


def test_without_limits_neither_number_nor_age_nor_bytes_compact(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyspace, "HISTORY_BYTES", 1000)
    store = unlimited()
    for number in range(10_100):
        store.apply(number * 86_400_000, ["put", b"k", b"%d" % number])
    assert store.range(b"k", None, 2)[0][1].value == b"0"
    assert store.size == sum(weight(b"k", e.changes[0].item) + REVISION_BYTES for e in store.events)


def test_a_compaction_takes_effect_at_once_and_frees_memory_in_steps() -> None:
    store = unlimited()
    for number in range(5_000):
        store.apply(0, ["put", b"k", b"%d" % number])
    store.apply(0, commands.compact(4_990))
    assert len(store.history[b"k"]) > 3_000
    assert store.size == reloaded(store).size
    assert store.range(b"k", None, 4_990)[0][1].value == b"4988"
    with pytest.raises(StoreError, match="compacted"):
        store.range(b"k", None, 4_989)
    store.release(100)
    assert len(store.history[b"k"]) == len(store.events) == 12


class CountsLookups(SortedDict):
    lookups = 0

    def get(self, key: bytes, default: object = None) -> object:
        self.lookups += 1
        return super().get(key, default)


def test_a_page_of_a_past_revision_looks_only_at_its_keys() -> None:
    """And at the events since the previous page."""
    store = unlimited()
    store.apply(0, ["put", b"a", b""])
    for number in range(5_000):
        store.write(b"k%04d" % number, b"")
    revision = store.commit()
    store.live.loose = CountsLookups(store.live.loose)
    for first in range(0, 5_000, 500):
        store.apply(0, ["delete", b"k%04d" % (first + 1)])
        key, options = b"k%04d" % first, Options(revision, 500)
        assert store.behind(revision) == 1
        assert not kv.is_large(store, key, b"l", options)
        found = kv.find(store, key, b"l", options)
        assert (found.items[1][0], len(found.items), found.count) == (b"k%04d" % (first + 1), 500, 5_000 - first)
    assert 5_000 <= store.live.loose.lookups < 5_100


def test_a_backup_has_the_keys_and_no_history() -> None:
    store = unlimited()
    for number in range(5):
        store.apply(0, ["put", b"k", b"%d" % number])
    back = reloaded(store, with_history=False)
    assert (dict(back.live), back.hash, back.size) == (dict(store.live), store.hash, store.bytes_live)
    with pytest.raises(StoreError, match="compacted"):
        back.range(b"k", None, 5)


def test_the_index_for_agents_covers_only_recent_revisions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy_core.store.watch.INDEXED_REVISIONS", 3)
    store, index = unlimited(), HistoryIndex()
    for _ in range(9):
        store.apply(0, ["put", b"/k", b""])
    assert index.revisions(store, b"/k", None, 8) == [8, 9, 10]
    with pytest.raises(StoreError, match="too old"):
        index.revisions(store, b"/k", None, 7)


def test_the_index_for_agents_reads_only_as_far_back_as_a_watch_begins() -> None:
    store = unlimited()
    index = HistoryIndex()
    for _ in range(2):
        for _ in range(300):
            store.apply(0, ["put", b"/k", b""])
        for start in (store.revision - 2, store.revision - 5):
            wanted = list(range(start, store.revision + 1))
            assert index.revisions(store, b"/k", None, start) == index._revisions[b"/"] == wanted


def test_a_transaction_that_may_write_reads_only_what_every_version_keeps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyspace, "HISTORY_BYTES", 2000)
    store = unlimited()
    for number in range(50):
        store.apply(0, ["put", b"k", b"%d" % number])
    assert store.horizon() == reloaded(store).horizon() == 39 and reloaded(store).compacted == 0
    assert store.apply(0, reading_and_writing(38))[0].code == "compacted"
    assert store.apply(0, reading_and_writing(39))[0]["succeeded"]
    assert kv.read_txn(store, [], [commands.get(b"k", None, Options(2))], [], True)["responses"][0].count == 1


def reading_and_writing(revision: int) -> commands.Command:
    reads = commands.txn([], [commands.get(b"k", None, Options(revision))], [])
    return commands.client_txn([], [reads, commands.put(b"k", b"at %d" % revision)], [])


_ROLLED_BACK = """
import pickle, sys
from brain import keyspace, kv, snapshot
keyspace.HISTORY_BYTES = int(sys.argv[1])
for saved, log in pickle.load(sys.stdin.buffer):
    _, store = snapshot.load("", saved)
    for command in log:
        store.apply(0, command)
    print(store.revision, store.hash)
"""


@pytest.mark.slow("It takes too long for `make test`.")
@pytest.mark.parametrize(("bytes_max", "revisions_max"), [(2000, 1_000_000), (10**9, 12)])
def test_a_member_that_is_rolled_back_applies_the_log_in_the_same_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bytes_max: int, revisions_max: int
) -> None:
    """From a snapshot at any entry, although it keeps less history.  It also reads a backup."""
    monkeypatch.setattr(keyspace, "HISTORY_BYTES", bytes_max)
    rng, store, meta = random.Random(1), unlimited(), Meta(1, 1, Config(frozenset("a")))
    store.history_revisions = revisions_max
    saved, log, refused = [], [], 0
    for _ in range(150):
        saved.append(snapshot.dump(meta, store))
        past = max(1, store.revision - rng.randrange(8, 18))
        others = [commands.put(b"k", b"v"), commands.compact(past - 30)]
        log.append(rng.choice([reading_and_writing(past), *others]))
        refused += isinstance(store.apply(0, log[-1])[0], StoreError) and log[-1][0] == commands.TXN
    cases = [(one, log[at:]) for at, one in enumerate(saved)]
    cases.append((b"".join(snapshot.pieces(meta, Image(store, with_history=False))), []))
    source = unpack_previous(tmp_path, FORMAT_0_2)
    previous = subprocess.run(
        [python_for(source), "-c", _ROLLED_BACK, str(bytes_max)],
        input=pickle.dumps(cases),
        cwd=source,
        capture_output=True,
        check=True,
    )
    assert set(previous.stdout.splitlines()) == {b"%d %d" % (store.revision, store.hash)}
    assert refused > 5
