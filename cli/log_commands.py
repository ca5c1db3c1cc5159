"""The command that prints the logs of units."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import click

from . import show
from .options import as_json_option, pass_session
from .session import USAGE, Session, die, print_json

#: Lines that --all and --since may show of one log.
LOG_LINES_MAX = 100_000
#: Seconds between looks for new lines of a log.
FOLLOW_S = 0.2


@click.command("logs")
@click.argument("names", nargs=-1, required=True)
@click.option("--follow", "-f", "following", is_flag=True, help="Print new lines until Ctrl-C.")
@click.option("--lines", "-n", default=10, show_default=True, help="How many of the last lines of each unit.")
@click.option("--since", default="", help="Only newer lines: a time span like 10min, or a time like 2026-11-23 08:00.")
@click.option("--machine", default="", help="The machine, if the unit runs on several.")
@click.option("--all", "everything", is_flag=True, help="Everything that is kept.")
@as_json_option
@pass_session
def unit_logs(
    session: Session,
    names: tuple[str, ...],
    following: bool,
    lines: int,
    since: str,
    machine: str,
    everything: bool,
    as_json: bool,
) -> None:
    """Print the output of units, merged by time.

    A template's name stands for all its instances.  With --json, each line is an object that names the
    invocation that wrote it.
    """
    if everything or since:
        lines = LOG_LINES_MAX
    args: dict[str, Any] = {"units": list(names), "lines": lines, "machine": machine, "since": _moment(since)}
    answer = session.ask("unit.logs", **args)
    has_names = len(answer["streams"]) > 1
    if as_json and not following:
        print_json(list(_log_lines(answer["streams"])))
        return
    while True:
        for line in _log_lines(answer["streams"]):
            name = f"{line['unit']} " if has_names else ""
            click.echo(json.dumps(line) if as_json else f"{show.stamp(line['time'])} {name}{line['text']}")
        if not following:
            return
        time.sleep(FOLLOW_S)
        positions = {stream["source"]: stream["position"] or "0:0" for stream in answer["streams"]}
        answer = session.ask("unit.logs", after=positions)


def _log_lines(streams: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """The lines of all logs by time; a log that could not be read is named on standard error."""
    found = []
    for stream in streams:
        source = {"unit": stream["unit"], "machine": stream["machine"]}
        if stream.get("error"):
            click.echo(f"argosy: {stream['unit']} on {stream['machine']}: {stream['error']}", err=True)
        for moment, text, invocation in stream["lines"]:
            found.append({"time": moment, **source, "invocation": invocation, "text": text})
    return iter(sorted(found, key=lambda line: line["time"]))


def _moment(text: str) -> float:
    """Unix time of ``10min`` (ago) or of a date and time; 0 for nothing."""
    if not text:
        return 0.0
    from fleet import syntax

    try:
        return time.time() - syntax.duration(text.removesuffix("ago"))
    except ValueError:
        pass
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        die(f"--since {text!r}: a time span like 10min, or a time like 2026-11-23 08:00", USAGE)
