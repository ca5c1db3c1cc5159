"""Commands that show the state of the cluster: its members, its leader, and their problems."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.cluster_status import ClusterStatus, MemberRow, ProblemRow
from actors.replica.messages import MemberInfo, ReplicaStatus
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.updates import drift
from kernel.defects import report_if_defect

from ...call import Call
from ...conditions import MachineCondition, conditions
from ...state.quorum import votes_in
from .members import STORES


def show_version(call: Call, _: Arguments) -> cluster_verbs.HostVersion:
    """The version of this host."""
    return cluster_verbs.HostVersion(call.host.version, call.host.machine)


async def show_status(call: Call, _: Arguments) -> ClusterStatus:
    """The cluster as the leader sees it, else as this host does."""
    status = await call.status()
    leader = status.leader
    if leader and leader != call.host.machine:
        try:
            answer = await call.on(leader, cluster_verbs.RAFT_STATUS(), 2.0)
            status = replace(msgspec.convert(answer, ReplicaStatus), leader=leader)
        except Exception as error:  # it does not answer, and may no longer lead
            report_if_defect(error)
            status = replace(status, leader="")
    members = {*status.voters, *status.learners}
    answering = members & {*status.active, status.id} if status.leader == status.id else members
    stalled = call.fleet.items(STALLS)
    ailing = {
        machine: record
        for machine, record in call.fleet.machines().items()
        if record.problems or record.cannot_write or (stalled and call.fleet.is_stalled(machine))
    }
    return _status(call, status, await conditions(call, ailing, answering))


class CallerStatus(ReplicaStatus, frozen=True):
    """A peer's status for one caller.  The command line asks for it after each command."""

    access_ends: float | None = None  # when the caller's role expires
    last_seen_s: float = 0.0  # seconds since the host knew a leader


async def show_raft(call: Call, _: Arguments) -> CallerStatus:
    """The cluster as this host's Raft peer sees it, and the problems of this machine."""
    status = await call.status()
    problems = call.actor.system.problems
    return replace(
        CallerStatus(**{name: getattr(status, name) for name in ReplicaStatus.__struct_fields__}),
        problems=list(problems.texts),
        cannot_write=problems.cannot_write,
        is_indexed=call.fleet.is_indexed,
        access_ends=call.access_ends,
        last_seen_s=call.fleet.last_seen_s,
    )


def _status(call: Call, status: ReplicaStatus, found: dict[str, MachineCondition]) -> ClusterStatus:
    voters = status.voters
    leader = status.leader
    authority = call.host.authority
    active = {*status.active, status.id} if leader == status.id else {status.id}
    cannot_write = {machine for machine, condition in found.items() if condition.cannot_write}
    members = []
    machines = call.fleet.machines()
    for member in sorted({*voters, *status.learners}):
        info = status.info.get(member, MemberInfo("", "", ""))
        members.append(
            MemberRow(
                id=member,
                name=info.name,
                address=info.address,
                role="leader" if member == leader else "voter" if member in voters else "learner",
                state="unknown" if not leader else "active" if member in active else "unreachable",
                seen=member == leader or status.match.get(member, 0) > 0,
                certificate_end=machines[member].certificate_end if member in machines else 0.0,
                cannot_write=member in cannot_write,
            )
        )
    # The leader's own observations are more recent than the leases and the records.
    votes = votes_in(call.fleet, status)._replace(working=frozenset(active - cannot_write))
    return ClusterStatus(
        name=call.host.cluster,
        members=members,
        leader=status.name_of(leader),
        term=status.term,
        commit_index=status.commit_index,
        revision=status.revision,
        authority_end=authority.ends()["authority"] if authority is not None else 0.0,
        quorum_margin=votes.margin if leader else -1,
        broken_links=votes.named_links(),
        store=STORES[0] if status.external else STORES[1],
        drift=drift.find(machines.values()),
        problems=_problems(call, status, found),
        last_seen_s=call.fleet.last_seen_s,
    )


def _problems(call: Call, status: ReplicaStatus, found: dict[str, MachineCondition]) -> list[ProblemRow]:
    names = {
        machine: status.name_of(machine) if machine in status.info else call.fleet.machine_name(machine)
        for machine, condition in found.items()
        if condition.problems
    }
    ordered = sorted(names, key=lambda machine: (machine not in status.info, names[machine]))
    return [ProblemRow(names[machine], text) for machine in ordered for text in found[machine].problems]
