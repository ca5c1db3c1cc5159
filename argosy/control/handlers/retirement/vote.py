"""Hands a retiring machine's vote, keys and leadership to the voters that stay.

A standby is promoted before the old voter leaves. Only voters pass on the key of the certificate authority, so it could
be lost if the two swapped places.
"""

from __future__ import annotations

from actors.agent.agent import VOTERS_S
from actors.leader.cluster.reach_monitor import step_down
from actors.operator.arguments import Arguments
from actors.operator.verbs.retirement import CAN_SIGN_HERE
from actors.secret_keys import HandOver
from argosy_core.rules.cluster import voters
from argosy_core.rules.cluster.quorum import Votes
from argosy_core.rules.retirement.records import Blocker, Phase, Plan, Retirement
from argosy_core.rules.troubles.trouble import argosy
from transport.handshake import AGENT

from ...call import Call
from ...state import quorum
from ...state.secrets import KEYS_S, keys_actor
from .pending import BLOCKED_S, Pending, blocked

#: Seconds in which every running agent has refreshed its list of voters.
_AGENTS_S = 3 * VOTERS_S


async def add_to_plan(call: Call, plan: Plan) -> None:
    """Add the machine's vote to a plan, and what its loss means for the quorum and for clients."""
    fleet = call.fleet
    status = await call.status()
    plan.votes = plan.machine in status.voters
    if not plan.votes:
        return
    votes = voters.settled(
        quorum.votes_in(fleet, status).removing(plan.machine), status.leader, await quorum.voters_wanted(call)
    )
    if blocker := _blocker(votes, plan.name):
        plan.blockers.append(blocker)
        return
    records = fleet.machines()
    endpoints = ", ".join(records[member].address for member in sorted(votes.working_voters))
    plan.updates.append(
        f"In context files that cannot update themselves, such as those of CI, replace {records[plan.machine].address} "
        f"with {endpoints}."
    )


def _blocker(remaining: Votes, name: str) -> Blocker | None:
    """A voter that the next leader does not reach would lose its lease, even if the others were a quorum."""
    if not remaining.voters:
        add = argosy("machine", "add", "USER@HOST", "--docker")
        return Blocker(f"{name} is the only machine that can vote", "Add another one first", (add,))
    if remaining.has_quorum and remaining.reached == len(remaining.working_voters):
        return None
    return Blocker(
        f"the {'cluster' if remaining.has_quorum else 'quorum'} needs {name}, because {remaining.causes()}",
        f"Keep {name} running. Repair the other voters and their links, or remove those that will not return",
    )


async def move(call: Call, retirement: Retirement) -> Pending | None:
    """Prepare the other voters for the machine's removal. It keeps its vote until then."""
    fleet = call.fleet
    machine = retirement.machine
    status = await call.status()
    if machine not in status.voters:
        return None
    remaining = quorum.votes_in(fleet, status).removing(machine)
    if await _awaits_successor(call, remaining, status.leader):
        return Pending("waiting for a standby to become a voter")
    if blocker := _blocker(remaining, retirement.name):
        return blocked(blocker)
    staying = quorum.other_voters(fleet, status, machine)
    await call.ask(keys_actor(call), HandOver(machine, tuple(staying)), KEYS_S)
    if await call.on(machine, CAN_SIGN_HERE()):
        for voter in staying:
            if not await call.on(voter, CAN_SIGN_HERE()):
                return Pending(f"waiting for {status.name_of(voter)} to get the key of the certificate authority")
    if status.leader == machine:
        step_down(call.actor.system)
        return Pending("passing the leadership to a voter that reaches all members", BLOCKED_S)
    handing_over = Pending("handing over its vote")
    if (retirement.phase, retirement.activity) != (Phase.VOTE, handing_over.activity):
        return handing_over
    # If the remaining voter has just been promoted, agents may know only the one that is about to leave.
    if len(staying) == 1 and any(record.role == AGENT for record in fleet.machines().values()):
        return handing_over if call.wall() < retirement.since + _AGENTS_S else None
    return None


async def _awaits_successor(call: Call, remaining: Votes, leader: str) -> bool:
    """Return whether the voter manager, which no longer counts the retiring machine, has yet to promote a standby."""
    count = len(remaining.voters)
    if count >= voters.FIRST_VOTERS and count % 2:
        return False  # Whether their number grows depends on the sites, and no vote is missing.
    return len(voters.settled(remaining, leader, await quorum.voters_wanted(call)).voters) > count


def can_sign_here(call: Call, _: Arguments) -> bool:
    """Return whether this host has the key of the cluster's certificate authority."""
    return call.host.authority is not None and call.host.authority.can_sign
