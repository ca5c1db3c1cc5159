"""References to local actors."""

from __future__ import annotations

from typing import Any

import pykka
from pykka import ActorDeadError

from .address import Address
from .future import Future
from .mailbox import Killed, Mailbox
from .pykka_internals import Envelope
from .registry import Stopped, urn


class Ref(Address, pykka.ActorRef[Any]):
    """A reference to a local actor; stays valid over restarts of the actor behind it."""

    __slots__ = ()

    # -- what Pykka's has as attributes; most references never need them -----------------

    @property
    def actor_class(self) -> type[Any]:  # type: ignore[override]
        """The class of the actor."""
        return self._mailbox.actor_class  # type: ignore[return-value]

    @property
    def actor_urn(self) -> str:  # type: ignore[override]
        """A name that no other actor has, in any process."""
        return urn(self._mailbox)

    @property
    def actor_inbox(self) -> Mailbox:  # type: ignore[override]
        """The mailbox."""
        return self._mailbox

    @property
    def actor_stopped(self) -> Stopped:  # type: ignore[override]
        """Set when the actor has ended."""
        return Stopped(self._mailbox)

    def is_alive(self) -> bool:
        """Whether the actor has not stopped."""
        return not self._mailbox.stopped

    def _actor_weakref(self) -> Any:  # type: ignore[override]
        return self._mailbox.actor

    # -- ours ------------------------------------------------------------------------------

    @property
    def path(self) -> str:
        """``machine/name`` of the actor, or empty for one outside a system."""
        return self._mailbox.path

    def ask(self, message: Any, *, block: bool = True, timeout: float | None = None) -> Any:
        """Send and get a future (``block=False``) or wait ``timeout`` seconds for the answer."""
        future: Future[Any] = Future(self)
        if self._mailbox.closed or not self.is_alive():
            future.fail(ActorDeadError(f"{self} not found"))
        else:
            self._mailbox.push(Envelope(message, future))
        return future.get(timeout=timeout) if block else future

    def kill(self) -> None:
        """Crash the actor as a bug would; its supervisor decides what follows."""

        def crash() -> None:
            raise Killed(f"{self.path} was killed on request")

        self._mailbox.post(crash)
