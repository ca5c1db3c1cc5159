"""Names the sites that a command is about to take down."""

from __future__ import annotations

from collections.abc import Iterable

from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..session import ClientSession, warn

#: The seconds for which a warning may hold up its command.
_ANSWER_S = 5.0


def warn_of_outages(
    session: ClientSession,
    cause: str = "this",
    *,
    all_sites: bool = False,
    units: Iterable[str] = (),
    app: str = "",
    services: Iterable[str] = (),
    machine: str = "",
) -> bool:
    """Name the sites that need what is selected, on standard error, and return whether there are any.

    Errors are left to the command itself. Hosts before 0.8.0 name no sites.
    """
    from actors.operator.verbs.ingress import OUTAGES

    if session.is_http:
        return False
    query = OUTAGES.query(all=all_sites, units=tuple(units), app=app, services=tuple(services), machine=machine)
    try:
        outages = session.try_fetch(query, min(session.timeout, _ANSWER_S))
    except (RemoteError, ClientTimeout, UnreachableError):
        return False
    if outages.down:
        warn(show.cell(f"warning: {cause} takes down {', '.join(outages.down)}"))
    if outages.impaired:
        warn(show.cell(f"warning: {cause} stops a service that is needed by {', '.join(outages.impaired)}"))
    if outages.omitted:
        warn(f"warning: {outages.omitted} more sites are affected; 'argosy ingress list' shows all")
    return bool(outages.down or outages.impaired)
