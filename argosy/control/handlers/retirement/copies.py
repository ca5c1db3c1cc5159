"""Replaces a retiring machine's copies of the replicated storage and of pushed images.

Its Ceph disk is erased only when the other members have three copies. With two, the loss of another machine would block
writes.
"""

from __future__ import annotations

from actors.pace import Pace
from actors.storage.access import cluster_of, status_of
from actors.storage.server_requests import Members
from argosy_core.rules.images import copies as image_copies
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.records import name_in
from argosy_core.rules.retirement import storage
from argosy_core.rules.retirement.records import Blocker, Phase, Plan, Retirement
from argosy_core.rules.storage import judgement, membership, spread
from argosy_core.rules.storage.cluster import CLUSTER, COPIES, Member, StorageCluster
from argosy_core.rules.storage.cluster import Phase as MemberPhase
from argosy_core.rules.storage.server_port import Survey
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.troubles.report import some
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from transport.handshake import AGENT

from ...call import Call
from ...changes import retirements
from ...fleet_mirror import FleetMirror
from ...state.volumes import is_replicated, own_storage
from .pending import Pending, blocked


async def add_to_plan(call: Call, plan: Plan) -> None:
    """Add the machine's copies to a plan, and what keeps it in the storage."""
    plan.images = len(await _images_on(call, plan.machine))
    cluster = await own_storage(call)
    if cluster is None or cluster.member(plan.machine) is None:
        return
    plan.storage_members = sorted(member.name for member in storage.remaining_members(cluster, plan.machine))
    blocker = _storage_blocker(call.fleet, cluster, plan.machine)
    if blocker is None and not any(member.is_emptying for member in cluster.members):  # Moving data counts twice.
        blocker = storage.too_little_room(cluster, status_of(call.fleet.items(STATUS).get(STATUS)), plan.machine)
    if blocker is not None:
        plan.blockers.append(blocker)


def _storage_blocker(fleet: FleetMirror, cluster: StorageCluster, machine: str) -> Blocker | None:
    remaining = storage.remaining_members(cluster, machine)
    if len(remaining) < COPIES:
        successors = {
            record.name: spread.domain_of(cluster.spread, fleet.orders(other).merged(record.metadata))
            for other, record in fleet.machines().items()
            if record.role != AGENT and cluster.member(other) is None
            if fleet.is_alive(other) and fleet.orders(other).drain is None
        }
        apart = [name for name, domain in successors.items() if domain and domain not in spread.domains(remaining)]
        names = (name_in(REPLICATED, key) for key in fleet.items(REPLICATED))
        volumes = [volume for volume in names if is_replicated(fleet, volume)]
        blocker = storage.too_few_members(fleet.machine_name(machine), volumes, sorted(apart or successors))
        return storage.with_spread(blocker, cluster, shares_domain=bool(successors) and not apart)
    lost = [member.name for member in remaining if not fleet.is_alive(member.machine)]
    return storage.lost_members(lost) if lost else storage.too_few_domains(cluster, machine)


async def move_storage(call: Call, retirement: Retirement) -> Pending | None:
    """Have Ceph copy the member's data to the others, and remove the member only when they have all three copies."""
    machine = retirement.machine
    item, unchanged = await retirements.read_key(call, CLUSTER)
    cluster = cluster_of(item)
    if cluster is None:
        return None
    member = cluster.member(machine)
    if member is None:
        if retirement.phase is Phase.STORAGE and not await _is_complete(call, cluster):
            return Pending("waiting for the storage to become healthy")
        return None
    leaving = Pending("leaving the storage")
    if member.phase is MemberPhase.REMOVING:
        return leaving
    if blocker := _storage_blocker(call.fleet, cluster, machine):
        return blocked(blocker)
    if membership.is_changing(cluster):
        return Pending("waiting for another change of the storage's members")
    if not member.is_emptying:
        current, is_still_current = await retirements.read(call)
        if current == retirement:  # Otherwise it was canceled, and nobody would take the mark away again.
            marked = membership.emptying(cluster, machine)
            await call.transaction([unchanged, is_still_current], [commands.put(CLUSTER, marked.dump())])
        return _copying(0)
    remaining = storage.remaining_members(cluster, machine)
    survey = await _survey(call, remaining)
    percent = storage.copied_percent(survey, remaining)
    if percent < 100:
        return _copying(percent)
    if refusal := judgement.removal_refusal(cluster, survey, machine):
        return Pending(f"the storage still needs it: {refusal}")
    removing = membership.with_phase(cluster, [machine], MemberPhase.REMOVING)
    await call.transaction([unchanged], [commands.put(CLUSTER, removing.dump())])
    return leaving


async def _survey(call: Call, members: list[Member]) -> Survey:
    return await Members(call.actor, call.host.router, call.host.ports.clock, call.host.machine).tend(members)


async def _is_complete(call: Call, cluster: StorageCluster) -> bool:
    """Return whether all servers run. The stored status may be from before another member was made a monitor."""
    return judgement.status_of(cluster, await _survey(call, list(cluster.members)), {}).is_complete


def _copying(percent: int) -> Pending:
    return Pending(f"copying the storage's data to the other members: {percent}%")


async def _images_on(call: Call, machine: str) -> list[ImageRecord]:
    held = []
    pace = Pace(call.actor)
    for _, item in await call.read(lambda store: list(store.range(IMAGES, prefix_end(IMAGES)))):
        image = ImageRecord.load(item.value)
        if machine in image.holders:
            held.append(image)
        await pace.count()
    return held


async def move_images(call: Call, retirement: Retirement) -> Pending | None:
    """Wait until other machines have copied the pushed images, as they do by themselves for any drained machine."""
    fleet = call.fleet
    status = await call.status()
    others = set(filter(fleet.is_alive, [*status.voters, *status.learners])) - {retirement.machine}
    keepers = [voter for voter in others.intersection(status.voters) if fleet.orders(voter).drain is None]
    needed = max(1, min(image_copies.COPIES, len(keepers)))
    images = await _images_on(call, retirement.machine)
    lacking = {image.name for image in images if len(others.intersection(image.holders)) < needed}
    return Pending(f"copying images to other machines: {some(lacking)}") if lacking else None
