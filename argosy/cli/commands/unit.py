"""Commands about units."""

from __future__ import annotations

import sys
from dataclasses import asdict
from typing import Protocol

import click
lazy from rich.markup import escape

from actors.operator.command import Command
from actors.operator.verbs import unit as unit_verbs
from argosy_core.rules.wording import format_size
lazy from argosy.drivers.processes.supervisor import missing
lazy from argosy_core.rules.unitfile import parser, syntax

from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, USAGE, ClientSession, print_json, warn
from ..units.arguments import as_name, resolve
from ..usage.help import Group
from ..usage.loading import Loaders, on_demand
from . import complete
from .options import answers, as_json_option, lists, no_block_option, pass_session, shows
from .site_outages import warn_of_outages, warn_of_starts
lazy from ..apps.interruptions import stated
lazy from ..files.shipping import Shipment, ship_files
lazy from ..following import has_default_timeout
lazy from ..output import screen
lazy from ..units import exec as inside
lazy from ..units.files import FileReader, read_files, with_builds
lazy from .deploy import unit_rollback, unit_rollout, unit_scale, unit_update, unit_versions
lazy from .logs import unit_logs
lazy from .plan import unit_apply, unit_plan

_FILE_COLUMNS: show.Columns = [
    ("UNIT", "unit"),
    ("HASH", show.short("hash")),
    ("DESIRED", "desired"),
    ("MACHINES", "machines"),
]
_STATUS_COLUMNS: show.Columns = [
    *show.UNIT_USAGE_COLUMNS,
    ("LIMIT", lambda row: show.amount(row.get("memory_limit_bytes"))),
    ("IN/S", lambda row: show.amount(row.get("network_in_bytes_per_s"))),
    ("OUT/S", lambda row: show.amount(row.get("network_out_bytes_per_s"))),
]
_PROCESS_COLUMNS: show.Columns = [
    ("MACHINE", "machine"),
    ("PID", "pid"),
    ("MEMORY", lambda row: format_size(row["memory_bytes"])),
    ("CPU", lambda row: f"{row['cpu_s']:.1f}s"),
    ("PROCESS", lambda row: ("  " * (row["depth"] - 1) + "└ " if row["depth"] else "") + row["command"]),
]
_HISTORY_COLUMNS: show.Columns = [
    ("TIME", lambda row: show.stamp(row["time"])),
    ("MACHINE", "machine"),
    ("EVENT", "event"),
    ("DETAIL", "detail"),
]


_OTHER_COMMANDS: Loaders = {
    "logs": lambda: unit_logs,
    "scale": lambda: unit_scale,
    "update": lambda: unit_update,
    "rollback": lambda: unit_rollback,
    "rollout": lambda: unit_rollout,
    "versions": lambda: unit_versions,
    "plan": lambda: unit_plan,
    "apply": lambda: unit_apply,
}


@click.group(cls=Group, commands=on_demand(_OTHER_COMMANDS))
def unit() -> None:
    """Run services, containers, jobs and timers."""


# -- files ------------------------------------------------------------------------------------------


@unit.command("submit")
@click.argument("files", nargs=-1, required=True, type=click.Path())
@click.option("--replace", is_flag=True, help="Also replace the files of existing units.")
@answers
@pass_session
def unit_submit(session: ClientSession, files: tuple[str, ...], replace: bool) -> Answer:
    """Check unit files and store them, without starting them."""
    found = with_builds(session, ship_files(session, read_files(files)))
    answer = session.call(unit_verbs.SUBMIT(files=found, replace=replace))
    lines = [f"{row['unit']}: {row['change']}" for row in answer["units"]]
    return Answer(answer["units"], *lines, warnings=answer["warnings"], hint="'argosy unit start UNIT' runs one")


