"""Compose does what the simulator's model says, and no release ends worse under Argosy.

The selected trials of both tests run side by side on one site. Select one with ``-k NAME``. ``PROJECTS`` replaces the
sample with other names, such as those of projects that have failed in the simulator. A failure shows its timeline, and
the site's folder has those of all trials.
"""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from ....sim.releases.projects import CASES, Project, sample, under_compose
from ....waiting import wait_until
from ...network.site import missing, running_site
from .files import Trial
from .runs import ArgosyRun, ComposeRun

#: The first test may wait for the last trial.
pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(3600)]
_SEED = 1
_COUNT = 30


def _trials() -> dict[str, Trial]:
    """The projects that either database can run take turns with them."""
    projects = CASES | {project.name: project for project in sample(_SEED, _COUNT)}
    trials = {}
    for number, (name, project) in enumerate(projects.items()):
        engine = project.engines[number % len(project.engines)]
        trials[f"{name}-{engine}"] = Trial(project, engine, f"shop{number:02}")
    return trials


def _named_trials(names: list[str]) -> dict[str, Trial]:
    pairs = [(project, engine) for project in map(Project.parse, names) for engine in project.engines]
    return {f"{project}-{engine}": Trial(project, engine, f"shop{n:02}") for n, (project, engine) in enumerate(pairs)}


TRIALS = _named_trials(os.environ.get("PROJECTS", "").split()) or _trials()
each_trial = pytest.mark.parametrize("trial", TRIALS.values(), ids=list(TRIALS))


def judge_compose(run: ComposeRun) -> None:
    expected = under_compose(run.trial.project)
    assert run.deploy("new") == 0, "the command has failed"
    assert not run.containers("old web") + run.containers("old worker"), "an old container still runs"
    run.await_end_of_migration()
    if expected.serves_new_version:
        wait_until("the new version", lambda: run.is_up("new"), look_s=1)
        return
    wait_until("the new version's fault", lambda: _has_said(run, "new web", "SIGNING_KEY", "refused the login"))
    assert run.visit() not in ("old", "new"), "the site answers"
    status = run.deploy("old")
    if expected.old_version_can_start:
        assert status == 0, "the command has failed"
        wait_until("the old version", lambda: run.is_up("old"), look_s=1)
    else:
        wait_until("the old version's refusal", lambda: _has_said(run, "old", "the schema is newer"))
        assert run.visit() not in ("old", "new"), "the site answers"


def judge_argosy(run: ArgosyRun) -> None:
    compose = under_compose(run.trial.project)
    with run.visitors():
        status = run.deploy("new")
        if compose.serves_new_version:
            assert status == 0 or not compose.old_version_can_start, "a good release has failed"
            run.await_end_of_migration()
            wait_until("the new version", lambda: run.is_up("new"), look_s=1)
            return
        assert status != 0, "a broken release has gone live"
        run.await_end_of_migration(("none", "done"))
        if compose.old_version_can_start:
            wait_until("the old version", lambda: run.is_up("old"), look_s=1)
        else:
            wait_until("the old version or an alert", lambda: run.visit() == "old" or run.alerts(), look_s=10)


def _has_said(run, role, *texts):
    lines = [entry.text for entry in run.timeline.entries() if entry.source.startswith(role)]
    return any(text in line for line in lines for text in texts)


#: For each test: who deploys, who judges, and how many trials run at once. More would keep two cores from starting a
#: container within the short deadline.
_SIDES = {
    "test_compose_does_what_the_model_says": (ComposeRun, judge_compose, 2),
    "test_argosy_ends_no_worse_than_compose": (ArgosyRun, judge_argosy, 6),
}


def _try(kind, judge, site, trial, file) -> None:
    """Deploy the old version, and have the release of the new one judged. The timeline is written to a file."""
    run = kind(site, trial)
    with ExitStack() as stack:
        stack.enter_context(run.timeline)
        stack.callback(run.remove)
        try:
            assert run.deploy("old") == 0, "the first deployment has failed"
            wait_until("the first version", lambda: run.is_up("old"), look_s=1)
            judge(run)
            run.timeline.note("test", "passes")
        except Exception as error:
            run.timeline.note("test", f"fails: {str(error).partition('\n')[0]}")
            error.add_note(f"{trial.project} with {trial.engine}:\n{run.timeline}")
            raise
        finally:
            file.write_text(f"{run.timeline}\n")


@pytest.fixture(scope="module")
def verdicts(request, tmp_path_factory):
    """The future verdict of each selected test. The longest migrations begin first."""
    items = [item for item in request.session.items if item.path == request.path]
    items.sort(key=lambda item: -item.callspec.params["trial"].migration_s)
    with running_site(tmp_path_factory.mktemp("releases"), voters=1, agents=0) as site, ExitStack() as stack:
        with ThreadPoolExecutor() as threads:
            kinds = {_SIDES[item.originalname][0] for item in items}
            list(threads.map(lambda kind: kind.prepare(site), kinds))
        futures = {}
        for test, (kind, judge, at_once) in _SIDES.items():
            threads = ThreadPoolExecutor(at_once)
            stack.callback(threads.shutdown, cancel_futures=True)
            for item in items:
                if item.originalname == test:
                    file = site.folder / f"{kind.__name__}-{item.callspec.id}.timeline"
                    futures[item.name] = threads.submit(_try, kind, judge, site, item.callspec.params["trial"], file)
        yield futures


@each_trial
def test_compose_does_what_the_model_says(request, verdicts, trial) -> None:
    verdicts[request.node.name].result()


@each_trial
def test_argosy_ends_no_worse_than_compose(request, verdicts, trial) -> None:
    verdicts[request.node.name].result()
