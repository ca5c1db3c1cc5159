"""The problems of a host: faults that it has found in itself and that an operator has to repair.

Any actor on the event loop reports the result of a check, and clears it in the same way::

    self.system.problems.report("engine", "engine down: the container engine does not answer")
    self.system.problems.clear("engine")

Both may be repeated at every check: only changes are logged and published.  Problems outlive the restart of
an actor, so an actor also clears what it does not remember having reported.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

logger = logging.getLogger("argosy.problems")

#: Characters of one problem; the rest is cut.
PROBLEM_CHARS_MAX = 500


@dataclass(frozen=True, slots=True)
class ProblemsChanged:
    """Published on this host: a problem has appeared, changed or ended."""


@dataclass(frozen=True, slots=True)
class _Problem:
    text: str
    cannot_write: bool


class Problems:
    """At most one problem for each source, which is a fixed name such as ``disk``."""

    def __init__(self, publish: Callable[[ProblemsChanged], None]) -> None:
        self._publish = publish
        self._by_source: dict[str, _Problem | None] = {}

    def report(self, source: str, text: str, cannot_write: bool = False) -> None:
        """Set the problem of a source; an empty text clears it.

        ``text`` reads ``summary: cause and remedy``; tables show only the summary.  Everybody who sees the
        machine can read it, and each new text is a write to the store: it contains no secret and no changing number.
        ``cannot_write``: the machine gets no new units, fails ``/health`` and does not count for the quorum margin.
        """
        before = self._by_source.get(source)
        line = " ".join(text.encode(errors="replace").decode().split())[:PROBLEM_CHARS_MAX]
        problem = self._by_source[source] = _Problem(line, cannot_write) if line else None
        if problem == before:
            return
        if problem is not None:
            logger.error("problem: %s", problem.text)
        elif before is not None:
            logger.warning("problem resolved: %s", before.text)
        self._publish(ProblemsChanged())

    def clear(self, source: str) -> None:
        """End the problem of a source, if it has one."""
        self.report(source, "")

    def text_of(self, source: str) -> str:
        """The problem of a source; empty if it has none."""
        problem = self._by_source.get(source)
        return problem.text if problem is not None else ""

    @property
    def texts(self) -> tuple[str, ...]:
        """The current problems, ordered by source."""
        found = (self._by_source[source] for source in sorted(self._by_source))
        return tuple(problem.text for problem in found if problem is not None)

    @property
    def cannot_write(self) -> bool:
        """Whether one of them keeps this machine from writing."""
        return any(problem is not None and problem.cannot_write for problem in self._by_source.values())

    def sources(self) -> dict[str, bool]:
        """Every source that has been checked, and whether it has a problem."""
        return {source: problem is not None for source, problem in self._by_source.items()}
