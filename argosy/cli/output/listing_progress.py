"""Shows how far a host has listed a repository for a command, and keeps the command from timing out meanwhile."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from actors.operator.verbs.backups import volume_backup as backup_verbs
from kernel.ports.backups import ListingProgress
from transport.client import Inquiry

lazy from .screen import counter

#: Seconds between two lines, where there is no terminal for a bar.
LINE_S = 10.0
_ACTIVITY = "reading the repository's snapshots"


@contextmanager
def watching() -> Iterator[Inquiry]:
    """Yield the question that accompanies a command.  Its answers are shown on standard error."""
    query = backup_verbs.LISTINGS.query()
    with ExitStack() as stack:
        display = _Display(stack)

        def is_at_work(answer: object) -> bool:
            listings = query.read(answer)
            if listings and listings[-1].read < listings[-1].total:
                display.show(listings[-1])
            return bool(listings)  # the host ends a listing that makes no progress

        yield Inquiry(query.command, is_at_work)


class _Display:
    """A bar in a terminal, and otherwise a line now and then.  A quick listing shows nothing."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._draw: Callable[[int, int], None] | None = None
        self._line_due = time.monotonic() + LINE_S

    def show(self, progress: ListingProgress) -> None:
        if sys.stderr.isatty():
            self._draw = self._draw or self._stack.enter_context(counter(_ACTIVITY))
            self._draw(progress.read, progress.total)
        elif time.monotonic() >= self._line_due:
            print(f"{_ACTIVITY}: {progress.read} of {progress.total}", file=sys.stderr, flush=True)
            self._line_due = time.monotonic() + LINE_S
