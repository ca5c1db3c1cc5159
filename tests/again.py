"""Rerun the tests of a target that timed out, one at a time: ``python -m tests.again [RECORD]``.

This is for continuous integration: a busy machine must not block a change.  Any other failure is final, because a
violated invariant may show only once.  The records of both runs stay in ``build/``.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from .suite.results import COMPLETE, Result, read
from .suite.targets import REAL

#: Directories whose tests may be repeated: real processes, threads and sockets.
REPEATED = (*REAL, "tests/kernel/", "tests/transport/")
ROOT = Path(__file__).resolve().parent.parent
#: More timeouts than this are not flakiness.
REPEATED_MAX = 10


def objection(results: dict[str, Result]) -> str:
    """Why a second run may not decide; empty if it may."""
    if COMPLETE not in results:
        return "the run did not reach all of its tests"
    failed = [one for one in results.values() if one.outcome in ("failed", "timeout")]
    for one in failed:
        if one.outcome != "timeout" or not one.test.startswith(REPEATED):
            return f"a busy machine does not explain the failure of {one.test}"
    return "" if 0 < len(failed) <= REPEATED_MAX else f"{len(failed)} tests timed out"


def steps_to(test: str, results: dict[str, Result]) -> list[str]:
    """List the earlier tests of its file that a test may build on, and then the test itself."""
    if not results[test].is_grouped:
        return [test]
    file = test.partition("::")[0]
    steps = [name for name, result in results.items() if result.is_grouped and name.startswith(f"{file}::")]
    return steps[: steps.index(test) + 1]


def repeat(names: list[str], root: Path = ROOT) -> int:
    """Run tests one after the other; returns the exit status.  As in CI, one that is skipped has failed."""
    command = [sys.executable, "-m", "pytest", "--results=build/again.jsonl", *names]
    variables = {**os.environ, "CI": "true", "PYTHONHASHSEED": "0"}
    return subprocess.run(command, cwd=root, env=variables, check=False).returncode


def main(record: Path = ROOT / "build/test.jsonl", root: Path = ROOT) -> int:
    """Repeat what timed out, if a second run may decide; returns the exit status."""
    results = read(record)
    if reason := objection(results):
        print(f"\nnothing is repeated: {reason}")
        return 1
    names = [one.test for one in results.values() if one.outcome == "timeout"]
    print(f"\nrepeating alone what timed out: {' '.join(names)}\n", flush=True)
    steps = dict.fromkeys(step for name in names for step in steps_to(name, results))
    status = repeat(list(steps), root)
    if status == 0:
        print("\nflaky: timed out once, passed alone; fix next:", *names, sep="\n  ", flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:2])))
