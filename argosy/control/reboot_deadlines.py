"""Tells a machine that reboots from one that has not returned."""

from __future__ import annotations

from argosy_core.rules.records import LOCKS, name_in
from argosy_core.store import locks

from .fleet_mirror import FleetMirror


def is_rebooting(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a machine has announced a reboot, and is up or still holds a reboot lock that is not overdue.

    Only the machine itself withdraws the announcement, so that of a dead machine stays for ever.
    """
    if not fleet.orders(machine).rebooting:
        return False
    if fleet.is_alive(machine):
        return True
    name = fleet.machine_name(machine)
    for key, item in fleet.items(LOCKS).items():
        holder = locks.load(item.value, name_in(LOCKS, key)).holders.get(name)
        if holder is not None and fleet.log_time() <= holder.since_ms / 1000 + holder.deadline_s:
            return True
    return False
