"""Refuses a rollout that does not fit the cluster.

A release must keep the major version of the storage's Ceph, and its Argosy must be able to run in this cluster.
"""

from __future__ import annotations

from actors.operator.verbs.release import CHUNKS_HERE
from actors.storage.server_requests import Members
from actors.update.mirror import updates_of
from argosy_core.rules.records import UPDATES
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.updates import ceph_change, release, version_change
from kernel.defects import suppress_and_report
from kernel.errors import Failed

from ...call import Call
from .releases import Channel

#: Seconds that a machine has to answer.
_ANSWER_S = 5.0


async def refuse_other_ceph(call: Call, channel: Channel, sequence: int) -> None:
    """Raise :class:`Failed` if a member of the storage would get another major version from this release."""
    members = await _present_versions(call, channel.name, sequence)
    if not members:
        return
    signed = channel.releases[sequence].signed
    if reason := ceph_change.refusal(signed["version"], await find_manifest(call, signed["manifest"]), members):
        raise Failed(reason)


async def _present_versions(call: Call, channel: str, sequence: int) -> dict[str, int]:
    """Return the version of each member that would install the release, by name."""
    stored, seen = await call.read(lambda store: (store.live.get(CLUSTER), store.live.get(STATUS)))
    if stored is None:
        return {}
    await call.fleet.wait_until_ready()
    updates = updates_of(channel, call.fleet.items(UPDATES))
    servers = Members(call.actor, call.host.router, call.host.ports.clock, call.host.machine)
    versions = {}
    for member in StorageCluster.load(stored.value).members:
        if member.machine not in updates or updates[member.machine].sequence >= sequence:
            continue
        versions[member.name] = StorageStatus.load(seen.value).ceph if seen is not None else 0
        if call.fleet.is_alive(member.machine):
            with suppress_and_report():  # A silent member is taken to have the version of the monitors.
                versions[member.name] = (await servers.fitness(member.machine, _ANSWER_S)).ceph
    return versions


async def find_manifest(call: Call, name: str) -> bytes | None:
    """Until the rollout, only the host through which a release was published has its manifest."""
    hosts = [machine for machine, record in call.fleet.machines().items() if record.role != "agent"]
    for machine in dict.fromkeys([call.host.machine, *filter(call.fleet.is_alive, hosts)]):
        with suppress_and_report():  # It has no slots, or does not answer.
            chunks: dict[str, bytes] = (await call.on(machine, CHUNKS_HERE(names=[name]), _ANSWER_S))["chunks"]
            if name in chunks and release.digest(chunks[name]) == name:
                return chunks[name]
    return None


def running_versions(call: Call) -> dict[str, str]:
    """Return the version of Argosy by the name of each machine that is not lost."""
    machines = call.fleet.machines().items()
    return {record.name: record.argosy for machine, record in machines if call.fleet.is_alive(machine)}


async def refuse_other_argosy(call: Call, channel: Channel, sequence: int) -> None:
    """Raise :class:`Failed` if the release is too far from a machine's version, or needs another Python."""
    await call.fleet.wait_until_ready()
    updates = updates_of(channel.name, call.fleet.items(UPDATES))
    installing = [status.name for status in updates.values() if status.sequence < sequence]
    manifest = await find_manifest(call, channel.releases[sequence].signed["manifest"]) if installing else None
    if manifest is not None and (reason := version_change.refusal(manifest, running_versions(call), installing)):
        raise Failed(reason)
