"""Names the sites that a command is about to take down."""

from __future__ import annotations

from actors.operator.verb import Query
from actors.operator.verbs.ingress import OUTAGES, Outages, OutagesArguments
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..session import ClientSession, warn

#: The seconds for which a warning may hold up its command.
_ANSWER_S = 5.0


def warn_of_outages(session: ClientSession, selection: OutagesArguments, cause: str = "this") -> bool:
    """Name the sites on standard error, and return whether there are any.

    Errors are left to the command itself. Hosts before 0.8.0 name no sites.
    """
    if session.is_http:
        return False
    try:
        outages = session.try_fetch(Query(OUTAGES.of(selection), Outages), min(session.timeout, _ANSWER_S))
    except (RemoteError, ClientTimeout, UnreachableError):
        return False
    if outages.down:
        warn(show.cell(f"warning: {cause} takes down {', '.join(outages.down)}"))
    if outages.impaired:
        warn(show.cell(f"warning: {cause} stops a service that is needed by {', '.join(outages.impaired)}"))
    if outages.omitted:
        warn(f"warning: {outages.omitted} more sites are affected; 'argosy ingress list' shows all")
    return bool(outages.down or outages.impaired)