@unit.command("verify")
@click.argument("files", nargs=-1, required=True, type=click.Path())
@as_json_option
def unit_verify(files: tuple[str, ...], as_json: bool) -> None:
    """Check unit files without a cluster.

    Lists every error, and every line that has no effect.  Exits with 2 when a file would be refused.
    """
    found = []
    for path in files:
        reader = FileReader()
        shipment = Shipment()
        try:
            file = reader.read(path)
            whole, origins = file.merged()
            problems, notes = parser.verify(file.name, whole, file.path, origins, has_systemd=not missing())
            if not problems:
                shipment.add(file)
        except syntax.UnitFileError as error:
            problems = error.problems
            notes = []
        notes = reader.take_notes() + notes + shipment.notes
        listed = [asdict(problem) for problem in problems]
        found.append({"file": path, "accepted": not problems, "problems": listed, "notes": notes})
        if not as_json:
            lines = [f"[bold red]error[/] {escape(str(problem))}" for problem in problems]
            lines += [f"[yellow]note[/]  {escape(note)}" for note in notes]
            for line in lines if problems else [*lines, f"[green]ok[/]    {escape(path)}"]:
                screen.console.print(line, soft_wrap=True)
    if as_json:
        print_json(found)
    if any(not row["accepted"] for row in found):
        raise SystemExit(USAGE)


@unit.command("files")
@lists
@pass_session
def unit_files(session: ClientSession) -> Answer:
    """List the unit files that are stored."""
    rows = session.call(unit_verbs.FILES())
    return Answer(rows, Table(rows, _FILE_COLUMNS))


@unit.command("cat")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@pass_session
def unit_cat(session: ClientSession, name: str) -> None:
    """Print a unit's file, byte for byte."""
    click.echo(session.call(unit_verbs.CAT(unit=name)), nl=False)


# -- starting and stopping ----------------------------------------------------------------------------


class _ChangeVerb(Protocol):
    """A verb that changes the desired state of units."""

    name: str

    def __call__(self, *, units: list[str], within: float, no_block: bool, awaits_starts: bool) -> Command: ...


def _add_change_command(verb: _ChangeVerb, help_: str) -> None:
    @unit.command(verb.name.removeprefix("unit."), help=help_)
    @click.argument("units", nargs=-1, required=True, shell_complete=complete.units)
    @no_block_option
    @answers
    @pass_session
    def change(session: ClientSession, units: tuple[str, ...], no_block: bool) -> Answer:
        return _change(session, verb, units, no_block)


def _change(session: ClientSession, verb: _ChangeVerb, units: tuple[str, ...], no_block: bool) -> Answer:
    named = resolve(units)
    for file in (one.file for one in named if one.file):  # fleetctl starts files, too
        files = with_builds(session, ship_files(session, read_files([file])))
        for warning in session.call(unit_verbs.SUBMIT(files=files, replace=False))["warnings"]:
            warn(warning)  # at once: it may be why the start fails
    known = [one.name for one in named]
    if verb in (unit_verbs.STOP, unit_verbs.UNLOAD):
        warn_of_outages(session, units=known)
    elif verb is not unit_verbs.START:
        warn_of_starts(session, units=known)
    is_start = verb in (unit_verbs.START, unit_verbs.RESTART, unit_verbs.RESTART_ROLLING)
    awaits_starts = is_start and has_default_timeout()
    command = verb(units=known, no_block=no_block, within=session.timeout, awaits_starts=awaits_starts)
    answer = session.call(command, session.timeout + 5)
    return Answer(answer, Table(answer, show.UNIT_COLUMNS))


for _verb, _help in (
    (
        unit_verbs.START,
        "Run units, and wait until they are healthy.\n\nUNITS are names, ranges like 'api@{1..6}', or files.",
    ),
    (unit_verbs.STOP, "Stop units. They stay assigned to their machines."),
    (unit_verbs.LOAD, "Assign units to machines without starting them."),
    (unit_verbs.UNLOAD, "Stop units, and unassign them from their machines."),
):
    _add_change_command(_verb, _help)


@unit.command("restart")
@click.argument("units", nargs=-1, required=True, shell_complete=complete.units)
@click.option("--rolling", is_flag=True, help="Restart only as many instances at a time as MaxUnavailable= allows.")
@no_block_option
@answers
@pass_session
def unit_restart(session: ClientSession, units: tuple[str, ...], rolling: bool, no_block: bool) -> Answer:
    """Restart units on their current machines.

    The cluster carries out a rolling restart, even if this command is interrupted. It stops at an instance that does
    not become healthy again. A template, like api@, selects all its started instances.
    """
    with stated(session, no_block=no_block):
        return _change(session, unit_verbs.RESTART_ROLLING if rolling else unit_verbs.RESTART, units, no_block)


