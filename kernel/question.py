"""Asks of actors that do not block: the answer comes back as a call."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import Any

from .dispatch import Cancellable
from .mailbox import Mailbox
from .task import Asked, Resume

logger = logging.getLogger("argosy.actor")


class AskTimeout(Exception):
    """No answer within the time given to ``ask``."""


class Question(Asked):
    """What one actor asks another: queued there as it is, it takes the answer back to the turn of the asker.

    ``then(value, error)`` is called once, unless the asker stops or restarts first.
    """

    __slots__ = ("_asker", "_deadline", "_error", "_incarnation", "_ref", "_then", "_timeout", "_value")

    def __init__(self, asker: Mailbox, ref: Any, message: Any, timeout: float) -> None:
        self.message = message
        self._asker = asker
        self._incarnation = asker.incarnation
        self._ref = ref
        self._timeout = timeout
        self._then: Resume | None = None
        self._value: Any = None
        self._error: BaseException | None = None
        self._deadline: Cancellable | None = None

    def begin(self, then: Resume) -> None:
        """Send it."""
        self._then = then
        self._deadline = self._asker.dispatcher.call_later(self._timeout, self._expire)
        send = getattr(self._ref, "send", None)
        if send is not None:
            send(self)
        else:  # an actor on another machine
            self._ref.ask(self.message, block=False, timeout=self._timeout).on_done(self._take)

    def set(self, value: Any = None) -> None:
        """The answer; any thread may call."""
        self._value = value
        self._asker.post(self._finish)

    def set_exception(self, exc_info: Any = None) -> None:
        """The refusal."""
        self._error = (exc_info or sys.exc_info())[1]
        self._asker.post(self._finish)

    def _take(self, future: Any) -> None:
        self._value, self._error = future.value, future.error
        self._asker.post(self._finish)

    def _expire(self) -> None:
        what = type(self.message).__name__
        self._error = AskTimeout(f"{self._ref} did not answer {what} within {self._timeout:g} s")
        self._asker.post(self._finish)

    def _finish(self) -> None:
        """In a turn of the asker.  An answer that comes together with the time-out may be either."""
        then, self._then = self._then, None
        if then is None or self._asker.incarnation != self._incarnation:
            return  # answered already, or for an asker that has failed meanwhile
        if self._deadline is not None:
            self._deadline.cancel()
        then(self._value, self._error)


class Back(Asked):
    """Takes an answer on the thread of the actor that gives it."""

    __slots__ = ("_then",)

    def __init__(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        self.message = message
        self._then = then

    def set(self, value: Any = None) -> None:
        """The answer."""
        self._call(value, None)

    def set_exception(self, exc_info: Any = None) -> None:
        """The refusal."""
        self._call(None, (exc_info or sys.exc_info())[1])

    def _call(self, value: Any, error: BaseException | None) -> None:
        try:
            self._then(value, error)
        except Exception:  # its owner's fault, not that of the actor which answers
            logger.exception("a callback of an ask failed")
