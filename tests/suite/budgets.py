"""The CPU time that each target may use; ``python -m tests.suite.budgets`` compares it with the recorded durations."""

from __future__ import annotations

from . import durations
from .durations import MERGE, THOROUGH, Duration, rest_of
from .promises import PROOFS
from .selection import REAL, is_slow, names_of

#: Seconds of CPU time.  On two cores, the first two fit into 3 and 8 minutes, with time for the start of the workers,
#: for idle cores, and in the second case for the setup of a fresh machine.  The third has yet to come down to 7200,
#: which is the goal of 60 minutes.
BUDGETS_S = {"test-fast": 280, "test": 780, "test-all": 8200}


def recorded_s(measured: dict[str, Duration]) -> dict[str, float]:
    """The CPU time of each target."""
    merged = {test: one.cpu_s for test, one in measured.items() if _is_in_merge_check(test, measured)}
    return {
        "test-fast": sum(cpu_s for test, cpu_s in merged.items() if not test.startswith(REAL)),
        "test": sum(merged.values()),
        "test-all": sum(one.cpu_s for one in measured.values()),
    }


def _is_in_merge_check(test: str, measured: dict[str, Duration]) -> bool:
    if test.endswith((rest_of(MERGE), rest_of(THOROUGH))):
        return test.endswith(rest_of(MERGE))
    return bool(PROOFS & names_of(test)) or not is_slow(test, measured)


if __name__ == "__main__":
    for target, cpu_s in recorded_s(durations.read()).items():
        print(f"make {target:10}{cpu_s:6.0f} of {BUDGETS_S[target]:5} s of CPU time")
