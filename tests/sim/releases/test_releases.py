"""A release never ends worse than under Compose, and a broken one is taken back without a person."""

from __future__ import annotations

import pytest

from .judge import judge_release
from .projects import CASES, DEADLINE_S


def _require_good_end(project, folder, deadline_s):
    verdict = judge_release(project, folder, deadline_s)
    assert not verdict.violations, "\n".join([*verdict.violations, verdict.timeline])


@pytest.mark.parametrize("case", CASES)
def test_a_case_with_the_default_times(case, tmp_path):
    _require_good_end(CASES[case], tmp_path, DEADLINE_S)
