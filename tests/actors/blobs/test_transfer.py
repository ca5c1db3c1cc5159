"""The loop of a transfer: failover between sources, integrity, limits and progress."""

from __future__ import annotations

import pytest

from actors.blobs.pieces import Piece, Position
from actors.blobs.transfer import Progress, Transfer, Unavailable
from kernel.errors import CodedError
from transport.errors import LinkLostError

from .fakes import LAYER, FakeTurns, Holder, Receiver, finish, named

ONE = named(b"0123456789")
[NAME] = ONE
MANY = named(b"0123456789", b"", b"abcd", b"efghi", b"j")


class Run:
    def __init__(self, first_source: int = 0) -> None:
        self.turns, self.sink = FakeTurns(), Receiver()
        self.reports: list[Progress] = []
        self.continues = True
        self._transfer = Transfer(self.turns, LAYER, self.sink, first_source)

    def copy(self, names, *sources, rate: int = 0) -> Run:
        finish(self._transfer.run(names, sources, self._report, rate))
        return self

    async def _report(self, progress: Progress) -> bool:
        self.reports.append(progress)
        return self.continues


def offsets(holder: Holder) -> list[int]:
    return [position.offset for request in holder.requests for position in request]


def test_blobs_of_any_size_arrive_in_batches() -> None:
    holder = Holder(MANY)
    assert Run().copy([*MANY, NAME], holder).sink.blobs == MANY
    assert [len(request) for request in holder.requests] == [2, 2, 2, 2]


def test_progress_is_reported_after_each_batch() -> None:
    assert Run().copy(ONE, Holder(ONE)).reports == [Progress(4, 1), Progress(8, 1), Progress(10, 0)]


def test_the_report_can_stop_a_run() -> None:
    run, holder = Run(), Holder(ONE)
    run.continues = False
    assert run.copy(ONE, holder).sink.blobs == {} and offsets(holder) == [0]


def test_a_rate_limit_pauses_after_each_batch() -> None:
    assert Run().copy(ONE, Holder(ONE), rate=2).turns.slept == [2.0, 2.0, 1.0]
    assert Run().copy(ONE, Holder(ONE)).turns.slept == []


def test_the_next_source_continues_where_one_has_failed() -> None:
    failing, other = Holder(ONE, answers=1), Holder(ONE)
    assert Run().copy(ONE, failing, other).sink.blobs == ONE
    assert (offsets(failing), offsets(other)) == ([0, 4], [4, 8])


def test_the_failure_of_the_only_source_is_the_cause() -> None:
    """It is not asked again: a stream cannot repeat a piece."""
    holder = Holder(ONE, answers=1)
    with pytest.raises(Unavailable, match="cannot be read: no link") as raised:
        Run().copy(ONE, holder)
    assert isinstance(raised.value.cause, LinkLostError) and offsets(holder) == [0, 4]


def test_blobs_are_collected_from_sources_that_each_have_some() -> None:
    assert Run().copy(MANY, *(Holder({name: data}) for name, data in MANY.items())).sink.blobs == MANY


def test_a_blob_that_nobody_has_does_not_hold_up_the_others() -> None:
    run = Run()
    with pytest.raises(Unavailable, match="no machine has absent") as raised:
        run.copy(["absent", *MANY], Holder(MANY), Holder(MANY))
    assert run.sink.blobs == MANY and raised.value.cause is None


def test_without_sources_nothing_is_available() -> None:
    with pytest.raises(Unavailable):
        Run().copy(ONE)


def test_a_damaged_blob_is_read_again_from_another_source() -> None:
    damaged, intact = Holder({NAME: b"0123X56789"}), Holder(ONE)
    assert Run().copy(ONE, damaged, intact).sink.blobs == ONE
    assert offsets(damaged) == offsets(intact) == [0, 4, 8]


def test_damage_is_raised_if_no_source_has_an_intact_copy() -> None:
    run, holders = Run(), [Holder({NAME: b"0123X56789"}), Holder({}), Holder({NAME: b"0"})]
    with pytest.raises(CodedError, match="does not match its hash"):
        run.copy(ONE, *holders)
    assert run.sink.blobs == {} and offsets(holders[0]) == [0, 4, 8]


def test_a_failure_of_the_sink_is_not_blamed_on_the_source() -> None:
    async def full(pieces: list[Piece]) -> None:
        raise OSError("the disk is full")

    run, other = Run(), Holder(ONE)
    run.sink.write = full
    with pytest.raises(OSError, match="the disk is full"):
        run.copy(ONE, Holder(ONE), other)
    assert not other.requests


@pytest.mark.parametrize(
    "piece",
    [
        Piece(next(iter(named(b"x"))), 0, b"x", is_last=True),
        Piece(NAME, 4, b"4567", is_last=False),
        Piece(NAME, 0, b"", is_last=False),
        Piece(NAME, 0, b"0123456789", is_last=True),
    ],
    ids=["another blob", "another offset", "no progress", "too large"],
)
def test_an_invalid_piece_does_not_reach_the_sink(piece: Piece) -> None:
    class Faulty:
        async def read(self, positions: list[Position]) -> list[Piece]:
            return [piece]

    intact = Holder(ONE)
    assert Run().copy(ONE, Faulty(), intact).sink.blobs == ONE and offsets(intact) == [0, 4, 8]


def test_a_run_begins_with_the_source_that_answered_last() -> None:
    run, holders = Run(first_source=4), [Holder(MANY), Holder(MANY, answers=0), Holder(MANY)]
    for name in MANY:
        run.copy([name], *holders)
    assert run.sink.blobs == MANY and [len(holder.requests) for holder in holders[:2]] == [0, 1]
