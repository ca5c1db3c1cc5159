"""The commands that print the logs of units and of applications."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from typing import Any

import click
from click.core import ParameterSource

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.unit import LogsArguments
lazy from argosy_core.rules.apps.service_names import ServiceNames, stem_of
lazy from kernel.util.one_line import as_shown

from ..moments import time_range
from ..session import USAGE, ClientSession, die, warn
from ..units.log_reader import Line, LogReader
from . import complete
from .options import as_json_option, pass_session
from .own_application import READS, ProjectCommand, application_argument, preview_option
lazy from ..output import show
lazy from ..units.arguments import resolve

#: Seconds between polls for new lines of a log, and for new machines of a unit.
FOLLOW_S = 0.2
DISCOVER_S = 3.0
#: Lines in one write.
PRINTED_AT_ONCE = 200


def _log_options(command: Callable[..., None]) -> Callable[..., None]:
    """The options of :func:`_print_logs`."""
    for option in (
        pass_session,
        as_json_option,
        click.option(
            "--all",
            "everything",
            is_flag=True,
            help="Show all retained logs, including those on machines where the unit ran before.",
        ),
        click.option(
            "--machine", default="", help="Show only the logs on this machine.", shell_complete=complete.machines
        ),
        click.option("--ignore-case", "-i", is_flag=True, help="Make --grep case-insensitive."),
        click.option(
            "--grep",
            "-g",
            default="",
            metavar="REGEX",
            help="Show all lines that match this regular expression, as with grep -P.",
        ),
        click.option("--until", default="", metavar="TIME", help="Show only lines up to this time."),
        click.option("--since", default="", metavar="TIME", help="Show all lines since a time, like 1h or 03:00."),
        click.option(
            "--lines", "-n", default=10, show_default=True, help="The number of recent lines to show for each unit."
        ),
        click.option("--follow", "-f", "following", is_flag=True, help="Print new lines until Ctrl-C."),
    ):
        command = option(command)
    return command


@click.command("logs")
@click.argument("names", nargs=-1, shell_complete=complete.units)
@click.option(
    "--app", default="", help="Show the logs of this application's units.", shell_complete=complete.applications
)
@_log_options
def unit_logs(session: ClientSession, /, names: tuple[str, ...], app: str, **options: Any) -> None:
    """Show the logs of units, merged by time.

    A template's name selects all its instances. The log of a destroyed unit is available until its machine deletes it.
    With --json, each line is an object that includes the unit's invocation. Unavailable logs are reported on standard
    error.
    """
    if not names and not app:
        raise click.UsageError("name a unit, or an application with --app")
    _print_logs(session, [one.name for one in resolve(names)] if names else [], app, **options)


@click.command("logs", cls=ProjectCommand, effect=READS)
@application_argument
@preview_option
@click.argument("services", nargs=-1, shell_complete=complete.services)
@_log_options
def app_logs(session: ClientSession, /, name: str, services: tuple[str, ...], **options: Any) -> None:
    """Show the logs of an application or some of its SERVICES, merged by time.

    --since, --all and --grep include the units that releases and rollbacks have removed.
    """
    _print_logs(session, _units_of(session, name, services) if services else [], name, **options)


def _units_of(session: ClientSession, app: str, services: tuple[str, ...]) -> list[str]:
    """The units of an application's services, also of those that it had in earlier releases."""
    status = session.fetch(app_verbs.STATUS.query(app))
    earlier = {stem_of(app, unit): unit for one in status.releases for unit in one.changes if unit.endswith(".service")}
    live = [row for row in status.services if row.unit.endswith(".service")]
    recorded = {stem: name for release in status.releases for stem, name in release.service_names.items()}
    recorded |= {stem_of(app, row.unit): row.service for row in live}
    live_stems = {stem_of(app, row.unit) for row in live}
    removed = [unit for stem, unit in earlier.items() if stem not in live_stems]
    # Of two units whose services had one name, the last is found.
    known = ServiceNames(app, dict.fromkeys([*removed, *(row.unit for row in live)], ""), recorded)
    units = []
    for service in services:
        stem = known.find(service)
        if not stem:
            die(known.unknown(service), USAGE)
        units += [row.unit for row in live if stem_of(app, row.unit) == stem] or [earlier[stem]]
    return units


def _print_logs(
    session: ClientSession,
    units: list[str],
    app: str,
    *,
    following: bool,
    lines: int,
    since: str,
    until: str,
    grep: str,
    ignore_case: bool,
    machine: str,
    everything: bool,
    as_json: bool,
) -> None:
    if following and until:
        die("--follow prints new lines, so it takes no --until", USAGE)
    begin, end = time_range(since, until)
    reader = LogReader(session, units, machine, app, LogsArguments(until=end, grep=grep, ignore_case=ignore_case))
    has_lines = click.get_current_context().get_parameter_source("lines") is not ParameterSource.DEFAULT
    is_whole = everything or since or (grep and not following and not has_lines)
    found = reader.everything(begin, following) if is_whole else reader.last(lines)
    if as_json and not following:
        _print(_array(found))
        if reader.gap:
            warn(reader.gap.notice)
        return
    _print_around_gap(reader, found, as_json)
    discovered_at = time.monotonic()
    while following:
        if is_due := time.monotonic() - discovered_at > DISCOVER_S:
            reader.discover_sources()
            discovered_at = time.monotonic()
        if not _print(_row(reader, line, as_json) for line in reader.news(retry=is_due)):
            time.sleep(FOLLOW_S)


def _print_around_gap(reader: LogReader, lines: Iterable[Line], as_json: bool) -> None:
    gap = reader.gap
    for is_above, stretch in groupby(lines, lambda line: gap is not None and line.time < gap.time):
        _print(_row(reader, line, as_json) for line in stretch)
        if gap and is_above:
            warn(gap.notice)


def _row(reader: LogReader, line: Line, as_json: bool) -> str:
    if as_json:
        return f"{json.dumps(line._asdict())}\n"
    name = f"{reader.service_of(line.unit)} " if reader.has_several else ""
    text = as_shown(line.text) if show.is_for_person() else line.text
    return f"{show.stamp(line.time)} {name}{text}\n"


def _array(lines: Iterable[Line]) -> Iterator[str]:
    """What :func:`~argosy.cli.session.print_json` would print, in pieces."""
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
                text = "".join(batch)
                batch = []
                click.echo(text, nl=False)
    finally:
        if batch:
            click.echo("".join(batch), nl=False)
    return has_printed
