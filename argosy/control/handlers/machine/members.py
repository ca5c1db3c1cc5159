"""Commands that change who votes and who leads."""

from __future__ import annotations

from typing import Any

from actors.operator.arguments import MachineArguments
from actors.operator.verbs.cluster import StoreArguments, TransferArguments, VoterList, VotersArguments
from actors.replica.messages import NO_LEADER, ChangeConfig, TransferLeadership
from argosy_core.rules.cluster import voters as electorate
from argosy_core.rules.records import ELECTORATE, VoterCount
from argosy_core.store import commands
from argosy_core.store.protocol import EXTERNAL
from kernel.errors import ArgosyError, BadRequest, Failed

from ...call import Call
from ...state.quorum import is_dependable, voters_wanted

#: The stores that can keep the log, and the seconds in which the new one must catch up.
STORES = (EXTERNAL, "built-in")
MOVE_S = 30.0


async def promote(call: Call, args: MachineArguments) -> Any:
    """Make a learner that has caught up a voter; a joining host asks this for itself."""
    return await call.ask(call.actor.raft_ref, ChangeConfig("promote", args.machine))


def transfer(call: Call, args: TransferArguments) -> bool:
    """Make another voter the leader."""
    call.actor.raft_ref.tell(TransferLeadership(call.fleet.find_machine(args.to) if args.to else ""))
    return True


async def voters(call: Call, args: VotersArguments) -> VoterList:
    """Show or change how many machines vote, at most."""
    if (args.size is not None) + bool(args.promote) + bool(args.demote) > 1:
        raise BadRequest("voters: give only one of SIZE, --promote and --demote")
    if args.size is not None:
        if args.size not in electorate.VOTERS_ACCEPTED:
            raise BadRequest(f"voters: one of {', '.join(map(str, electorate.VOTERS_ACCEPTED))}, not {args.size}")
        await call.change(commands.put(ELECTORATE, VoterCount(args.size).dump()))
    if args.promote or args.demote:
        await _change_second_vote(call, "promote" if args.promote else "demote", args.promote or args.demote)
    status = await call.status()
    names, standby = (sorted(map(status.name_of, members)) for members in (status.voters, status.learners))
    return VoterList(await voters_wanted(call), names, standby)


async def _change_second_vote(call: Call, change: str, name: str) -> None:
    """Give or take the vote of one of two members.  The voter manager leaves both states alone."""
    status = await call.status()
    members = {*status.voters, *status.learners}
    machine = call.fleet.find_machine(name)
    if status.external:
        raise BadRequest(f"--{change}: etcd keeps this cluster's store, so its machines have no votes")
    if len(members) != 2:
        raise BadRequest(f"--{change} needs a cluster of two servers, not {len(members)}; set the number of voters")
    if machine not in members:
        raise BadRequest(f"--{change}: {name} is an agent; 'argosy cluster voters' lists the servers")
    if (machine in status.voters) == (change == "promote"):
        return
    if change == "promote" and await voters_wanted(call) == 1:
        raise BadRequest("--promote: the cluster is limited to one voter; run 'argosy cluster voters 3' first")
    if change == "promote" and not is_dependable(call.fleet, machine):
        raise Failed(f"--promote: {name} is down or cannot write, so its vote would stop the cluster; repair it first")
    if change == "demote" and len(status.voters) == 1:
        raise BadRequest(f"--demote: {name} is the only voter; promote the standby first")
    await call.ask(call.actor.raft_ref, ChangeConfig(change, machine), 10.0)


async def move_store(call: Call, args: StoreArguments) -> dict[str, str]:
    """Move the log and the vote to another store, without interrupting the cluster."""
    if args.to not in STORES:
        raise BadRequest(f"store: one of {', '.join(STORES)}, not {args.to!r}")
    status = await call.status()
    if status.external != (args.to == EXTERNAL):
        if args.to == EXTERNAL:
            if await call.read(lambda store: store.is_compact):
                raise Failed("etcd cannot keep a store in the compact format; run `argosy cluster format plain` first")
            await _change_members(call, ChangeConfig("add_learner", EXTERNAL, (EXTERNAL, "", "")))
            await _change_members(call, ChangeConfig("move_out", EXTERNAL))
        else:
            await _change_members(call, ChangeConfig("move_in", status.leader))
    return {"store": args.to}


async def _change_members(call: Call, change: ChangeConfig) -> None:
    """Make a change, as soon as the store that it is about has caught up."""
    until = call.actor.now() + MOVE_S
    while True:
        try:
            await call.ask(call.actor.raft_ref, change, 10.0)
            return
        except ArgosyError as error:
            if error.code not in ("not_caught_up", "config_busy", NO_LEADER):
                raise
            if call.actor.now() > until:
                raise Failed(f"{error}; do all hosts have --store, and reach it?") from None
        await call.actor.sleep(0.2)
