"""The whole fleet at a glance: ``top``."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any

import click
from rich.console import Group
from rich.live import Live
from rich.text import Text

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from argosy_core.rules.severity import severity, up_and_wanted

from ..output import screen, show
from ..session import ClientSession, print_json
from ..usage.durations import Duration
from .clusters.cluster import quorum
from .options import as_json_option, pass_session

#: ``top`` prints problems in full, below the table.
_MACHINE_COLUMNS: show.Columns = [
    *(column for column in show.MACHINE_COLUMNS if column[0] in ("MACHINE", "STATE", "VOTER", "UNITS", "VERSION")),
    *show.USAGE_COLUMNS,
    ("LOAD", lambda row: show.processors(row.get("load"))),
    ("DISK", lambda row: show.percent(row.get("disk_used"))),
]
#: A terminal with fewer columns gets fewer of each unit; in a pipe, nothing is cut.
WIDE_COLUMNS = 110
PIPE_COLUMNS = 1000
_NARROW_COLUMNS = [column for column in show.UNIT_USAGE_COLUMNS if column[0] not in ("PID", "SINCE")]
#: The key of the rows for each order of ``top``.
_ORDERS = {"cpu": "cpu", "memory": "memory_bytes", "restarts": "restarts"}


@dataclass(frozen=True, slots=True)
class Overview:
    """The answers that ``top`` shows together."""

    cluster: dict[str, Any]
    machines: list[dict[str, Any]]
    units: list[dict[str, Any]]
    locks: list[dict[str, Any]]
    rollouts: list[dict[str, Any]]


@click.command("top")
@click.option("--interval", default=1.0, show_default=True, type=Duration(0.2, 3600), help="The time between updates.")
@click.option("--once", is_flag=True, help="Print once and exit; this is the default in a pipe.")
@click.option("--sort", type=click.Choice(list(_ORDERS)), help="Sort units by this column, highest first.")
@as_json_option
@pass_session
def top(session: ClientSession, interval: float, once: bool, sort: str | None, as_json: bool) -> None:
    """Show the live status and usage of machines and units.

    Units with problems come first, unless --sort is given. Press Ctrl-C to exit.
    """
    if as_json:
        overview = _fetch(session)
        print_json({name: getattr(overview, name) for name in Overview.__slots__})
        return
    if not screen.console.is_terminal:
        screen.console.width = PIPE_COLUMNS
    if once or not screen.console.is_terminal:
        screen.console.print(_render(_fetch(session), sort))
        return
    with Live(_render(_fetch(session), sort), console=screen.console, screen=True, auto_refresh=False) as live:
        try:
            while True:
                time.sleep(interval)
                live.update(_render(_fetch(session), sort), refresh=True)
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


def _render(overview: Overview, sort: str | None = None) -> Group:
    status = overview.cluster
    running, wanted = up_and_wanted(overview.units)
    completed = sum(row.get("completed", False) for row in overview.units)
    head = (
        f"leader {status['leader'] or '-'}   revision {status['revision']}   {quorum(status)}   "
        f"units {running} of {wanted} up{f', {completed} completed' if completed else ''}"
    )
    parts: list[Any] = [Text(head, "bold"), Text(), screen.table(show.lines(overview.machines, _MACHINE_COLUMNS))]
    problems = show.outdated(status.get("last_seen_s", 0.0)) + show.machine_problems(overview.machines)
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
    if sort:
        units.sort(key=lambda row: -(row.get(_ORDERS[sort]) or 0))
    height = len(units)
    if screen.console.is_terminal:
        height = max(5, screen.console.height - len(overview.machines) - len(problems) - len(rollouts) - 8)
    columns = _NARROW_COLUMNS if screen.console.width < WIDE_COLUMNS else show.UNIT_USAGE_COLUMNS
    parts += [Text(), screen.table(show.lines(units[:height], columns))]
    if len(units) > height:
        parts.append(Text(f"and {len(units) - height} more", "dim"))
    return Group(*parts)
