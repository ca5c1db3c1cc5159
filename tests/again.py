"""Rerun the failed tests that use real processes, threads or sockets, one at a time: ``python -m tests.again``.

This is for continuous integration: a failure caused by a busy machine must not block a change, but must not be
forgotten either. If all of them pass now, the last lines name them as flaky. Both outputs are in the log.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from .conftest import REAL

#: Directories whose tests may be repeated: real processes, threads and sockets.
REPEATED = (*REAL, "kernel", "transport")

ROOT = Path(__file__).resolve().parent.parent
LAST_FAILED = ROOT / ".pytest_cache" / "v" / "cache" / "lastfailed"
#: More failures than this are not flakiness.
REPEATED_MAX = 10


def failed_tests(text: str) -> list[str]:
    """The tests in pytest's record of the last run, without their xdist group."""
    return [re.sub(r"@(test_\w+\.py|package_\w+)$", "", name) for name in json.loads(text)]


def repeatable(names: list[str]) -> bool:
    """Whether a second run may decide: few tests failed, and none of them is deterministic."""
    return 0 < len(names) <= REPEATED_MAX and all(
        "::" in name and name.startswith(tuple(f"tests/{folder}/" for folder in REPEATED)) for name in names
    )


def repeat(names: list[str], root: Path = ROOT) -> int:
    """Run tests one after the other; returns the exit status.  As in CI, one that is skipped has failed."""
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *names]
    return subprocess.run(command, cwd=root, env={**os.environ, "CI": "true"}, check=False).returncode


def main() -> int:
    """Repeat what failed, if a second run may decide; returns the exit status."""
    names = failed_tests(LAST_FAILED.read_text()) if LAST_FAILED.exists() else []
    if not repeatable(names):
        return 1
    print(f"\nrepeating alone what failed: {' '.join(names)}\n", flush=True)
    status = repeat(names)
    if status == 0:
        print("\nflaky: failed once, passed alone; mend next:", *names, sep="\n  ", flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
