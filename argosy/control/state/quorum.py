"""Tells whether the quorum can do without a machine, so that no command advises or causes its loss."""

from __future__ import annotations

from actors.leader.cluster.voter_manager import size_of
from actors.replica.messages import ReplicaStatus
from actors.stored_verdicts import fault_of, votes_of
from argosy_core.rules.cluster.quorum import Votes
from argosy_core.rules.records import ELECTORATE, MACHINES

from ..call import Call
from ..fleet_mirror import FleetMirror


def votes_in(fleet: FleetMirror, status: ReplicaStatus) -> Votes:
    """Return the members of the store, with all that this host knows against them."""
    return votes_of(status, lambda prefix, key: fleet.items(prefix).get(key))


async def voters_wanted(call: Call) -> int:
    """Return how many machines may vote."""
    return await call.read(lambda store: size_of(dict(store.range(ELECTORATE, ELECTORATE + b"\0"))))


def is_dependable(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a member stores entries now, and is not about to go down."""
    return fault_of(machine, lambda prefix, key: fleet.items(prefix).get(key)) is None


def other_voters(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> list[str]:
    """Return the working voters other than this machine."""
    return sorted(votes_in(fleet, status).working_voters - {machine})


def may_stop(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> bool:
    """Return whether the cluster keeps its quorum if a machine stops while it is still a member."""
    return machine not in status.voters or votes_in(fleet, status).without([machine]).has_quorum


def may_leave(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> bool:
    """Return whether the remaining voters have a quorum once a machine is no longer a member."""
    return machine not in status.voters or votes_in(fleet, status).removing(machine).has_quorum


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
