"""Schedules reads of many keys, which run in small steps between other work."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Protocol

from .subscriptions import Turns

#: Keys that are read, or encoded, in one step.
KEYS_PER_STEP = 200


class LargeRead(Protocol):
    """One request for many keys."""

    def steps(self) -> Iterator[None]:
        """Read the keys and answer, yielding after each step."""

    def fail(self, error: Exception) -> None:
        """Answer with the error that a step has raised."""


class LargeReads:
    """Runs large reads one after the other, because each occupies memory until its answer is sent."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._waiting: deque[tuple[LargeRead, Iterator[None]]] = deque()

    def add(self, read: LargeRead) -> None:
        """Queue a read."""
        self._waiting.append((read, read.steps()))
        self._turns.add(self)

    def step(self) -> bool:
        """Continue the first read."""
        read, steps = self._waiting[0]
        try:
            next(steps)
        except StopIteration:
            self._waiting.popleft()
        except Exception as error:  # whatever the cause, the other reads are still served
            self._waiting.popleft()
            read.fail(error)
        return bool(self._waiting)
