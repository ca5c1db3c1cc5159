"""Says what a release has cost the visitors of its application."""

from __future__ import annotations

from collections.abc import Sequence

from actors.operator.verbs import _interruptions as interruption_verbs
from fleet.ingress._interruptions import Interruption
from fleet.troubles.report import some
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession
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
    if refused := [one for one in interruptions if one.refused_s]:
        seconds = max(1.0, *(one.refused_s for one in refused))
        return f"warning: visitors of {some([one.route for one in refused])} were refused for {seconds:.0f} s"
    if held := [one for one in interruptions if one.waited_s >= _NOTICED_S]:
        seconds = max(one.waited_s for one in held)
        return f"note: visitors of {some([one.route for one in held])} had to wait for up to {seconds:.0f} s"
    return ""
