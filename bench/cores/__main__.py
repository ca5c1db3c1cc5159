"""Runs a scenario on a fleet in virtual time, and prints a line of JSON after each step.

Figures that end in _ms or _kb, and the counts, are for each unit, without the load of the idle fleet.
The scenario 'day' reports totals for each step instead.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from argosy.drivers.machine import garbage_collector
from argosy_core.rules.cluster.limits import APPS_MAX

from .. import defects
from ..fleets.hollow_apps import Size
from ..fleets.sampling import Sampler
from . import calibration
from .charges import Charges
from .day import day
from .fleet import Fleet, Layout, peak_gib
from .scenarios import SCENARIOS, Figures, Steps
from .sited_fleet import SitedFleet
from .timeline import Timeline


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.cores", description=__doc__)
    parser.add_argument("scenario", choices=[*SCENARIOS, "day"])
    parser.add_argument("machines", type=int)
    parser.add_argument("units", type=int, help="containers, or plain units")
    parser.add_argument("applications", type=int, nargs="?", default=1)
    parser.add_argument("--light", type=int, default=0, help="the number of light agents")
    parser.add_argument("--ingresses", type=int, help="by default, every tenth machine runs one, up to ten")
    parser.add_argument("--starting", type=int, default=3_000, help="containers whose deployments may be in progress")
    parser.add_argument("--shared", action="store_true", help="let all hosts share two cores")
    parser.add_argument("--charges", help="the charges as JSON; by default they are measured")
    parser.add_argument("--profile", metavar="PATH", help="write the folded stacks of each step to PATH.STEP")
    options = parser.parse_args()
    if options.machines < 5 or not 0 <= options.light <= options.machines:
        parser.error("use at least 5 machines, and no more light agents than machines")
    if not 1 <= options.applications <= options.units // 2 or options.starting < 1:
        parser.error("use at least 2 units for each application, and let at least 1 be starting")
    if options.applications > APPS_MAX:
        parser.error(f"a cluster holds at most {APPS_MAX:,} applications (apps_max); use fewer")
    if options.ingresses is not None and not 1 <= options.ingresses <= options.machines // 2:
        parser.error("use at least 1 ingress, on at most half of the machines")
    if options.scenario == "day" and (options.light or options.shared):
        parser.error("the scenario 'day' needs full agents with cores of their own; leave out --light and --shared")
    return options


def _scenario(name: str) -> tuple[type[Fleet], Callable[..., Steps]]:
    if name in SCENARIOS:
        return Fleet, SCENARIOS[name]
    return SitedFleet, day


def _charges(given: str | None) -> Charges:
    if given is not None:
        return msgspec.json.decode(given, type=Charges)
    return calibration.measure()


def _role(fleet: Fleet) -> str:
    """Return who is using the CPU, as the root of a profile's stack."""
    loop = fleet.timeline.running
    for voter in fleet.voters:
        if voter.loop is loop:
            return "leader" if voter.replica and voter.replica.leads else "follower"
    return "simulation" if loop is None else "agent"


def _report(step: str, figures: Figures) -> None:
    figures = {**figures, "cpu_s": time.process_time(), "peak_gib": peak_gib()}
    print(json.dumps({step: {name: round(value, 3) for name, value in figures.items()}}), flush=True)


def main() -> None:
    """Run the command."""
    options = _arguments()
    defects.log_warnings()
    defects.watch()
    size = Size(options.machines, options.units, options.applications)
    ingresses = 0 if options.scenario == "plain" else options.ingresses or size.ingresses
    layout = Layout(size.machines, options.light, ingresses, options.shared)
    fleet_class, scenario = _scenario(options.scenario)
    garbage_collector.tune()
    with tempfile.TemporaryDirectory(prefix="argosy-cores-") as folder:
        fleet = fleet_class(
            Timeline(), layout, _charges(options.charges), Path(folder), lambda line: print(line, file=sys.stderr)
        )
        fleet.start()
        sampler = Sampler(lambda: _role(fleet))
        if options.profile:
            sampler.begin()
        for step, figures in scenario(fleet, size, options.starting):
            _report(step, figures)
            if options.profile:
                sampler.end(Path(f"{options.profile}.{step}"))
                sampler.begin()
    defects.exit_at_once()


if __name__ == "__main__":
    main()
