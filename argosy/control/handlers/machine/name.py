"""Commands that show and set the name of the cluster."""

from __future__ import annotations

from actors.operator.arguments import Arguments
from actors.operator.verbs.cluster import GivenName, RenameArguments
from argosy_core.rules.cluster.name import CLUSTER_NAME, ClusterName, check_name
from argosy_core.store import commands

from ...call import Call


async def show(call: Call, _: Arguments) -> GivenName:
    """Return the name as this host knows it, so that no quorum is needed."""
    item = await call.read(lambda store: store.live.get(CLUSTER_NAME), linearizable=False)
    return GivenName(ClusterName.load(item.value).name if item is not None else "")


async def rename(call: Call, args: RenameArguments) -> GivenName:
    """Set or remove the name."""
    if not args.name:
        await call.change(commands.delete(CLUSTER_NAME))
        return GivenName("")
    check_name(args.name)
    await call.change(commands.put(CLUSTER_NAME, ClusterName(args.name).dump()))
    return GivenName(args.name)
