"""Connects to the ingress from this computer: no host can see a firewall between itself and its visitors."""

from __future__ import annotations

from actors.operator.verbs.traffic.ingress import ENTRANCES
from argosy_core.rules.troubles.infrastructure.firewalls import closed_ingress
from argosy_core.rules.troubles.report import Problem
from kernel.util.host_port import host_of, is_loopback, join_host_port
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from .. import reach
from ..session import ClientSession


def probe(session: ClientSession) -> tuple[list[Problem], list[str]]:
    """The problems, and the machines that this computer does not reach at all; raises the errors of a command."""
    entrances = session.try_fetch(ENTRANCES.query())
    reached_at = session.reached_at() if entrances else {}
    outer = [(one, reached_at.get(one.transport, one.transport)) for one in entrances]
    remote = [(one, address, host_of(address)) for one, address in outer if not is_loopback(host_of(address))]
    accepting = reach.reachable(join_host_port(host, port) for one, _, host in remote for port in one.ports)
    closed = {
        one.machine: [port for port in one.ports if join_host_port(host, port) not in accepting]
        for one, _, host in remote
    }
    doubtful = {address for one, address, _ in remote if closed[one.machine] == one.ports}
    silent = doubtful - reach.reachable(doubtful)
    # a single server may have only ssh open
    logins = {
        at: join_host_port(host, 22) for one, at, host in remote if at in silent and one.transport in session.ssh()
    }
    answering = reach.reachable(logins.values())
    silent -= {address for address, login in logins.items() if login in answering}
    problems = [
        closed_ingress(one.machine, host, closed[one.machine], one.firewall)
        for one, address, host in remote
        if closed[one.machine] and address not in silent
    ]
    return problems, [one.machine for one, address, _ in remote if address in silent]


def warnings(session: ClientSession) -> list[str]:
    """The problems as lines for another command, which does not fail with the probe."""
    try:
        problems, _ = probe(session)
    except RemoteError, ClientTimeout, UnreachableError:
        return []
    return [f"{one.summary}: {one.reason}. {one.remedy}: {one.fix}" for one in problems]
