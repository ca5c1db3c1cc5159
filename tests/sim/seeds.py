"""Seeds as parameters of a test."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from typing import Any

import pytest

FURTHER_SEED = pytest.mark.thorough("The first seeds of this scenario run before each merge.")
PLANTED = pytest.mark.thorough("It tests the journeys or the simulator, rather than the product.")


def first_of_soak() -> int:
    """Where the new seeds of ``make soak`` begin; 0 in other runs."""
    return int(os.environ.get("SOAK_FIRST_SEED", "0"))


def repeats(few: int, many: int) -> int:
    """How often a test with the mark ``soak`` repeats something: ``many`` times only in ``make soak``."""
    return many if first_of_soak() else few


def few_of(seeds: Sequence[int], count: int, found: Iterable[int] = ()) -> list[Any]:
    """The merge check runs the first ``count``, and ``make test-all`` an eighth and those that have ``found`` a bug.

    No scenario is left without a seed, even if ``count`` is 0.  ``make soak`` runs the whole list, shifted by its first seed.
    """
    if first := first_of_soak():
        return [pytest.param(first + seed, marks=pytest.mark.soak) for seed in seeds]
    kept = dict.fromkeys([*seeds[: max(count + 1, len(seeds) // 8)], *found])
    return [pytest.param(seed, marks=[FURTHER_SEED] * (at >= max(count, 1))) for at, seed in enumerate(kept)]
