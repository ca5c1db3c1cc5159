"""Formats answers: tables with colour in a terminal, plain columns when piped, JSON for programs."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, cast

import click
from msgspec import Struct

from argosy_core.rules.wording import format_size
lazy from actors.operator.verbs.machine import MachineRow

from ..session import print_json, warn
from .terminal import visible, visible_line
lazy from . import screen
lazy from .pulse import pulse

#: The most problems of machines that a command prints in full.
PROBLEMS_SHOWN = 10
#: Titles of a table, and for each the key of its value in a row, or a function of the row.
type Columns = Sequence[tuple[str, str | Callable[[Any], Any]]]
#: The same for rows with a type, against which the functions are checked.
type ColumnsOf[_Row] = Sequence[tuple[str, Callable[[_Row], object]]]


# -- answers ------------------------------------------------------------------------------------


class Table(Struct, frozen=True):
    """Rows, and which of their values are shown."""

    rows: Iterable[Mapping[str, Any]]
    columns: Columns

    @classmethod
    def of[Row](cls, rows: Iterable[Row], columns: ColumnsOf[Row]) -> Table:
        """Return the table of typed rows.  The titles must differ."""
        values = [{title: value_of(row) for title, value_of in columns} for row in rows]
        return cls(values, [(title, title) for title, _ in columns])


class _Attributes:
    """Presents the keys of a plain row as attributes.  A missing one is None."""

    def __init__(self, row: Mapping[str, object]) -> None:
        self._row = row

    def __getattr__(self, name: str) -> object:
        return self._row.get(name)


def for_plain_rows[Row](columns: ColumnsOf[Row]) -> Columns:
    """Return the same columns for rows that are dictionaries."""

    def adapted(value_of: Callable[[Row], object]) -> Callable[[Mapping[str, object]], object]:
        return lambda row: value_of(cast("Row", _Attributes(row)))

    return [(title, adapted(value_of)) for title, value_of in columns]


class Answer:
    """What a command found out or did; :func:`argosy.cli.commands.options.answers` prints it."""

    def __init__(
        self,
        data: Any,
        *parts: str | bytes | Table,
        warnings: Iterable[str] = (),
        error: str = "",
        hint: str = "",
        status: int = 0,
    ) -> None:
        """``data``: for ``--json``; ``parts``, and an ``error``: the same for people.

        ``warnings`` go to standard error; ``hint``: the next step, for somebody at a terminal;
        ``status``: what the command exits with.
        """
        self.data = data
        self.parts = parts
        self.warnings = warnings
        self.error = error
        self.hint = hint
        self.status = status

    def print(self, as_json: bool) -> None:
        """Print it, and exit if it has a status."""
        for warning in self.warnings:
            warn(warning)
        if as_json:
            print_json(self.data)
        else:
            for part in self.parts:
                table(part.rows, part.columns) if isinstance(part, Table) else click.echo(part)
            if self.error:
                warn(self.error)
            if self.hint and sys.stdout.isatty():
                screen.console.print(self.hint, style="dim", markup=False, soft_wrap=True)
        if self.status:
            raise SystemExit(self.status)


def is_for_person() -> bool:
    """Return whether the output goes to a terminal, rather than to a script."""
    return sys.stdout.isatty()


def diff(changes: Iterable[str]) -> None:
    """Print the lines of a unified diff, with colours in a terminal."""
    for line in changes:
        if sys.stdout.isatty():
            colour = {"+": "green", "-": "red"}.get(line[:1], "dim")
            screen.console.print(visible(line), style=colour, markup=False, soft_wrap=True)
        else:
            click.echo(line)


def table(rows: Iterable[Mapping[str, Any]], columns: Columns) -> None:
    """Print rows: a coloured table, or aligned plain columns when piped."""
    if sys.stdout.isatty():
        screen.console.print(screen.table(lines(rows, columns)))
        return
    printed = lines(rows, columns)
    widths = [max(map(len, column)) for column in zip(*printed, strict=True)]
    for line in printed:
        print("  ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip())


def lines(rows: Iterable[Mapping[str, Any]], columns: Columns) -> list[list[str]]:
    """The titles of a table, and the cells of each row."""
    texts = ([cell(row.get(of) if isinstance(of, str) else of(row)) for _, of in columns] for row in rows)
    return [[title for title, _ in columns], *texts]


@contextmanager
def progress(what: str, total: int | None) -> Iterator[Callable[[int], None]]:
    """A bar for bytes that arrive, in a terminal; otherwise lines on stderr, if they take long."""
    with screen.transfer(what, total) if sys.stdout.isatty() else progress_lines(what, total) as advance:
        yield advance


@contextmanager
def progress_lines(what: str, total: int | None) -> Iterator[Callable[[int], None]]:
    """Lines on stderr for bytes that take long to arrive.  Unlike a bar, several threads may show these at once."""
    done = 0

    def count(size: int) -> None:
        nonlocal done
        done += size

    with pulse(lambda: f"{cell(what)}: {format_size(done)}" + (f" of {format_size(total)}" if total else "")):
        yield count


# -- values -------------------------------------------------------------------------------------


def cell(value: Any) -> str:
    """A value as text of one line."""
    if isinstance(value, dict):
        value = ",".join(f"{k}={v}" for k, v in sorted(value.items()))
    elif isinstance(value, list):
        value = ",".join(map(str, value))
    elif isinstance(value, bool):
        value = "yes" if value else "no"
    return "-" if value is None or value == "" else visible_line(str(value))


def age(seconds: float | None) -> str:
    """12s, 3m, 5h, 2d."""
    if seconds is None:
        return "-"
    for unit, length in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds >= length:
            return f"{seconds / length:.0f}{unit}"
    return f"{seconds:.0f}s"


def day(moment: float) -> str:
    """The date of a Unix time; empty for 0."""
    return time.strftime("%Y-%m-%d", time.gmtime(moment)) if moment else ""


def stamp(moment: float) -> str:
    """Date and time of a Unix time, in local time."""
    return time.strftime("%b %d %H:%M:%S", time.localtime(moment))


def amount(count: float | None) -> str:
    """512B, 1.5G; empty for None."""
    return "" if count is None else format_size(round(count))


def processors(count: float | None) -> str:
    """0.50 for half of a processor; empty for None."""
    return "" if count is None else f"{count:.2f}"


def percent(share: float | None) -> str:
    """87%; empty for None."""
    return "" if share is None else f"{int(share * 100 + 1e-9)}%"


def short(key: str) -> Callable[[Mapping[str, Any]], str]:
    """For a column: the first eight digits of an id or hash."""
    return lambda row: str(row.get(key, ""))[:8]


# -- tables that several commands show ------------------------------------------------------------

UNIT_COLUMNS: Columns = [
    ("UNIT", "unit"),
    ("MACHINE", "machine"),
    ("ACTIVE", lambda row: "waiting" if row.get("waits") else row.get("active")),  # it waits for a machine
    ("SUB", "sub"),
    ("HEALTH", "health"),
    ("RESTARTS", "restarts"),
    ("PID", lambda row: str(row.get("pid_or_container") or "")[:12]),  # of a container's id, as Docker shows it
    ("SINCE", lambda row: age(row.get("since_s"))),
]
USAGE_COLUMNS: Columns = [
    ("CPU", lambda row: processors(row.get("cpu"))),
    ("MEMORY", lambda row: amount(row.get("memory_bytes"))),
]
UNIT_USAGE_COLUMNS: Columns = [*UNIT_COLUMNS, *USAGE_COLUMNS]
MACHINE_TABLE: ColumnsOf[MachineRow] = [
    ("MACHINE", lambda row: row.name),
    ("ID", lambda row: row.id and row.id[:8]),
    ("ADDRESS", lambda row: row.address),
    ("STATE", lambda row: row.state),
    ("VOTER", lambda row: row.voter if isinstance(row.voter, bool) else None),
    ("UNITS", lambda row: row.units),
    ("VERSION", lambda row: row.version),
    ("SLOT", lambda row: row.slot),
    ("SYSTEM", lambda row: row.system and row.system[:8]),
    ("METADATA", lambda row: row.metadata),
    ("PROBLEMS", lambda row: _kinds_of(row.problems)),
]
MACHINE_USAGE_TABLE: ColumnsOf[MachineRow] = [
    *MACHINE_TABLE[:-1],
    ("CPU", lambda row: processors(row.cpu)),
    ("MEMORY", lambda row: amount(row.memory_bytes)),
    ("DISK", lambda row: percent(row.disk_used)),
    MACHINE_TABLE[-1],
]
MACHINE_COLUMNS = for_plain_rows(MACHINE_TABLE)
ROLLOUT_COLUMNS: Columns = [
    ("UNIT", "unit"),
    ("PHASE", lambda row: row.get("phase", row.get("change"))),
    ("CHANGED", lambda row: f"{row['changed']}/{row['targets']}" if "phase" in row else None),
    ("DETAIL", "reason"),
]


def _kinds_of(texts: list[str]) -> list[str]:
    return sorted({text.partition(":")[0] for text in texts})


def problems(found: Sequence[tuple[str, str]]) -> list[str]:
    """A line for each (machine, problem), up to a limit."""
    shown = [cell(f"machine {machine}: {text}") for machine, text in found[:PROBLEMS_SHOWN]]
    if len(found) > PROBLEMS_SHOWN:
        shown.append(f"{len(found) - PROBLEMS_SHOWN} more problems; `argosy machine list --json` has all")
    return shown


def machine_problems(rows: Iterable[Mapping[str, Any]]) -> list[str]:
    """Like :func:`problems`, for the rows of ``machine list``."""
    return problems([(row["name"], text) for row in rows for text in row.get("problems", ())])


def outdated(seconds: float) -> list[str]:
    """A warning if a host has known no leader for so many seconds."""
    if seconds < 1:
        return []
    return [
        f"this is the last known state, as of {stamp(time.time() - seconds)}: the cluster has had no leader for "
        f"{age(seconds)}. 'argosy doctor' shows what to do"
    ]
