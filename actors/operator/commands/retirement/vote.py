"""Hands a retiring machine's vote, keys and leadership to the voters that stay."""

from __future__ import annotations

from brain.store import Store
from fleet.cluster import voters
from fleet.records import ELECTORATE
from fleet.retirement.records import Blocker, Phase, Plan, Retirement
from fleet.troubles.report import some
from fleet.troubles.trouble import argosy
from transport.handshake import AGENT

from ....agent.agent import VOTERS_S
from ....leader.voter_manager import size_of
from ....replica.messages import ReplicaStatus, TransferLeadership
from ....secret_keys import HandOver
from ...arguments import Arguments
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...verbs.retirement import CAN_SIGN_HERE
from ..machine import quorum
from ..security.secrets import KEYS_S, keys_actor
from .pending import Pending, blocked

#: Seconds in which every running agent has refreshed its list of voters.
_AGENTS_S = 3 * VOTERS_S


async def add_to_plan(call: Call, plan: Plan) -> None:
    """Add the machine's vote to a plan, and what its loss means for the quorum and for clients."""
    fleet = call.fleet
    status = await call.status()
    plan.votes = plan.machine in status.voters
    if not plan.votes:
        return
    if blocker := _blocker(fleet, status, plan.machine):
        plan.blockers.append(blocker)
        return
    records = fleet.machines()
    staying = quorum.other_voters(fleet, status, plan.machine)
    standbys = _standbys(fleet, status)
    endpoints = ", ".join(records[member].address for member in staying or standbys)
    plan.updates.append(
        f"In context files that cannot update themselves, such as those of CI, replace {records[plan.machine].address} "
        f"with {endpoints}."
    )
    if len(staying) + len(standbys) == 2 and not status.external:
        names = " or ".join(sorted(map(fleet.machine_name, staying + standbys)))
        plan.warnings.append(f"two voters remain, so the cluster loses its quorum if {names} stops")


def _standbys(fleet: FleetMirror, status: ReplicaStatus) -> list[str]:
    """Return the members that could be given a vote."""
    records = fleet.machines()
    dependable = (learner for learner in sorted(status.learners) if quorum.is_dependable(fleet, learner))
    return [learner for learner in dependable if records[learner].role == "voter"]


def _blocker(fleet: FleetMirror, status: ReplicaStatus, machine: str) -> Blocker | None:
    name = fleet.machine_name(machine)
    if status.voters == [machine]:
        if _standbys(fleet, status):
            return None
        add = argosy("machine", "add", "USER@HOST", "--docker")
        return Blocker(f"{name} is the only machine that can vote", "Add another one first", (add,))
    if quorum.may_leave(fleet, status, machine):
        return None
    absent = set(status.voters) - {machine, *quorum.other_voters(fleet, status, machine)}
    return Blocker(
        f"the quorum needs {name}, because other voters do not work: {some(map(status.name_of, absent))}",
        f"Keep {name} running. Repair the others, or remove those that will not return",
    )


async def move(call: Call, retirement: Retirement) -> Pending | None:
    """Prepare the other voters for the machine's removal. It keeps its vote until then."""
    fleet = call.fleet
    machine = retirement.machine
    status = await call.status()
    if machine not in status.voters:
        return None
    if blocker := _blocker(fleet, status, machine):
        return blocked(blocker)
    if await _awaits_successor(call, status, machine):
        return Pending("waiting for a standby to become a voter")
    staying = quorum.other_voters(fleet, status, machine)
    await call.ask(keys_actor(call), HandOver(machine, tuple(staying)), KEYS_S)
    if await call.on(machine, CAN_SIGN_HERE()):
        for voter in staying:
            if not await call.on(voter, CAN_SIGN_HERE()):
                return Pending(f"waiting for {status.name_of(voter)} to get the key of the certificate authority")
    handing_over = Pending("handing over its vote")
    if status.leader == machine:
        successor = max(staying, key=lambda voter: status.match.get(voter, 0))
        call.actor.raft_ref.tell(TransferLeadership(successor))
        return handing_over
    if (retirement.phase, retirement.activity) != (Phase.VOTE, handing_over.activity):
        return handing_over
    # If the remaining voter has just been promoted, agents may know only the one that is about to leave.
    if len(staying) == 1 and any(record.role == AGENT for record in fleet.machines().values()):
        return handing_over if call.wall() < retirement.since + _AGENTS_S else None
    return None


async def _awaits_successor(call: Call, status: ReplicaStatus, machine: str) -> bool:
    """Return whether the voter manager, which no longer counts this machine, has yet to promote a standby."""

    def read_size(store: Store) -> int:
        return size_of(dict(store.range(ELECTORATE, ELECTORATE + b"\0")))

    members = [voters.Member(voter, votes=True) for voter in status.voters if voter != machine]
    if len(members) >= voters.FIRST_VOTERS and len(members) % 2:
        return False  # Whether their number grows depends on the sites, and no vote is missing.
    members += [voters.Member(standby, votes=False, is_ready=True) for standby in _standbys(call.fleet, status)]
    return not status.external and voters.next_change(members, status.leader, await call.read(read_size)) is not None


def can_sign_here(call: Call, _: Arguments) -> bool:
    """Return whether this host has the key of the cluster's certificate authority."""
    return call.host.authority is not None and call.host.authority.can_sign
