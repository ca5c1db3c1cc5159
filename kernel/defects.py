"""Tells the errors that an actor must expect from defects in Argosy's own code, and reports the defects.

A handler that catches every exception, so that its actor can go on, passes the exception to :func:`report_if_defect`.
A defect is then logged, counted in ``argosy_actor_defects``, and shown to the tests. Nothing in here ever stops an
actor or a host.

A defect that fails a request is reported where it occurs, because another host gets only an error code. The log omits
an error's text if that could quote a secret.
"""

from __future__ import annotations

import logging
import re
import traceback
from collections.abc import Iterator
from contextlib import contextmanager

import pykka

from .current import current
from .errors import ExpectedError
from .stats import Stats

logger = logging.getLogger("argosy.defect")

#: What another actor, the store or the outside may raise although all code is right.
EXPECTED_ERRORS = (ExpectedError, pykka.ActorDeadError, pykka.Timeout, OSError)
#: A defect that keeps occurring in one class of actors is logged once in so many seconds.
REPEAT_S = 600.0
#: The texts of these errors name parts of the code. Those of all others may quote data, and so a secret.
_WITH_HARMLESS_TEXT = (AttributeError, ImportError, IndexError, NameError, RecursionError, TypeError, ZeroDivisionError)
#: The most errors of a chain of causes that are logged.
_CAUSES_MAX = 5
#: This attribute marks an error that has been reported, because it may pass through several actors.
_REPORTED = "_argosy_reported"


class Witness:
    """Records defects and crashes of actors for a test or a benchmark. On a real host it is off, and keeps nothing."""

    def __init__(self) -> None:
        self.is_on = False
        self.records: list[str] = []
        self._provoked: tuple[str, ...] = ()

    def note(self, heading: str, error: BaseException) -> None:
        """Record an error with its whole traceback."""
        if self.is_on:
            text = f"{heading}\n{''.join(traceback.format_exception(error))}"
            if not any(re.search(pattern, text) for pattern in self._provoked):
                self.records.append(text)

    @contextmanager
    def provoking(self, *patterns: str) -> Iterator[None]:
        """Keep the errors that a test causes on purpose out of the records, if they match a regular expression."""
        outer = self._provoked
        self._provoked += patterns
        try:
            yield
        finally:
            self._provoked = outer


witness = Witness()


def report_if_defect(error: BaseException) -> None:
    """Report an error as a defect of the actor that has its turn, unless it is expected or was reported already."""
    if isinstance(error, EXPECTED_ERRORS):  # Refusals are frequent, so they do not read the clock.
        return
    mailbox = current.mailbox
    if mailbox is None:
        report_in(error, "a callback", None, 0.0)
    else:
        report_in(error, mailbox.path, mailbox.stats, mailbox.dispatcher.clock())


def report_in(error: BaseException, place: str, stats: Stats | None, now: float) -> None:
    """Do the same as :func:`report_if_defect` for any place, whose ``stats`` count defects and limit their log."""
    if isinstance(error, EXPECTED_ERRORS) or _REPORTED in vars(error):
        return
    vars(error)[_REPORTED] = True
    heading = f"a defect in {place}"
    witness.note(heading, error)
    if stats is not None and not stats.count_defect(_origin(error), now, REPEAT_S):
        return
    if logger.isEnabledFor(logging.ERROR):
        record = logger.makeRecord(logger.name, logging.ERROR, __file__, 0, "%s; it goes on", (heading,), None)
        record.exc_text = _traceback_of(error)  # With ``exc_info``, the formatter would print the error's text.
        logger.handle(record)


@contextmanager
def suppress_and_report() -> Iterator[None]:
    """Suppress every exception of a block, and report those that are defects."""
    try:
        yield
    except Exception as error:
        report_if_defect(error)


def _origin(error: BaseException) -> str:
    """Return the type of an error and the line that raised it, which together identify a defect."""
    frames = list(traceback.walk_tb(error.__traceback__))
    place = f"{frames[-1][0].f_code.co_filename}:{frames[-1][1]}" if frames else ""
    return f"{type(error).__name__} {place}"


def _traceback_of(error: BaseException) -> str:
    """Return the traceback of an error and its causes, as Python prints it, but without texts that may quote data."""
    parts: list[str] = []
    cause: BaseException | None = error
    while cause is not None and len(parts) < _CAUSES_MAX:
        text = str(cause) if type(cause) in _WITH_HARMLESS_TEXT else "(its text is withheld)"
        frames = "".join(traceback.format_tb(cause.__traceback__))
        parts.append(f"Traceback (most recent call last):\n{frames}{type(cause).__name__}: {text}")
        cause = cause.__cause__ or cause.__context__
    return "\n\nThat led to:\n\n".join(reversed(parts))
