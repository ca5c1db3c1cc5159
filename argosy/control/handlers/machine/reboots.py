"""Commands that reboot machines in turn, and show their distributions' updates."""

from __future__ import annotations

from actors.leader.scheduling.running_work import InterruptedWork
from actors.leader.updates.reboots import cluster_of, policy_of, round_of
from actors.leader.updates.standings import ask_standings
from actors.operator.arguments import Arguments, MachineArguments
from actors.operator.verbs.machine import RebootArguments, RoundStatus, SystemRow, Updates
from actors.operator.verbs.traffic.ingress import OutagesArguments
from argosy_core.rules.conflicts import Claim, Kind, Request
from argosy_core.rules.records import UPDATE_POLICY
from argosy_core.rules.troubles.applications.starts_at_work import describe_starts, interruption
from argosy_core.rules.troubles.report import some
from argosy_core.rules.updates import rounds, versions
from argosy_core.rules.updates.order import leader_last
from argosy_core.rules.updates.rounds import CANCEL, ROUND, Cluster, RebootRound
from argosy_core.store import commands
from argosy_core.store.locks import GUARDED_VOTERS_MIN
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.admission import Admission, admit
from ...clone_guard import is_of_preview
from ...state.drains import stranded
from ...state.quorum import votes_in
from ...state.starts_at_work import starts_at_work
from ..traffic.site_outages import list_outages

#: The most machines that are searched for units which cannot leave them.
EXAMINED_MAX = 20
_SCHEDULER_S = 5.0


async def reboot(call: Call, args: RebootArguments) -> RoundStatus:
    """Begin a round of reboots.  It replaces one of security updates that is only waiting."""
    if args.for_updates:
        return await _update_now(call)
    current, revision, cluster = await _read(call)
    chosen = _chosen(call, args)
    if unable := [cluster.machines[one].name for one in chosen if cluster.machines[one].distribution is None]:
        raise Failed(f"{some(unable)}: a host reboots its machine only as argosy.service, or with a reboot-command")
    if lost := [cluster.machines[one].name for one in chosen if one not in cluster.alive]:
        raise Failed(f"{some(lost)}: lost; start or remove such machines, or name only the others")
    if args.all:
        leader = (await call.status()).leader
        chosen = leader_last(chosen, await ask_standings(call.actor), leader)
    admission = admit(call, Request(Kind.REBOOT), [_claim(current, cluster)] if current.left else [])
    following = rounds.of_reboots(current, chosen, cluster, is_forced=args.force)
    return await _write(call, following, revision, cluster, admission)


def _claim(current: RebootRound, cluster: Cluster) -> Claim:
    """Describe a round that has machines left."""
    has_begun = any(turn.before is not None and not turn.is_over for turn in cluster.turns.values())
    is_pending = current.installs and not current.failure and not has_begun
    status = _status(current, cluster)
    name = f"a round of {status.subject}"
    refusal = f"{name} is {status.state} ({status.reason}); '{CANCEL}' ends it"
    return Claim(Kind.PENDING_UPDATES if is_pending else Kind.REBOOT, name, refusal)


async def outages(call: Call, args: RebootArguments) -> list[str]:
    """What is down while these machines reboot, and the work that is interrupted."""
    chosen = _chosen(call, args)
    status = await call.status()
    found = []
    if len(status.voters) < GUARDED_VOTERS_MIN and set(chosen) & set(status.voters):
        found.append("with fewer than three voters, the cluster has no quorum while one reboots")
    votes = votes_in(call.fleet, status)
    for machine in chosen[:EXAMINED_MAX]:
        if objection := votes.reboot_objection(machine, holders=()):
            found.append(f"{objection}; its reboot waits for the repair")
        if not args.is_automatic:
            found += await _interruptions(call, machine) + await _about_starts(call, machine, args.force)
        if units := await stranded(call, machine):
            found.append(f"{some(units)} cannot leave {call.fleet.machine_name(machine)}: down while it reboots")
            sites = await list_outages(call, OutagesArguments(units=tuple(units)))
            if sites.down or sites.impaired:
                found.append(f"that interrupts {some(sites.down + sites.impaired)}")
    if more := chosen[EXAMINED_MAX:]:
        found.append(f"the units of {len(more)} more machines were not examined")
    return found


