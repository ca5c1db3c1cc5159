"""Commands and reads with the semantics of etcd's v3 API."""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from .commands import (
    DELETE,
    PUT,
    RANGE,
    TXN,
    Compare,
    CompareView,
    DeleteView,
    GetView,
    Operation,
    Options,
    PutView,
    TxnView,
    key_of,
    name_of,
)
from .keyspace import (
    HISTORY_REVISIONS_MIN,
    OWN_PREFIX,
    Item,
    Keyspace,
    Lease,
    StoreError,
    count_between,
    prefix_end,
    with_live,
)

#: Operations, or comparisons, in one level of a transaction.
TXN_OPERATIONS_MAX: Final = 128
#: Lowest and highest time to live of a lease, in seconds.
LEASE_TTL_S_MIN: Final = 1
LEASE_TTL_S_MAX: Final = 9_000_000_000
#: Operations and comparisons on all levels together.
TXN_TOTAL_MAX: Final = 512
#: How deep transactions may nest.
TXN_DEPTH_MAX: Final = 4
#: Most keys of a range that are read without yielding to other work.
KEYS_AT_ONCE_MAX = 2_000
#: Likewise, most keys that a read of a past revision may have to skip because they were created later.
SKIPPED_AT_ONCE_MAX: Final = 20_000
#: Limits of the history settings: the highest number of revisions, and the lowest age (ms).
HISTORY_REVISIONS_MAX: Final = 1_000_000
HISTORY_AGE_MS_MIN: Final = 60_000
OWN_END: Final = prefix_end(OWN_PREFIX)
SORT_TARGETS: Final = ("key", "version", "create", "mod", "value")

Pair = tuple[bytes, Item]


class Found(NamedTuple):
    """The result of a range read: the pairs, the number of keys in the range, and whether the limit truncated them."""

    items: list[Pair]
    count: int  # type: ignore[assignment]
    more: bool


def find(store: Keyspace, key: bytes, end: bytes | None, options: Options) -> Found:
    """Read [key, end), or one key when ``end`` is None; raises as :meth:`Keyspace.range` does."""
    if end is None:
        if options.outer and key.startswith(OWN_PREFIX):
            return Found([], 0, False)
        pairs = store.range(key, None, options.revision)
        return pick(pairs, len(pairs), options)
    if is_plain(options) and is_countable(store, key, end, options.revision):
        total = count_keys(store, key, end, options)
        if options.count_only:
            return Found([], total, False)
        pairs = _first(store, key, end, options, min(total, options.limit or total))
        return Found(pairs, total, len(pairs) < total)
    store.check_revision(0 if store.is_now(options.revision) else options.revision)
    pairs = [pair for low, high in _spans(key, end, options.outer) for pair in store.range(low, high, options.revision)]
    return pick(pairs, len(pairs), options)


def _spans(key: bytes, end: bytes, outer: bool) -> list[tuple[bytes, bytes]]:
    """A range, for a client without Argosy's own keys: they may be millions."""
    if not outer or key >= OWN_END or (end and end <= OWN_PREFIX):
        return [(key, end)]
    before = [(key, OWN_PREFIX)] if key < OWN_PREFIX else []
    return before + ([(OWN_END, end)] if not end or end > OWN_END else [])


def is_large(store: Keyspace, key: bytes, end: bytes | None, options: Options) -> bool:
    """Whether a range is too large to read without interruption; raises as :meth:`Keyspace.range` does."""
    if end is None:
        return False
    revision = options.revision
    store.check_revision(revision)
    if not (is_plain(options) and is_countable(store, key, end, revision)):
        return count_known(store, key, end) > KEYS_AT_ONCE_MAX
    if not store.is_now(revision):
        if store.behind(revision) > KEYS_AT_ONCE_MAX:
            return True
        if count_between(store.difference(revision).created, key, end) > SKIPPED_AT_ONCE_MAX:
            return True
    if options.count_only or 0 < options.limit <= KEYS_AT_ONCE_MAX:
        return False
    return count_keys(store, key, end, options) > KEYS_AT_ONCE_MAX


def is_plain(options: Options) -> bool:
    """Whether a read takes the first keys of its range, without looking at the others."""
    return options.count_only or not (options.target != "key" or options.order == "descend" or any(options[5:9]))


