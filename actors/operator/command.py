"""The message that a client sends to a host: one verb and its arguments."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from transport.codec import wire


@wire(30)
@dataclass(frozen=True, slots=True)
class Command:
    """Ask: execute an operator's verb.  Answer: plain data."""

    verb: str
    args: dict[str, Any]
