"""Commands about the cluster: its members, its voters, its history, and the balance of its machines."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from brain.protocol import EXTERNAL
from brain.store import Store
from fleet.cluster import voters as electorate
from fleet.records import ELECTORATE, MACHINES, REBALANCE, RebalancePlan, VoterCount
from fleet.scheduling import placement
from fleet.updates import drift
from fleet.updates.drift import Drift
from fleet.version import KNOWS_EXTERNAL_STORE, older_voters
from kernel.errors import ArgosyError, BadRequest, Failed

from ...leader.voter_manager import size_of
from ...replica.messages import NO_LEADER, ChangeConfig, MemberInfo, ReplicaStatus, Save, TransferLeadership
from ..arguments import Arguments, MachineArguments
from ..call import Call
from ..conditions import Condition, conditions
from ..verbs import cluster as cluster_verbs
from ..verbs.cluster import (
    PER_MINUTE,
    HistoryArguments,
    RebalanceArguments,
    SnapshotArguments,
    StoreArguments,
    TransferArguments,
    VotersArguments,
)

#: What can keep the log, and seconds in which another store must have caught up.
STORES, MOVE_S = (EXTERNAL, "built-in"), 30.0
#: Seconds that a snapshot is kept for the operator who fetches it.
SNAPSHOT_KEPT_S = 120.0
#: Moves a minute of a rebalance, at most and unless it is said.
PER_MINUTE_MAX = 600


def show_version(call: Call, _: Arguments) -> dict[str, str]:
    """The version of this host."""
    return {"version": call.host.version, "machine": call.host.machine}


# -- members -------------------------------------------------------------------------------------------


class Member(Struct):
    """A machine with a copy of the store; ``seen``: whether it has answered the leader."""

    id: str
    name: str
    address: str
    role: str  # leader, voter or learner
    state: str  # active, unreachable, or unknown without a leader
    seen: bool
    certificate_end: float  # seconds since 1970
    cannot_write: bool = False


class Problem(Struct):
    """A problem, and the name of the machine that has it."""

    machine: str
    text: str


class ClusterStatus(Struct):
    """The members; ``quorum_margin``: how many of the voters that answer and can write may still be lost."""

    name: str
    members: list[Member]
    leader: str
    term: int
    commit_index: int
    revision: int
    authority_end: float  # seconds since 1970; 0 without TLS
    quorum_margin: int
    store: str  # what keeps the log: one of STORES
    drift: list[Drift]
    problems: list[Problem] = []  # of all machines, those of members first


async def show_status(call: Call, _: Arguments) -> ClusterStatus:
    """The cluster as the leader sees it, else as this host does."""
    status = await call.status()
    leader = status.leader
    if leader and leader != call.host.machine:
        try:
            answer = await call.on(leader, cluster_verbs.RAFT_STATUS(), 2.0)
            status = replace(msgspec.convert(answer, ReplicaStatus), leader=leader)
        except Exception:  # it does not answer: it may lead no more
            status = replace(status, leader="")
    members = {*status.voters, *status.learners}
    answering = members & {*status.active, status.id} if status.leader == status.id else members
    return _status(call, status, await conditions(call, call.fleet.machines(), answering))


async def show_raft(call: Call, _: Arguments) -> ReplicaStatus:
    """The cluster as this host's Raft peer sees it, and the problems of this machine."""
    status, problems = await call.status(), call.actor.system.problems
    return replace(status, problems=list(problems.texts), cannot_write=problems.cannot_write)


def _status(call: Call, status: ReplicaStatus, found: dict[str, Condition]) -> ClusterStatus:
    voters, leader, authority = status.voters, status.leader, call.host.authority
    active = {*status.active, status.id} if leader == status.id else {status.id}
    cannot_write = {machine for machine, condition in found.items() if condition.cannot_write}
    members, machines = [], call.fleet.machines()
    for member in sorted({*voters, *status.learners}):
        info = status.info.get(member, MemberInfo("", "", ""))
        members.append(
            Member(
                id=member,
                name=info.name,
                address=info.address,
                role="leader" if member == leader else "voter" if member in voters else "learner",
                state="unknown" if not leader else "active" if member in active else "unreachable",
                seen=status.match.get(member, 0) > 0,
                certificate_end=machines[member].certificate_end if member in machines else 0.0,
                cannot_write=member in cannot_write,
            )
        )
    quorum = 1 if status.external else len(voters) // 2 + 1
    return ClusterStatus(
        name=call.host.cluster,
        members=members,
        leader=status.name_of(leader),
        term=status.term,
        commit_index=status.commit_index,
        revision=status.revision,
        authority_end=authority.ends()["authority"] if authority is not None else 0.0,
        quorum_margin=max(-1, len(active.intersection(voters) - cannot_write) - quorum) if leader else -1,
        store=STORES[0] if status.external else STORES[1],
        drift=drift.find(machines.values()),
        problems=_problems(call, status, found),
    )


