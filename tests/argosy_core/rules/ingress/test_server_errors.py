"""When the responses of a route amount to an outage."""

from __future__ import annotations

import pytest

from argosy_core.rules.ingress.outages.server_errors import KEPT_S, AnswerHistory, Answers, has_only_errors
from argosy_core.rules.ingress.proxy import RouteCounts


def answers(readings: str, servers_up: int = 1) -> Answers:
    """Each word has the first digits of the statuses in five seconds, and ``r`` for a reload."""
    history = AnswerHistory()
    counts = [9] * 5
    reloads = 0
    for number, word in enumerate(["-", *readings.split()]):
        counts = [count * ("r" not in word) + word.count(str(digit)) for digit, count in enumerate(counts, 1)]
        reloads += "r" in word
        history.observe({"shop": RouteCounts(tuple(counts), servers_up)}, (), 5.0 * number, f"worker {reloads}")
    return history.answers(5.0 * number).get("shop", Answers(None, ()))


@pytest.mark.parametrize("readings", ["2 5 5 5 5 5", "5 - 5 - 5 - -", "54 4 54 4 54", "5 5 r 5 5", "5 " * 100])
def test_lasting_errors_are_an_outage(readings):
    assert has_only_errors([answers(readings)])
    assert not has_only_errors([answers(readings, servers_up=0)])


@pytest.mark.parametrize("readings", ["555 555 555 - -", "5 - - - - 5", "5 5 52 5 5", "5 5 5 5 5 r3", "4 4 4 4 4"])
def test_a_burst_a_rare_error_and_a_partly_working_site_are_none(readings):
    assert not has_only_errors([answers(readings)])


def test_only_a_reload_resets_the_counters():
    history = AnswerHistory()
    history.observe({"shop": RouteCounts((3, 9, 0, 0, 9), 1)}, (), 0.0, "first")
    history.observe({"shop": RouteCounts((2, 9, 0, 0, 9), 1)}, (), 5.0, "first")
    assert history.answers(5.0) == {}
    history.observe({"shop": RouteCounts((0, 0, 0, 0, 9), 1)}, (), 10.0, "second")
    assert history.answers(10.0) == {"shop": Answers(None, (0.0,))}


def test_the_ingresses_are_judged_together():
    assert has_only_errors([answers("5 - - - -"), answers("2 - - 5 - 5")])
    assert not has_only_errors([answers("5 5 5 5 5 -"), answers("2")])


def test_old_errors_do_not_count():
    assert not has_only_errors([Answers(None, (KEPT_S, 30.0, 0.0))])
