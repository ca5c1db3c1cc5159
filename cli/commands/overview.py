"""The whole fleet at a glance: what happens (``events``) and how it stands (``top``)."""

from __future__ import annotations

import json
import sys
import time
from dataclasses import dataclass
from typing import Any

import click
from rich.console import Group
from rich.live import Live
from rich.markup import escape
from rich.text import Text

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from fleet.severity import severity, up_and_wanted

from ..output import screen, show
from ..output.terminal import visible_line
from ..session import ClientSession, print_json
from . import complete
from .cluster import quorum
from .options import as_json_option, pass_session

#: Seconds between polls for new events.
POLL_S = 0.3
#: ``top`` prints problems in full, below the table.
_MACHINE_COLUMNS = [column for column in show.MACHINE_COLUMNS if column[0] != "PROBLEMS"]


# -- events -----------------------------------------------------------------------------------------


@click.command("events")
@click.option("--follow", "-f", "following", is_flag=True, help="Print new events until Ctrl-C.")
@click.option("--since", type=click.IntRange(0), help="Only events after this revision, which each event shows.")
@click.option("--lines", "-n", default=50, show_default=True, help="How many of the last events.")
@click.option(
    "--unit", default="", help="Only of this unit, or of the instances of this template.", shell_complete=complete.units
)
@click.option("--machine", default="", help="Only on this machine.", shell_complete=complete.machines)
@as_json_option
@pass_session
def events(
    session: ClientSession, following: bool, since: int | None, lines: int, unit: str, machine: str, as_json: bool
) -> None:
    """List what happened to units and machines.

    The oldest comes first.  With --follow and --json, each line is an object; the revision of the last one is
    where to go on.
    """
    shown: list[dict[str, Any]] = []
    command = cluster_verbs.EVENTS(lines=lines) if since is None else cluster_verbs.EVENTS(since=since)
    while True:
        answer = session.call(command)
        rows = [
            row
            for row in answer["rows"]
            if (not machine or row["machine"] == machine) and (not unit or _is_of(row["unit"], unit))
        ]
        if as_json and not following:
            shown += rows
        else:
            for row in rows:
                click.echo(json.dumps(row)) if as_json else _show(row)
        if not following and not (since is not None and answer["more"]):
            break
        sys.stdout.flush()
        if not answer["more"]:
            time.sleep(POLL_S)
        command = cluster_verbs.EVENTS(since=answer["revision"])
    if as_json and not following:
        print_json(shown)


def _is_of(unit: str, wanted: str) -> bool:
    """Whether a unit is the one that is named, or an instance of the template."""
    full = wanted if "." in wanted else f"{wanted}.service"
    prefix, at, suffix = full.partition("@.")
    return unit == full or bool(at and unit.startswith(f"{prefix}@") and unit.endswith(f".{suffix}"))


def _show(row: dict[str, Any]) -> None:
    about = " on ".join(filter(None, (row["unit"], row["machine"]))) or "cluster"
    style = screen.STYLES.get(row["kind"], "")
    text = escape(visible_line(row["text"]))
    if style:
        text = f"[{style}]{text}[/]"
    screen.console.print(
        f"[dim]{row['revision']:>8}[/] {show.stamp(row['time'])} [bold]{escape(visible_line(about))}[/]: {text}",
        soft_wrap=True,
    )


# -- top --------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Overview:
    """The answers that ``top`` shows together."""

    cluster: dict[str, Any]
    machines: list[dict[str, Any]]
    units: list[dict[str, Any]]
    locks: list[dict[str, Any]]
    rollouts: list[dict[str, Any]]


@click.command("top")
@click.option(
    "--interval", default=1.0, show_default=True, type=click.FloatRange(0.2, 3600), help="Seconds between updates."
)
@click.option("--once", is_flag=True, help="Print it once; the default when piped.")
@as_json_option
@pass_session
def top(session: ClientSession, interval: float, once: bool, as_json: bool) -> None:
    """Watch the cluster, its machines and its units.

    Units in trouble come first.  Ctrl-C ends it.
    """
    if as_json:
        overview = _fetch(session)
        print_json({name: getattr(overview, name) for name in Overview.__slots__})
        return
    if once or not screen.console.is_terminal:
        screen.console.print(_render(_fetch(session)))
        return
    with Live(_render(_fetch(session)), console=screen.console, screen=True, auto_refresh=False) as live:
        try:
            while True:
                time.sleep(interval)
                live.update(_render(_fetch(session)), refresh=True)
        except KeyboardInterrupt:
            return


def _fetch(session: ClientSession) -> Overview:
    commands = (
        cluster_verbs.STATUS(),
        machine_verbs.LIST(),
        unit_verbs.LIST(),
        lock_verbs.STATUS(),
        deploy_verbs.ROLLOUTS(),
    )
    return Overview(*map(session.call, commands))


def _severity(row: dict[str, Any]) -> tuple[int, str]:
    return severity(row["active"], row["health"], row.get("waits", False), row.get("completed", False)), row["unit"]


def _render(overview: Overview) -> Group:
    status = overview.cluster
    running, wanted = up_and_wanted(overview.units)
    completed = sum(row.get("completed", False) for row in overview.units)
    head = (
        f"leader {status['leader'] or '-'}   revision {status['revision']}   {quorum(status)}   "
        f"units {running} of {wanted} up{f', {completed} completed' if completed else ''}"
    )
    parts: list[Any] = [Text(head, "bold"), Text(), screen.table(show.lines(overview.machines, _MACHINE_COLUMNS))]
    problems = show.machine_problems(overview.machines)
    parts += [Text(line, "bold red") for line in problems]
    rollouts = [row for row in overview.rollouts if not row["ended"]]
    if rollouts:
        parts += [Text(), screen.table(show.lines(rollouts, show.ROLLOUT_COLUMNS))]
    held = [
        f"{row['group']}: {holder['machine']} ({holder['reason'] or 'no reason'})"
        for row in overview.locks
        for holder in row["holders"]
    ]
    if held:
        parts += [Text(), Text("lock held: " + ", ".join(held), "yellow")]
    units = sorted(overview.units, key=_severity)
    height = len(units)
    if screen.console.is_terminal:
        height = max(5, screen.console.height - len(overview.machines) - len(problems) - len(rollouts) - 8)
    parts += [Text(), screen.table(show.lines(units[:height], show.UNIT_COLUMNS))]
    if len(units) > height:
        parts.append(Text(f"and {len(units) - height} more", "dim"))
    return Group(*parts)
