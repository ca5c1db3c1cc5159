"""Which results fail the benchmark."""

import pytest

from bench import churn, hollow_rows
from bench.hollow import Result


@pytest.mark.parametrize(
    "rows",
    [
        pytest.param(lambda turns: hollow_rows.rows(Result(10, 100, running=100, long_turns=turns)), id="hollow"),
        pytest.param(lambda turns: churn.rows([[2**20] * 3] * churn.WAVES_MIN, 100, turns), id="churn"),
    ],
)
def test_long_turns_of_the_voters_of_a_fleet_fail_the_benchmark(rows):
    assert not [row for row in rows(0) if row.argosy == "failed"]
    (failed,) = [row for row in rows(7) if row.argosy == "failed"]
    assert "the longest turn" in failed.work
    assert failed.note.startswith("7 turns were longer")
