"""The command that prints the logs of units."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Iterator
from datetime import datetime

import click

from ..output import show
from ..session import USAGE, ClientSession, die
from ..units.arguments import resolve
from ..units.log_reader import Line, LogReader
from . import complete
from .options import as_json_option, pass_session

#: Seconds between polls for new lines of a log, and for new machines of a unit.
FOLLOW_S, DISCOVER_S = 0.2, 3.0
#: Lines in one write.
PRINTED_AT_ONCE = 200


@click.command("logs")
@click.argument("names", nargs=-1, required=True, shell_complete=complete.units)
@click.option("--follow", "-f", "following", is_flag=True, help="Print new lines until Ctrl-C.")
@click.option("--lines", "-n", default=10, show_default=True, help="How many of the last lines of each unit.")
@click.option("--since", default="", help="Only newer lines: a time span like 10min, or a time like 2026-11-23 08:00.")
@click.option("--machine", default="", help="Only the log on this machine.", shell_complete=complete.machines)
@click.option("--all", "everything", is_flag=True, help="Everything that is kept, also on earlier machines.")
@as_json_option
@pass_session
def unit_logs(
    session: ClientSession,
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
    invocation that wrote it.  What cannot be shown is named on standard error.
    """
    reader = LogReader(session, [one.name for one in resolve(names)], machine)
    found = reader.everything(_moment(since)) if everything or since else reader.last(lines)
    if as_json and not following:
        _print(_array(found))
        return
    _print(_row(line, as_json, reader.has_several) for line in found)
    discovered_at = time.monotonic()
    while following:
        if is_due := time.monotonic() - discovered_at > DISCOVER_S:
            reader.discover_sources()
            discovered_at = time.monotonic()
        if not _print(_row(line, as_json, reader.has_several) for line in reader.news(retry=is_due)):
            time.sleep(FOLLOW_S)


def _row(line: Line, as_json: bool, with_name: bool) -> str:
    if as_json:
        return f"{json.dumps(line._asdict())}\n"
    name = f"{line.unit} " if with_name else ""
    return f"{show.stamp(line.time)} {name}{line.text}\n"


def _array(lines: Iterable[Line]) -> Iterator[str]:
    """What :func:`~cli.session.print_json` would print, in pieces."""
    before = "["
    for line in lines:
        fields = ",\n".join(f'    "{key}": {json.dumps(value)}' for key, value in line._asdict().items())
        yield f"{before}\n  {{\n{fields}\n  }}"
        before = ","
    yield "[]\n" if before == "[" else "\n]\n"


def _print(pieces: Iterator[str]) -> bool:
    """Print the pieces; returns whether there were any.  What was read is printed even if the rest fails."""
    has_printed = False
    batch: list[str] = []
    try:
        for piece in pieces:
            has_printed = True
            batch.append(piece)
            if len(batch) == PRINTED_AT_ONCE:
                text, batch = "".join(batch), []
                click.echo(text, nl=False)
    finally:
        if batch:
            click.echo("".join(batch), nl=False)
    return has_printed


def _moment(text: str) -> float:
    """Unix time of ``10min`` (ago) or of a date and time; 0 for nothing."""
    if not text:
        return 0.0
    from fleet.unitfile import syntax

    try:
        return time.time() - syntax.duration(text.removesuffix("ago"))
    except ValueError:
        pass
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        die(f"--since {text!r}: a time span like 10min, or a time like 2026-11-23 08:00", USAGE)
