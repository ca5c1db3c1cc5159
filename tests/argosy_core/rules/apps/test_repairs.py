"""A rollback has not repaired a site merely because its figures have been reset, or are missing."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.releases.repairs import Repair, judge
from argosy_core.rules.ingress.outages.hangs import HANG_S, Load, Site

KEY = ("m1", "shop.test")


def failing(count):
    return {KEY: Load(count, count, errors=count)}


def verdicts(loads, seconds, is_taken_over=False):
    """Return the verdict of each second on a site whose containers are up from the start."""
    site = Site(0, is_taken_over)
    found = []
    for now in range(seconds):
        site.note(loads(now), now)
        found.append(judge(site.visits(now), now))
    return found


@pytest.mark.parametrize(
    "loads",
    [
        pytest.param(lambda now: failing(now % 10), id="the ingress reloads"),
        pytest.param(lambda now: failing(now) if now % 10 < 9 else {}, id="the ingress misses a question"),
    ],
)
def test_a_gap_in_the_errors_is_no_success(loads) -> None:
    found = verdicts(loads, 60)
    assert Repair.DONE not in found and found[-1] is Repair.FAILED


def test_an_ingress_that_stays_silent_is_no_evidence() -> None:
    assert verdicts(lambda now: failing(now) if now < 10 else {}, 60)[-1] is Repair.DONE


def test_a_request_that_a_reload_hides_has_not_been_answered() -> None:
    assert Repair.DONE not in verdicts(lambda now: {KEY: Load(1, 0, waiting=1) if now < 5 else Load(0, 0)}, 15)


def test_a_new_leader_waits_for_the_first_figures() -> None:
    found = verdicts(lambda now: failing(now) if now >= 5 else {}, 60, is_taken_over=True)
    assert Repair.DONE not in found and found[-1] is Repair.FAILED


def test_a_new_leader_does_not_wait_for_ever_if_there_is_no_route() -> None:
    assert verdicts(lambda now: {}, 60, is_taken_over=True).index(Repair.DONE) == HANG_S


@pytest.mark.parametrize(("answer_s", "verdict"), [(50, Repair.DONE), (400, Repair.PARTIAL)])
def test_the_only_visitor_is_waited_for(answer_s, verdict) -> None:
    found = verdicts(lambda now: {KEY: Load(1, 0, waiting=1) if now < answer_s else Load(1, 1)}, 302)
    assert set(found[:50]) == {Repair.OPEN} and found[-1] is verdict
