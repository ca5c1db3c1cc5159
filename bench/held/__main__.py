"""Lets one voter hold the generated records of a fleet, and prints a line of JSON after each step.

Times are CPU seconds of the voter's event loop, including its background work during the step.
"""

from __future__ import annotations

import argparse
import gc
import itertools
import json
import multiprocessing
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from argosy.drivers.machine import garbage_collector
from argosy_core.rules.cluster.limits import APPS_MAX
from argosy_core.rules.figures.board import interval_s
from argosy_core.store import snapshot

from .. import defects
from ..cores.fleet import peak_gib
from ..cores.timeline import Timeline
from ..fleets.hollow_apps import Size
from ..fleets.sampling import Sampler
from .machines import SUBNET_CONTAINERS, TWO_SUBNETS_MACHINES
from .records import Generator
from .voter import Voter

#: How often a step is repeated after its first run, which fills caches.
_REPEATS = 5
#: The containers of one more application.
_CONTAINERS = 5
#: Virtual seconds over which the idle load is measured, and for which rounds of alerts are made.
_IDLE_S = 60.0
_ALERTS_S = 32.0
#: Virtual seconds between two rounds of alerts.
_ROUND_S = 2.0
#: The voters that share the agents: five, of which one is lost.
_VOTERS = 4

Figures = dict[str, object]


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.held", description=__doc__)
    parser.add_argument("machines", type=int)
    parser.add_argument("containers", type=int)
    parser.add_argument("applications", type=int)
    parser.add_argument("--cache", type=Path, metavar="FOLDER", help="keep the generated snapshot there, and reuse it")
    parser.add_argument("--profile", metavar="PATH", help="write the folded stacks of each step to PATH.STEP")
    parser.add_argument("--restart", action="store_true", help="only start, deploy and make a round of alerts")
    options = parser.parse_args()
    each = SUBNET_CONTAINERS * (2 if options.machines <= TWO_SUBNETS_MACHINES else 1)
    if not 40 <= options.machines <= 16_000 or options.containers > each * options.machines:
        parser.error(f"use 40 to 16,000 machines, and at most {each} containers for each")
    most = APPS_MAX - _REPEATS - 1  # The benchmark deploys the others.
    if not _REPEATS < options.applications <= min(options.containers // 3, most):
        parser.error(f"use {_REPEATS + 1} to {most:,} applications, and at least 3 containers for each")
    return options


def _generate(size: Size, path: Path) -> None:
    gc.disable()
    generator = Generator(size)
    generator.fill()
    unfinished = path.with_suffix(".part")
    unfinished.write_bytes(generator.snapshot()[1])
    unfinished.rename(path)
    os._exit(0)  # Freeing the store would take long.


def _snapshot(size: Size, folder: Path) -> Path:
    """Another process generates it, so that this one's memory and caches are those of a voter."""
    path = folder / f"held-{size.machines}x{size.containers}x{size.applications}.snapshot"
    if not path.exists():
        folder.mkdir(parents=True, exist_ok=True)
        child = multiprocessing.get_context("fork").Process(target=_generate, args=(size, path))
        child.start()
        child.join()
        if child.exitcode:
            raise SystemExit(f"the generator has ended with status {child.exitcode}")
    return path


def _cost(voter: Voter, work: Callable[[], object]) -> float:
    before = voter.host.loop.used_s
    work()
    return round(voter.host.loop.used_s - before, 4)


def _repeated(voter: Voter, work: Callable[[], object]) -> Figures:
    first_s = _cost(voter, work)
    return {"first_s": first_s, "cpu_s": statistics.median(_cost(voter, work) for _ in range(_REPEATS))}


def _alerts(voter: Voter) -> Figures:
    """The rounds last long enough to include one that examines all routes again."""

    def is_complete() -> bool:
        return not voter.troubles().unchecked

    first_s = _cost(voter, lambda: voter.until("a complete list of problems", is_complete))
    rounds = []
    for _ in range(round(_ALERTS_S / _ROUND_S)):
        voter.timeline.run(_ROUND_S)
        rounds.append(_cost(voter, voter.troubles))
    found = sorted({trouble.kind for trouble in voter.troubles().troubles})
    return {"first_s": first_s, "cpu_s": statistics.median_high(rounds), "most_s": max(rounds), "found": found}


def _doctor(voter: Voter) -> Figures:
    reports = []
    first_s, cpu_s = (_cost(voter, lambda: reports.append(voter.doctor())) for _ in range(2))
    limits = [f"{found.id}: {found.summary}" for found in reports[-1].problems if found.id.startswith("limit/")]
    skipped = [gap.reason for gap in reports[-1].unchecked]
    return {"first_s": first_s, "cpu_s": cpu_s, "near_limits": limits, "skipped": skipped}


def _idle_cores(voter: Voter) -> float:
    idle_s = max(_IDLE_S, interval_s(voter.size.machines))
    return round(_cost(voter, lambda: voter.timeline.run(idle_s)) / idle_s, 3)


def _restart(voter: Voter, path: Path) -> Iterator[tuple[str, Figures]]:
    began = time.process_time()
    voter.load(snapshot.file_name(1), path.read_bytes())
    garbage_collector.tune()
    voter.await_scheduler()
    scheduled_s = time.process_time() - began
    voter.deploy("new", _CONTAINERS)
    voter.until("a complete list of problems", lambda: not voter.troubles().unchecked)
    yield "restart", {"scheduled_s": round(scheduled_s, 2), "cpu_s": round(time.process_time() - began, 2)}


def _steps(voter: Voter, path: Path) -> Iterator[tuple[str, Figures]]:
    began = time.process_time()
    voter.load(snapshot.file_name(1), path.read_bytes())
    garbage_collector.tune()
    loaded_s = time.process_time() - began
    voter.await_scheduler()
    yield "start", {"loaded_s": round(loaded_s, 2), "cpu_s": round(time.process_time() - began, 2)}
    yield "review", {"cpu_s": _cost(voter, voter.await_rest)}
    yield "rest", {"cores": _idle_cores(voter), "store_mib": voter.host.replica.store.bytes_live >> 20}
    before_s = voter.host.loop.used_s
    watchers = voter.open_watches(_VOTERS)
    opening = {"cpu_s": round(voter.host.loop.used_s - before_s, 2), "cores": _idle_cores(voter)}
    yield "watches", opening | msgspec.structs.asdict(voter.watch_counts()) | {"refused": watchers.ended}
    yield "alerts", _alerts(voter)
    old = iter(voter.size.divided())
    figures = _repeated(voter, lambda: voter.status(next(old)))
    yield "status", figures | {"skipped": voter.status("app0").unchecked}
    yield "doctor", _doctor(voter)
    new = (f"new{number}" for number in itertools.count())
    yield "deployment", _repeated(voter, lambda: voter.deploy(next(new), _CONTAINERS))
    yield "loss", _repeated(voter, voter.lose_machine)
    lost = {"leases_lost": voter.lapses(), "watches_ended": watchers.ended, "unanswered": voter.agents.refused}
    yield "end", lost | {"watches": voter.watch_counts().watches, "peak_gib": round(peak_gib(), 2)}


def _resident_gib() -> float:
    return round(int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**30, 3)


def main() -> None:
    """Run the command."""
    options = _arguments()
    defects.log_warnings()
    defects.watch()
    size = Size(options.machines, options.containers, options.applications)
    garbage_collector.relax()
    with tempfile.TemporaryDirectory(prefix="argosy-held-") as folder:
        path = _snapshot(size, options.cache or Path(folder))
        voter = Voter(size, Path(folder), Timeline())
        loop = voter.host.loop
        sampler = Sampler()
        if options.profile:
            sampler.begin()
        for step, figures in (_restart if options.restart else _steps)(voter, path):
            figures |= {"resident_gib": _resident_gib(), "longest_turn_s": round(loop.longest_turn_s, 3)}
            loop.longest_turn_s = 0.0
            print(json.dumps({step: figures}), flush=True)
            if options.profile:
                sampler.end(Path(f"{options.profile}.{step}"))
                sampler.begin()
    defects.exit_at_once()


if __name__ == "__main__":
    main()
