"""A thread that changes the machine's network, so that the event loop never waits for a program."""

from __future__ import annotations

import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from argosy_core.rules.network.port import NetworkError, ProgramFailed

from ..defects import report_port_defect

logger = logging.getLogger("argosy.network")


def with_network_errors[T](work: Callable[[], T]) -> T:
    """Do the work, and raise each of its errors as a :class:`NetworkError`.  A defect is also reported."""
    try:
        return work()
    except ProgramFailed as error:
        raise ProgramFailed(str(error)) from None
    except (NetworkError, OSError) as error:
        raise NetworkError(str(error)) from None
    except Exception as error:  # such as a program's output in an unknown form: the units must keep their host
        logger.warning("the machine's network could not be read or changed")
        report_port_defect(error, "the work on the machine's network")
        raise NetworkError(f"unexpected {type(error).__name__}; the host's log has more") from None


class Worker:
    """Begins work in the order in which it was requested; a thread starts only when it is needed."""

    def __init__(self, name: str, threads: int = 1) -> None:
        self._executor = ThreadPoolExecutor(threads, name)

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """``done(value, error)`` is called on the worker's thread; every error is a :class:`NetworkError`."""

        def run() -> None:
            try:
                result = with_network_errors(work)
            except NetworkError as error:
                done(None, error)
            else:
                done(result, None)

        self._executor.submit(run)

    def close(self) -> None:
        """Drop the work that has not begun."""
        self._executor.shutdown(wait=False, cancel_futures=True)
