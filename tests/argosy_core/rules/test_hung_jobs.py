"""When a scheduled job that does not end is reported."""

from __future__ import annotations

import pytest

from argosy_core.rules.troubles.applications.hung_jobs import overdue_at
from argosy_core.rules.unitfile import parser

HOUR = 3600


@pytest.mark.parametrize(
    ("calendar", "seconds"),
    [("*:*:0/5", 60), ("hourly", 3 * HOUR), ("0/4:00", 6 * HOUR), ("daily", 24 * HOUR), ("monthly", 31 * 24 * HOUR)],
)
def test_a_rare_job_is_reported_at_the_first_run_that_it_skips(calendar: str, seconds: int) -> None:
    assert overdue_at([parser.load_timer("job.timer", f"[Timer]\nOnCalendar={calendar} UTC\n")], 0.0) == seconds
