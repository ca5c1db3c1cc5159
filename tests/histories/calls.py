"""The guarantees for calls.  Serializability in an order that respects real time is strict serializability."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from ..sim import linearizability
from ..sim.linearizability import UNKNOWN, Verdict
from .records import Call, Delete, Get, Guarantee, History, Operation, Put, Result, Revoke, Violation
from .replay import Replay


def check_answers(history: History, replay: Replay) -> Iterator[Violation]:
    """Each answer is the model's at the revision that it names."""
    for call in history.calls:
        if not call.revision:
            continue
        outcome = replay.execute(call, call.revision - call.has_written, call.revision)
        if (
            outcome.succeeded != call.succeeded
            or bool(outcome.events) != call.has_written
            or any(told not in (None, right) for told, right in zip(call.results, outcome.results, strict=True))
        ):
            yield Violation(Guarantee.SERIALIZABLE, f"{call} should have found {outcome.results}")


def check_real_time(history: History, replay: Replay) -> Iterator[Violation]:
    """A write takes effect at its revision, and any other call between its revision and the next."""
    places: list[tuple[float, Call]] = [*replay.writers.items()]
    places += [(c.revision + 0.5, c) for c in history.calls if c.revision and not (c.has_written or c.is_serializable)]
    moments = [(call.called, False, place, call) for place, call in places]
    moments += [(call.returned, True, place, call) for place, call in places]
    latest, witness = 0.0, None
    for _, has_returned, place, call in sorted(moments, key=lambda moment: moment[:2]):
        if has_returned and place > latest:
            latest, witness = place, call
        elif not has_returned and place < latest:
            yield Violation(Guarantee.REAL_TIME, f"{call} is placed at {place}, before {witness}")


def check_registers(history: History) -> Iterator[Violation]:
    """Search an order for each key.  Unlike the other checks, this one trusts neither revisions nor watches.

    With many calls without an answer, as on a slow machine, the search may give up; the other checks never do.
    """
    puts = [operation for call in history.calls for operation in call.operations if isinstance(operation, Put)]
    keys = {put.key for put in puts}
    leased: defaultdict[tuple[int, bytes], set[bytes]] = defaultdict(set)
    for put in puts:
        leased[put.lease, put.key].add(put.value)

    def by_key(operation: Operation, result: Result) -> Iterator[tuple[bytes, str, tuple[Any, ...]]]:
        match operation:
            case Put(key, value):
                yield key, "put", (value,)
            case Delete(deleted):
                yield from ((key, "delete", ()) for key in keys if key in deleted)
            case Revoke(lease):
                yield from ((key, "fall", (frozenset(leased[lease, key]),)) for key in keys if leased[lease, key])
            case Get(read, 0) if result is not None:
                yield from ((key, "get", ()) for key in keys if key in read)

    operations = []
    for call in history.calls:
        for number, operation in enumerate(() if call.is_serializable else call.branch(call.succeeded)):
            result = call.results[number] if call.is_answered else None
            values = {pair.key: pair.value for pair in result or ()}
            for key, kind, arguments in by_key(operation, result):
                output = UNKNOWN if result is None else values.get(key)
                times = call.called, call.returned
                operations.append(linearizability.Operation(call.client, key, kind, arguments, *times, output))
    for finding in linearizability.check(operations):
        if finding.verdict is Verdict.ILLEGAL:
            yield Violation(Guarantee.LINEARIZABLE, str(finding))
