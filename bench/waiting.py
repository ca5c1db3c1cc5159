"""Waiting with a deadline."""

from __future__ import annotations

import time
from collections.abc import Callable
from http.client import HTTPException

from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

#: Seconds that anything but the measured work may take.
PATIENCE_S = 60.0


class OverdueError(Exception):
    """Something did not come about in time; the text says what."""


def until[T](what: str, condition: Callable[[], T], seconds: float = PATIENCE_S, look_s: float = 0.02) -> T:
    """Look again and again until the condition gives something true, and return that."""
    deadline = time.monotonic() + seconds
    last: object = None
    while True:
        try:
            seen = condition()
            if seen:
                return seen
            last = seen
        except (OSError, HTTPException, ValueError, RemoteError, ClientTimeout, UnreachableError) as error:
            last = error
        if time.monotonic() > deadline:
            raise OverdueError(f"{what}: not within {seconds:g} s (last seen: {last!r})")
        time.sleep(look_s)
