"""The verbs that the web page may call on a host's open port, and the answers that its visitors share."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from actors.operator.command import Command
from argosy.control.access import Forbidden
from kernel.address import Address
from kernel.errors import CodedError

from . import page_calls
from .page_calls import Reply
from .public_answers import ANSWERS, public_error

VERBS = frozenset(ANSWERS)
#: Seconds for which one answer is served to all visitors.
SHARED_S = 0.5
#: Different calls that are executed at once, and answers that are kept.
CALLS_MAX = 16
ANSWERS_MAX = 32


class PublicViews:
    """Executes each distinct call once for all visitors who make it at about the same time."""

    def __init__(self, control: Address, now: Callable[[], float]) -> None:
        """``control``: the control actor."""
        self._control = control
        self._now = now
        self._waiting: dict[bytes, list[Callable[[Reply], None]]] = {}
        self._answers: dict[bytes, tuple[float, Reply]] = {}  # the oldest first

    def get(self, command: Command, then: Callable[[Reply], None]) -> None:
        """``then`` gets the answer to a command, or its refusal."""
        if command.verb not in VERBS:
            then(page_calls.failure(Forbidden(f"{command.verb[:60]!r} is not public; use 'argosy console'")))
            return
        key = msgspec.json.encode([command.verb, command.args])
        known = self._answers.get(key)
        if known is not None and self._now() - known[0] < SHARED_S:
            then(known[1])
        elif key in self._waiting:
            self._waiting[key].append(then)
        elif len(self._waiting) >= CALLS_MAX:
            then(page_calls.failure(CodedError("overloaded", f"calls_max: {CALLS_MAX} views are being read")))
        else:
            self._waiting[key] = [then]
            self._control.ask_back(command, lambda value, error: self._done(command.verb, key, value, error))

    def _done(self, verb: str, key: bytes, value: object, error: BaseException | None) -> None:
        waiting = self._waiting.pop(key)
        reply = page_calls.result(ANSWERS[verb](value)) if error is None else page_calls.failure(public_error(error))
        self._answers.pop(key, None)
        self._answers[key] = self._now(), reply
        if len(self._answers) > ANSWERS_MAX:
            del self._answers[next(iter(self._answers))]
        for then in waiting:
            then(reply)