def is_countable(store: Keyspace, key: bytes, end: bytes, revision: int) -> bool:
    """Whether :func:`count_keys` is possible, and takes less time than a scan of the range."""
    if store.is_now(revision):
        return True
    return not store.is_changing and store.behind(revision) < count_known(store, key, end)


def count_known(store: Keyspace, key: bytes, end: bytes) -> int:
    """The number of keys that a scan of a range looks at: the live ones, and the deleted ones that have history."""
    return count_between(store.live, key, end) + count_between(store.deleted, key, end)


def count_keys(store: Keyspace, key: bytes, end: bytes, options: Options) -> int:
    """The number of keys in a range, without a scan; raises as :meth:`Keyspace.range` does."""
    total = _count(store.live, key, end, options.outer)
    if store.is_now(options.revision):
        return total
    since = store.difference(options.revision)
    return total - _count(since.created, key, end, options.outer) + _count(since.deleted, key, end, options.outer)


def _count(keys: Any, key: bytes, end: bytes, outer: bool) -> int:
    total = count_between(keys, key, end)
    if outer and key < OWN_END and (not end or end > OWN_PREFIX):
        total -= count_between(keys, max(key, OWN_PREFIX), min(end, OWN_END) if end else OWN_END)
    return total


def _first(store: Keyspace, key: bytes, end: bytes, options: Options, wanted: int) -> list[Pair]:
    """The first keys of a range that has at least so many."""
    revision = options.revision
    pairs: list[Pair] = []
    for low, high in _spans(key, end, options.outer):
        if len(pairs) == wanted:
            break
        if store.is_now(revision):
            pairs += store.range(low, high, 0, wanted - len(pairs))
            continue
        for found in with_live(store, store.difference(revision).deleted, low, high):
            item = store.version_at(found, revision)
            if item is not None:
                pairs.append((found, item))
                if len(pairs) == wanted:
                    break
    return pairs


def merge(runs: list[Found], options: Options) -> Iterator[Pair]:
    """Combine the results of :func:`pick` for consecutive parts of a range into that for the whole range."""
    target = options.target
    is_descending = options.order == "descend"
    items = [run.items for run in runs]
    merged: Iterator[Pair]
    if target == "key":
        merged = chain.from_iterable(reversed(items) if is_descending else items)
    else:
        merged = heapq.merge(*items, key=lambda pair: getattr(pair[1], target), reverse=is_descending)
    return islice(merged, options.limit or None)


def pick(pairs: list[Pair], count: int, options: Options) -> Found:
    """Filter, sort and limit the pairs of a range."""
    if options.count_only:
        return Found([], count, False)
    low_mod, high_mod, low_create, high_create = options[5:9]
    if low_mod or high_mod or low_create or high_create:
        pairs = [
            (key, item)
            for key, item in pairs
            if low_mod <= item.mod
            and low_create <= item.create
            and (not high_mod or item.mod <= high_mod)
            and (not high_create or item.create <= high_create)
        ]
    target = options.target
    if target != "key":
        pairs = sorted(pairs, key=lambda pair: getattr(pair[1], target), reverse=options.order == "descend")
    elif options.order == "descend":
        pairs = pairs[::-1]
    if options.limit and len(pairs) > options.limit:
        return Found(pairs[: options.limit], count, True)
    return Found(pairs, count, False)


# -- commands --------------------------------------------------------------------------------------


def put(store: Keyspace, key: bytes, value: bytes | None, lease: int | None = 0) -> dict[str, Any]:
    """Write a key; a value or lease of None keeps the present one."""
    store.check_lease(lease or 0)
    _check_put(store, key, value, lease)
    prev = store.live.get(key)
    _write(store, key, value, lease)
    return {"revision": store.commit(), "prev": prev}


def _check_put(store: Keyspace, key: bytes, value: bytes | None, lease: int | None) -> None:
    if (value is None or lease is None) and key not in store.live:
        raise StoreError("key_not_found", "the key whose value or lease is to be kept does not exist")
    store.check_lease(lease or 0)


def _write(store: Keyspace, key: bytes, value: bytes | None, lease: int | None) -> None:
    """Write a key that :func:`_check_put` has accepted."""
    store.write(
        key, store.live[key].value if value is None else value, store.live[key].lease if lease is None else lease
    )


