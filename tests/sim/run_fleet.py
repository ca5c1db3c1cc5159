"""Run seeds of whole hosts: ``python -m tests.sim.run_fleet --size 3 --seeds 0:500``.

Exits with 1 and the failing seeds if an invariant is violated; ``--seed N`` prints the whole report.
"""

from __future__ import annotations

import argparse
import logging
import multiprocessing
import os
import sys
from contextlib import nullcontext

from rich.console import Console
from rich.progress import Progress

from .fleet import FleetFailure, play
from .half_dead import play as play_half_dead
from .large import large_rules
from .network.connected import play as play_networks
from .progress import play as play_mixed
from .run import PLAIN_EVERY, _seeds
from .stalls import play as play_stalls


def run_job(job: tuple[int, int, int, bool, bool, bool, bool, bool, bool]) -> tuple[int, str]:
    """Run one seed; returns it with its report, which is empty on success."""
    seed, size, agents, keep, external, is_mixed, has_stalls, is_half_dead, has_networks = job
    try:
        if is_half_dead:
            play_half_dead(seed, size)
        elif has_networks:
            play_networks(seed, size, agents)
        elif has_stalls:
            play_stalls(seed, size)
        elif is_mixed:
            play_mixed(seed, size, agents)
        else:
            play(seed, size, agents=agents, keep=keep, external=external)
        return seed, ""
    except FleetFailure as failure:
        return seed, str(failure)


def main(argv: list[str]) -> int:
    """The command; returns its exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.run_fleet", description="Run whole hosts.")
    parser.add_argument("--size", type=int, default=3, choices=[3, 5], help="machines")
    parser.add_argument("--agents", type=int, default=0, help="machines without a vote besides")
    parser.add_argument("--keep", action="store_true", help="some units run on without a lease")
    parser.add_argument("--external", action="store_true", help="etcd keeps the log")
    parser.add_argument("--progress", action="store_true", help="releases amid faults, which must make progress")
    parser.add_argument("--stalls", action="store_true", help="stalls amid deaths, with three agents; no unit may end")
    parser.add_argument("--half-dead", action="store_true", help="half-dead machines amid stalls and deaths")
    parser.add_argument("--networks", action="store_true", help="rules and names amid updates and faults")
    parser.add_argument("--large", action="store_true", help="apply the rules for large fleets; it needs agents")
    parser.add_argument("--seeds", type=_seeds, default=range(100), help="FIRST:END, END not run")
    parser.add_argument("--seed", type=int, help="run this one seed and print its whole report")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes to run seeds in")
    options = parser.parse_args(argv)
    if options.large and not (options.agents or options.stalls):
        parser.error("--large needs --agents, because only agents make a fleet large")
    if options.networks and not options.agents:
        parser.error("--networks needs --agents, which run its containers")
    logging.disable(logging.CRITICAL)
    seeds = [options.seed] if options.seed is not None else list(options.seeds)
    kind = options.keep, options.external, options.progress, options.stalls, options.half_dead, options.networks
    jobs = [(seed, options.size, options.agents, *kind) for seed in seeds]
    console = Console()
    failed: dict[int, str] = {}
    rules = large_rules() if options.large else nullcontext()
    with rules, multiprocessing.get_context("fork").Pool(min(options.jobs, len(jobs))) as pool:
        results = pool.imap_unordered(run_job, jobs)
        with Progress(console=console, disable=not console.is_terminal) as progress:
            for count, (seed, report) in enumerate(progress.track(results, len(jobs), description="seeds"), 1):
                if report:
                    failed[seed] = report
                if not console.is_terminal and count % PLAIN_EVERY == 0:
                    print(f"{count} of {len(jobs)} seeds run, {len(failed)} failed", flush=True)
    for seed, report in sorted(failed.items()):
        print(report if options.seed is not None else f"{seed}: {report.splitlines()[0]}")
    print(
        f"{len(jobs)} seeds of {options.size} machines{f' and {options.agents} agents' if options.agents else ''}, {len(failed)} failed"
    )
    if failed:
        print("failing seeds: " + " ".join(map(str, sorted(failed))))
    return 1 if failed else 0


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.sim.run_fleet", *sys.argv[1:]])
    sys.exit(main(sys.argv[1:]))
