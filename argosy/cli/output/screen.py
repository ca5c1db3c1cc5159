"""Colours, tables and progress bars in a terminal.

Commands load this module only when they need it: loading rich takes longer than most of them.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from rich.console import Console, ConsoleOptions, RenderableType
from rich.progress import (
    BarColumn,
    DownloadColumn,
    MofNCompleteColumn,
    Progress,
    TextColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from .terminal import terminal_of, visible

_WORDS = {
    "green": "active ready passing running idle create start done good current resolved",
    "yellow": "unknown trial draining rebooting activating deactivating reloading auto-restart update paused waiting "
    "rolling-back maintenance",
    "red": "failing problem refused destroy bad rolled-back",
    "bold red": "failed lost unreachable cannot-write halted",
    "cyan": "downloading drained rolling canary",
    "bold cyan": "leader",
    "dim": "inactive dead none",
}
#: The style of a cell that has just this word.
STYLES = {word: style for style, words in _WORDS.items() for word in words.split()}


class _Console(Console):
    """Sends its own control sequences, and escapes those in the text that it is given."""

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        """The segments to print, with control characters escaped."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(visible(segment.text), segment.style)


console = _Console(file=terminal_of(sys.stdout), highlight=False, emoji=False)


def table(lines: Sequence[Sequence[str]]) -> Table:
    """A coloured table; the first line has the titles.  Empty columns give way if the terminal is too narrow."""
    columns = list(zip(*lines, strict=True))
    if sum(max(map(len, column)) + 2 for column in columns) - 2 > console.width:
        lines = list(zip(*(column for column in columns if set(column[1:]) != {"-"}), strict=True)) or lines
    built = Table(box=None, pad_edge=False, header_style="bold")
    for title in lines[0]:
        built.add_column(title)
    # The first column has the names that other commands take, so the others are cut first.
    built.columns[0].no_wrap = max(len(line[0]) for line in lines) <= console.width // 3
    for line in lines[1:]:
        built.add_row(*[Text(text, STYLES.get(text, "")) for text in line])
    return built


@contextmanager
def transfer(what: str, total: int | None) -> Iterator[Callable[[int], None]]:
    """A progress bar for bytes that arrive."""
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), DownloadColumn(), TimeRemainingColumn())
    with Progress(*columns, console=console, transient=True) as bar:
        task = bar.add_task(what, total=total)
        yield lambda size: bar.advance(task, size)


@contextmanager
def phases() -> Iterator[Callable[[str, int, int], None]]:
    """A progress bar on standard error, which is given what happens, the bytes done, and all bytes (0: unknown)."""
    figures = (DownloadColumn(), TransferSpeedColumn(), TimeRemainingColumn())
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), *figures)
    with Progress(*columns, console=_error_console(), transient=True) as bar:
        task = bar.add_task("", total=None)

        def draw(what: str, done: int, total: int) -> None:
            if what != bar.tasks[0].description:  # each phase has a rate of its own
                bar.reset(task, description=what, completed=done)
            bar.update(task, completed=done, total=total or None)

        yield draw


@contextmanager
def counter(what: str) -> Iterator[Callable[[int, int], None]]:
    """A progress bar on standard error, which is given the number of items done, and that of all."""
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with Progress(*columns, console=_error_console(), transient=True) as bar:
        task = bar.add_task(what, total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)


def _error_console() -> Console:
    return _Console(file=terminal_of(sys.stderr) or sys.stderr, highlight=False, emoji=False)
