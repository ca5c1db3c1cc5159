"""Chooses among endpoints without waiting for silent ones: attempts overlap, as in Happy Eyeballs (RFC 8305)."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

#: Seconds after which the next attempt begins beside those that have not ended.
HEAD_START_S = 0.25
#: Seconds that the last attempt has, if an endpoint that is not ready has answered.
GRACE_S = 1.0


class Reached[T](NamedTuple):
    """An endpoint has answered."""

    link: T
    is_ready: bool


def race[T](
    attempts: Sequence[Callable[[], Reached[T]]],
    close: Callable[[T], None],
    seconds: float,
    extra_s: Callable[[], float] = lambda: 0.0,
) -> T:
    """The link of the first attempt that is ready, else of the first that succeeds; all others are closed.

    Each attempt must end by itself.  ``seconds``: what the caller has in all; most of it is left for its request.
    ``extra_s``: how much longer than usual the attempts need, because of their distance.
    Raises an ``ExceptionGroup`` if all fail.
    """
    begun = _Attempts(close)
    chosen = None
    try:
        for attempt in attempts:
            begun.add(attempt)
            if chosen := begun.first(min(HEAD_START_S, seconds / 2 / len(attempts)), must_be_ready=True):
                break
        chosen = chosen or begun.first(min(GRACE_S, seconds / 4), must_be_ready=True)
        chosen = chosen or begun.first(min(extra_s(), seconds / 4), must_be_ready=True)
        chosen = chosen or begun.first(None, must_be_ready=False)
        if chosen is None:
            raise ExceptionGroup("no endpoint answered", [one for one in begun.outcomes if isinstance(one, Exception)])
        return chosen.link
    finally:
        begun.close_all_but(chosen)


class _Attempts[T]:
    """Not ``concurrent.futures``: its import delays the start of a command, and its threads delay the end."""

    def __init__(self, close: Callable[[T], None]) -> None:
        self.outcomes: list[Reached[T] | Exception | None] = []  # None while the attempt runs
        self._close = close
        self._changed = threading.Condition()
        self._is_over = False

    def add(self, attempt: Callable[[], Reached[T]]) -> None:
        self.outcomes.append(None)
        threading.Thread(target=self._run, args=(attempt, len(self.outcomes) - 1), name="connect", daemon=True).start()

    def _run(self, attempt: Callable[[], Reached[T]], index: int) -> None:
        outcome: Reached[T] | Exception
        try:
            outcome = attempt()
        except Exception as error:
            outcome = error
        with self._changed:
            self.outcomes[index] = outcome
            self._changed.notify()
            if self._is_over and isinstance(outcome, Reached):
                self._discard(outcome)

    def first(self, seconds: float | None, must_be_ready: bool) -> Reached[T] | None:
        """Wait for a successful attempt; None once the time is over, or all have ended."""

        def found() -> Reached[T] | None:
            return next((one for one in self._reached() if one.is_ready or not must_be_ready), None)

        with self._changed:
            self._changed.wait_for(lambda: found() or None not in self.outcomes, seconds)
            return found()

    def close_all_but(self, chosen: Reached[T] | None) -> None:
        """Close the other links, and those that are reached later."""
        with self._changed:
            self._is_over = True
            for one in self._reached():
                if one is not chosen:
                    self._discard(one)

    def _discard(self, loser: Reached[T]) -> None:
        with suppress(OSError):
            self._close(loser.link)

    def _reached(self) -> list[Reached[T]]:
        return [one for one in self.outcomes if isinstance(one, Reached)]