def delete(store: Keyspace, key: bytes, end: bytes | None = None, outer: bool = False) -> dict[str, Any]:
    """Delete a key or a range; ``outer``: asked by a client, so Argosy's own keys are spared."""
    deletions = _erase(store, key, end, outer)
    return {"revision": store.commit(), "deleted": len(deletions), "prevs": deletions}


def _erase(store: Keyspace, key: bytes, end: bytes | None, outer: bool) -> list[Pair]:
    deletions = find(store, key, end, Options(outer=outer)).items
    for found, _ in deletions:
        store.erase(found)
    return deletions


def txn(
    store: Keyspace,
    compares: list[Compare],
    success: list[Operation],
    failure: list[Operation],
    outer: bool = False,
    operations_max: int = TXN_OPERATIONS_MAX,
) -> dict[str, Any]:
    """Run ``success`` if all ``compares`` hold, else ``failure``, in one revision."""
    check_txn(compares, success, failure, operations_max)
    branch = _decide(store, compares, success, failure, outer)
    oldest = _oldest_read(branch)
    if oldest and oldest < store.horizon():  # it must fail in every version, or in none
        raise StoreError("compacted", f"revision {oldest} is too old for a transaction that may write")
    responses = _run(store, branch, outer)
    return {"succeeded": branch.succeeded, "revision": store.commit(), "responses": responses}


def read_txn(
    store: Keyspace,
    compares: list[Compare],
    success: list[Operation],
    failure: list[Operation],
    outer: bool,
    operations_max: int = TXN_OPERATIONS_MAX,
) -> dict[str, Any]:
    """Run a read-only transaction on the current state; see :func:`is_read`."""
    check_txn(compares, success, failure, operations_max)
    branch = _decide(store, compares, success, failure, outer)
    return {"succeeded": branch.succeeded, "revision": store.revision, "responses": _run(store, branch, outer)}


def is_read(steps: Iterable[Operation]) -> bool:
    """Whether none of these operations can write."""
    for step in steps:
        if name_of(step) == TXN:
            nested = TxnView(step)
            if not (is_read(nested.success) and is_read(nested.failure)):
                return False
        elif name_of(step) != RANGE:
            return False
    return True


class _Branch:
    """The branch that a transaction takes, with those of its nested transactions."""

    __slots__ = ("steps", "succeeded")

    def __init__(self, succeeded: bool) -> None:
        self.succeeded = succeeded
        self.steps: list[PutView | DeleteView | GetView | _Branch] = []


def _decide(
    store: Keyspace, compares: list[Compare], success: list[Operation], failure: list[Operation], outer: bool
) -> _Branch:
    """Choose the branches by the state before the transaction; raises if one of their operations would fail."""
    branch = _Branch(all(_compare(store, outer, CompareView(compare)) for compare in compares))
    for step in success if branch.succeeded else failure:
        name = name_of(step)
        if name == PUT:
            write = PutView(step)
            if outer and write.key.startswith(OWN_PREFIX):
                raise StoreError("own_key", "keys below /_argosy/ are Argosy's own")
            _check_put(store, write.key, write.value, write.lease)
            branch.steps.append(write)
        elif name == DELETE:
            branch.steps.append(DeleteView(step))
        elif name == TXN:
            nested = TxnView(step)
            branch.steps.append(_decide(store, nested.compares, nested.success, nested.failure, outer))
        else:
            read = GetView(step)
            store.check_revision(read.options.revision)
            branch.steps.append(read)
    return branch


def _oldest_read(branch: _Branch) -> int:
    """The earliest revision that a read of the branch names; 0 for none."""
    oldest = 0
    for step in branch.steps:
        if isinstance(step, GetView):
            revision = step.options.revision
        else:
            revision = _oldest_read(step) if isinstance(step, _Branch) else 0
        if revision and (revision < oldest or not oldest):
            oldest = revision
    return oldest


def _run(store: Keyspace, branch: _Branch, outer: bool) -> list[Any]:
    """Run the operations of a branch; returns the response of each."""
    responses: list[Any] = []
    for step in branch.steps:
        if isinstance(step, PutView):
            responses.append(store.live.get(step.key))
            _write(store, step.key, step.value, step.lease)
        elif isinstance(step, DeleteView):
            responses.append(_erase(store, step.key, step.end, outer))
        elif isinstance(step, GetView):
            responses.append(find(store, step.key, step.end, step.options._replace(outer=outer)))
        else:
            responses.append({"succeeded": step.succeeded, "responses": _run(store, step, outer)})
    return responses


