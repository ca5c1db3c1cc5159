"""Only several requests without any answer show that a site hangs."""

from __future__ import annotations

from collections import Counter

import pytest

from fleet.ingress._gaps import Gaps
from fleet.ingress._hangs import HANG_S, Load, Silence, SlowRoutes
from fleet.ingress.proxy import Server
from fleet.ingress.records import RouteRecord
from fleet.ingress.response_times import BOUNDS_MS, ResponseTimes

SECONDS = range(4 * int(HANG_S))
#: The counters of each ingress at each second.
SITES = {
    "other pages answer": lambda now: {"m1": Load(now, now // 10)},
    "another ingress gets answers": lambda now: {"m1": Load(now, 0), "m2": Load(now, now)},
    "a quiet site": lambda now: {"m1": Load(min(now, 2), 0)},
    "polls that were open before": lambda now: {"m1": Load(5 + now // 30, now // 30)},
    "long polls": lambda now: {"m1": Load(now, 0, is_slow=True)},
    "an ingress keeps reloading": lambda now: {"m1": Load(now % 10, 0)},
    "an ingress keeps falling silent": lambda now: {"m1": Load(now, 0)} | ({"m2": Load(0, 0)} if now % 10 else {}),
}


def hangs_at(loads, seconds=SECONDS):
    silence = Silence()
    for now in seconds:
        silence.note({(machine, "shop.test"): load for machine, load in loads(now).items()}, now)
        if silence.is_hanging(now):
            return now
    return None


def test_a_site_hangs_when_its_requests_have_had_no_answer_for_a_while() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, min(now, 20))}) == 21 + HANG_S


def test_a_few_clients_are_enough_even_if_all_get_stuck_between_two_looks() -> None:
    assert hangs_at(lambda now: {"m1": Load(0, 0) if now < 5 else Load(9, 5)}) == 5 + HANG_S


def test_the_errors_of_a_proxy_that_gives_up_do_not_make_a_route_slow() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, min(now // 10, 1), is_slow=now >= 10)}) == 10 + HANG_S


def test_a_slow_route_hangs_later_and_only_if_none_of_its_polls_is_answered() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, 0, is_slow=True)}, range(600)) == 1 + 5 * HANG_S
    assert hangs_at(lambda now: {"m1": Load(now, max(0, now - 60), is_slow=True)}, range(600)) is None


@pytest.mark.parametrize("site", SITES)
def test_nothing_else_is_evidence(site) -> None:
    assert hangs_at(SITES[site]) is None


def test_a_held_request_does_not_make_a_quiet_route_slow():
    """Otherwise a lock would go unnoticed in the release that follows a failed one."""
    server = frozenset({Server("one", "10.0.0.1", 80)})
    gaps = Gaps({"shop.test": RouteRecord("web.shop")})
    routes = SlowRoutes()

    def is_slow_after(fast, slow, now):
        routes.note({"shop.test": ResponseTimes(Counter({0: fast, len(BOUNDS_MS): slow}))}, gaps.recently_held(now))
        return "shop.test" in routes

    gaps.observe({"shop.test": server}, (), 0.0)
    gaps.observe({"shop.test": server}, (), 10.0, paused={"shop.test"})
    gaps.observe({"shop.test": server}, (), 30.0)
    assert not is_slow_after(5, 1, 35.0)
    assert not is_slow_after(6, 1, 100.0)
    assert is_slow_after(6, 2, 105.0), "a long poll without a hold"
    assert is_slow_after(1, 1, 110.0), "a reload has reset the counters"
