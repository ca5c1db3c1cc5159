"""The command that changes the storage's failure domains. It checks and records, and the leader does the work."""

from __future__ import annotations

from actors.operator.verbs.storage import SpreadArguments, SpreadPlan
from actors.storage.access import status_of
from argosy_core.rules.storage import judgement, membership, spread
from argosy_core.rules.storage.cluster import CLUSTER, COPIES, Spread, StorageCluster
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from argosy_core.store import commands
from kernel.errors import Failed

from ...call import Call
from .storage import labels_of


async def change(call: Call, args: SpreadArguments) -> SpreadPlan:
    """Say how much data other failure domains would move, and begin the change unless this is a dry run."""
    await call.fleet.wait_until_ready()
    item, seen = await call.read(lambda store: (store.live.get(CLUSTER), store.live.get(STATUS)))
    if item is None:
        raise Failed("replicated storage is not enabled; see 'argosy storage enable'")
    before = StorageCluster.load(item.value)
    status = status_of(seen)
    _check_state(before, status, args.over)
    labels = {member.machine: labels_of(call, member.machine) for member in before.members}
    after = spread.changed(before, args.over, labels)
    _check_domains(after)
    is_change = after.spread is not (before.spread or Spread.MACHINES) or after.members != before.members
    if is_change and after.is_spread:
        _check_room(after, status)
    if not args.dry_run and after != before:
        steps = [commands.put(CLUSTER, after.dump())]
        if is_change:
            steps.append(commands.put(STATUS, judgement.respreading(after, status).dump()))
        if not await call.transaction([commands.modified_at(CLUSTER, item.mod)], steps):
            raise Failed("the storage has changed meanwhile, so nothing was done; try again")
    expected, most = spread.moving_bytes(before, after, status)
    return SpreadPlan(
        over=args.over,
        domains={member.name: member.domain for member in after.members if after.is_spread},
        is_change=is_change,
        moving_bytes=expected,
        moving_bytes_max=most,
    )


def _check_state(cluster: StorageCluster, status: StorageStatus, over: Spread) -> None:
    """The way back is always open, because it lets Ceph rebuild the copies of a lost site."""
    if cluster.is_external:
        raise Failed("this cluster uses an external Ceph, whose CRUSH rules Argosy does not change")
    if over is Spread.MACHINES and cluster.is_ready:
        return
    if membership.is_changing(cluster) or any(member.is_emptying for member in cluster.members):
        raise Failed("the storage's machines are being changed; 'argosy storage status' shows the progress")
    if status.health in (Health.BLOCKED, Health.UNKNOWN) or any(member.problem for member in status.members):
        raise Failed(f"all members must work before their data is moved: {status.reason}")


def _check_room(cluster: StorageCluster, status: StorageStatus) -> None:
    if lack := spread.lack_of_room(cluster.members, status):
        raise Failed(
            f"the copies do not fit, and a full disk would stop all writes: {lack}; "
            "add members there with 'argosy storage enable --machine MACHINE', or remove volumes or snapshots"
        )


def _check_domains(cluster: StorageCluster) -> None:
    if not spread.shortage(cluster):
        return
    places = ", ".join(f"{member.name}: {member.domain or 'no label'}" for member in cluster.members)
    raise Failed(
        f"the copies need {COPIES} {cluster.spread}, but the members have fewer ({places}); add one with "
        "'argosy storage enable --machine MACHINE', or correct the labels with 'argosy machine metadata'"
    )
