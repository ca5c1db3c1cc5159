"""Completes the ``machine add`` commands of advice with what only the context file knows."""

from __future__ import annotations

from collections.abc import Sequence
lazy import shlex

from msgspec.structs import replace

from argosy_core.rules.troubles.equipment import MEMBER, NEW_MACHINE
from argosy_core.rules.troubles.report import Problem
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs import machine as machine_verbs

from ..session import ClientSession


def with_destinations(session: ClientSession, findings: Sequence[Problem]) -> list[Problem]:
    """Return the findings with the ssh destinations of members, and with ``--public`` if those have needed it."""
    tunnels = session.ssh() if any(NEW_MACHINE in finding.fix for finding in findings) else {}
    if not tunnels:
        return list(findings)
    try:
        rows = session.try_fetch(machine_verbs.LIST.query())
    except RemoteError, ClientTimeout, UnreachableError:
        return list(findings)
    words = {}
    for row in rows:
        tunnel = tunnels.get(row.address)
        if tunnel is None:
            continue
        words[MEMBER + row.name] = shlex.quote(tunnel.destination)
        if tunnel.address != row.address:  # It advertises the address of its NAT.
            words |= {first: f"--public {first}" for first in (NEW_MACHINE, f"{NEW_MACHINE}1")}
    return [
        replace(finding, fix=" ".join(words.get(word, word) for word in finding.fix.split(" "))) for finding in findings
    ]
