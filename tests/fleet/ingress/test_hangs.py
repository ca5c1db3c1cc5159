"""Only several requests without any answer show that a site hangs."""

from __future__ import annotations

import pytest

from fleet.ingress._hangs import HANG_S, Load, Silence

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


def hangs_at(loads):
    silence = Silence()
    for now in SECONDS:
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


@pytest.mark.parametrize("site", SITES)
def test_nothing_else_is_evidence(site) -> None:
    assert hangs_at(SITES[site]) is None
