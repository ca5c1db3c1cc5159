"""Runs the blocking work of ports on threads, and passes its result or its error to a callback."""

from __future__ import annotations

import threading
from collections.abc import Callable


def call_in_thread[T](name: str, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
    """Call ``done`` with the result or the error.  The thread delays neither other work nor the end of the host."""

    def run() -> None:
        try:
            value = work()
        except Exception as error:
            done(None, error)
        else:
            done(value, None)

    threading.Thread(target=run, name=name, daemon=True).start()


def report[T](work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
    """Do the work, and pass ``done`` its result or its error."""
    try:
        result = work()
    except Exception as error:
        done(None, error)
    else:
        done(result, None)
