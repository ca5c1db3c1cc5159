"""Supervision restarts failed actors one by one, and escalates if one fails too often, as in Erlang/OTP.

A child that fails is restarted behind the same reference. After more than ``restarts`` failures in ``within`` seconds,
it ends and its parent fails. If it has no supervised parent, the host process ends.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol

from .mailbox import Mailbox
from .registry import unregister


@dataclass(frozen=True, slots=True)
class RestartLimit:
    """An actor may restart ``restarts`` times in any ``within`` seconds, and waits ``backoff`` seconds before each."""

    restarts: int = 10
    within: float = 10.0
    backoff: float = 0.0


class Escalated(Exception):
    """A child failed more often than its restart limit allows."""


class Host(Protocol):
    """This is the part of the actor system that supervision needs."""

    def fatal(self, error: BaseException) -> None:
        """Handle an actor that has exceeded its restart limit and has no supervised parent."""

    def forget(self, mailbox: Mailbox) -> None:
        """Forget an actor that has ended for good."""


class Supervision:
    """This supervises one actor. It keeps the constructor's arguments, and creates each incarnation with them."""

    __slots__ = ("_args", "_class", "_kwargs", "limit", "system")

    def __init__(
        self, system: Host, cls: type[Any], args: tuple[Any, ...], kwargs: dict[str, Any], limit: RestartLimit
    ) -> None:
        self.system = system
        self._class = cls
        self._args = args
        self._kwargs = kwargs or None  # most have none, and an empty dictionary for each actor is not nothing
        self.limit = limit

    def create(self, mailbox: Mailbox) -> Any:
        """Create an incarnation behind the mailbox. Its constructor can already use the mailbox and the system."""
        cls = self._class
        actor: Any = object.__new__(cls)
        actor.actor_inbox = mailbox
        actor.system = self.system
        if mailbox.actor is None:
            mailbox.actor = actor  # a constructor may want a proxy of its own actor
        if self._kwargs is None:
            cls.__init__(actor, *self._args)
        else:
            cls.__init__(actor, *self._args, **self._kwargs)
        return actor

    def child_failed(self, mailbox: Mailbox, error: BaseException) -> None:
        """Restart the actor, or escalate to its parent."""
        now = mailbox.dispatcher.clock()
        recent = [at for at in mailbox.restart_at or () if now - at < self.limit.within]
        recent.append(now)
        mailbox.restart_at = recent
        mailbox.suspended = True
        if len(recent) > self.limit.restarts:
            self._escalate(mailbox, error)
            return
        mailbox.dispatcher.call_later(self.limit.backoff, lambda: mailbox.post(mailbox.restart))

    def _escalate(self, mailbox: Mailbox, error: BaseException) -> None:
        ref = mailbox.ref
        assert ref is not None
        unregister(ref)
        mailbox.mark_stopped()
        parent = mailbox.parent
        mailbox.close("failed")
        reason = Escalated(
            f"{mailbox.path} failed more than {self.limit.restarts} times in {self.limit.within:g} s; last: {error!r}"
        )
        if parent is None or parent.supervision is None:
            self.system.fatal(reason)
            return

        def crash() -> None:
            raise reason

        parent.post(crash)

    def forget(self, mailbox: Mailbox) -> None:
        """Tell the system that the actor has ended for good."""
        self.system.forget(mailbox)
