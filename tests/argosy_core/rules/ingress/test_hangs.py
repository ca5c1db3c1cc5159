"""Several requests that wait or fail show that a site hangs, whatever becomes of the others."""

from __future__ import annotations

from collections import Counter

import pytest
from msgspec.structs import replace

from argosy_core.rules.ingress.haproxy.response_times import BOUNDS_MS, ResponseTimes
from argosy_core.rules.ingress.outages.hangs import HANG_S, Load, Site, loads_of, site_loads
from argosy_core.rules.ingress.proxy import RouteCounts, Statistics, Traffic

SECONDS = range(4 * int(HANG_S))
#: The counters of each ingress at each second.
SITES = {
    "a busy site": lambda now: {"m1": Load(100 * now + 8 + now % 5, 100 * now, waiting=8 + now % 5)},
    "some visitors leave early": lambda now: {"m1": Load(10 * now, 9 * now)},
    "polls beside pages": lambda now: {"m1": Load(now + 9, now, waiting=9)},
    "new polls beside pages": lambda now: {"m1": Load(2 * now, now, is_slow=True, waiting=now)},
    "a burst of errors": lambda now: {"m1": Load(9 * now, 9 * now, errors=5 * (now > 20))},
    "a page that failed before": lambda now: {"m1": Load(2 * now, 2 * now, errors=now, has_failed=True)},
    "a site that was refused before": lambda now: {"m1": Load(0, 0, refused=now, has_failed=True)},
    "a quiet site": lambda now: {"m1": Load(min(now, 2), 0)},
    "polls that were open before": lambda now: {"m1": Load(5 + now // 30, now // 30)},
    "polls that are waiting": lambda now: {"m1": Load(5 + now // 30, now // 30, is_slow=True, waiting=5)},
    "a rare error": lambda now: {"m1": Load(now // 10, now // 10, errors=now // 10)},
    "long polls": lambda now: {"m1": Load(now, 0, is_slow=True)},
    "an ingress keeps reloading": lambda now: {"m1": Load(now % 10, 0)},
    "an ingress keeps falling silent": lambda now: {"m1": Load(now, now)} if now % 10 else {},
}
#: The same for sites that hang, most of which answer a request for a static file every ten seconds.
#: By the rules of a release, the success of other requests changes nothing, however often it occurs.
HANGING = {
    "pages wait": lambda now: {"m1": Load(now + now // 10, now // 10, waiting=now)},
    "pages fail": lambda now: {"m1": Load(now + now // 10, now + now // 10, errors=now)},
    "one page a minute succeeds": lambda now: {"m1": Load(now, now, errors=now - now // 60)},
    "pages are given up": lambda now: {"m1": Load(now, now // 10)},
    "pages wait among many files": lambda now: {"m1": Load(51 * now + 2, 50 * now, waiting=now + 2)},
    "another ingress gets answers": lambda now: {"m1": Load(now, 0), "m2": Load(now, now)},
    "another ingress keeps falling silent": lambda now: {"m1": Load(now, 0)} | ({"m2": Load(0, 0)} if now % 10 else {}),
    "requests are held": lambda now: {"m1": Load(0, 0, held=now)},
    "requests are refused": lambda now: {"m1": Load(0, 0, refused=now)},
    "pages that failed before now wait": lambda now: {"m1": Load(now, 0, waiting=now, has_failed=True)},
}


def hangs_at(loads, seconds=SECONDS):
    site = Site(0)
    for now in seconds:
        site.note({(machine, "shop.test"): load for machine, load in loads(now).items()}, now)
        if site.visits(now).is_hanging:
            return now
    return None


def test_a_site_hangs_when_its_requests_have_had_no_answer_for_a_while() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, min(now, 20))}) == 21 + HANG_S


def test_a_few_clients_are_enough_even_if_all_get_stuck_between_two_looks() -> None:
    assert hangs_at(lambda now: {"m1": Load(0, 0) if now < 5 else Load(9, 5, waiting=4)}) == 5 + HANG_S


def test_the_errors_of_a_proxy_that_gives_up_do_not_make_a_route_slow() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, now // 10, is_slow=now >= 10, errors=now // 10)}) == 1 + HANG_S


def test_a_slow_route_hangs_later_and_only_if_none_of_its_polls_is_answered() -> None:
    assert hangs_at(lambda now: {"m1": Load(now, 0, is_slow=True)}, range(600)) == 1 + 5 * HANG_S
    assert hangs_at(lambda now: {"m1": Load(now, max(0, now - 60), is_slow=True)}, range(600)) is None


@pytest.mark.parametrize("site", SITES)
def test_nothing_else_is_evidence(site) -> None:
    assert hangs_at(SITES[site]) is None


@pytest.mark.parametrize("site", HANGING)
def test_requests_that_wait_or_fail_count_although_others_succeed(site) -> None:
    assert HANG_S <= hangs_at(HANGING[site]) <= HANG_S + 5


@pytest.mark.parametrize(("client_errors", "unserved_s"), [(0, 0), (1, 50)])
def test_a_missing_page_serves_nobody(client_errors, unserved_s) -> None:
    site = Site(0)
    for now in range(51):
        site.note({("m1", "shop.test"): Load(now, now, client_errors=client_errors * now)}, now)
    assert site.visits(50).unserved_s == unserved_s


def test_a_route_without_an_instance_has_a_load_too() -> None:
    statistics = Statistics({"shop.test": RouteCounts((0, 9, 0, 2, 7), 0)}, 0, 0, held_requests={"shop.test": 4})
    load = Load(0, 0, held=4, refused=7, client_errors=2, has_failed=True)
    assert site_loads({}, statistics, {"shop.test"}) == {"shop.test": load}


def test_a_held_request_does_not_make_a_quiet_route_slow():
    """Otherwise a lock would go unnoticed in the release that follows a failed one."""

    def is_slow(slow, held):
        times = ResponseTimes(Counter({0: 5, len(BOUNDS_MS): slow}), held=Counter({len(BOUNDS_MS): held}))
        statistics = Statistics({}, 0, 0, times={"shop.test": times})
        return loads_of({("shop.test", "one"): Traffic(9, 9)}, statistics)["shop.test"].is_slow

    assert not is_slow(1, held=1)
    assert is_slow(2, held=1), "a long poll without a hold"


def test_long_polls_on_one_route_do_not_hide_the_hang_of_another() -> None:
    assert hangs_at(lambda now: {"m1": Load(9, 0, is_slow=True, waiting=9), "m2": Load(now, 0)}) == 1 + HANG_S


def test_the_requests_of_all_ingresses_are_added_up() -> None:
    assert hangs_at(lambda now: dict.fromkeys(("m1", "m2", "m3"), Load(1, 0, waiting=1))) == 1 + HANG_S


def test_failures_that_have_ended_long_ago_are_forgotten() -> None:
    site = Site(0)
    for now in SECONDS:
        site.note({("m1", "shop.test"): Load(min(now, 5), min(now, 5), errors=min(now, 5))}, now)
    assert not site.visits(now).is_hanging


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(lambda now: Load(4, 0, waiting=4), id="all clients have waited from the start"),
        pytest.param(lambda now: Load(8, 4, waiting=4) if now else Load(4, 0, waiting=4), id="they have asked again"),
        pytest.param(lambda now: Load(4 + now, max(0, now - 9), errors=max(0, now - 9)), id="a proxy gives up"),
        pytest.param(lambda now: Load(now, now, errors=now), id="every request fails at once"),
    ],
)
@pytest.mark.parametrize(("is_slow", "seconds"), [(False, 15), (True, 75)])
def test_a_site_hangs_if_nobody_gets_a_page(load, is_slow, seconds) -> None:
    assert hangs_at(lambda now: {"m1": replace(load(now), is_slow=is_slow)}, range(600)) == 1 + seconds


def test_requests_that_were_abandoned_long_ago_are_no_evidence() -> None:
    assert hangs_at(lambda now: {"m1": Load(20, 10)}, range(600)) is None


def test_neither_canceled_downloads_nor_interim_responses_change_a_load() -> None:
    counts = Traffic(7, 205).with_details(aborted=200, errors=1, informational=202, upgrades=2)
    traffic = {("shop.test", "one"): counts, ("shop.test", "two"): counts}
    statistics = Statistics({}, 0, 0, waiting_requests={"shop.test": 4})
    assert loads_of(traffic, statistics) == {"shop.test": Load(14, 10, errors=2, waiting=4)}
