"""Says what an operation has cost the visitors of applications."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress

from actors.operator.verb import Query
from argosy_core.rules.ingress.outages.interruptions import Interruption
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.ingress.route_options import LONGEST_HOLD_S
from argosy_core.rules.wording import counted
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs.traffic import interruptions as interruption_verbs

from ..following import INTERRUPTED, Advice, Follower, Pulse, deadline_of
from ..output import show
from ..session import UNREACHABLE, USAGE, ClientSession, warn
from .sites import ANSWER_S

#: The least seconds of a wait that is worth a line.
_NOTICED_S = 2.0
#: Seconds between two questions while visitors are held.
_POLL_S = 0.25

_Question = Callable[[], Query[list[Interruption]]]


def of_release(session: ClientSession, name: str, has_failed: bool = False) -> list[Interruption]:
    """Return the newest release's interruptions once its holds are over, or none if the cluster does not tell."""
    return _await_holds(session, lambda: interruption_verbs.SHOW.query(name), has_failed)


def state_release(session: ClientSession, name: str, has_failed: bool = False) -> None:
    """Wait for the holds of the newest release, and say what it has cost visitors."""
    _state(of_release(session, name, has_failed))


def _ask(session: ClientSession, question: _Question) -> list[Interruption] | None:
    try:
        return session.try_fetch(question(), ANSWER_S)
    except RemoteError, ClientTimeout, UnreachableError:
        return None


def _await_holds(session: ClientSession, question: _Question, has_failed: bool) -> list[Interruption]:
    """Ask until the routes that are held now have been released.

    If the wait is cut short, the command exits without success, unless it has a failure of its own to report.
    """
    found = _ask(session, question) or []
    if not _holding(found):
        return found
    follower = _HoldFollower(session, question, found)
    with suppress(SystemExit) if has_failed else nullcontext():
        follower.follow(found)
    return follower.found


class _HoldFollower(Follower[list[Interruption]]):
    """Follows holds that outlast their operation. Each ingress limits them."""

    def __init__(self, session: ClientSession, question: _Question, found: list[Interruption]) -> None:
        super().__init__(session)
        self.found = found
        self.pause_s = _POLL_S
        self.deadline = min(time.monotonic() + LONGEST_HOLD_S, deadline_of(session))
        self._question = question
        self._routes = _holding(found)
        self._announce_at = time.monotonic() + _NOTICED_S

    def question(self) -> Query[list[Interruption]]:
        return self._question()

    def observe(self, answer: list[Interruption]) -> Pulse:
        self.found = answer
        self._routes = [route for route in _holding(answer) if route in self._routes]
        if self._routes and time.monotonic() >= self._announce_at:
            warn(show.cell(f"waiting while the ingress holds the visitors of {some(self._routes)}"))
            self._announce_at = math.inf
        return Pulse.ACTIVE if self._routes else Pulse.FINISHED

    def advice(self) -> Advice:
        return Advice(show.cell(f"holding the visitors of {some(self._routes)}"), "argosy app list")


def _holding(interruptions: Sequence[Interruption]) -> list[str]:
    return [one.route for one in interruptions if one.is_holding]


def describe(interruptions: Sequence[Interruption], remedy: str = "") -> str:
    """Return one line about the worst of the interruptions, or an empty string if visitors have hardly noticed them.

    The line ends with ``remedy``, and with the options whose times were too short.
    """
    cost = _describe_cost(interruptions)
    parts = [cost, remedy] if cost else []
    if any(one.exceeded_hold for one in interruptions):
        parts.append("the route option hold= lets them wait longer")
    if cut_off := [one.route for one in interruptions if one.exceeded_finish]:
        overrun = f"requests to {some(cut_off)} were still in flight at a stop"
        parts += [overrun if cost else f"note: {overrun}", "the route option finish= gives them more time"]
    return "; ".join(filter(None, parts))


def _describe_cost(interruptions: Sequence[Interruption]) -> str:
    refused = [one for one in interruptions if one.refused_s]
    held = [one for one in interruptions if one.waited_s >= _NOTICED_S or one.is_holding]
    wait = f"had to wait for up to {max(one.waited_s for one in held):.0f} s" if held else ""
    if _holding(held):
        wait = f"{wait} so far, and are still waiting"
    if refused:
        seconds = max(1.0, *(one.refused_s for one in refused))
        refusal = f"warning: visitors of {some([one.route for one in refused])} were refused for {seconds:.0f} s"
        return f"{refusal}, and {wait}" if wait else refusal
    if failing := [one for one in interruptions if one.errors]:
        count = sum(one.errors for one in failing)
        errors = f"got {counted(count, 'server error')} (5xx)"
        warning = f"warning: visitors of {some([one.route for one in failing])} {errors}"
        return f"{warning}, and {wait}" if wait else warning
    return f"note: visitors of {some([one.route for one in held])} {wait}" if held else ""


@contextmanager
def stated(session: ClientSession, application: str = "", no_block: bool = False) -> Iterator[None]:
    """Wait for the holds of the operation in this block, and say what it has cost visitors.

    Nothing is said if the command does not wait for its operation, or if a person has left it with Ctrl-C. A failed
    command ends at once, because the remedy that it has named may still help the visitors who are being held.
    """
    began = time.monotonic()

    def question() -> Query[list[Interruption]]:
        return interruption_verbs.SHOW_RECENT.query(application, time.monotonic() - began)

    try:
        yield
    except SystemExit as ending:
        if not ending.code:
            _state(_await_holds(session, question, has_failed=False))
        elif ending.code not in (INTERRUPTED, UNREACHABLE, USAGE):
            _state(_ask(session, question) or [])
        raise
    if not no_block:
        _state(_await_holds(session, question, has_failed=False))


def _state(interruptions: Sequence[Interruption]) -> None:
    if cost := describe(interruptions):
        warn(show.cell(cost))
