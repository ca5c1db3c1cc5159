"""Random journeys pass, catch planted defects, repeat themselves, and are shortened when they fail."""

from __future__ import annotations

import pytest

from ..seeds import PLANTED, few_of
from .journey import LENGTH, replay, shorten, travel
from .mutants import MUTANTS, planted
from .rules import Rule
from .site import Setting
from .steps import BackUp, ClosePullRequest, Deploy, Preview, Restart, Restore, RollBack
from .user import PowerCut
from .visitors import OFFICES


@pytest.mark.parametrize(
    "seed", few_of(range(1, 33), 1, found=[31, *sorted(mutant.seed for mutant in MUTANTS.values())])
)
def test_a_random_journey_keeps_every_rule(seed):
    journey = travel(seed)
    assert journey.violation is None, shorten(journey).report(with_output=True)
    assert journey.counts["steps"] == LENGTH


@PLANTED
@pytest.mark.parametrize("name", MUTANTS)
def test_a_random_journey_catches_a_planted_defect(name):
    """The test above shows that the same journey passes without the defect."""
    mutant = MUTANTS[name]
    with planted(name):
        journey = travel(mutant.seed)
    search = f"python -m tests.sim.journeys --mutant {name} --seeds 17:500 --no-shorten"
    assert journey.violation is not None, f"if the steps have changed, find another seed with '{search}'"
    assert journey.violation.rule is mutant.rule, journey.report()


@pytest.mark.parametrize("in_file", [False, True])
def test_a_sign_on_alone_outlasts_going_back(in_file, monkeypatch):
    guarded = Deploy(route="shop.test", signs_on=True, in_file=in_file)
    steps = [Deploy(adopts=True, route="shop.test"), BackUp(), guarded, RollBack(), Restore()]
    journey = replay(Setting(1), steps)
    assert journey.violation is None, journey.report()
    if not in_file:
        monkeypatch.setattr("argosy_core.rules.apps.exposure.files._PROTECTIONS", ("allow", "password-secret", "rate"))
        assert replay(Setting(1), steps).violation.rule is Rule.PROTECTION


def test_the_same_steps_give_the_same_output():
    steps = [Deploy(adopts=True), BackUp(), Restore(fault=PowerCut(request=8, machine=0, seconds=2))]
    first, second = (replay(Setting(1, machines=3, has_storage=True), steps) for _ in range(2))
    assert first.counts["faults"] == 1
    assert first.transcript == second.transcript


def test_a_preview_follows_the_protections_of_production(monkeypatch):
    protect = Deploy(route="shop.test", allow=OFFICES[1])
    steps = [Deploy(adopts=True), Preview(), protect, Preview(), ClosePullRequest()]
    journey = replay(Setting(1, has_storage=True), steps)
    assert (journey.violation, journey.steps) == (None, steps), journey.report(with_output=True)
    monkeypatch.setattr("argosy_core.rules.apps.clones.preview_routes.lacks_protection", lambda present, wanted: False)
    assert replay(Setting(1), steps[:3]).violation.rule is Rule.PROTECTION


def test_a_failing_journey_is_shortened_and_printed_as_commands():
    steps = [Deploy(adopts=True), Restart(), Deploy(route="shop.test", allow=OFFICES[0]), BackUp(), RollBack()]
    with planted("rollback_drops_protections"):
        journey = shorten(replay(Setting(1), steps))
    assert journey.violation.rule is Rule.PROTECTION
    assert [line for line in journey.report().splitlines() if line.startswith("$")] == [
        "$ argosy app deploy shop",
        "$ argosy app deploy shop --route web=shop.test,port=80,tls=none,allow=192.0.2.0/24",
        "$ argosy app rollback shop",
    ]
