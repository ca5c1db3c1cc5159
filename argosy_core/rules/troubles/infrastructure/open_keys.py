"""The doctor's warning about listeners at which other machines can read and write keys without credentials."""

from __future__ import annotations

from collections.abc import Collection

from ...records import MachineRecord
from ..report import Check, Problem, some
from ..trouble import argosy


def of_listeners(machines: Collection[MachineRecord]) -> list[Problem]:
    """Return one problem for all such listeners, in a cluster without etcd's authentication.

    An agent passes its clients on to any voter, so the voters' settings decide for it.
    """
    has_open_voter = any(not one.closes_keys for one in machines if one.role != "agent")
    listeners = sorted(
        f"{one.name} at {address}"
        for one in machines
        if (has_open_voter if one.role == "agent" else not one.closes_keys)
        for address in one.exposed_listeners
    )
    if not listeners:
        return []
    problem = Problem(
        check=Check.MACHINES,
        id="open-keys",
        summary="other machines can read and write keys without credentials",
        reason=f"the key-value API is open on {some(listeners)}",
        remedy="Set open-keys = false on all voters, or require client certificates with tls-client-ca. If the "
        "listener is only for Prometheus, remove it, and use the one for metrics",
        fix=argosy("cluster", "metrics", "on"),
    )
    return [problem]
