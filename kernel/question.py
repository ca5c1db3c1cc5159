"""Non-blocking requests between actors. The reply is passed to a callback instead of being waited for.

A request is itself the item that is queued in the receiver's mailbox. It has the ``set`` and ``set_exception`` methods
of a future, which the mailbox calls with the handler's result, so a local request needs no separate future.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import Any, ClassVar

from .defects import witness
from .dispatch import Cancellable
from .errors import DeliveryError
from .mailbox import Mailbox
from .task import Asked, Resume

logger = logging.getLogger("argosy.actor")


class AskTimeout(DeliveryError):
    """Raised when an actor does not reply to a request within the timeout that was given to ``ask``."""

    code: ClassVar[str] = "AskTimeout"


class Question(Asked):
    """A request from one actor to another, with a timeout, whose reply is delivered through the asker's mailbox.

    The callback therefore runs between the asker's handlers, and can use the asker's state without locks. It is called
    exactly once, as ``then(value, error)``, unless the asker stops or restarts first.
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
        """Start the timeout and send the request. ``then(value, error)`` will be called with the outcome."""
        self._then = then
        self._deadline = self._asker.dispatcher.call_later(self._timeout, self._expire)
        send = getattr(self._ref, "send", None)
        if send is not None:
            send(self)
        else:
            # A reference to an actor on another machine has no ``send``, and returns the reply in a future.
            future = self._ref.ask(self.message, block=False, timeout=self._timeout)
            future.on_done(self._on_remote_reply)

    def set(self, value: Any = None) -> None:
        """Deliver a value as the reply. This may be called from any thread."""
        self._value = value
        self._asker.post(self._finish)

    def set_exception(self, exc_info: Any = None) -> None:
        """Deliver an exception as the reply: the one in the triple ``exc_info``, or else the one being handled."""
        self._error = (exc_info or sys.exc_info())[1]
        self._asker.post(self._finish)

    def _on_remote_reply(self, future: Any) -> None:
        """Deliver the value or the exception with which an actor on another machine has replied."""
        self._value = future.value
        self._error = future.error
        self._asker.post(self._finish)

    def _expire(self) -> None:
        """Deliver :class:`AskTimeout` as the reply, because the timeout has passed."""
        message_type = type(self.message).__name__
        self._error = AskTimeout(f"{self._ref} did not answer {message_type} within {self._timeout:g} s")
        self._asker.post(self._finish)

    def _finish(self) -> None:
        """Cancel the timeout and call the callback, at most once. The asker's mailbox runs this method.

        If the reply and the timeout arrive at about the same time, the callback may get either of them.
        """
        then = self._then
        self._then = None
        if then is None or self._asker.incarnation != self._incarnation:
            return  # The callback was called already, or the asker has been restarted since it asked.
        if self._deadline is not None:
            self._deadline.cancel()
        then(self._value, self._error)


class Back(Asked):
    """A request whose callback runs directly on the thread of the actor that replies.

    It is cheaper than a :class:`Question`, because it has no timeout and does not pass through the asker's mailbox. It
    is meant for callers that already run on that thread; see ``Address.ask_back``.
    """

    __slots__ = ("_then",)

    def __init__(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        self.message = message
        self._then = then

    def set(self, value: Any = None) -> None:
        """Call the callback with a value as the reply."""
        self._call(value, None)

    def set_exception(self, exc_info: Any = None) -> None:
        """Call the callback with an exception: the one in the triple ``exc_info``, or else the one being handled."""
        self._call(None, (exc_info or sys.exc_info())[1])

    def _call(self, value: Any, error: BaseException | None) -> None:
        """Call the callback, and log any exception that it raises, so that a caller's bug cannot crash the replier."""
        try:
            self._then(value, error)
        except Exception as failure:
            logger.exception("a callback of an ask failed")
            witness.note("a callback of an ask failed", failure)
