"""The log in memory: sizes and slices agree with their plain definitions, and cost the same for any batch."""

from __future__ import annotations

from random import Random

import pytest

from argosy_core.store.raftlog import Entry, RaftLog

from ....work import work
from .cores import entry


def _within(entries: list[Entry], bytes_max: int) -> list[Entry]:
    """The first entry, and as many more as fit."""
    while len(entries) > 1 and sum(len(data) for _, _, data in entries) > bytes_max:
        entries = entries[:-1]
    return entries


def _change(log: RaftLog, model: dict[int, Entry], term: int, random: Random) -> None:
    """Append, replace the end, compact or install a snapshot; ``model`` has the entries by index."""
    index = random.randint(log.snapshot_index, log.last_index)
    verb = random.choice(["append", "append", "merge", "compact", "restore"])
    if verb == "compact":
        log.commit = log.applied = index
        log.compact(index, log.term(index))
    elif verb == "restore":
        log.restore(index + 1, random.choice([term, log.term(index + 1) or term]))
    else:
        entries = [entry(term, bytes(random.randrange(4))) for _ in range(random.randint(1, 5))]
        if verb == "append":
            index = log.last_index
            log.append(entries)
        else:
            log.merge(index, tuple(entries))
        model.update(enumerate(entries, index + 1))


@pytest.mark.parametrize("seed", range(3))
def test_sizes_and_slices_follow_every_change(seed: int) -> None:
    random = Random(seed)
    model = {1: entry(1), 2: entry(1, b"")}
    log = RaftLog(entries=list(model.values()))
    for term in range(2, 200):
        _change(log, model, term, random)
        kept = range(log.snapshot_index + 1, log.last_index + 1)
        low, high = (random.randint(kept.start, kept.stop) for _ in range(2))
        limit = random.randrange(8)
        assert list(log.entries_from(low, limit)) == _within([model[at] for at in range(low, kept.stop)], limit)
        wanted = _within([model[at] for at in range(low, high)], limit)
        assert log.slice_bounded(low, high, limit) == list(enumerate(wanted, low))
        assert log.bytes_between(low - 3, high) == sum(len(model[at][2]) for at in kept if low - 3 < at <= high)


def test_measuring_and_cutting_a_batch_takes_no_step_for_each_entry() -> None:
    def steps(count: int) -> int:
        log = RaftLog(entries=[entry(1)] * count)
        half = count // 2
        return work(lambda: (log.bytes_between(0, count), log.entries_from(1, half), log.slice_bounded(1, count, half)))

    assert steps(1000) == steps(10)
