"""Fails the benchmark if a turn of a host's event loop takes more than 50 ms."""

from __future__ import annotations

from argosy.drivers.machine.turn_meter import LONG_S

from .hosts import ArgosyCluster
from .table import Row

GOAL = f"<= {LONG_S * 1000:g} ms"
_TITLE = "the longest turn of the event loop"


def counted(work: str, count: int) -> list[Row]:
    """A row that has failed, if the voters of a work's own fleet had long turns."""
    if not count:
        return []
    return [Row(f"{work}: {_TITLE}", "failed", goal=GOAL, met=False, note=f"{count:,} turns were longer")]


def check(work: str, cluster: ArgosyCluster | None) -> list[Row]:
    """A row that has failed, if the hosts of the shared cluster had long turns since the last check."""
    if cluster is None:
        return []
    title = f"{work}: {_TITLE}"
    try:
        found = {machine: count for machine, count in cluster.take_long_turns().items() if count}
        longest = max((cluster.metric(machine, "argosy_loop_longest_turn_seconds") for machine in found), default=0.0)
    except OSError as error:
        return [Row(title, "not measured", goal=GOAL, note=str(error))]
    if not found:
        return []
    note = f"{sum(found.values())} turns were longer, the longest of the last minute {longest * 1000:.0f} ms"
    causes = [_last_logged(cluster, machine) for machine in found]
    return [Row(title, "failed", goal=GOAL, met=False, note="; ".join([note, *filter(None, causes)]))]


def _last_logged(cluster: ArgosyCluster, machine: int) -> str:
    lines = (cluster.home(machine) / "host.log").read_text(errors="replace").splitlines()
    return next((line for line in reversed(lines) if "a turn of the event loop" in line), "")
