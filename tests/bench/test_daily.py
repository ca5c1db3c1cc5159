"""How the benchmark of daily deployments judges what visitors notice."""

from __future__ import annotations

from bench.deploy.daily.visitors import Experience, Visit


def test_a_held_request_counts_as_a_wait_although_it_succeeds() -> None:
    seen = Experience.of([Visit(0, 1, ""), Visit(2, 44, ""), Visit(44, 45, "")])
    assert (seen.failures, seen.usual_wait_s, seen.longest_wait_s, seen.down_s) == ([], 1, 42, 42)


def test_refusals_count_as_an_outage_until_a_request_succeeds() -> None:
    seen = Experience.of([Visit(0, 1, ""), Visit(2, 2, "refused"), Visit(4, 4, "refused"), Visit(6, 7, "")])
    assert (len(seen.failures), seen.longest_wait_s, seen.down_s) == (2, 1, 5)
