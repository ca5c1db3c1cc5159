"""Reports the outcome of work that a port does on a thread."""

from __future__ import annotations

from collections.abc import Callable


def report[T](work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
    """Do the work, and pass ``done`` its result or its error."""
    try:
        result = work()
    except Exception as error:
        done(None, error)
    else:
        done(result, None)
