"""Checks a rollout for a change of Ceph where the hosts are too old to do that."""

from __future__ import annotations

from contextlib import suppress

from actors.operator.first_versions import why_off
from actors.operator.verbs import kv
from actors.operator.verbs import release as release_verbs
from fleet.storage.cluster import CLUSTER, StorageCluster
from fleet.storage.status import STATUS, StorageStatus
from fleet.updates import ceph_change
from fleet.version import JUDGES_UPDATES
from transport.errors import RemoteError

from ..session import FAILED, ClientSession, die


def refuse_other_ceph(session: ClientSession, channel: str, version: str) -> None:
    """Exit if a member of the storage would get another major version than the monitors have."""
    if not why_off([JUDGES_UPDATES], [machine for machine in session.machines() if machine.role != "agent"]):
        return
    members = _present_versions(session, channel, version)
    published = [row for row in session.call(release_verbs.LIST(channel=channel)) if row["version"] == version]
    if not members or not published:
        return
    name = published[0]["manifest"]
    manifest = None
    with suppress(RemoteError):  # This host has no slots.
        manifest = session.try_call(release_verbs.CHUNKS_HERE(names=[name]))["chunks"].get(name)
    if reason := ceph_change.refusal(version, manifest, members):
        die(reason, FAILED)


def _present_versions(session: ClientSession, channel: str, version: str) -> dict[str, int]:
    stored = session.call(kv.GET(key=CLUSTER.decode()))
    if stored is None:
        return {}
    seen = session.call(kv.GET(key=STATUS.decode()))
    ceph = StorageStatus.load(seen["value"].encode()).ceph if seen is not None else 0
    rows = session.call(release_verbs.STATUS(channel=channel))["machines"]
    behind = {row["machine"] for row in rows if row["version"] != version}
    members = StorageCluster.load(stored["value"].encode()).members
    return {member.name: ceph for member in members if member.name in behind}
