"""Timers of actors."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .dispatch import Cancellable
from .mailbox import Mailbox


def _nothing() -> None:
    """What a timer that is over would do."""


class Timer:
    """A pending callback of one actor; cancelled when the actor stops or restarts."""

    __slots__ = ("_action", "_handle", "_incarnation", "_mailbox", "_period")

    def __init__(self, mailbox: Mailbox, delay: float, action: Callable[[], Any], period: float | None) -> None:
        self._mailbox = mailbox
        self._action = action
        self._period = period
        self._incarnation = mailbox.incarnation
        if mailbox.timers is None:
            mailbox.timers = {}
        mailbox.timers[self] = None
        self._handle: Cancellable | None = mailbox.dispatcher.call_later(delay, self._due)

    def cancel(self) -> None:
        """Do not fire (again)."""
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None
        self._action = _nothing  # what it would have called may hold whoever holds this timer
        if self._mailbox.timers is not None:
            self._mailbox.timers.pop(self, None)

    def _due(self) -> None:
        if self._handle is not None:
            self._mailbox.post(self._fire)

    def _fire(self) -> Any:
        if self._handle is None or self._incarnation != self._mailbox.incarnation:
            return None
        action = self._action
        if self._period is None:
            self.cancel()
        else:
            dispatcher = self._mailbox.dispatcher
            self._handle = dispatcher.call_later(dispatcher.align(self._period), self._due)
        return action()
