"""Refusals of an agent's requests."""

from __future__ import annotations

from kernel.errors import ArgosyError


class NotAllowed(ArgosyError):
    """An agent asked for something that is not its own; the message says what."""

    code = "not_allowed"


class UnknownAgent(ArgosyError):
    """The sender is not, or no longer, an agent of this cluster."""

    code = "unknown_agent"
