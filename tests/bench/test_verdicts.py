"""Which results fail the benchmark."""

import argparse

import pytest

from bench import compose
from bench.fleets import churn, compose_rows, hollow_rows
from bench.hollow import Result

SIZE = compose.Size(1_000, 100_000, 500)


@pytest.mark.parametrize(
    "rows",
    [
        pytest.param(lambda turns: hollow_rows.rows(Result(10, 100, running=100, long_turns=turns)), id="hollow"),
        pytest.param(lambda turns: churn.rows([[2**20] * 3] * churn.WAVES_MIN, 100, turns), id="churn"),
        pytest.param(lambda turns: compose_rows.rows(compose.Result(SIZE, long_turns=turns)), id="compose"),
    ],
)
def test_long_turns_of_the_voters_of_a_fleet_fail_the_benchmark(rows):
    assert not [row for row in rows(0) if row.argosy == "failed"]
    (failed,) = [row for row in rows(7) if row.argosy == "failed"]
    assert "the longest turn" in failed.work
    assert failed.note.startswith("7 turns were longer")


def test_a_compose_fleet_that_stops_early_meets_no_later_goal():
    costs = {"plain": compose.Cost(1.0, 0.5, 1.0, 0.1), "container": compose.Cost(4.0, 2.0, 9.0, 1.0)}
    rows = compose_rows.rows(compose.Result(SIZE, started_s=60.0, has_failed=True, **costs))
    assert [row.met for row in rows] == [True, True, False, False, False, False, None]
    assert (rows[1].ratio, rows[-1].argosy) == ("4.0x", "failed")


def test_a_compose_fleet_must_have_addresses_for_its_containers_after_the_losses():
    assert compose.parse_size("1000x100000x500") == SIZE
    assert SIZE.ingresses == 10
    with pytest.raises(argparse.ArgumentTypeError, match="addresses for 1003 containers"):
        compose.parse_size("10x1004x5")
