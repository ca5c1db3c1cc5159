"""The decisions of an updater; ``tests/sim/updates`` follows whole updates."""

from dataclasses import replace

from argosy_core.rules.updates.states import Facts, Step, decide


def test_a_machine_that_the_quorum_needs_does_not_take_the_lock_again_at_once() -> None:
    facts = Facts(0.0, target="2.0", staged=True, no_quorum="m2 does not answer")
    assert decide(replace(facts, token=7)).step is Step.GIVE_UP
    assert decide(facts).step is Step.LEAVE_QUEUE and decide(facts).reason == facts.no_quorum
    assert decide(replace(facts, no_quorum="")).step is Step.ACQUIRE
