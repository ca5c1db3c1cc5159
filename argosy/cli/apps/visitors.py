"""Tells, from this computer's DNS, whether the visitors of each route's name would follow a failover."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from actors.operator.verbs.traffic.steering import APPROACHES
from kernel.util.host_port import host_of, is_loopback
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from argosy_core.rules.troubles.failover.visitors import Entrances, note_on

from ..session import ClientSession

#: Seconds that the cluster has to answer.
_ANSWER_S = 5.0


def expect_notes(session: ClientSession) -> None:
    """Send the question of :func:`notes` with the next command."""
    session.expect(APPROACHES.query(), timeout=_ANSWER_S)


def notes(
    session: ClientSession,
    look_up: Callable[[Collection[str]], Mapping[str, set[str]]],
    hosts: Collection[str] | None = None,
) -> dict[str, str]:
    """The notes on these names, or on those of all routes.  There are none if the cluster does not tell."""
    try:
        known = session.try_fetch(APPROACHES.query(), _ANSWER_S)
    except RemoteError, ClientTimeout, UnreachableError:
        return {}
    hosts = known.hosts if hosts is None else hosts
    if not hosts or all(is_loopback(addresses[0]) for addresses in known.machines.values()):
        return {}
    outer = {host_of(own): host_of(public) for own, public in session.reached_at().items()}
    names = {machine: {*own, outer.get(own[0], own[0])} for machine, own in known.machines.items()}
    found = look_up({name for name in set(hosts).union(*names.values()) if "*" not in name})
    machines = {machine: {address for name in own for address in found.get(name, ())} for machine, own in names.items()}
    entrances = Entrances(machines, known.floating, known.maintained, known.has_command, known.problems)
    return {host: note for host in hosts if (note := note_on(host, found.get(host), entrances))}
