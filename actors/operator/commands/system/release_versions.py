"""Refuses a rollout whose Argosy could not run in this cluster."""

from __future__ import annotations

from fleet.records import UPDATES
from fleet.updates import version_change
from kernel.errors import Failed

from ....update.mirror import updates_of
from ...call import Call
from .release_ceph import find_manifest
from .releases import Channel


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
