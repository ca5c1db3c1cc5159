"""Only several requests without any answer show that a site hangs."""

from __future__ import annotations

from collections import Counter

import pytest

from fleet.ingress._gaps import Gaps
from fleet.ingress._hangs import HANG_S, Load, Silence, SlowRoutes, loads_of
from fleet.ingress.proxy import Server, Traffic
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


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(lambda now: Load(4, 0, waiting=4), id="all clients have waited from the start"),
        pytest.param(lambda now: Load(8, 4, waiting=4) if now else Load(4, 0, waiting=4), id="they have asked again"),
        pytest.param(
            lambda now: Load(4 + now, max(0, now - 30), is_slow=True, errors=max(0, now - 30)),
            id="a proxy gives up after 30 s",
        ),
    ],
)
def test_a_site_hangs_at_last_if_nobody_gets_a_page(load) -> None:
    assert hangs_at(lambda now: {"m1": load(now)}, range(600)) == 1 + 5 * HANG_S


def test_requests_that_were_abandoned_long_ago_and_errors_among_pages_are_no_evidence() -> None:
    assert hangs_at(lambda now: {"m1": Load(20, 10)}, range(600)) is None
    assert hangs_at(lambda now: {"m1": Load(now, now, errors=now - now // 60)}, range(600)) is None


@pytest.mark.parametrize(
    ("aborted", "open_requests", "waiting"),
    [(0, 4, 4), pytest.param(2, 5, 0, id="only WebSockets are open"), pytest.param(0, 0, 0, id="they have timed out")],
)
def test_only_requests_that_are_open_and_have_no_response_wait(aborted, open_requests, waiting) -> None:
    counts = Traffic(7, 5).with_details(aborted=aborted, errors=1)
    traffic = {("shop.test", "one"): counts, ("shop.test", "two"): counts}
    assert loads_of(traffic, {"shop.test": open_requests}, ()) == {"shop.test": Load(14, 10, errors=2, waiting=waiting)}
