"""``schedule`` in ``x-argosy``."""

from __future__ import annotations

import pytest

from .projects import lines, notes, project, refusal, spec


@pytest.mark.parametrize(
    ("schedule", "events"),
    [
        ("*/15 * * * *", ["*-*-* *:00/15 UTC"]),
        ("30 3 * * fri-sun Europe/Berlin", ["Sun,Fri,Sat *-*-* 03:30 Europe/Berlin"]),
        ("0 9-13/2 1,15 JAN 7", ["*-01-01,15 09,11,13:00 UTC", "Sun *-01-* 09,11,13:00 UTC"]),
        ("0 0 */2 * 1", ["Mon *-*-01/2 00:00 UTC"]),
        ("@weekly", ["Sun *-*-* 00:00 UTC"]),
        ("daily", ["daily UTC"]),
        ("Mon *-*-* 03:30 Asia/Tokyo", ["Mon *-*-* 03:30 Asia/Tokyo"]),
    ],
)
def test_a_schedule_becomes_a_timer(schedule: str, events: list[str]) -> None:
    found = project({"web": {"restart": "always", "x-argosy": {"schedule": schedule}}})
    assert lines(found, "web.timer") == {"[Timer]", "Persistent=yes", *(f"OnCalendar={event}" for event in events)}
    assert spec(found).is_job and spec(found).restart == "no"


@pytest.mark.parametrize(
    "schedule", ["60 * * * *", "*/0 * * * *", "0 0 0 * * *", "0 0 30 2 *", "@reboot", "* * * *", "@daily Mars", 5, " "]
)
def test_an_invalid_schedule_is_refused_with_an_example(schedule: object) -> None:
    assert "'30 3 * * " in refusal({"web": {"x-argosy": {"schedule": schedule}}})


@pytest.mark.parametrize("schedule", ["CRON_TZ=Europe/Paris 0 3 * * *", "TZ=UTC @daily", "Europe/Paris 0 3 * * *"])
def test_a_time_zone_goes_last(schedule: str) -> None:
    assert "the time zone goes last" in refusal({"web": {"x-argosy": {"schedule": schedule}}})


def test_a_scheduled_job_has_neither_replicas_nor_dependents() -> None:
    job = {"x-argosy": {"schedule": "daily"}}
    assert "once in the cluster" in refusal({"job": job | {"scale": 2}})
    assert "only on its schedule" in refusal({"job": job, "web": {"depends_on": {"job": {}}}})


@pytest.mark.parametrize(
    ("schedule", "is_named"),
    [("30 2 * * *", True), ("30 3 * * *", False), ("30 2 * * mon", False), ("*/15 * * * *", False)],
)
def test_the_plan_names_a_time_that_daylight_saving_skips(schedule: str, is_named: bool) -> None:
    found = project({"web": {"x-argosy": {"schedule": f"{schedule} Europe/Berlin"}}})
    assert ("daylight saving" in notes(found)) == is_named


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"x-argosy": {"schedule": ""}}, "schedule: is empty"),
        ({"x-argosy": {"schedule": None}}, "schedule: is empty"),
        ({"deploy": {"x-argosy": {"schedule": "daily"}}}, "deploy.x-argosy: is not read"),
        ({"x-Argosy": {"schedule": "daily"}}, "x-Argosy: is not read"),
    ],
)
def test_a_schedule_that_would_be_lost_is_refused(keys: dict[str, object], reason: str) -> None:
    assert reason in refusal({"web": {"restart": "always", **keys}})


def test_other_misplaced_settings_are_named_but_anchors_are_not() -> None:
    assert "is not read" in notes(project({"web": {"deploy": {"x-argosy": {"route": "a.test"}}}}))
    assert "is not read" not in notes(project({"web": {}}, **{"x-job": {"x-argosy": {"schedule": "daily"}}}))


def test_a_job_can_have_a_time_limit() -> None:
    for timeout, line in (("1h30m", "TimeoutStartSec=5400s"), (90, "TimeoutStartSec=90s")):
        assert line in lines(project({"web": {"x-argosy": {"schedule": "daily", "timeout": timeout}}}))
    assert "timeout" in refusal({"web": {"x-argosy": {"schedule": "daily", "timeout": "soon"}}})
    assert "applies only to jobs" in refusal({"web": {"x-argosy": {"timeout": "1h"}}})
