"""Runs the journeys of many seeds: ``python -m tests.sim.journeys --seeds 0:300``."""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext

from ...conftest import GC_THRESHOLDS
from .journey import Journey, shorten, travel, travel_in_pool
from .mutants import MUTANTS, POOL_MUTANTS, planted

#: Journeys in which more of the commands are refused test too little.
REFUSED_SHARE_MAX = 0.2


def _seeds(text: str) -> range:
    first, _, end = text.partition(":")
    return range(int(first), int(end or int(first) + 1))


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.sim.journeys", description=__doc__)
    parser.add_argument("--seeds", type=_seeds, nargs="+", required=True, metavar="N|FIRST:END")
    parser.add_argument("--pool", action="store_true", help="run journeys of the fleet, on unequal machines")
    parser.add_argument("--no-shorten", action="store_true", help="print failing journeys as they are")
    parser.add_argument("--verbose", action="store_true", help="print every journey, with the output of its commands")
    parser.add_argument(
        "--mutant", choices=MUTANTS | POOL_MUTANTS, metavar="NAME", help="plant one of the defects in mutants.py"
    )
    args = parser.parse_args()
    gc.set_threshold(*GC_THRESHOLDS)
    gc.freeze()
    with planted(args.mutant) if args.mutant else nullcontext():
        seeds = [seed for group in args.seeds for seed in group]
        return _run(travel_in_pool if args.pool else travel, seeds, not args.no_shorten, args.verbose)


def _run(journey_of: Callable[[int], Journey], seeds: list[int], shortens: bool, is_verbose: bool) -> int:
    counts: Counter[str] = Counter()
    failed = []
    for seed in seeds:
        began = time.process_time()
        journey = journey_of(seed)
        counts += journey.counts
        verdict = f"FAILED ({journey.violation.rule.name})" if journey.violation else "passed"
        print(f"seed {seed}: {verdict}, {len(journey.steps)} steps, {time.process_time() - began:.1f} s", flush=True)
        if journey.violation:
            failed.append(seed)
            journey = shorten(journey) if shortens else journey
        if journey.violation or is_verbose:
            print(journey.report(is_verbose), end="\n\n", flush=True)
    refused = counts["refused"] / max(counts["commands"], 1)
    print(f"{len(seeds) - len(failed)} of {len(seeds)} journeys passed in {time.process_time():.0f} s of CPU time")
    print(
        f"{counts['steps']} steps, {counts['faults']} faults, {counts['commands']} commands: {counts['refused']} "
        f"refused ({refused:.1%}), {counts['failed']} failed releases, {counts['interrupted']} ended by a fault"
    )
    for level in ("machine", "site", "provider"):
        if total := counts[f"{level} verdicts"]:
            shares = (f"{counts[f'{level} {answer}'] / total:.1%} {answer}" for answer in ("yes", "no", "unknown"))
            print(f"{total} verdicts before the loss of a {level}: {', '.join(shares)}")
    if failed:
        print("failed seeds:", *failed)
    return int(bool(failed) or refused >= REFUSED_SHARE_MAX)


if __name__ == "__main__":
    sys.exit(main())
