"""The command that lists what happened in the fleet."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from typing import Any

import click
from click.core import ParameterSource
from msgspec.structs import replace
from rich.markup import escape

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.cluster import EventsArguments

from ..moments import time_range
from ..output import screen, show
from ..output.terminal import visible_line
from ..session import FAILED, USAGE, ClientSession, die, print_json, warn
from . import complete
from .options import as_json_option, pass_session

#: Seconds between polls for new events.
POLL_S = 0.3
#: The most events that a host gives in one answer.
PAGE_ROWS = 1_000
Row = dict[str, Any]


@click.command("events")
@click.option("--follow", "-f", "following", is_flag=True, help="Print new events until Ctrl-C.")
@click.option(
    "--since",
    default="",
    metavar="TIME|REVISION",
    help="Show all events since a time, like 1h, yesterday or 03:00, or after the revision of an event.",
)
@click.option("--until", default="", metavar="TIME", help="Show only events up to this time.")
@click.option("--lines", "-n", default=50, show_default=True, help="The number of recent events to show.")
@click.option("--app", default="", help="Filter by application.", shell_complete=complete.applications)
@click.option("--unit", default="", help="Filter by unit or template.", shell_complete=complete.units)
@click.option("--machine", default="", help="Filter by machine.", shell_complete=complete.machines)
@click.option("--kind", "kinds", multiple=True, help="Filter by kind, like restarted, moved or release.")
@click.option("--trouble", is_flag=True, help="Show only failures, lost machines and problems.")
@as_json_option
@pass_session
def events(
    session: ClientSession, /, following: bool, since: str, until: str, lines: int, as_json: bool, **filters: Any
) -> None:
    """List the events of applications, units and machines.

    Events are listed oldest first, with their causes. Possible gaps are reported on standard error. With --follow and
    --json, each line is a JSON object; to resume later, pass the last revision to --since.
    """
    if following and until:
        die("--follow prints new events, so it takes no --until", USAGE)
    revision = int(since) if since.isascii() and since.isdigit() and len(since) < 19 else None
    begin, end = time_range(since if revision is None else "", until)
    filters["kinds"] = [kind for given in filters["kinds"] for kind in given.split(",")]
    reader = _Reader(session, EventsArguments(since_time=begin, until_time=end, notices=True, **filters))
    if revision is not None:
        rows = reader.after(revision)
    elif since and click.get_current_context().get_parameter_source("lines") is ParameterSource.DEFAULT:
        rows = reader.everything()
    else:
        rows = reader.last(lines)
    if as_json and not following:
        print_json(list(rows))
    else:
        _print(rows, as_json)
    while following:
        time.sleep(POLL_S)
        _print(reader.news(), as_json)
    if revision is not None and reader.has_losses:
        raise SystemExit(FAILED)


class _Reader:
    """Reads pages of events, and warns once about each part that is missing."""

    def __init__(self, session: ClientSession, wanted: EventsArguments) -> None:
        self._session = session
        self._wanted = wanted
        self._revision = 0
        self._warned: set[str] = set()
        self.has_losses = False

    def last(self, count: int) -> Iterator[Row]:
        """The newest events."""
        yield from self._rows(self._ask(replace(self._wanted, lines=count)))

    def everything(self) -> Iterator[Row]:
        """All events between the two times."""
        answer = self._ask(replace(self._wanted, lines=PAGE_ROWS))
        yield from self.after(0) if answer.get("older") else self._rows(answer)

    def after(self, revision: int) -> Iterator[Row]:
        """The events after a revision."""
        while True:
            answer = self._ask(replace(self._wanted, since=revision))
            yield from self._rows(answer)
            if not answer["more"]:
                return
            revision = answer["revision"]

    def news(self) -> Iterator[Row]:
        """The events after those that were read."""
        if self._wanted.since_time < time.time():
            self._wanted = replace(self._wanted, since_time=0.0)
        return self.after(self._revision)

    def _ask(self, arguments: EventsArguments) -> dict[str, Any]:
        answer: dict[str, Any] = self._session.call(cluster_verbs.EVENTS.of(arguments))
        return answer

    def _rows(self, answer: dict[str, Any]) -> list[Row]:
        self._revision = answer["revision"]
        for notice in answer["notices"]:
            self.has_losses |= bool(notice["until"])
            self._warn(notice["text"])
        rows: list[Row] = answer["rows"]
        return rows

    def _warn(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            warn(text)


def _print(rows: Iterator[Row], as_json: bool) -> None:
    for row in rows:
        click.echo(json.dumps(row)) if as_json else _show(row)
    sys.stdout.flush()


def _show(row: Row) -> None:
    about = " on ".join(filter(None, (row["unit"], row["machine"]))) or row.get("app") or "cluster"
    text = row["text"]
    reason = row.get("reason", "")
    text += f": {reason}" if reason not in text else ""
    text += f" ({row['by']})" if row.get("by") else ""
    if not screen.console.is_terminal:  # days of events: rich would take a millisecond for each
        click.echo(f"{row['revision']:>8} {show.stamp(row['time'])} {visible_line(about)}: {visible_line(text)}")
        return
    style = screen.STYLES.get(row["kind"]) or ("red" if row.get("level") == "trouble" else "")
    text = f"[{style}]{escape(visible_line(text))}[/]" if style else escape(visible_line(text))
    screen.console.print(
        f"[dim]{row['revision']:>8}[/] {show.stamp(row['time'])} [bold]{escape(visible_line(about))}[/]: {text}",
        soft_wrap=True,
    )
