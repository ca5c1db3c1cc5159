"""When the engine is asked for the health of a container."""

from __future__ import annotations

from typing import Any

import pytest

from argosy.drivers.containers.engine.client import _parse_state
from argosy.drivers.containers.watch import HEALTH_POLL_S, POLL_S, health_pause, poll_pause


def inspected(health, check):
    state = {"Running": True, "StartedAt": "1970-01-01T00:01:40.500000001Z", "Pid": 1, "ExitCode": 0, "Health": health}
    return _parse_state({"Id": "a", "Name": "/a", "State": state, "Config": {"Healthcheck": check}})


def check_due(health: dict[str, Any], check: dict[str, Any]) -> float:
    return inspected(health, check).check_due


def test_a_check_is_due_one_interval_after_the_start_or_the_last_check() -> None:
    assert check_due({"Status": "starting", "Log": None}, {}) == 130.5
    assert check_due({"Status": "starting", "Log": []}, {"Interval": 2 * 10**9}) == 102.5
    failed = [{"End": "1970-01-01T01:02:00+01:00"}]
    assert check_due({"Status": "starting", "Log": failed}, {"Interval": 2 * 10**9}) == 122.0
    of_last_run = [{"End": "1970-01-01T00:01:00Z"}]
    assert check_due({"Status": "starting", "Log": of_last_run}, {"Interval": 2 * 10**9}) == 102.5
    assert not check_due({"Status": "healthy", "Log": failed}, {})
    assert not check_due({"Status": "starting", "Log": [{}]}, {})


@pytest.mark.parametrize("interval", [0.3, 1.0, 30.0])
@pytest.mark.parametrize("takes", [0.01, 0.2, 20.0])
def test_the_result_is_seen_soon_and_with_few_polls(interval: float, takes: float) -> None:
    now, polls, ended = 0.0, 0, interval + takes
    while now < ended:
        now, polls = now + health_pause(interval, now), polls + 1
    assert now - ended <= min(HEALTH_POLL_S, 0.05 + takes / 4)
    assert polls <= ended + 12


def checked_at_120(status, interval):
    return inspected({"Status": status, "Log": [{"End": "1970-01-01T00:02:00Z"}]}, {"Interval": int(interval * 1e9)})


@pytest.mark.parametrize("status", ["healthy", "unhealthy"])
@pytest.mark.parametrize("interval", [0.3, 1.0, 10.0, 10.4, 30.0, 300.0])
@pytest.mark.parametrize("takes", [0.01, 0.7, 20.0])
def test_a_later_result_is_seen_within_a_second_without_polling_every_second(status, interval, takes):
    seen = checked_at_120(status, interval)
    ended = 120 + interval + takes
    polls = [120.2]
    while polls[-1] < ended:
        polls.append(polls[-1] + poll_pause(seen, polls[-1]))
    assert polls[-1] - ended <= HEALTH_POLL_S
    assert len(polls) <= interval / POLL_S + takes + 3


def test_the_interval_is_not_trusted_during_the_start_or_after_the_clock_was_set_back():
    assert poll_pause(checked_at_120("starting", 30), 121) == HEALTH_POLL_S
    assert poll_pause(checked_at_120("healthy", 30), 60) == HEALTH_POLL_S


def test_a_container_whose_check_has_no_known_time_is_polled_once_a_second() -> None:
    assert health_pause(0.0, 1e9) == health_pause(2e9, 1e9) == HEALTH_POLL_S


METER = (
    "  % Total    % Received % Xferd  Average Speed   Time    Time     Time  Current\n"
    "                                 Dload  Upload   Total   Spent    Left  Speed\n"
    "\r  0     0    0     0    0     0      0      0 --:--:-- --:--:-- --:--:--     0"
)
NODE_ERROR = """      throw er; // Unhandled 'error' event
      ^

Error: connect ECONNREFUSED 127.0.0.1:8001
    at TCPConnectWrap.afterConnect [as oncomplete] (node:net:1549:16) {
  port: 8001
}

Node.js v18.20.4
"""


@pytest.mark.parametrize(
    ("output", "detail"),
    [
        (f"{METER}\ncurl: (7) Failed to connect\n", "curl: (7) Failed to connect"),
        (f"Health check exceeded timeout (1m30s): {METER}", "Health check exceeded timeout (1m30s)"),
        ("10%\r\x1b[2K\x1b[1;31mno\tdatabase\x1b(B\x1b[m\x00\r\n\x1b[0m\n", "no database"),
        ('{\n  "status": "DOWN"\n}\n', '"status": "DOWN"'),
        ("数据库 läuft nicht", "数据库 läuft nicht"),
        ("x" * 4096, "x" * 200),
        ("[\n]\n", "[ ]"),
        ("\n", ""),
        (NODE_ERROR, "Error: connect ECONNREFUSED 127.0.0.1:8001"),
        ("KeyError: 1\n\nDuring handling\nurllib.error.URLError: refused\n", "urllib.error.URLError: refused"),
    ],
    ids=["curl", "timeout", "colors", "json", "letters", "long", "no words", "silent", "node", "python"],
)
def test_a_failed_check_is_explained_in_one_line(output: str, detail: str) -> None:
    log = [{"End": "1970-01-01T00:02:00Z", "Output": output}]
    assert inspected({"Status": "unhealthy", "Log": log}, {}).health_detail == detail
