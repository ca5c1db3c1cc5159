"""Which pauses in the output of a container may hide lines that the engine skipped."""

from __future__ import annotations

from argosy.drivers.containers.engine.log_pace import Pace

MS = 1000


def after_a_burst(lag: int) -> Pace:
    """A hundred lines a millisecond, for a tenth of a second."""
    pace = Pace()
    assert not any(pace.may_have_skipped(moment, 60, moment + lag) for moment in range(10, 100 * MS, 10))
    return pace


def test_a_jump_in_a_burst_is_suspect_only_for_a_reader_who_is_behind() -> None:
    assert after_a_burst(lag=500 * MS).may_have_skipped(200 * MS, 60, 601 * MS)
    assert not after_a_burst(lag=MS).may_have_skipped(200 * MS, 60, 201 * MS)


def test_the_pauses_of_a_slow_container_are_not_suspect() -> None:
    pace = Pace()
    assert not any(pace.may_have_skipped(moment, 60, moment + 500 * MS) for moment in range(MS, 5000 * MS, 100 * MS))