def _problems(call: Call, status: ReplicaStatus, found: dict[str, Condition]) -> list[Problem]:
    names = {
        machine: status.name_of(machine) if machine in status.info else call.fleet.machine_name(machine)
        for machine, condition in found.items()
        if condition.problems
    }
    ordered = sorted(names, key=lambda machine: (machine not in status.info, names[machine]))
    return [Problem(names[machine], text) for machine in ordered for text in found[machine].problems]


async def promote(call: Call, args: MachineArguments) -> Any:
    """Make a learner that has caught up a voter; a joining host asks this for itself."""
    return await call.ask(call.actor.raft_ref, ChangeConfig("promote", args.machine))


def transfer(call: Call, args: TransferArguments) -> bool:
    """Make another voter the leader."""
    call.actor.raft_ref.tell(TransferLeadership(call.fleet.find_machine(args.to) if args.to else ""))
    return True


class Voters(Struct):
    """The names of voters and of learners, and how many may vote."""

    size: int
    voters: list[str]
    standby: list[str]


async def voters(call: Call, args: VotersArguments) -> Voters:
    """Show or change how many machines vote, at most."""
    if args.size is not None:
        if args.size not in electorate.VOTERS_ACCEPTED:
            raise BadRequest(f"voters: one of {', '.join(map(str, electorate.VOTERS_ACCEPTED))}, not {args.size}")
        await call.change(["put", ELECTORATE, VoterCount(args.size).dump()])
    status = await call.status()

    def size(store: Store) -> int:
        item = store.live.get(ELECTORATE)
        return size_of({ELECTORATE: item} if item is not None else {})

    names, standby = (sorted(map(status.name_of, members)) for members in (status.voters, status.learners))
    return Voters(await call.read(size), names, standby)


async def move_store(call: Call, args: StoreArguments) -> dict[str, str]:
    """Let another store keep the log and vote; everything goes on meanwhile."""
    if args.to not in STORES:
        raise BadRequest(f"store: one of {', '.join(STORES)}, not {args.to!r}")
    records = (item.value for item in call.fleet.items(MACHINES).values())
    if old := older_voters(records, KNOWS_EXTERNAL_STORE):
        raise Failed(f"machine {', '.join(old)} runs a version that cannot use another store; upgrade it first")
    status = await call.status()
    if status.external != (args.to == EXTERNAL):
        if args.to == EXTERNAL:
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


# -- the store's past ------------------------------------------------------------------------------------


class SavedSnapshot(Struct):
    """A snapshot that is ready to be fetched."""

    token: str
    chunks: int
    bytes: int


async def save_snapshot(call: Call, args: SnapshotArguments) -> SavedSnapshot | dict[str, bytes]:
    """The whole store, chunk by chunk: the first question makes the snapshot, the others name it."""
    saved = call.host.snapshots
    if not args.token:
        chunks = await call.ask(call.actor.raft_ref, Save(), 60.0)
        token = call.host.ports.rng.token()
        saved.clear()  # one at a time
        saved[token] = chunks
        call.actor.after(SNAPSHOT_KEPT_S, lambda: saved.pop(token, None))
        return SavedSnapshot(token, len(chunks), sum(map(len, chunks)))
    chunks = saved.get(args.token)
    if chunks is None:
        raise BadRequest("that snapshot is not kept any more; begin anew")
    if not 0 <= args.chunk < len(chunks):
        raise BadRequest(f"that snapshot has the chunks 0 to {len(chunks) - 1}, not {args.chunk}")
    if args.chunk == len(chunks) - 1:
        del saved[args.token]
    return {"data": chunks[args.chunk]}


class History(Struct):
    """The limits, the revisions that are kept, and the last one that is not."""

    revisions: int
    age_s: int
    kept: int
    compacted: int


def _history(store: Store) -> History:
    return History(store.history_revisions, store.history_age_ms // 1000, len(store.events), store.compacted)


async def keep_history(call: Call, args: HistoryArguments) -> History:
    """Show or change how much of its past the store keeps."""
    known = await call.read(_history)
    if not args.revisions and not args.age_s:
        return known
    await call.change(["history", args.revisions or known.revisions, (args.age_s or known.age_s) * 1000])
    return await call.read(_history)


# -- balance -------------------------------------------------------------------------------------------


class Move(Struct, rename={"source": "from", "target": "to"}):
    """A unit goes to another machine."""

    unit: str
    source: str
    target: str


class Rebalance(Struct):
    """Moves, and whether they are made."""

    moves: list[Move]
    applied: bool


async def rebalance(call: Call, args: RebalanceArguments) -> Rebalance:
    """The moves that would even out the load of the machines.

    The scheduler chooses the target of each move when it makes it, by the same rules.
    """
    per_minute, name = args.per_minute or PER_MINUTE, call.fleet.machine_name
    if not 1 <= per_minute <= PER_MINUTE_MAX:
        raise BadRequest(f"--per-minute: 1 to {PER_MINUTE_MAX}, not {per_minute}")
    moves = placement.rebalance(call.fleet.placements())
    if args.apply and moves:
        await call.change(["put", REBALANCE, RebalancePlan(tuple(moves), per_minute, 0.0).dump()])
    return Rebalance([Move(unit, name(a), name(b)) for unit, a, b in moves], args.apply and bool(moves))
