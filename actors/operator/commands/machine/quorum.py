"""Tells whether the quorum can do without a machine, so that no command advises or causes its loss."""

from __future__ import annotations

from fleet.records import MACHINES, MachineRecord

from ....replica.messages import ReplicaStatus
from ...fleet_mirror import FleetMirror


def is_dependable(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a member stores entries now, and is not about to go down."""
    record = fleet.find(MachineRecord, MACHINES, machine)
    if record is None or not fleet.is_alive(machine) or fleet.is_stalled(machine):
        return False
    return not (record.cannot_write or record.shuts_down or fleet.orders(machine).rebooting)


def other_voters(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> list[str]:
    """Return the dependable voters other than this machine."""
    return [voter for voter in sorted(status.voters) if voter != machine and is_dependable(fleet, voter)]


def may_stop(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> bool:
    """Return whether the cluster keeps its quorum if a machine stops while it is still a member."""
    return _is_quorum(fleet, status, machine, len(status.voters))


def may_leave(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> bool:
    """Return whether the remaining voters have a quorum once a machine is no longer a member."""
    return _is_quorum(fleet, status, machine, len(status.voters) - 1)


def _is_quorum(fleet: FleetMirror, status: ReplicaStatus, machine: str, size: int) -> bool:
    if machine not in status.voters:
        return True
    needed = 1 if status.external else size // 2 + 1
    return len(other_voters(fleet, status, machine)) >= needed


def stop_warnings(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> list[str]:
    """Warn an operator who may take a drained machine for one that can be switched off."""
    if len(fleet.items(MACHINES)) == 1 or may_stop(fleet, status, machine):
        return []
    name = fleet.machine_name(machine)
    warning = (
        f"the quorum needs {name}, so the cluster can change nothing while it is off; "
        f"to give it up for good, keep it running and use 'argosy machine retire {name}'"
    )
    return [warning]
