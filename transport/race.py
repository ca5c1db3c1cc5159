"""Chooses among endpoints without waiting for silent ones: attempts overlap, as in Happy Eyeballs (RFC 8305)."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from functools import partial
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T")

#: Seconds after which the next attempt begins beside those that have not ended.
HEAD_START_S = 0.25
#: Seconds that the last attempt has, if an endpoint that is not ready has answered.
GRACE_S = 1.0


class Reached(NamedTuple, Generic[T]):
    """An endpoint has answered."""

    link: T
    is_ready: bool


def race(attempts: Sequence[Callable[[], Reached[T]]], close: Callable[[T], None], seconds: float) -> T:
    """The link of the first attempt that is ready, else of the first that succeeds; all others are closed.

    Each attempt must end by itself.  ``seconds``: what the caller has in all; most of it is left for its request.
    Raises an ``ExceptionGroup`` if all fail.
    """
    begun: list[Future[Reached[T]]] = []
    chosen = None
    try:
        for attempt in attempts:
            begun.append(_begin(attempt))
            if chosen := _first(begun, min(HEAD_START_S, seconds / 2 / len(attempts)), must_be_ready=True):
                break
        chosen = chosen or _first(begun, min(GRACE_S, seconds / 4), must_be_ready=True)
        chosen = chosen or _first(begun, math.inf, must_be_ready=False)
        if chosen is None:
            raise BaseExceptionGroup("no endpoint answered", [error for one in begun if (error := one.exception())])
        return chosen.result().link
    finally:
        for one in begun:
            if one is not chosen:
                one.add_done_callback(partial(_discard, close))


def _begin(attempt: Callable[[], T]) -> Future[T]:
    """Not in an executor, whose threads would delay the end of the program."""
    outcome: Future[T] = Future()

    def run() -> None:
        try:
            outcome.set_result(attempt())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, name="connect", daemon=True).start()
    return outcome


def _first(begun: list[Future[Reached[T]]], seconds: float, must_be_ready: bool) -> Future[Reached[T]] | None:
    """Wait for a successful attempt; None once the time is over, or all have ended."""
    deadline = time.monotonic() + seconds
    while True:
        running = [one for one in begun if not one.done()]
        for one in begun:
            if one.done() and one.exception() is None and (one.result().is_ready or not must_be_ready):
                return one
        left = deadline - time.monotonic()
        if not running or left <= 0:
            return None
        wait(running, min(left, threading.TIMEOUT_MAX), FIRST_COMPLETED)


def _discard(close: Callable[[T], None], attempt: Future[Reached[T]]) -> None:
    if attempt.exception() is None:
        close(attempt.result().link)
