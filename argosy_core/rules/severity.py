"""Ranks units by how urgently they need attention, and counts those that are up, for the web page and ``top``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

_OF_STATE = {"failed": 0, "unknown": 1, "activating": 2, "deactivating": 2, "reloading": 2, "inactive": 3, "active": 4}
#: What pages of units are ordered, filtered and counted by; the most urgent first.
UNIT_STATES = ("failed", "failing", "waiting", "starting", "inactive", "active", "completed")


def unit_state(active: str, health: str, waits: bool, completed: bool) -> str:
    """One of :data:`UNIT_STATES`; ``starting`` also stands for stopping and reloading."""
    if completed:
        return "completed"
    if active == "failed":
        return "failed"
    if health == "failing":
        return "failing"
    if waits:
        return "waiting"
    return active if active in ("active", "inactive") else "starting"


def severity(active: str, health: str, waits: bool, completed: bool = False) -> int:
    """From 0 (failing) to 4 (healthy).  ``waits``: the unit should run, but no machine runs it."""
    if completed:
        return _OF_STATE["active"]
    if waits or health == "failing":
        return min(1, _OF_STATE.get(active, 1))
    return _OF_STATE.get(active, 3)


def up_and_wanted(rows: Iterable[Mapping[str, object]]) -> tuple[int, int]:
    """How many rows of ``unit list`` are up, of those that should be; completed jobs are neither."""
    wanted = [row for row in rows if row["desired"] == "launched" and not row.get("completed")]
    return sum(row["active"] == "active" and row["health"] != "failing" for row in wanted), len(wanted)