async def outage_of(call: Call, args: MachineArguments) -> str:
    """Say which running services a machine's reboot would stop.  The answer is empty if all can move."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    machine = fleet.find_machine(args.machine)
    running = [
        unit
        for unit in await stranded(call, machine)
        if not is_of_preview(fleet, unit)
        if any(state.is_any_run_busy for state in fleet.states_of(unit, on=machine).values())
    ]
    if running:
        return f"a reboot would stop {some(running)}, which cannot move"
    voters = (await call.status()).voters
    if machine in voters and len(voters) < GUARDED_VOTERS_MIN:
        return "a reboot would leave the cluster without a quorum"
    return ""


async def _interruptions(call: Call, machine: str) -> list[str]:
    name = call.fleet.machine_name(machine)
    scheduler = call.actor.system.find("scheduler")
    work: list[str] | None = await call.ask(scheduler, InterruptedWork(machine), _SCHEDULER_S) if scheduler else None
    if work is None:
        return [f"the work on {name} was not examined, because this host is still reading the units"]
    return [f"rebooting {name} interrupts {some(work)}"] if work else []


async def _about_starts(call: Call, machine: str, is_forced: bool) -> list[str]:
    name = call.fleet.machine_name(machine)
    starts = await starts_at_work(call, call.fleet.units_on(machine), machine)
    if not starts:
        return []
    if is_forced:
        return [f"warning: {interruption(f'rebooting {name}', starts)}"]
    return [f"{name} waits for {describe_starts(starts)}, unless you pass --force"]


async def cancel(call: Call, _: Arguments) -> RoundStatus:
    """End the round, also one that has halted."""
    current, revision, cluster = await _read(call)
    if not current.left:
        return _status(current, cluster)
    return await _write(call, rounds.canceled(current, cluster.now), revision, cluster, Admission())


async def _update_now(call: Call) -> RoundStatus:
    """Let the machines look for security updates and install them, without waiting for a window."""
    current, revision, cluster = await _read(call)
    if not cluster.policy.security_updates:
        raise Failed("security updates are disabled; 'argosy machine updates enable' enables them")
    if current.failure:
        raise Failed(_claim(current, cluster).refusal)
    if names := [cluster.machines[one].name for one in cluster.quarantined]:
        raise Failed(f"no round begins while {some(names)} is in quarantine; 'argosy doctor' says how to end that")
    return await _write(call, rounds.hurried(current), revision, cluster, Admission())


async def show_updates(call: Call, _: Arguments) -> Updates:
    """The round, and the system of each machine."""
    current, _revision, cluster = await _read(call)
    rows = [SystemRow(one.name, one.engine_version or "", one.distribution) for one in cluster.machines.values()]
    rows.sort(key=lambda row: row.machine)
    begins_at = None if current.left else rounds.next_round_at(current, cluster)
    return Updates(
        enabled=cluster.policy.security_updates,
        round=_status(current, cluster),
        machines=rows,
        alike=versions.alike(cluster.machines.values()),
        next_round_at=None if begins_at is None else max(begins_at, cluster.now),
        quarantined=sorted(cluster.machines[one].name for one in cluster.quarantined),
    )


def _chosen(call: Call, args: RebootArguments) -> list[str]:
    fleet = call.fleet
    if args.all == bool(args.machines):
        raise BadRequest("name the machines to reboot, or use --all")
    if args.all:
        return sorted(fleet.machines(), key=fleet.machine_name)
    return list(dict.fromkeys(map(fleet.find_machine, args.machines)))


async def _read(call: Call) -> tuple[RebootRound, int, Cluster]:
    item, policy = await call.read(lambda store: (store.live.get(ROUND), store.live.get(UPDATE_POLICY)))
    cluster = cluster_of(call.fleet.items, policy_of(policy), call.wall())
    return round_of(item), item.mod if item is not None else 0, cluster


async def _write(
    call: Call, following: RebootRound, revision: int, cluster: Cluster, admission: Admission
) -> RoundStatus:
    guards = [commands.modified_at(ROUND, revision), *admission.guards]
    if not await call.transaction(guards, [commands.put(ROUND, following.dump()), *admission.steps]):
        raise Failed("another command has just changed the rolling reboot; try again")
    return _status(following, cluster)


def _status(current: RebootRound, cluster: Cluster) -> RoundStatus:
    left = [cluster.machines[one].name if one in cluster.machines else one for one in current.left]
    reason = current.failure
    if current.state == "running":
        turn = current.present_turn(cluster.turns)
        step = turn.reason if turn is not None else rounds.obstacle(current, cluster)
        reason = f"{left[0]}: {(step or 'is next') if current.left[0] in cluster.alive else 'is down'}"
    return RoundStatus(current.number, current.subject, current.state, left, reason)
