"""Runs the journeys of many seeds: ``python -m tests.sim.journeys --seeds 0:300``."""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection
from contextlib import nullcontext

from ...conftest import GC_THRESHOLDS
from .journey import Journey, shorten, travel, travel_in_pool, travel_with_faults
from .mutants import MUTANTS, POOL_MUTANTS, planted
from .rules import Rule

#: Journeys in which more of the commands are refused test too little.
REFUSED_SHARE_MAX = 0.2


def _seeds(text: str) -> range:
    first, _, end = text.partition(":")
    return range(int(first), int(end or int(first) + 1))


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.sim.journeys", description=__doc__)
    parser.add_argument("--seeds", type=_seeds, nargs="+", required=True, metavar="N|FIRST:END")
    parser.set_defaults(journey_of=travel)
    kinds = parser.add_mutually_exclusive_group()
    for flag, journey_of, text in (
        ("--pool", travel_in_pool, "run journeys of the fleet, on unequal machines"),
        ("--ordinary", travel_with_faults, "run journeys of the fleet with ordinary applications and lasting faults"),
    ):
        kinds.add_argument(flag, dest="journey_of", action="store_const", const=journey_of, help=text)
    parser.add_argument(
        "--rules",
        nargs="+",
        choices=Rule.__members__,
        default=list(Rule.__members__),
        metavar="RULE",
        help="fail only for these rules of rules.py, and merely list the seeds that break others",
    )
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
        return _run(args.journey_of, seeds, args.rules, not args.no_shorten, args.verbose)


def _run(
    journey_of: Callable[[int], Journey], seeds: list[int], rules: Collection[str], shortens: bool, is_verbose: bool
) -> int:
    counts: Counter[str] = Counter()
    failed: defaultdict[str, list[int]] = defaultdict(list)  # by rule
    for seed in seeds:
        began = time.process_time()
        journey = journey_of(seed)
        counts += journey.counts
        verdict = f"FAILED ({journey.violation.rule.name})" if journey.violation else "passed"
        print(f"seed {seed}: {verdict}, {len(journey.steps)} steps, {time.process_time() - began:.1f} s", flush=True)
        broken = journey.violation.rule.name if journey.violation else ""
        if broken:
            failed[broken].append(seed)
        if broken in rules and shortens:
            journey = shorten(journey)
        if broken in rules or is_verbose:
            print(journey.report(is_verbose), end="\n\n", flush=True)
    refused = counts["refused"] / max(counts["commands"], 1)
    passed = len(seeds) - sum(map(len, failed.values()))
    print(f"{passed} of {len(seeds)} journeys passed in {time.process_time():.0f} s of CPU time")
    print(
        f"{counts['steps']} steps, {counts['faults']} faults, {counts['commands']} commands: {counts['refused']} "
        f"refused ({refused:.1%}), {counts['failed']} failed releases, {counts['interrupted']} ended by a fault"
    )
    for level in ("machine", "site", "provider"):
        if total := counts[f"{level} verdicts"]:
            shares = (f"{counts[f'{level} {answer}'] / total:.1%} {answer}" for answer in ("yes", "no", "unknown"))
            print(f"{total} verdicts before the loss of a {level}: {', '.join(shares)}")
    for rule, breaking in sorted(failed.items()):
        print(f"{rule} is broken by {len(breaking)}:", *breaking)
    return int(any(rule in rules for rule in failed) or refused >= REFUSED_SHARE_MAX)


if __name__ == "__main__":
    sys.exit(main())
