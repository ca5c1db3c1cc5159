"""The versions of Argosy that a cluster's machines have, for commands that adapt to an upgrade."""

from __future__ import annotations

from actors.operator.verbs import machine as machine_verbs
from fleet.version import UNNAMED, is_older

from .session import ClientSession


def machine_versions(session: ClientSession) -> dict[str, str]:
    """By name of machine.  Hosts before 0.4.0 do not say, so all machines then count as the first version."""
    return {row["name"]: row.get("argosy", UNNAMED) for row in session.call(machine_verbs.LIST())}


def machines_lacking(session: ClientSession, version: str) -> list[str]:
    """The names of the machines that are older than a version."""
    return [name for name, own in machine_versions(session).items() if is_older(own, version)]
