"""Names the sites that a command is about to take down, and the starts that it is about to interrupt."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..session import ClientSession, warn

if TYPE_CHECKING:
    from actors.operator.verbs.ingress import Outages, OutagesArguments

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

    The starts at work that need it are named too.
    """
    from actors.operator.verbs.ingress import OutagesArguments

    outages = _ask(session, OutagesArguments(all_sites, tuple(units), app, tuple(services), machine))
    if outages.down:
        warn(show.cell(f"warning: {cause} takes down {', '.join(outages.down)}"))
    if outages.impaired:
        warn(show.cell(f"warning: {cause} stops a service that is needed by {', '.join(outages.impaired)}"))
    if outages.omitted:
        warn(f"warning: {outages.omitted} more sites are affected; 'argosy ingress list' shows all")
    if machine and outages.starts:
        from fleet.troubles._starts_at_work import describe_starts

        warn(show.cell(f"the drain waits for {describe_starts(outages.starts)}"))
    _warn_of_data(cause, outages.starts)
    return bool(outages.down or outages.impaired)


def warn_of_starts(
    session: ClientSession,
    *,
    units: Iterable[str] = (),
    app: str = "",
    services: Iterable[str] = (),
    machine: str = "",
    metadata: dict[str, str] | None = None,
) -> None:
    """Name the starts at work that need what is selected, for a command after which that runs again."""
    from actors.operator.verbs.ingress import OutagesArguments

    arguments = OutagesArguments(False, tuple(units), app, tuple(services), machine, metadata or {})
    _warn_of_data("this", _ask(session, arguments).starts)


def _ask(session: ClientSession, arguments: OutagesArguments) -> Outages:
    """Errors are left to the command itself."""
    from actors.operator.verbs.ingress import OUTAGES, Outages

    if session.is_http:
        return Outages()
    try:
        return session.try_fetch(OUTAGES.query_of(arguments), min(session.timeout, _ANSWER_S))
    except RemoteError, ClientTimeout, UnreachableError:
        return Outages()


def _warn_of_data(cause: str, starts: list[str]) -> None:
    if starts:
        from fleet.troubles._starts_at_work import interruption

        warn(show.cell(f"warning: {interruption(cause, starts)}"))
