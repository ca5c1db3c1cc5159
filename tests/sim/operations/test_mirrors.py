"""Each prefix of the store has its own mirror, so one transaction may reach a leader's actor in parts."""

from __future__ import annotations

from actors.leader.deployment.rollouts import Rollouts

from .project import NEW
from .test_choices import given, release, trial, versions

__all__ = ["trial"]


@given("release-readme-no_fault")
def test_a_rollout_waits_for_the_mirror_that_has_its_new_file(trial, monkeypatch):
    stored_versions = Rollouts._versions
    arrives_at = trial.world.now + 5

    def lagging_versions(actor, name):
        return stored_versions(actor, name) if trial.world.now > arrives_at else []

    monkeypatch.setattr(Rollouts, "_versions", lagging_versions)
    release(trial).require_success()
    assert versions(trial) == [NEW]
