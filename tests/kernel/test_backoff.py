"""Pauses that double."""

from kernel.util.backoff import Backoff


def test_pauses_double_up_to_the_limit_until_a_reset():
    pauses = Backoff(0.5, 3)
    assert [pauses.take() for _ in range(5)] == [0.5, 1, 2, 3, 3]
    pauses.reset()
    assert pauses.take() == 0.5


def test_no_number_of_failures_overflows():
    assert Backoff(30, 600).after(10**6) == 600
