"""Sending to an actor on this host."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from mypy_extensions import mypyc_attr
from pykka import ActorDeadError

from .mailbox import Mailbox
from .question import Back
from .task import Asked


@mypyc_attr(allow_interpreted_subclasses=True)
class Address:
    """Where messages of one actor go; :class:`~kernel.ref.Ref` makes it a reference as Pykka has them."""

    __slots__ = ("_mailbox",)

    def __init__(self, mailbox: Mailbox) -> None:
        self._mailbox = mailbox

    def tell(self, message: Any) -> None:
        """Send without an answer; raises ``ActorDeadError`` if the actor has ended."""
        mailbox = self._mailbox
        if mailbox.room <= len(mailbox.user):
            if mailbox.closed:
                raise ActorDeadError(f"{self} not found")
            mailbox.push(message)
            return
        append = mailbox.append
        append(message)  # as Mailbox.push does; a call less where it counts
        if not mailbox.awake:
            mailbox.wake()

    def offer(self, message: Any) -> bool:
        """Send without an answer; False, and a dead letter, if the actor has ended."""
        mailbox = self._mailbox
        if mailbox.closed:
            mailbox.count_dead("dead")
            return False
        mailbox.push(message)
        return True

    def send(self, question: Asked) -> None:
        """Send a message that takes its answer itself."""
        if self._mailbox.closed:
            question.set_exception((ActorDeadError, ActorDeadError(f"{self} not found"), None))
        else:
            self._mailbox.push(question)

    def ask_back(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        """Send, and have ``then(value, error)`` called once, on the thread of the actor that answers.

        For callers on that very thread: it needs no future.
        """
        self.send(Back(message, then))

    @property
    def view(self) -> Any:
        """What the actor shows to others on its thread (:meth:`Actor.show`); None until it does."""
        return self._mailbox.view
