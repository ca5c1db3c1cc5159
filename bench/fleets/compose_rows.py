"""The goals for Compose applications in large fleets, as rows of the table; :mod:`bench.compose` measures them."""

from __future__ import annotations

import tempfile
from dataclasses import asdict
from pathlib import Path

from .. import compose, turns
from ..compose import Result
from ..cores.rows import predictions
from ..lab import Lab
from ..table import Row
from .hollow_rows import NOT_REACHED

#: The leader's CPU time for a container, relative to a plain unit.
_RATIO = 5.0
#: The leader's CPU time for a deployment among many applications, relative to that among few.
_GROWTH = 2.0
_FEW_APPLICATIONS = 5
#: Seconds from the loss of one machine until its containers run again.
_FAILOVER_S = 10.0


def fleet(lab: Lab) -> list[Row]:
    """Compose applications on hollow machines: what a container costs, and the loss of machines and of a voter."""
    with tempfile.TemporaryDirectory(dir=lab.folder, ignore_cleanup_errors=True) as folder:
        result = compose.measure(compose.Size(*lab.effort.compose_fleet), Path(folder), lab.say)
    return rows(result) + ([] if result.has_failed else predictions(lab, result))


def growth(lab: Lab) -> list[Row]:
    """One more deployment among many applications, and among few."""
    many = max(lab.effort.cores_compose[2], 2 * _FEW_APPLICATIONS)
    with tempfile.TemporaryDirectory(dir=lab.folder, ignore_cleanup_errors=True) as folder:
        few_ms, many_ms = compose.measure_growth((_FEW_APPLICATIONS, many), Path(folder), lab.say)
    work = f"the leader's CPU time for one more deployment among {many} applications; the peer has {_FEW_APPLICATIONS}"
    ratio = many_ms / few_ms
    return [Row(work, f"{many_ms:.0f} ms", f"{few_ms:.0f} ms", f"{ratio:.1f}x", f"<= {_GROWTH:g}x", ratio <= _GROWTH)]


def rows(result: Result) -> list[Row]:
    """One row for each goal."""
    found = [row(result) for row in (_start, _cost, _machine, _voter, _tenth, _leases)]
    found += turns.counted("the voters", result.long_turns)
    if result.has_failed:
        found.append(Row("a step", "failed", note="; ".join(result.notes)))
    size = result.size
    for row in found:
        row.work = f"{size.containers:,} containers on {size.machines:,} machines: {row.work}"
    found[0].data = asdict(result)
    return found


def _start(result: Result) -> Row:
    size = result.size
    work = f"{size.applications:,} applications start, with names and with routes on {size.ingresses} ingresses"
    simulated = "simulated: machines are agents in a few processes, without engines, kernels, resolvers or HAProxy"
    figure = NOT_REACHED if result.started_s is None else f"{result.started_s:.0f} s"
    note = "; ".join([simulated, *result.notes])
    return Row(work, figure, goal="all start", met=result.started_s is not None, note=note)


def _cost(result: Result) -> Row:
    work, goal = "the leader's CPU time to start a container; the peer is a plain unit", f"<= {_RATIO:g}x"
    if result.container is None or result.plain is None or result.ratio is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    figure, peer = f"{result.container.leader_ms:.2f} ms", f"{result.plain.leader_ms:.2f} ms"
    note = f"a container: {result.container}; a plain unit: {result.plain}"
    return Row(work, figure, peer, f"{result.ratio:.1f}x", goal, result.ratio <= _RATIO, note)


def _machine(result: Result) -> Row:
    work, goal = "one machine is lost, until its containers run", f"<= {_FAILOVER_S:g} s"
    if (loss := result.machine) is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    return Row(work, f"{loss.running_s:.1f} s", goal=goal, met=loss.running_s <= _FAILOVER_S, note=str(loss))


def _voter(result: Result) -> Row:
    figure = NOT_REACHED if result.voter_s is None else f"{result.voter_s:.1f} s"
    work = "the leader is lost, until an update is complete"
    return Row(work, figure, goal="recovers", met=result.voter_s is not None)


def _tenth(result: Result) -> Row:
    work = "a tenth of the machines are lost, until their containers run"
    if (loss := result.tenth) is None:
        return Row(work, NOT_REACHED, goal="recovers", met=False)
    return Row(work, f"{loss.running_s:.1f} s", goal="recovers", met=True, note=str(loss))


def _leases(result: Result) -> Row:
    work = "healthy machines that lost their lease; containers that ran twice"
    is_met = not (result.lapses or result.doubled or result.has_failed)
    return Row(work, f"{result.lapses}; {result.doubled}", goal="0; 0", met=is_met)
