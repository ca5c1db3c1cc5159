"""The goals for large fleets, as rows of the table; :mod:`bench.hollow` measures them."""

from __future__ import annotations

import shutil
from dataclasses import asdict

from .. import hollow, turns
from ..hollow import Result
from ..lab import Lab
from ..table import Row
from .hollow_fleet import PATIENCE_S

#: The goals, which are meant for 1,000,000 units on 5,000 machines.
NEW_UNIT_S, AGAIN_S, UNITS_PER_S, STORE_BYTES, UNIT_BYTES, IDLE_PERCENT = 1.0, 30.0, 5_000, 100e6, 1_024, 10.0
#: Seconds from the loss of one machine until its units run again.
FAILOVER_S = 6.0
NOT_REACHED = "not reached"


def fleets(lab: Lab) -> list[Row]:
    """Thousands of hollow machines: a new leader, the loss of a tenth, units per second, and what they cost."""
    found: list[Row] = []
    for machines, units in lab.effort.hollow:
        folder = lab.folder / f"hollow-{machines}x{units}"
        folder.mkdir()
        try:
            found += rows(hollow.measure(machines, units, folder, lab.say, PATIENCE_S))
        finally:
            shutil.rmtree(folder, ignore_errors=True)
    return found


def rows(result: Result) -> list[Row]:
    """One row for each goal; each note says what was simulated."""
    found = [row(result) for row in (_new_leader, _loss, _failover, _rate, _size, _idle)]
    found += turns.counted("the voters", result.long_turns)
    simulated = "simulated: machines are agents in a few processes, with invented figures, whose units run nothing"
    simulated += " and have no supervisors" if result.is_bare else ""
    for row in found:
        row.work = f"{result.units:,} units on {result.machines:,} machines: {row.work}"
        row.note = "; ".join(filter(None, [row.note, simulated]))
    if any(" failed: " in note for note in result.notes):
        found.append(Row(f"{result.units:,} units on {result.machines:,} machines: a step", "failed"))
    found[0].data = asdict(result)
    found[0].note = "; ".join([found[0].note, *result.notes])
    return found


def _new_leader(result: Result) -> Row:
    work, goal = "from a leader's election until it runs a new unit", f"<= {NEW_UNIT_S:g} s"
    if result.new_unit_s is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    note = (
        f"the old leader was paused until the election, {result.election_s:.1f} s; the operator's command was sent "
        f"only then; elections: {result.elections}"
    )
    return Row(work, f"{result.new_unit_s:.2f} s", goal=goal, met=result.new_unit_s <= NEW_UNIT_S, note=note)


def _loss(result: Result) -> Row:
    work = "a tenth of the machines lost, from the end of their leases until all run"
    goal = f"<= {AGAIN_S:g} s, none twice"
    if result.again_s is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    return Row(
        work,
        f"{result.again_s:.1f} s, {result.doubled} ran twice",
        goal=goal,
        met=result.again_s <= AGAIN_S and not result.doubled,
        note=f"{result.lost_units:,} units; from the end of the first lease, {result.lease_s:.1f} s after the loss",
    )


def _failover(result: Result) -> Row:
    work, goal = "one machine is lost, until its units run; healthy machines lost", f"<= {FAILOVER_S:g} s; 0"
    if result.failover_s is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    is_met = result.failover_s <= FAILOVER_S and not result.lapses
    return Row(work, f"{result.failover_s:.1f} s; {result.lapses}", goal=goal, met=is_met)


def _rate(result: Result) -> Row:
    is_whole = result.running == result.units
    return Row(
        "units started per second",
        f"{result.per_s:,.0f}" if is_whole else f"only {result.running:,} run",
        goal=f">= {UNITS_PER_S:,}",
        met=is_whole and result.per_s >= UNITS_PER_S,
        note=(
            f"CPU time for each unit: leader {result.leader_us:.0f} us, follower {result.follower_us:.0f} us, machines "
            f"{result.machines_us:.0f} us; of a processor, the leader used {result.leader_share:.2f} and waited for "
            f"{result.leader_waited:.2f}, the busiest process of machines {result.machines_share:.2f} and "
            f"{result.machines_waited:.2f}"
        ),
    )


def _size(result: Result) -> Row:
    work = "size in the store; memory of the leader for each unit"
    goal = f"<= {STORE_BYTES / 1e6:g} MB; {UNIT_BYTES / 1024:g} KiB"
    if result.store_bytes is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    return Row(
        work,
        f"{result.store_bytes / 1e6:,.0f} MB; {result.leader_bytes / 1024:.2f} KiB",
        goal=goal,
        met=result.store_bytes <= STORE_BYTES and result.leader_bytes <= UNIT_BYTES,
        note=(
            f"at rest; right after the start {result.early_store_bytes / 1e6:,.0f} MB and "
            f"{result.early_leader_bytes / 1024:.2f} KiB; a follower at rest {result.follower_bytes / 1024:.2f} KiB; "
            "memory is the growth of the resident size"
        ),
    )


def _idle(result: Result) -> Row:
    work, goal = "an idle voter", f"<= {IDLE_PERCENT:g} % of a core"
    if result.store_bytes is None:
        return Row(work, NOT_REACHED, goal=goal, met=False)
    percent = max(result.idle_leader_percent, result.idle_follower_percent)
    note = (
        f"the busiest one, at rest {result.rest_s:.0f} s after the start; right after the start "
        f"{result.early_percent:.1f} %, while {result.early_snapshots} voters wrote snapshots"
    )
    figure = f"{percent:.1f} % of a core"
    return Row(work, figure, goal=goal, met=percent <= IDLE_PERCENT, note=note)
