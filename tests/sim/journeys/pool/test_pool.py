"""Random journeys of the fleet pass and catch planted defects, and the faults that they have found stay fixed."""

from __future__ import annotations

import pytest

from ....compiled import needs_interpreter
from ...seeds import PLANTED, few_of
from ..journey import POOL_LENGTH, replay, shorten, travel_in_pool
from ..mutants import POOL_MUTANTS, planted
from .layouts import ordinary
from .model import SEARCH, SHOP, Pool, Server
from .steps import (
    Add,
    BreakLink,
    Drain,
    FillDisk,
    LoseSite,
    Rebalance,
    Reboot,
    RefusePulls,
    Release,
    Rest,
    Retire,
    SpoilDependency,
    Update,
)

LARGE_AGENT = (Server("m1", 8), Server("a1", 16))
THREE_SITES = (
    Server("m1", 8, site="c"),
    Server("m2", 8, site="a"),
    Server("m3", 8, site="b"),
    Server("a1", 8, site="a"),
)

FOUND = {
    "a drain between distant sites follows its images": (
        Pool(
            2204, THREE_SITES, (SHOP, SEARCH), has_storage=True, search_gib=5, search_states="limit", round_trip_ms=18
        ),
        [Drain(target="web", is_slow=True)],
    ),
    "a retirement waits for no finished job": (Pool(1, LARGE_AGENT), [Retire(target="web")]),
    "a retirement moves nothing to too small a machine": (
        Pool(1, LARGE_AGENT, (SHOP, SEARCH), search_gib=10, search_states="limit"),
        [Retire(target="index")],
    ),
    "a reboot takes back a service that is too large for the other machine": (
        Pool(90001, LARGE_AGENT, (SHOP, SEARCH), search_gib=10, search_states="limit"),
        [Reboot(target="index")],
    ),
    "an application that needs a machine which does not return from its reboot is reported in time": (
        ordinary(430002, "bound port", agents=1),
        [Reboot(target="panel", returns=False)],
    ),
    "ordinary services are released and drained while a disk is full and the registry refuses": (
        ordinary(1, "image volume", "nightly job"),
        [FillDisk(steps=3, voter=1), Release(application="office"), RefusePulls(), Drain(target="notes")],
    ),
    "a service that turns unhealthy just after a rebalancing returns to its former machine": (
        Pool(
            440018,
            (Server("m1", 8), Server("m2", 8), Server("m3", 8)),
            ("office",),
            replicas=2,
            has_default_checks=True,
            traits=("image volume",),
        ),
        [Drain(target="notes", is_slow=True), Update(breaks="health checks"), Rebalance(), SpoilDependency(steps=3)],
    ),
    "a web server follows its database to another site during a later step": (
        Pool(
            440117,
            (
                Server("m1", 2, site="a"),
                Server("m2", 4, site="b"),
                Server("m3", 8, site="c"),
                Server("a1", 2, site="a"),
            ),
            (SHOP, "staging"),
            replicas=2,
            is_constrained=True,
            round_trip_ms=18,
        ),
        [LoseSite(level="provider"), LoseSite(target="leader", registry="refuses"), Rest()],
    ),
    "the advice for a retirement suffices if the only new member is in a site that has one": (
        Pool(
            440144,
            (Server("m1", 8, site="c"), Server("m2", 8, site="b"), Server("m3", 8, site="a")),
            (SHOP, SEARCH),
            has_storage=True,
            round_trip_ms=5,
        ),
        [Add(is_agent=False, gib=64, has_docker=False), Retire(target="leader")],
    ),
    "a drain waits for the old copies that its machine reports when it returns": (
        Pool(
            420036,
            (Server("m1", 8), Server("m2", 8), Server("m3", 8)),
            ("office", SHOP),
            has_storage=True,
            replicas=2,
            has_default_checks=True,
            traits=("nightly job",),
        ),
        [BreakLink(voter=2), Drain(target="last", is_slow=True)],
    ),
}


@pytest.mark.parametrize("seed", few_of(range(1, 9), 0, found=sorted(mutant.seed for mutant in POOL_MUTANTS.values())))
def test_a_random_journey_keeps_every_rule(seed):
    journey = travel_in_pool(seed)
    assert journey.violation is None, shorten(journey).report(with_output=True)
    assert journey.counts["steps"] == POOL_LENGTH


@PLANTED
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=needs_interpreter) if name == "ranking_counts_units" else name for name in POOL_MUTANTS],
)
def test_a_random_journey_catches_a_planted_defect(name):
    """The test above shows that the same journey passes without the defect."""
    mutant = POOL_MUTANTS[name]
    with planted(name):
        journey = travel_in_pool(mutant.seed)
    search = f"python -m tests.sim.journeys --pool --mutant {name} --seeds 1000:1300 --no-shorten"
    assert journey.violation is not None, f"if the steps have changed, find another seed with '{search}'"
    assert journey.violation.rule is mutant.rule, journey.report()


@pytest.mark.parametrize(("pool", "steps"), FOUND.values(), ids=FOUND)
def test_a_fault_stays_fixed(pool, steps):
    journey = replay(pool, steps)
    assert journey.violation is None, journey.report(with_output=True)
    assert journey.steps == steps, "a step no longer applies"