@unit.command("destroy")
@click.argument("units", nargs=-1, required=True, shell_complete=complete.units)
@no_block_option
@answers
@pass_session
def unit_destroy(session: ClientSession, units: tuple[str, ...], no_block: bool) -> Answer:
    """Stop units and delete their files from the cluster.

    UNITS are names, ranges like 'api@{1..6}', or the paths of existing unit files.
    """
    known = [one.name for one in resolve(units)]
    warn_of_outages(session, units=known)
    query = unit_verbs.DESTROY.query(units=known, no_block=no_block, within=session.timeout, report=True)
    answer = session.fetch(query, session.timeout + 5)
    assert not isinstance(answer, bool)  # only without ``report``
    return Answer(
        True,
        *(f"{name}: destroyed" for name in answer.destroyed),
        *(f"{name}: stopped, because it depends on a destroyed unit" for name in answer.stopped),
    )


@unit.command("reload")
@click.argument("units", nargs=-1, required=True, shell_complete=complete.units)
@answers
@pass_session
def unit_reload(session: ClientSession, units: tuple[str, ...]) -> Answer:
    """Make units reload their configuration (ExecReload=)."""
    rows = session.call(unit_verbs.RELOAD(units=[one.name for one in resolve(units)]))
    return Answer(rows, *[f"{row['unit']} on {row['machine']}: reloading" for row in rows])


@unit.command("exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@click.option(
    "--machine", default="", help="The machine, if the unit runs on several.", shell_complete=complete.machines
)
@click.option(
    "--tty/--no-tty",
    "-t/-T",
    "with_terminal",
    default=None,
    help="Allocate a pseudo-TTY; default: only when run in a terminal.",
)
@click.argument("name", callback=as_name, shell_complete=complete.units)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@pass_session
def unit_exec(
    session: ClientSession, machine: str, with_terminal: bool | None, name: str, command: tuple[str, ...]
) -> None:
    """Run a command or a shell inside a unit.

    The command runs with the unit's user, working directory, limits and environment. Exits with the status of the
    command.
    """
    if with_terminal is None:
        with_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    words = list(command[1:] if command[:1] == ("--",) else command) or ["/bin/sh"]
    raise SystemExit(inside.run(session, name, machine, words, with_terminal))


# -- looking ------------------------------------------------------------------------------------------


@unit.command("list")
@lists
@pass_session
def unit_list(session: ClientSession) -> Answer:
    """List units with their state, machine and resource usage."""
    rows = session.call(unit_verbs.LIST())
    hint = "" if rows else "there are no units yet: 'argosy unit start ./FILE' runs one"
    return Answer(rows, Table(rows, show.UNIT_USAGE_COLUMNS), hint=hint)


@unit.command("status")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@shows
@pass_session
def unit_status(session: ClientSession, name: str) -> Answer:
    """Show a unit's state, processes, history and last log lines.

    Exits with 1 if the unit is not running.
    """
    status = session.call(unit_verbs.STATUS(unit=name, brief=True))
    parts: list[str | Table] = [Table(status["rows"], _STATUS_COLUMNS), f"why: {status['why']['reason']}"]
    if status.get("processes"):
        parts.append(Table(status["processes"], _PROCESS_COLUMNS))
    if status.get("history"):
        parts.append(Table(status["history"][-5:], _HISTORY_COLUMNS))
    parts += [f"{show.stamp(moment)} {text}" for moment, text, _ in status["log"]]
    is_active = any(row["active"] == "active" for row in status["rows"])
    return Answer(status["rows"], *parts, status=0 if is_active else FAILED)


@unit.command("why")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@shows
@pass_session
def unit_why(session: ClientSession, name: str) -> Answer:
    """Explain a unit's placement, or why it cannot be scheduled."""
    answer = session.call(unit_verbs.WHY(unit=name))
    machines = [f"  {machine}: {text}" for machine, text in sorted(answer["machines"].items())]
    choice = [answer["choice"]] if answer.get("choice") else []
    return Answer(answer, *map(show.cell, [f"{answer['unit']}: {answer['reason']}", *machines, *choice]))


@unit.command("history")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@lists
@pass_session
def unit_history(session: ClientSession, name: str) -> Answer:
    """List a unit's last runs, how they ended, and its moves."""
    rows = session.call(unit_verbs.HISTORY(unit=name))
    return Answer(rows, Table(rows, _HISTORY_COLUMNS))
