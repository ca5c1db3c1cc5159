"""A service behind the application's own proxy gains or loses its replicas, and thereby gets a unit of another name."""

from __future__ import annotations

import pytest

from .outcomes import OVERHEAD_S, UNNOTICED_S
from .project import NEW
from .table import TABLE
from .trial import open_trial
from .visitors import Result


@pytest.fixture
def trial(tmp_path):
    with open_trial(TABLE["new_replicas-unexposed-no_fault"], tmp_path) as trial:
        trial.begin()
        yield trial


def _deploy(trial, replicas):
    """Deploy with a number of replicas or without one, and return the longest wait of a visitor. No request may fail."""
    settings = trial.project.services["web"]["deploy"]
    settings.pop("replicas", None)
    settings |= {"replicas": replicas} if replicas else {}
    began = trial.world.now
    trial.deploy().require_success()
    trial.world.run(20)
    requests = [one for one in trial.visitors.requests if one.ended > began]
    assert {one.result for one in requests} == {Result.ANSWERED}, trial.describe()
    assert len(trial.programs.running("web")) == (replicas or 1)
    return max(one.waited_s for one in requests)


def test_visitors_do_not_notice_new_replicas_and_only_wait_when_those_go(trial):
    assert _deploy(trial, 2) <= UNNOTICED_S
    assert _deploy(trial, None) <= trial.subject.start_s + OVERHEAD_S


def test_a_new_version_starts_after_all_old_replicas_have_ended(trial):
    _deploy(trial, 2)
    replicas = trial.programs.running("web")
    trial.project.set_variable("web", "VERSION", NEW)
    assert _deploy(trial, None) <= trial.subject.start_s + OVERHEAD_S
    assert max(old.ended for old in replicas) <= trial.new_programs[0].began
