"""The goals for large fleets in virtual time, as rows of the table."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import msgspec
from msgspec.structs import replace

from tests.previous import version_of

from ..compose import Result
from ..fleets.compose_fleet import STARTING_MAX
from ..fleets.hollow_apps import Size
from ..fleets.hollow_rows import NOT_REACHED
from ..lab import Lab
from ..sources import uncompiled_sources
from ..table import Row
from . import calibration
from .charges import Charges, Cost
from .runs import Run, run

#: The agents of a large fleet that are not light.
_FULL_AGENTS = 50
#: The goals for an update, a start and a listing: a number of requests, and shares of the previous release's CPU time.
_UPDATE_REQUESTS = 50
_UPDATE_SHARE = 1.1
_START_SHARE = 1.1
_LISTING_SHARE = 1.1
#: The ingresses for which that number holds. Each one hears of every replacement, and confirms it.
_UPDATE_INGRESSES = 2
#: The share by which a prediction may differ from a run with real clocks.
_TOLERANCE = 0.3
#: What each step of a large fleet measures.
_STEPS = {
    "start": "all start",
    "machine": "a machine is lost",
    "tenth": "a tenth of the machines are lost",
    "leader": "the leader and another machine are lost",
}
#: The goals for those steps, in seconds.
_COMPOSE_GOALS_S = {"start": 900.0, "machine": 15.0, "tenth": 120.0, "leader": 15.0}
_PLAIN_GOALS_S = {"start": None, "tenth": 300.0}
#: The goals of the day: the seconds for a lost site's containers, and the share that a cold start leaves in place.
_RECOVERY_S = 180.0
_RETURNED_PERCENT = 95


def _charges(lab: Lab) -> Charges:
    lab.need("nft", "ip")
    return calibration.measure()


class _Comparison:
    """A scenario on this version and on the previous release, without nft's charge."""

    def __init__(self, lab: Lab, scenario: str, size: Size, light: int, ingresses: int) -> None:
        options = (f"--light={light}", f"--ingresses={ingresses}")
        charges = replace(_charges(lab), nft=Cost())
        sources = uncompiled_sources(lab)
        with ThreadPoolExecutor(len(sources)) as pool:  # Side by side, both meet the same load of the computer.
            runs = [pool.submit(run, lab, scenario, size, charges, *options, source=one) for one in sources]
        self._runs = [one.result() for one in runs]
        self._note = (
            f"{light} light agents, {ingresses} ingresses; the peer is {version_of(sources[1])}; both are uncompiled"
        )

    def row(self, work: str, step: str, figure: str, *, limit: float | None = None, share: float | None = None) -> Row:
        """Compare a figure. Its goal, if any, is an absolute ``limit`` or a ``share`` of the previous release's."""
        ours, theirs = (steps[step][figure] for steps in self._runs)
        form = "{:,.1f} ms" if figure.endswith("_ms") else "{:,.0f}"
        row = Row(
            f"simulated: {work}", form.format(ours), form.format(theirs), f"{ours / theirs:.3f}x", note=self._note
        )
        row.data = {"argosy": self._runs[0][step], "peer": self._runs[1][step]}
        if limit is not None:
            row.goal = f"<= {limit}"
            row.met = ours <= limit
        elif share is not None:
            row.goal = f"<= {share:.2f}x"
            row.met = ours <= share * theirs
        return row


def updating(lab: Lab) -> list[Row]:
    """What starting and updating a service with a replica on each machine costs, against the previous release."""
    count = lab.effort.replicas
    both = _Comparison(lab, "update", Size(count, count + 1, 1), light=0, ingresses=_UPDATE_INGRESSES)
    start = f"the leader's CPU time for starting a container, on {count} machines"
    update = f"for updating one of {count} replicas"
    return [
        both.row(start, "start", "leader_ms", share=_START_SHARE),
        both.row(f"agents' requests {update} that no container calls", "uncalled", "requests", limit=_UPDATE_REQUESTS),
        both.row(f"agents' CPU time {update} that all call", "called", "agents_ms", share=_UPDATE_SHARE),
    ]


def listing(lab: Lab) -> list[Row]:
    """The CPU time of `app list` among many containers, against the previous release."""
    size = Size(*lab.effort.compose_fleet)
    both = _Comparison(lab, "listing", size, light=size.machines, ingresses=size.ingresses)
    work = f"`app list` among {size.containers:,} containers"
    return [
        both.row(f"{work}, at rest", "rest", "leader_ms", share=_LISTING_SHARE),
        both.row(f"{work}, after a container's restart", "restart", "leader_ms", share=_LISTING_SHARE),
        both.row(f"{work}, after a machine's loss", "loss", "leader_ms", share=_LISTING_SHARE),
    ]


def compose(lab: Lab) -> list[Row]:
    """The largest fleet of Compose applications, with a core for each host: its start, and its failovers."""
    size = Size(*lab.effort.cores_compose)
    units = f"{size.containers:,} containers in {size.applications:,} applications"
    return _large(lab, "compose", size, units, _COMPOSE_GOALS_S)


