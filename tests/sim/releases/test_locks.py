"""Releases of programs that take locks, give up on one, or keep a transaction open."""

from __future__ import annotations

import pytest

from .judge import judge_release
from .projects import Project
from .trial import SHORT_DEADLINE_S

_PROJECTS = {
    "a spare scheduler delays no rollback": (
        "nobody-none-none-portless-unlocked-carryon-standby-works-tolerant-stopfirst-pages",
        "nobody-none-none-portless-unlocked-carryon-standby-exits-tolerant-stopfirst-pages",
        "nobody-none-none-portless-unlocked-carryon-standby-hangs-tolerant-stopfirst-pages",
    ),
    "a spare scheduler's wait for its lock stops no site": (
        "job-quick-long-portless-unlocked-carryon-standby-exits-lockedout-stopfirst-static",
        "worker-transaction-long-portless-unlocked-queue-standby-retries-refuses-startfirst-static",
    ),
    "the loser of a race for the migration stops no site": (
        "web-statement-long-closed-unlocked-queue-polls-works-tolerant-startfirst-pages",
        "worker-statement-long-portless-unlocked-queue-polls-works-tolerant-startfirst-pages",
    ),
    "a migration that keeps giving up on an old lock gets it": (
        "job-impatient-brief-portless-workerlock-depend-polls-works-tolerant-startfirst-pages",
        "web-impatient-brief-closed-workerlock-depend-polls-works-tolerant-startfirst-pages",
    ),
    "a backfill in one transaction is awaited without a new schema": (
        "worker-transaction-long-portless-unlocked-exit-polls-works-tolerant-stopfirst-pages",
    ),
    "a statement that waits for no lock stops no site without visitors": (
        "job-index-long-portless-unlocked-depend-busy-works-lockedout-startfirst-unvisited",
    ),
    "a refused login after a migration is no client for each step": (
        "web-clients-short-503-weblock-depend-busy-retries-tolerant-stopfirst-pages",
    ),
}


@pytest.mark.parametrize(("rule", "name"), [(rule, name) for rule, names in _PROJECTS.items() for name in names])
def test_a_project_ends_well(rule, name, tmp_path):
    verdict = judge_release(Project.parse(name), tmp_path, SHORT_DEADLINE_S)
    assert not verdict.violations, "\n".join([rule, *verdict.violations, verdict.timeline])
