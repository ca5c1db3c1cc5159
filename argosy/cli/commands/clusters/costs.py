"""Warns of what a change of the cluster's members will cost."""

from __future__ import annotations

from actors.operator.verbs import cluster as cluster_verbs
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ...session import ClientSession, warn


def warn_of_costs(session: ClientSession, without: str = "", voters: int = 0) -> None:
    """Name each verdict that will turn to no. A failed check prevents nothing."""
    try:
        warnings = session.try_fetch(cluster_verbs.COSTS.query(without=without, voters=voters))
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        warn(f"the effect on failover was not checked: {error}")
        return
    for text in warnings:
        warn(text)
