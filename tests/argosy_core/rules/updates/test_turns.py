"""A machine that has installed packages keeps the lock until it has probed them."""

from __future__ import annotations

from dataclasses import replace

import pytest

from argosy_core.rules.records import DistributionState, Fitness, Turn
from argosy_core.rules.updates import turns
from argosy_core.rules.updates.states import Facts, Step


def next_step(facts: Facts, is_canceled: bool) -> Step | None:
    system = DistributionState(name="debian 13", kernel="6.1", needs_reboot=True)
    before = Fitness((), True, (), probes=("container",))
    reason = ""
    for _ in range(2):  # The first decision only reports its reason.
        turn = Turn(1, installs=True, is_canceled=is_canceled, reason=reason, before=before, is_installed=True)
        own = turns.TurnFacts(turn, system, has_searched=True, has_rebooted=False, regression="", fit_for=0.0)
        decision = turns.decide(facts, own)
        reason = decision.reason
    return decision.step


@pytest.mark.parametrize("is_canceled", [False, True])
def test_an_unhealthy_machine_whose_drain_is_called_off_keeps_the_lock(is_canceled: bool) -> None:
    facts = Facts(0.0, token=1, window="it has closed", probing="container", unwell="the store has not caught up")
    assert next_step(replace(facts, draining=True), is_canceled) is Step.UNDRAIN
    assert next_step(facts, is_canceled) is None
    assert next_step(replace(facts, unwell=""), is_canceled) is Step.PROBE