def plain(lab: Lab) -> list[Row]:
    """The largest fleet of plain units, with a core for each host: its start, and the loss of a tenth."""
    size = Size(*lab.effort.cores_plain, 1)
    return _large(lab, "plain", size, f"{size.containers:,} plain units", _PLAIN_GOALS_S)


def _large(lab: Lab, scenario: str, size: Size, units: str, goals_s: dict[str, float | None]) -> list[Row]:
    charges = _charges(lab)
    light = max(0, size.machines - _FULL_AGENTS)
    steps = run(lab, scenario, size, charges, f"--light={light}")
    rows = large_rows(steps, goals_s)
    for row in rows:
        row.work = f"simulated: {units} on {size.machines:,} machines: {row.work}"
    rows[0].note += f"; in virtual time, with a core for each host and {light:,} light agents; charges: {charges}"
    rows[0].data = {"charges": msgspec.to_builtins(charges), **steps}
    return rows


def large_rows(steps: Run, goals_s: dict[str, float | None]) -> list[Row]:
    """Return a row for each goal, and one for the fleet's safety, which fails the benchmark if the run broke off."""
    rows = []
    for step, goal_s in goals_s.items():
        row = Row(_STEPS[step], NOT_REACHED, goal=f"<= {goal_s:g} s" if goal_s else "all run", met=False)
        if figures := steps.get(step):
            row.argosy = f"{figures['seconds']:,.1f} s"
            row.met = goal_s is None or figures["seconds"] <= goal_s
            row.note = "CPU time for each: leader {leader_ms:.2f} ms, follower {follower_ms:.2f} ms".format(**figures)
            if "lost" in figures:
                row.note = "{lost:,} run again after {running_s:.1f} s; ".format(**figures) + row.note
        rows.append(row)
    row = Row("healthy machines that lost their lease; units that ran twice", "failed", goal="0; 0", met=False)
    if figures := steps.get("safety"):
        row.argosy = "{lapses}; {doubled}".format(**figures)
        row.met = not (figures["lapses"] or figures["doubled"])
        row.note = "the simulation took {cpu_s:,.0f} s of CPU time and {peak_gib:.1f} GiB".format(**figures)
    return [*rows, row]


def day(lab: Lab) -> list[Row]:
    """Many small applications in three sites, through reboots of the voters, a lost site and a cold start."""
    size = Size(*lab.effort.cores_day)
    charges = _charges(lab)
    steps = run(lab, "day", size, charges)
    rows = day_rows(steps)
    fleet = f"{size.containers:,} containers in {size.applications:,} applications on {size.machines:,} machines"
    for row in rows:
        row.work = f"simulated: {fleet}: {row.work}"
    rows[0].note = f"in virtual time, with a core for each host; charges: {charges}"
    rows[0].data = {"charges": msgspec.to_builtins(charges), **steps}
    return rows


def day_rows(steps: Run) -> list[Row]:
    """Return a row for each goal of the day. A step that was not reached misses its goal."""
    site = Row("a lost site's containers run again", NOT_REACHED, goal=f"<= {_RECOVERY_S:g} s", met=False)
    if figures := steps.get("site-lost"):
        site.argosy = f"{figures['running_s']:,.1f} s"
        site.met = figures["running_s"] <= _RECOVERY_S
    cold = Row("in their places after a cold start", NOT_REACHED, goal=f">= {_RETURNED_PERCENT} %", met=False)
    if figures := steps.get("cold-start"):
        cold.argosy = f"{figures['returned_percent']:.1f} %"
        cold.met = figures["returned_percent"] >= _RETURNED_PERCENT
        cold.note = f"all run {figures['running_s']:,.0f} s after the power has returned"
    stops = Row("containers that stopped on healthy machines", NOT_REACHED, goal="0", met=False)
    if figures := steps.get("safety"):
        stops.argosy = f"{figures['stops']:,.0f}"
        stops.met = not figures["stops"]
        stops.note = f"{figures['fenced_stops']:,.0f} of them by the fence; the run's log names each one"
    return [site, cold, stops, *large_rows(steps, {})]


def predictions(lab: Lab, real: Result) -> list[Row]:
    """Repeat a complete run with real clocks in virtual time, on two shared cores and loopback, and without nft."""
    charges = replace(_charges(lab), nft=Cost(), wire=Cost())
    steps = run(lab, "compose", real.size, charges, "--shared", f"--starting={STARTING_MAX}")
    rows = []
    for step, real_s in {
        "start": real.started_s,
        "machine": real.machine.routed_s,
        "tenth": real.tenth.routed_s,
    }.items():
        seconds = steps[step]["seconds"]
        work = f"predicted in virtual time; the peer has real clocks: {_STEPS[step]}"
        figures = f"{seconds:.1f} s", f"{real_s:.1f} s", f"{seconds / real_s:.2f}x"
        is_met = abs(seconds / real_s - 1) <= _TOLERANCE
        rows.append(Row(work, *figures, f"within {_TOLERANCE:.0%}", is_met, data=steps[step]))
    return rows
