"""Says what an operation has cost the visitors of applications."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from actors.operator.verbs import _interruptions as interruption_verbs
from fleet.ingress._interruptions import Interruption
from fleet.troubles.report import some
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import INTERRUPTED
from ..output import show
from ..session import UNREACHABLE, USAGE, ClientSession, warn
from .sites import ANSWER_S

#: The least seconds of a wait that is worth a line.
_NOTICED_S = 2.0


def of_release(session: ClientSession, name: str) -> list[Interruption]:
    """Return the interruptions of the newest release, or none if the cluster does not tell."""
    try:
        return session.try_fetch(interruption_verbs.SHOW.query(name), ANSWER_S)
    except (RemoteError, ClientTimeout, UnreachableError):
        return []


def describe(interruptions: Sequence[Interruption]) -> str:
    """Return one line about the worst of the interruptions, or an empty string if visitors have hardly noticed them."""
    refused = [one for one in interruptions if one.refused_s]
    held = [one for one in interruptions if one.waited_s >= _NOTICED_S]
    wait = f"had to wait for up to {max(one.waited_s for one in held):.0f} s" if held else ""
    if refused:
        seconds = max(1.0, *(one.refused_s for one in refused))
        refusal = f"warning: visitors of {some([one.route for one in refused])} were refused for {seconds:.0f} s"
        return f"{refusal}, and {wait}" if wait else refusal
    if failing := [one for one in interruptions if one.errors]:
        count = sum(one.errors for one in failing)
        errors = f"got {count} server error{'' if count == 1 else 's'} (5xx)"
        warning = f"warning: visitors of {some([one.route for one in failing])} {errors}"
        return f"{warning}, and {wait}" if wait else warning
    return f"note: visitors of {some([one.route for one in held])} {wait}" if held else ""


@contextmanager
def stated(session: ClientSession, application: str = "") -> Iterator[None]:
    """Say afterwards what the operation in this block has cost visitors, unless a person has left it with Ctrl-C."""
    began = time.monotonic()
    try:
        yield
    except SystemExit as ending:
        if ending.code not in (INTERRUPTED, UNREACHABLE, USAGE):
            _state_recent(session, application, began)
        raise
    _state_recent(session, application, began)


def _state_recent(session: ClientSession, application: str, began: float) -> None:
    seconds = time.monotonic() - began
    if seconds < _NOTICED_S:
        return
    with suppress(RemoteError, ClientTimeout, UnreachableError):
        found = session.try_fetch(interruption_verbs.SHOW_RECENT.query(application, seconds), ANSWER_S)
        if cost := describe(found):
            warn(show.cell(cost))