def _compare(store: Keyspace, outer: bool, compare: CompareView) -> bool:
    key = compare.key
    if compare.end is None:
        return _holds(None if outer and key.startswith(OWN_PREFIX) else store.live.get(key), compare)
    spans = _spans(key, compare.end, outer)
    operand = compare.operand
    if compare.target == "mod" and compare.operator == "<" and type(operand) is int and operand > 0:
        return not any(store.live.has_changed(low, high, operand) for low, high in spans)  # may span a whole fleet
    items = [item for low, high in spans for _, item in store.live.pairs(low, high)]
    if not items:  # an empty range compares like a missing key
        return _holds(None, compare)
    return all(_holds(item, compare) for item in items)


def _holds(item: Item | None, compare: CompareView) -> bool:
    target = compare.target
    operator = compare.operator
    operand = compare.operand
    if target == "value":
        if item is None:
            return False
        actual: Any = item.value
    else:
        actual = getattr(item, target) if item is not None else 0
    if operator == "=":
        return bool(actual == operand)
    if operator == "!=":
        return bool(actual != operand)
    return bool(actual > operand) if operator == ">" else bool(actual < operand)


def check_txn(
    compares: list[Compare],
    success: list[Operation],
    failure: list[Operation],
    operations_max: int = TXN_OPERATIONS_MAX,
) -> None:
    """Raise :class:`StoreError` for too many operations, or one key that is written twice."""
    _count_steps(compares, success, failure, operations_max, 1)
    for branch in (success, failure):
        if branch:
            _writes(branch)


def is_within(transaction: TxnView, operations_max: int) -> bool:
    """Whether a transaction has few enough operations for this limit."""
    try:
        _count_steps(transaction.compares, transaction.success, transaction.failure, operations_max, 1)
    except StoreError:
        return False
    return True


