"""A release never ends worse than under Compose, and a broken one is taken back without a person."""

from __future__ import annotations

from itertools import combinations

import pytest

from ..operations.project import Project as ComposeFile
from .judge import judge_release
from .programs import WEB, WORKER
from .projects import CASES, CHOICES, DEADLINE_S, Project, covering, sample, why_left_out
from .trial import SHORT_DEADLINE_S, open_trial

_SAMPLE = 12
#: The projects are generated only when a test needs them, so the tests are numbered.
_PARTS = 40


def _require_good_ends(projects, folder, deadline_s=SHORT_DEADLINE_S):
    verdicts = [judge_release(project, _new_folder(folder, project), deadline_s) for project in projects]
    failures = ["\n".join([*verdict.violations, verdict.timeline]) for verdict in verdicts if verdict.violations]
    assert verdicts and not failures, "\n\n".join(failures)


def _new_folder(parent, project):
    folder = parent / project.name
    folder.mkdir()
    return folder


@pytest.mark.parametrize("case", CASES)
def test_a_case_with_the_default_times(case, tmp_path):
    _require_good_ends([CASES[case]], tmp_path, DEADLINE_S)


@pytest.mark.parametrize("number", range(_SAMPLE))
def test_a_sample_that_has_every_value(number, tmp_path):
    _require_good_ends([sample(1, _SAMPLE)[number]], tmp_path)


@pytest.mark.thorough("The cases and a sample with every value run before each merge.")
@pytest.mark.parametrize("part", range(_PARTS))
def test_every_triple_of_values(part, tmp_path):
    _require_good_ends(covering(3)[part::_PARTS], tmp_path)


def test_the_selections_cover_what_they_promise():
    def pairs(projects):
        return {pair for project in projects for pair in combinations(project.choices, 2)}

    assert {choice for one in sample(1, _SAMPLE) for choice in one.choices} == {one for kind in CHOICES for one in kind}
    assert pairs(covering(2)) >= pairs([*sample(2, 30), *CASES.values()])


def test_the_cases_are_among_the_generated_projects():
    for project in CASES.values():
        assert not why_left_out(project) and Project.parse(project.name) == project


def test_a_busy_worker_of_the_previous_release_delays_no_rollback(monkeypatch, tmp_path):
    """That release has changed the schema a minute ago, so the worker's jobs still look like a backfill."""
    set_variable = ComposeFile.set_variable

    def change_only_web(file, service, *setting):
        if service == WEB:
            set_variable(file, service, *setting)

    monkeypatch.setattr(ComposeFile, "set_variable", change_only_web)
    project = CASES["broken-beside-busy-worker"]
    _require_good_ends([project], tmp_path, DEADLINE_S)


def test_a_busy_worker_does_not_hold_up_a_release_that_has_gone_forward(tmp_path):
    """Until that release has ended, the deployment that would repair the site is refused."""
    project = Project.parse("job-statement-brief-portless-unlocked-carryon-busy-exits-refuses-stopfirst-pages")
    with open_trial(project, tmp_path, SHORT_DEADLINE_S) as trial:
        trial.release(is_good=lambda: True)
        put_back_at = trial.programs.running(WORKER)[0].began
        ended_at = trial.releases()[-1]["ended"] - trial.cluster.clock.time() + trial.world.now
        assert trial.releases()[-1]["relapse"] and ended_at - put_back_at < SHORT_DEADLINE_S, trial.timeline()
