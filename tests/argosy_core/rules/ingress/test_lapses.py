"""When errors of a route are evidence against a release."""

from __future__ import annotations

import pytest

from argosy_core.rules.ingress.haproxy.request_log import Request
from argosy_core.rules.ingress.outages.lapses import Lapse, Lapses, has_lapsed

_BEGAN = 100.0


def logged(status, *entries):
    return [Request(time, "192.0.2.7", "GET", "a.test", path, "a.test", status, 0, 0, "", "") for time, path in entries]


@pytest.mark.parametrize(
    ("successes", "errors", "expected"),
    [
        pytest.param([(50, "/")], [(110, "/")], True, id="a page that worked"),
        pytest.param([(50, "/")], [(110, "/feed"), (111, "/feed")], False, id="a page that has never worked"),
        pytest.param([(50, "/")], [(60, "/"), (110, "/")], False, id="it had failed before the release"),
        pytest.param([(50, "/"), (70, "/")], [(60, "/"), (110, "/")], True, id="it had recovered"),
        pytest.param([(50, "/"), (120, "/")], [(110, "/")], False, id="it works again"),
        pytest.param([], [(110, "/")], False, id="nobody has visited before"),
    ],
)
def test_only_a_path_that_worked_until_the_release_is_evidence(successes, errors, expected):
    assert has_lapsed(logged(200, *successes), logged(500, *errors), _BEGAN, 0.0) is expected


def test_a_success_from_before_the_oldest_known_error_is_no_evidence():
    assert not has_lapsed(logged(200, (50, "/")), logged(500, (110, "/")), _BEGAN, 110.0)


@pytest.mark.parametrize(
    ("served", "now", "expected"),
    [((), 5, (Lapse("a.test", 5, 5),)), (("b.test",), 5, (Lapse("a.test", 5, 5),)), (("a.test",), 5, ()), ((), 15, ())],
    ids=["nothing", "a success of another route", "a success", "a pause"],
)
def test_what_ends_a_lapse(served, now, expected):
    lapses = Lapses(15)
    lapses.note((), ["a.test"], 0)
    assert lapses.suspects() == ["a.test"] and not lapses.found(0)
    lapses.confirm("a.test")
    lapses.note(served, (), now)
    assert lapses.found(now) == expected
