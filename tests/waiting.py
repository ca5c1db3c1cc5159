"""Waiting in tests: a test says what must become true and by when, never how long something takes.

:func:`wait_until` is the only place that sleeps.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from http.client import HTTPException
from typing import Any

from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

#: Seconds within which whatever a healthy cluster does is done, on a machine that is slow and busy.
PATIENCE_S = 150.0
#: Seconds between two looks.  They grow to a tenth of the time waited: looking costs the hosts CPU time too.
LOOK_S, LOOK_S_MAX = 0.05, 0.25
#: What may go wrong with a question to a cluster that is being hurt: it is asked again.
NOT_YET = (RemoteError, ClientTimeout, UnreachableError, OSError, HTTPException, ValueError)
#: Each names the hosts that have exited unexpectedly since it was last called; see ``tests/real/exits.py``.
ALARMS: set[Callable[[], Iterable[str]]] = set()


class Timeout(AssertionError):
    """Something did not happen in time.  Unlike other failures, a busy machine may be the cause."""


class HostExited(AssertionError):
    """A host exited unexpectedly during a wait or a command."""


def new_exits() -> list[str]:
    """What the alarms report; each exit is reported once."""
    return [text for alarm in ALARMS.copy() for text in alarm()]


def wait_until[T](
    what: str, condition: Callable[[], T | None], seconds: float = PATIENCE_S, look_s: float = LOOK_S
) -> T:
    """Look until the condition gives something true, and return that; fail after ``seconds``, or on an alarm."""
    first = time.monotonic()
    last: Any = None
    exits: list[str] = []
    while True:
        begun = time.monotonic()
        try:
            seen = condition()
            if seen:
                return seen
            last = seen
        except NOT_YET as error:
            last = error
        if exits:  # only after one more look: the exit may be what the test waits for
            raise HostExited("\n".join([f"{what}: a host has exited; last seen: {last!r}", *exits]))
        if exits := new_exits():
            continue
        now = time.monotonic()
        if now - first > seconds:
            raise Timeout(f"{what}: not within {seconds:g} s; last seen: {last!r}")
        looked = now - begun  # no more than half of the time is spent looking
        time.sleep(max(look_s, looked, min((now - first) / 10, LOOK_S_MAX)))
