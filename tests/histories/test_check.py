"""The checks accept a correct history, and name the guarantee that each defect in it breaks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from .check import violations
from .records import Call, Delete, Event, Get, Guarantee, History, Keys, Pair, Put, Response, Revoke, Watch

A, B, ALL = Keys(b"a"), Keys(b"b"), Keys(b"a", b"z")
A2, A3, B3 = Pair(b"a", b"1", 2, 2, 1), Pair(b"a", b"2", 3, 2, 2), Pair(b"b", b"3", 3, 3, 1)
B5 = Pair(b"b", b"4", 5, 3, 2, lease=7)
#: The events of each revision; revision 4 belongs to other keys.
EVENTS = {
    2: (Event(2, b"a", A2),),
    3: (Event(3, b"a", A3, A2), Event(3, b"b", B3)),
    5: (Event(5, b"b", B5, B3),),
    6: (Event(6, b"a", None, A3),),
    7: (Event(7, b"b", None, B5),),
}


def correct() -> History:
    """Calls one after another.  Two have no answer, and one of those takes effect."""
    calls = [
        Call("c", (Put(b"a", b"1"),), revision=2, results=((),)),
        Call("c", (Put(b"a", b"2"), Put(b"b", b"3")), (b"a", 2), revision=3, results=((A2,), ())),
        Call("c", (Get(ALL),), revision=3, results=((A3, B3),)),
        Call("c", (Put(b"a", b"never"),), (b"a", 2), revision=4, succeeded=False, results=((A3,),)),
        Call("c", (Put(b"b", b"4", lease=7),)),
        Call("c", (Put(b"b", b"lost"),)),
        Call("c", (Get(A),), is_serializable=True, revision=2, results=((A2,),)),
        Call("c", (Delete(A),), revision=6, results=((A3,),)),
        Call("c", (Revoke(7),), revision=7, results=(None,)),
        Call("c", (Get(ALL, 5),), revision=7, results=((A3, B5),)),
        Call("c", (Get(ALL),), revision=7, results=((),)),
    ]
    for number, call in enumerate(calls):
        call.called = number
        if call.revision:
            call.returned = number + 0.5
    return History(calls, [Watch("witness", ALL, 2, True, responses=events(*EVENTS))])


def events(*revisions: int) -> list[Response]:
    return [Response(EVENTS[revision]) for revision in revisions]


def broken(history: History) -> set[Guarantee]:
    return {violation.guarantee for violation in violations(history)}


def watch(responses: list[Response], start: int = 2, keys: Keys = ALL, **options: bool) -> Watch:
    return Watch("c", keys, start, responses=responses, **{"has_previous": True, **options})


BARE = Response((Event(5, b"b", B5),))
WATCHES: dict[str, tuple[Watch, set[Guarantee]]] = {
    "several revisions at once": (watch([Response(EVENTS[2] + EVENTS[3])]), set()),
    "resumed": (watch(events(5, 6), start=4), set()),
    "progress": (watch([*events(2, 3), Response(progress=4), *events(5)]), set()),
    "one key": (watch([*events(2), Response(EVENTS[3][:1]), *events(6)], keys=A), set()),
    "filtered": (watch(events(6, 7), has_puts=False), set()),
    "previous pair not wanted": (watch([BARE], start=5, has_previous=False), set()),
    "previous pair compacted": (watch([replace(BARE, compaction=5)], start=5), set()),
    "compacted": (watch([Response(is_compacted=True, compaction=3)]), set()),
    "swapped": (watch(events(2, 5, 3)), {Guarantee.ORDERED, Guarantee.RELIABLE}),
    "repeated": (watch(events(2, 3, 3, 5)), {Guarantee.UNIQUE}),
    "dropped": (watch(events(2, 3, 6)), {Guarantee.RELIABLE}),
    "split": (watch([Response(EVENTS[3][:1]), Response(EVENTS[3][1:])], start=3), {Guarantee.ATOMIC}),
    "partial": (watch([Response(EVENTS[3][:1]), *events(5)], start=3), {Guarantee.ATOMIC}),
    "begins late": (watch(events(3, 5)), {Guarantee.RESUMABLE}),
    "begins early": (watch(events(2, 3), start=3), {Guarantee.RESUMABLE}),
    "compacted too far": (watch([Response(is_compacted=True, compaction=2)]), {Guarantee.RESUMABLE}),
    "progress ahead of events": (watch([*events(2), Response(progress=3)]), {Guarantee.BOOKMARKABLE}),
    "progress goes back": (watch([*events(2, 3), Response(progress=2)]), {Guarantee.BOOKMARKABLE}),
    "previous pair missing": (watch([BARE], start=5), {Guarantee.ACCURATE}),
    "wrong version": (watch([Response((Event(2, b"a", A2._replace(version=2)),))]), {Guarantee.ACCURATE}),
    "other key": (watch(events(2), keys=B), {Guarantee.ACCURATE}),
    "filter ignored": (watch(events(2), has_puts=False), {Guarantee.ACCURATE}),
    "invented": (watch([Response((Event(8, b"a", Pair(b"a", b"?", 8, 8, 1)),))], start=8), {Guarantee.ACCURATE}),
    "applied twice": (watch([Response((Event(8, b"b", Pair(b"b", b"4", 8, 8, 1, 7)),))], 8), {Guarantee.ACCURATE}),
}


@pytest.mark.parametrize("name", WATCHES)
def test_a_watch_is_judged(name: str) -> None:
    history = correct()
    added, expected = WATCHES[name]
    history.watches.append(added)
    assert broken(history) == expected


def changed(number: int, **fields: object) -> Callable[[list[Call]], None]:
    return lambda calls: vars(calls[number]).update(fields)


CALLS: dict[str, tuple[Callable[[list[Call]], None], set[Guarantee]]] = {
    "stale read": (changed(2, revision=2, results=((A2,),)), {Guarantee.REAL_TIME, Guarantee.LINEARIZABLE}),
    "stale read with a new revision": (changed(2, results=((A2,),)), {Guarantee.SERIALIZABLE, Guarantee.LINEARIZABLE}),
    "read from the future": (
        changed(2, revision=5, results=((A3, B5),)),
        {Guarantee.REAL_TIME, Guarantee.LINEARIZABLE},
    ),
    "half of a transaction": (changed(2, results=((A2, B3),), returned=1.4, called=1.1), {Guarantee.SERIALIZABLE}),
    "revision goes back": (changed(9, revision=6), {Guarantee.REAL_TIME}),
    "revision used twice": (changed(7, revision=3), {Guarantee.SERIALIZABLE, Guarantee.ACCURATE}),
    "guard fails wrongly": (changed(3, guard=(b"a", 3)), {Guarantee.SERIALIZABLE}),
    "wrong past": (changed(9, results=((A3, B3),)), {Guarantee.SERIALIZABLE}),
    "wrong serializable read": (changed(6, results=((A3,),)), {Guarantee.SERIALIZABLE}),
    "key outlives its lease": (changed(10, results=((B5,),)), {Guarantee.SERIALIZABLE}),
    "effect before the call": (changed(4, called=20), {Guarantee.REAL_TIME}),
}


@pytest.mark.parametrize("name", CALLS)
def test_a_wrong_answer_is_found(name: str) -> None:
    history = correct()
    damage, expected = CALLS[name]
    damage(history.calls)
    assert broken(history) >= expected
