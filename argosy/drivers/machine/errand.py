"""Work that may wait for a disk for ever, on behalf of a thread that must not.  Standard library only."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress


class Errand:
    """Runs one function on a thread of its own.  Requests during a run cause one more run."""

    def __init__(self, work: Callable[[], None]) -> None:
        self._work = work
        self._changed = threading.Condition()
        self._asked = self._done = 0
        self._has_thread = False

    @property
    def is_pending(self) -> bool:
        """Whether a request has not been served yet."""
        return self._done < self._asked

    def run(self, seconds: float = 0.0) -> None:
        """Ask for a run, and wait for it for at most ``seconds``; not at all if an earlier one has not ended."""
        with self._changed:
            was_pending = self.is_pending
            self._asked += 1
            if not self._has_thread:
                with suppress(RuntimeError):  # at the limit of tasks; the next request tries again
                    threading.Thread(target=self._serve, daemon=True).start()
                    self._has_thread = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self.is_pending, 0.0 if was_pending else seconds)

    def _serve(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self.is_pending)
                asked = self._asked
            with suppress(OSError):  # a disk that is full or broken
                self._work()
            with self._changed:
                self._done = asked
                self._changed.notify_all()
