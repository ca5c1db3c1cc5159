"""Releases generated projects in the simulator, and prints a verdict for each."""

from __future__ import annotations

import argparse
import gc
import tempfile
import time
import traceback
from fnmatch import fnmatch
from pathlib import Path

from .judge import Verdict, judge_release
from .projects import CASES, DEADLINE_S, Project, all_projects, covering, sample
from .trial import SHORT_DEADLINE_S


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.releases", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="of a project or a case; * matches several cases")
    parser.add_argument("--sample", type=int, default=0, metavar="COUNT", help="add a sample of this size")
    parser.add_argument("--seed", type=int, default=1, help="of the sample")
    parser.add_argument("--cover", type=int, metavar="SIZE", help="add projects with all pairs (2) or triples (3)")
    parser.add_argument("--all", action="store_true", help="add all projects, which takes days")
    parser.add_argument("--part", default="1/1", metavar="K/N", help="run only the Kth of N parts")
    parser.add_argument("--deadline", type=float, help="in seconds; by default 300 for a case, and otherwise 60")
    parser.add_argument("--verbose", action="store_true", help="print the timelines")
    return parser.parse_args()


def _selected(arguments: argparse.Namespace) -> list[str]:
    names = []
    for name in arguments.names:
        names += [case for case in CASES if fnmatch(case, name)] or [Project.parse(name).name]
    projects = sample(arguments.seed, arguments.sample) if arguments.sample else []
    projects += covering(arguments.cover) if arguments.cover else ()
    projects += all_projects() if arguments.all else ()
    part, parts = map(int, arguments.part.split("/"))
    return [*names, *map(str, projects)][part - 1 :: parts]


def _judge(name: str, arguments: argparse.Namespace) -> Verdict:
    deadline_s = arguments.deadline or (DEADLINE_S if name in CASES else SHORT_DEADLINE_S)
    with tempfile.TemporaryDirectory() as folder:
        try:
            return judge_release(CASES.get(name) or Project.parse(name), Path(folder), deadline_s, arguments.verbose)
        except Exception as error:
            return Verdict([f"error: {error!r}"], "", traceback.format_exc())


def main() -> None:
    arguments = _parse_arguments()
    names = _selected(arguments)
    gc.freeze()
    gc.set_threshold(50_000, 20, 20)
    failures = 0
    for name in names:
        verdict = _judge(name, arguments)
        failures += bool(verdict.violations)
        if arguments.verbose:
            print(verdict.timeline)
        findings = " | ".join(verdict.violations) or verdict.summary
        print(f"{'FAIL' if verdict.violations else 'ok  '} {name}: {findings}", flush=True)
    print(f"{len(names) - failures} passed, {failures} failed, in {time.process_time():.0f} s of CPU time")
    raise SystemExit(bool(failures))


if __name__ == "__main__":
    main()
