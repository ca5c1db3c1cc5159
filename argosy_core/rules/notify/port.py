"""The port through which a host sends notifications."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, Protocol

from msgspec import Struct

#: Seconds after which an attempt is abandoned, whatever the server does.
SEND_S = 30.0


class Message(Struct, frozen=True):
    """Plain text that is ready for one service."""

    title: str
    body: str
    level: Literal["failure", "success", "info"]


class Outcome(Struct, frozen=True):
    """How an attempt has ended.  ``error`` has no part of the URL, and nothing that the server has written."""

    error: str = ""
    may_have_arrived: bool = False
    service: str = ""  # of a URL that was only checked
    chars_max: int = 0  # of a message to it


class Sender(Protocol):
    """Works outside the actors; any thread may call ``done``."""

    def send(self, url: str, message: Message | None, done: Callable[[Outcome, None], None]) -> None:
        """Send a message within :data:`SEND_S`; without one, only check the URL."""

    def ping(self, url: str, done: Callable[[Outcome, None], None]) -> None:
        """Call a heartbeat URL."""