def total_max(operations_max: int) -> int:
    """The limit for all levels together, if this is the limit for one."""
    return max(TXN_TOTAL_MAX, operations_max * TXN_TOTAL_MAX // TXN_OPERATIONS_MAX)


def _count_steps(
    compares: list[Compare], success: list[Operation], failure: list[Operation], most: int, depth: int
) -> int:
    """The operations and comparisons on all levels; raises if there are too many."""
    if max(len(compares), len(success), len(failure)) > most:
        raise StoreError("too_many_operations", f"a transaction holds at most {most} operations")
    if depth > TXN_DEPTH_MAX:
        raise StoreError("too_many_operations", f"transactions nest at most {TXN_DEPTH_MAX} deep")
    total = len(compares) + len(success) + len(failure)
    for branch in (success, failure):
        for step in branch:
            if name_of(step) == TXN:
                nested = TxnView(step)
                total += _count_steps(nested.compares, nested.success, nested.failure, most, depth + 1)
    if total > TXN_TOTAL_MAX and total > total_max(most):
        raise StoreError("too_many_operations", f"a transaction holds at most {total_max(most)} on all levels")
    return total


_Ranges = list[tuple[bytes, bytes | None]]


class _Deleted:
    """Ranges that a transaction deletes, merged and sorted, so that long transactions are checked in n log n."""

    def __init__(self, ranges: _Ranges) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []
        self._all_from: bytes | None = None
        self.add(ranges)

    def add(self, ranges: _Ranges) -> None:
        for key, given in ranges:
            end = key + b"\0" if given is None else given
            if not end:
                self._all_from = key if self._all_from is None else min(key, self._all_from)
            elif key < end:
                first = bisect_left(self._ends, key)
                last = bisect_right(self._starts, end)
                self._starts[first:last] = [min([key, *self._starts[first:last]])]
                self._ends[first:last] = [max([end, *self._ends[first:last]])]

    def covers(self, key: bytes) -> bool:
        at = bisect_right(self._starts, key) - 1
        return (at >= 0 and key < self._ends[at]) or (self._all_from is not None and key >= self._all_from)


_NOTHING_DELETED: Final = _Deleted([])


def _written_twice() -> StoreError:
    return StoreError("duplicate_key", "a transaction may write a key only once")


def _writes(steps: list[Operation]) -> tuple[set[bytes], _Ranges]:
    """The keys that these operations put and the ranges that they delete, including nested transactions."""
    keys: list[bytes] = []
    deletions: _Ranges = []
    transactions: list[TxnView] = []
    for step in steps:
        name = name_of(step)
        if name == PUT:
            keys.append(key_of(step))
        elif name == DELETE:
            deletion = DeleteView(step)
            deletions.append((deletion.key, deletion.end))
        elif name == TXN:
            transactions.append(TxnView(step))
    puts: set[bytes] = set()
    covered = _Deleted(deletions) if deletions or transactions else _NOTHING_DELETED
    for nested in transactions:
        either: set[bytes] = set()
        ranges: _Ranges = []
        for branch in (nested.success, nested.failure):  # only one of the two will run
            if not branch:
                continue
            below, deleted = _writes(branch)
            if any(key in puts or covered.covers(key) for key in below):
                raise _written_twice()
            either |= below
            ranges += deleted
        puts |= either
        deletions += ranges
        covered.add(ranges)
    for key in keys:
        if key in puts or (deletions and covered.covers(key)):
            raise _written_twice()
        puts.add(key)
    return puts, deletions


def compact(store: Keyspace, revision: int, itself: bool = False) -> dict[str, Any]:
    """Let history begin at ``revision``: drop versions that were superseded before it.

    The revision may still be watched from, unless ``itself`` drops its events too.
    """
    if revision > store.revision:
        raise StoreError("future_revision", f"revision {revision} is in the future")
    if revision <= max(store.compacted, store.compact_revision):
        raise StoreError("compacted", f"revision {revision} has been compacted")
    store.forget_until(revision if itself else revision - 1)
    store.compact_revision = revision
    return {"compacted": revision}


def set_history(store: Keyspace, revisions: int, age_ms: int) -> dict[str, Any]:
    """Set how much history is kept: at most ``revisions``, and none older than ``age_ms``."""
    if not HISTORY_REVISIONS_MIN <= revisions <= HISTORY_REVISIONS_MAX:
        limits = f"{HISTORY_REVISIONS_MIN} to {HISTORY_REVISIONS_MAX}"
        raise StoreError("history", f"history holds {limits} revisions, not {revisions}")
    if age_ms < HISTORY_AGE_MS_MIN:
        raise StoreError("history", f"history reaches back {HISTORY_AGE_MS_MIN // 1000} seconds at least")
    horizon = store.horizon()
    store.history_revisions = revisions
    store.history_age_ms = age_ms
    if horizon > store.compacted and not store.keeps_all:  # by the block; trimming goes by the event
        store.forget_until(horizon)
    store.trim()
    return {"revisions": revisions, "age_ms": age_ms}


def grant_lease(store: Keyspace, lease: int, ttl_ms: int) -> dict[str, Any]:
    """Create a lease."""
    if not LEASE_TTL_S_MIN * 1000 <= ttl_ms <= LEASE_TTL_S_MAX * 1000:
        raise StoreError(
            "lease_ttl", f"a lease lives {LEASE_TTL_S_MIN} to {LEASE_TTL_S_MAX} seconds, not {ttl_ms / 1000:g}"
        )
    if lease in store.leases:
        raise StoreError("lease_exists", f"lease {lease:x} exists already")
    store.leases[lease] = Lease(ttl_ms)
    return {"lease": lease, "ttl_ms": ttl_ms}


def extend_leases(store: Keyspace, leases: list[int], ttl_ms: int) -> dict[str, Any]:
    """Raise the TTL of leases.  It is never lowered: their holders rely on it."""
    for lease in leases:
        if (held := store.leases.get(lease)) is not None:
            held.ttl_ms = max(held.ttl_ms, min(ttl_ms, LEASE_TTL_S_MAX * 1000))
    return {"revision": store.revision}


def revoke_leases(store: Keyspace, leases: list[int], outer: bool = False) -> dict[str, Any]:
    """Revoke leases and delete their keys, in one revision; unknown ids are ignored."""
    gone = 0
    for lease in leases:
        if outer and store.is_own_lease(lease):
            continue
        store.unpack_leased(lease)
        held = store.leases.pop(lease, None)
        if held is None:
            continue
        gone += 1
        for key in sorted(held.keys):
            store.erase(key)
    return {"revision": store.commit(), "revoked": gone}
