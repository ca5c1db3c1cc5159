"""Names the sites that a command is about to take down, and the starts that it is about to interrupt."""

from __future__ import annotations

from collections.abc import Iterable

from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs.traffic.ingress import OUTAGES, Outages, OutagesArguments
lazy from argosy.control.seen import Seen, picked
lazy from argosy_core.rules.troubles.applications.starts_at_work import describe_starts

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
) -> Seen | None:
    """Name the sites that need what is selected, on standard error, and return them if there are any.

    The starts at work that need it are named too.
    """
    arguments = OutagesArguments(all_sites, tuple(units), app, tuple(services), machine)
    outages = _ask(session, arguments)
    _warn_of(outages.about_sites(cause))
    if machine and outages.starts:
        warn(show.cell(f"the drain waits for {describe_starts(outages.starts)}"))
    _warn_of(outages.about_starts(cause))
    if not outages.down and not outages.impaired:
        return None
    return Seen.of(OUTAGES.of(arguments), picked(outages, "down", "impaired", "omitted"))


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
    arguments = OutagesArguments(False, tuple(units), app, tuple(services), machine, metadata or {})
    _warn_of(_ask(session, arguments).about_starts("this"))


def _ask(session: ClientSession, arguments: OutagesArguments) -> Outages:
    """Errors are left to the command itself."""
    if session.is_http:
        return Outages()
    try:
        return session.try_fetch(OUTAGES.query_of(arguments), min(session.timeout, _ANSWER_S))
    except RemoteError, ClientTimeout, UnreachableError:
        return Outages()


def _warn_of(warnings: list[str]) -> None:
    for warning in warnings:
        warn(show.cell(f"warning: {warning}"))
