"""Which failures a second run may decide."""

from __future__ import annotations

import pytest

from .again import REPEATED_MAX, objection
from .suite.results import COMPLETE, MIXED, Result

LATE = {"tests/real/test_a.py::test_late": "timeout"}
ENDED = {"tests/real/test_a.py::test_works": "passed", COMPLETE: "passed"}


@pytest.mark.parametrize(
    ("outcomes", "expected"),
    [
        (LATE | ENDED, ""),
        (LATE | ENDED | {COMPLETE: MIXED}, ""),
        (LATE, "did not reach all"),
        (ENDED, "0 tests"),
        (LATE | ENDED | {"tests/real/test_a.py::test_one_copy": "failed"}, "test_one_copy"),
        (LATE | ENDED | {"tests/sim/test_a.py::test_seed": "timeout"}, "test_seed"),
        (ENDED | {f"tests/real/test_a.py::test_{n}": "timeout" for n in range(REPEATED_MAX + 1)}, "11 tests"),
    ],
)
def test_only_a_few_timeouts_of_real_tests_in_a_complete_run_are_repeated(
    outcomes: dict[str, str], expected: str
) -> None:
    found = objection({name: Result(name, outcome) for name, outcome in outcomes.items()})
    assert expected in found and bool(found) == bool(expected)
