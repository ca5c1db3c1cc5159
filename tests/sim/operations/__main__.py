"""Runs the combinations whose names match any of some patterns, and prints a line for each.

Those that begin alike share the deployment of their site, so this takes half as long as pytest.
"""

from __future__ import annotations

import argparse
import gc
import os
import tempfile
import traceback
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatch
from functools import partial
from multiprocessing import get_context
from pathlib import Path

from .outcomes import Judge
from .table import TABLE
from .trial import Trial, open_trial


def _run_group(names: list[str], arguments: argparse.Namespace) -> int:
    """Return how many of these combinations break a rule."""
    failures = 0
    with tempfile.TemporaryDirectory() as folder, open_trial(TABLE[names[0]], Path(folder)) as trial:
        for name in names:
            trial.case = TABLE[name]
            if child := os.fork():
                failures += bool(os.waitpid(child, 0)[1])
            else:
                os._exit(not _passes(trial, arguments))
    return failures


def _passes(trial: Trial, arguments: argparse.Namespace) -> bool:
    try:
        judge = Judge(trial, trial.carry_out(arguments.brief))
        findings = [judge.outcome.name, *map(str, judge.violations())]
    except Exception:
        findings = ["ERROR", traceback.format_exc() if arguments.verbose else repr(traceback.format_exc()[-300:])]
    details = f"{trial.describe()}\n" if arguments.verbose else ""
    print(f"{details}{trial.case.name} {' | '.join(findings)}", flush=True)
    return len(findings) == 1


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.operations", description=__doc__)
    parser.add_argument("patterns", nargs="+", metavar="PATTERN", help="such as 'drain-*-never_listens'")
    parser.add_argument("--verbose", action="store_true", help="print the commands and the containers, too")
    parser.add_argument("--brief", action="store_true", help="leave out the 16 minutes after a move that has failed")
    arguments = parser.parse_args()
    groups = defaultdict(list)
    for name, case in TABLE.items():
        if any(fnmatch(name, pattern) for pattern in arguments.patterns):
            groups[case.operation.name, case.site.name, case.layout, case.condition.route_options].append(name)
    gc.freeze()
    gc.set_threshold(50_000, 20, 20)
    with ProcessPoolExecutor(mp_context=get_context("fork")) as pool:  # No other method can import this module.
        failures = sum(pool.map(partial(_run_group, arguments=arguments), groups.values()))
    print(f"{sum(map(len, groups.values())) - failures} passed, {failures} failed")
    raise SystemExit(bool(failures))


if __name__ == "__main__":
    main()
