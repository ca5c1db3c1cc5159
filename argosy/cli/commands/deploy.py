"""Commands that scale and update units, and follow their rollouts."""

from __future__ import annotations

import time
from collections.abc import Callable
from shlex import quote
from typing import Any

import click
import msgspec
lazy from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from actors.operator.verb import Query
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.deploy import RolloutRow

from ..following import Advice, Follower, Pulse
from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, ClientSession, warn
from ..units.arguments import as_name
from . import complete
from .options import answers, as_json_option, lists, no_block_option, pass_session
from .site_outages import warn_of_outages, warn_of_starts
lazy from ..files.shipping import ship_files
lazy from ..output import screen
lazy from ..units.files import read_files, with_builds

#: Phases of a rollout that are final, or that only an operator ends.
_SETTLED = ("done", "rolled-back", "failed", "paused", "waiting")
#: Seconds between polls of a rollout.
POLL_S = 0.3
_VERSION_COLUMNS: show.Columns = [
    ("VERSION", show.short("hash")),
    ("TIME", lambda row: show.stamp(row["at"]) if row["at"] else "-"),
    ("STATE", "state"),
]


@click.command("scale")
@click.argument("template", callback=as_name, shell_complete=complete.units)
@click.argument("count", type=click.IntRange(0, 9_999))
@no_block_option
@answers
@pass_session
def unit_scale(session: ClientSession, template: str, count: int, no_block: bool) -> Answer:
    """Run COUNT instances of a template, like api@.

    Instances are numbered from 1. Instances with a number above COUNT are destroyed.
    """
    if not count:
        warn_of_outages(session, units=[template])
    answer = session.call(deploy_verbs.SCALE(unit=template, count=count))
    if answer["running"] and not no_block:
        session.call(unit_verbs.START(units=answer["running"], within=session.timeout), session.timeout + 5)
    gone = f"; destroyed: {', '.join(answer['destroyed'])}" if answer["destroyed"] else ""
    return Answer(answer, f"{answer['template']}: {count} instances{gone}")


@click.command("update")
@click.argument("files", nargs=-1, required=True, type=click.Path())
@click.option(
    "--policy", default="", help="Override the file's Update= policy, as in 'parallel 2, canary 1, monitor 30s'."
)
@no_block_option
@as_json_option
@pass_session
def unit_update(session: ClientSession, files: tuple[str, ...], policy: str, no_block: bool, as_json: bool) -> None:
    """Replace unit files with a rolling update.

    Instances that do not become healthy are rolled back.  Exits with 1 when an update was rolled
    back, paused or failed.
    """
    found = with_builds(session, ship_files(session, read_files(files)))
    warn_of_starts(session, units=[file.name for file in found])
    answer = session.call(deploy_verbs.UPDATE(files=found, policy=policy))
    for warning in answer["warnings"]:
        warn(warning)
    if answer.get("restarted") and not no_block:
        session.call(unit_verbs.START(units=answer["restarted"], within=session.timeout), session.timeout + 5)
    rows = [
        watch_rollout(session, row["unit"], no_block, as_json) if row["change"] in ("rollout", "under way") else row
        for row in answer["units"]
    ]
    _outcome(rows).print(as_json)


@click.command("rollback")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@click.option("--to", default="", help="The version to roll back to: a prefix of its hash from `unit versions`.")
@no_block_option
@as_json_option
@pass_session
def unit_rollback(session: ClientSession, name: str, to: str, no_block: bool, as_json: bool) -> None:
    """Roll a unit back to its last good version.

    If a rollout is in progress, the unit returns to the version that it had before the rollout.
    """
    warn_of_starts(session, units=[name])
    row = session.call(deploy_verbs.ROLLBACK(unit=name, to=to))
    if row["change"] == "rollout":
        row = watch_rollout(session, row["unit"], no_block, as_json)
    is_return = row.get("phase") in ("rolled-back", "rolling-back")
    _outcome([row], good=("rolled-back",) if is_return else ("done", "waiting")).print(as_json)


@click.command("rollout")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@click.argument("action", default="status", type=click.Choice(["status", "pause", "resume", "promote"]))
@answers
@pass_session
def unit_rollout(session: ClientSession, name: str, action: str) -> Answer:
    """Show, pause or resume the update of a unit.

    `promote` accepts the canaries without waiting any longer, and continues the update.
    """
    row = _as_json(session.fetch(deploy_verbs.ROLLOUT.query(unit=name, action=action)))
    return Answer(row, Table([row], show.ROLLOUT_COLUMNS))


@click.command("versions")
@click.argument("name", callback=as_name, shell_complete=complete.units)
@lists
@pass_session
def unit_versions(session: ClientSession, name: str) -> Answer:
    """List the versions of a unit's file, and whether they worked."""
    rows = session.call(deploy_verbs.VERSIONS(unit=name))
    return Answer(rows, Table(rows, _VERSION_COLUMNS))


def watch_rollout(session: ClientSession, name: str, no_block: bool, is_quiet: bool) -> dict[str, Any]:
    """Follow a rollout until it settles: a bar in a terminal, a line for each change when piped."""
    if no_block:
        return _as_json(session.fetch(deploy_verbs.ROLLOUT.query(unit=name)))
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        TextColumn("{task.fields[detail]}", markup=False),
    )
    has_bar = screen.console.is_terminal and not is_quiet
    printed = ""
    with Progress(*columns, console=screen.console, transient=True, disable=not has_bar) as bar:
        task = bar.add_task(name, detail="")

        def display(row: RolloutRow) -> None:
            nonlocal printed
            detail = f"{row.phase}: {row.reason}"
            bar.update(task, completed=row.changed, total=max(1, row.targets), detail=detail)
            if detail != printed and row.reason and not has_bar and not is_quiet:
                click.echo(f"{name}: {detail}")
                printed = detail

        return _as_json(_RolloutFollower(session, name, display).follow())


def _as_json(row: RolloutRow) -> dict[str, Any]:
    return dict(msgspec.json.decode(msgspec.json.encode(row)))


class _RolloutFollower(Follower[RolloutRow]):
    """Follows a rollout for at most the session's timeout."""

    def __init__(self, session: ClientSession, unit: str, display: Callable[[RolloutRow], None]) -> None:
        super().__init__(session)
        self.pause_s = POLL_S
        self.deadline = time.monotonic() + session.timeout
        self._unit = unit
        self._display = display
        self._row: RolloutRow | None = None

    def question(self) -> Query[RolloutRow]:
        return deploy_verbs.ROLLOUT.query(unit=self._unit)

    def observe(self, row: RolloutRow) -> Pulse:
        self._row = row
        if row.phase in _SETTLED:
            return Pulse.FINISHED
        self._display(row)
        return Pulse.ACTIVE

    def advice(self) -> Advice:
        row = self._row
        unit = quote(self._unit)
        state = f" ({row.phase}: {row.reason})" if row is not None and row.reason else ""
        rollback = "" if row is not None and row.phase == "rolling-back" else f"argosy unit rollback {unit}"
        return Advice(f"the rollout of {self._unit}{state}", f"argosy unit rollout {unit}", rollback, rollback)


def _outcome(rows: list[dict[str, Any]], good: tuple[str, ...] = ("done", "waiting")) -> Answer:
    """How updates ended; a failure if one settled in another phase than the ``good`` ones."""
    phases = {row["phase"] for row in rows if "phase" in row}
    has_failed = any(phase in _SETTLED and phase not in good for phase in phases)
    return Answer(rows, Table(rows, show.ROLLOUT_COLUMNS), status=FAILED if has_failed else 0)
