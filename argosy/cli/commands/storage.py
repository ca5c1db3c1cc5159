"""Commands about replicated storage."""

from __future__ import annotations

from typing import Any, BinaryIO

import click
import msgspec

from actors.operator.verbs import storage as storage_verbs
from argosy.control.seen import Seen, picked
from argosy_core.rules.cluster.sites import NEAR_S
from argosy_core.rules.storage import distances
from argosy_core.rules.storage.cluster import Spread
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.wording import format_size

from ..confirmation import count_down
from ..output import show
from ..output.show import Answer, Table
from ..session import USAGE, ClientSession, die
from ..usage.help import Group
from . import complete
from .options import answers, lists, pass_session

#: Seconds to wait for a change at least, which includes its rollback; and for the checks before it.
CHANGE_S = 240.0
CHECKS_S = 60.0
KEY_BYTES_MAX = 4096
_COLUMNS = [(name.upper(), name) for name in ("machine", "state", "disk", "size", "used", "monitor")]


@click.group(cls=Group)
def storage() -> None:
    """Manage replicated storage for volumes.

    A replicated volume is stored on several machines, so it survives the loss of one.
    """


@storage.command("enable")
@click.option(
    "--machine",
    "machines",
    multiple=True,
    help="Store replicas on this machine; repeatable. Initial default: all machines except agents, "
    "or only the voters if that would be more than nine.",
    shell_complete=complete.machines,
)
@click.option(
    "--size",
    metavar="SIZE",
    help="The size of the backing file on each machine; default: half of the least free space, up to 100G.",
)
@click.option(
    "--device",
    "devices",
    metavar="[MACHINE=]PATH",
    multiple=True,
    help="Use this empty block device instead of a backing file; repeatable.",
)
@click.option(
    "--accept-distance",
    is_flag=True,
    help="Accept members that are 20 to 100 ms apart, as for a move to another provider. Synced writes become slow.",
)
@answers
@pass_session
def storage_enable(
    session: ClientSession,
    machines: tuple[str, ...],
    size: str | None,
    devices: tuple[str, ...],
    accept_distance: bool = False,
) -> Answer:
    """Set up replicated storage with Ceph on three or more machines.

    The machines are checked first. Afterwards, new application volumes are replicated. To add a machine, run the
    command again with --machine. A new storage in three or more sites keeps each copy in a different one.
    """
    paths = dict(text.rpartition("=")[::2] for text in devices)
    if len(paths) < len(devices):
        die("--device: a machine can have only one", USAGE)
    within = max(session.timeout, CHANGE_S)
    arguments = storage_verbs.EnableArguments(
        machines=list(machines), devices=paths, size=_bytes(size), within=within, accept_distance=accept_distance
    )
    return _shown(session.call(storage_verbs.ENABLE.of(arguments), within + CHECKS_S))


@storage.command("spread")
@click.argument("over", type=click.Choice([spread.value for spread in Spread]))
@click.option("--dry-run", is_flag=True, help="Only show how much data would move.")
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not count down before data moves.")
@answers
@pass_session
def storage_spread(session: ClientSession, over: str, dry_run: bool, yes: bool) -> Answer:
    """Spread the storage's replicas over machines, sites or providers.

    With sites or providers, each replica and each monitor is in a different one, according to the machines' current
    labels. 'machines' reverts that. The command first says how much data will move. Volumes stay in use meanwhile.
    """
    plan = session.fetch(storage_verbs.SPREAD.query(over=Spread(over), dry_run=True))
    if dry_run:
        return Answer(msgspec.to_builtins(plan), *_plan_lines(plan))
    click.echo("\n".join(_plan_lines(plan)), err=True)
    if plan.moving_bytes_max and not yes and show.is_for_person():
        seen = Seen.of(storage_verbs.SPREAD(over=Spread(over), dry_run=True), picked(plan, "domains"))
        count_down(session, storage_verbs.SPREAD.name, seen, "moving data", "nothing was changed")
    plan = session.fetch(storage_verbs.SPREAD.query(over=Spread(over)))
    state = "spreading" if plan.is_change else "already set to spread"
    hint = "'argosy storage status' is healthy once all copies and monitors are in place"
    return Answer(msgspec.to_builtins(plan), f"storage: {state} over {over}", hint=hint)


def _plan_lines(plan: storage_verbs.SpreadPlan) -> list[str]:
    lines = [show.cell(f"{name}: {domain or 'no label'}") for name, domain in sorted(plan.domains.items())]
    if not plan.moving_bytes_max:
        return [*lines, "no data will move"]
    amount = f"about {format_size(plan.moving_bytes)} will move, and at most {format_size(plan.moving_bytes_max)}"
    return [*lines, f"{amount}; providers may charge for that traffic"]


@storage.command("connect")
@click.option(
    "--monitor",
    "monitors",
    metavar="IP[:PORT]",
    multiple=True,
    required=True,
    help="The address of a Ceph monitor; repeatable.",
)
@click.option("--user", default="argosy", show_default=True, help="The Ceph user.")
@click.option(
    "--key-file", type=click.File("rb"), required=True, help="A file with the Ceph user's key; - for standard input."
)
@click.option("--pool", required=True, help="An RBD pool that only this Argosy cluster uses.")
@click.option(
    "--file-system", default="", help="The CephFS file system for shared volumes, which are unavailable without it."
)
@click.option(
    "--size", metavar="SIZE", required=True, help="The total capacity for all volumes and snapshots, such as 500G."
)
@answers
@pass_session
def storage_connect(
    session: ClientSession,
    monitors: tuple[str, ...],
    user: str,
    key_file: BinaryIO,
    pool: str,
    file_system: str,
    size: str,
) -> Answer:
    """Store volumes in an existing Ceph cluster.

    Argosy fences (blocklists) only its own Ceph clients. Run the command again to change the monitors, the key or the
    size.
    """
    key = key_file.read(KEY_BYTES_MAX)
    command = storage_verbs.CONNECT(
        monitors=list(monitors), user=user, value=key, pool=pool, file_system=file_system, size=_bytes(size)
    )
    return _shown(session.call(command, CHECKS_S))


@storage.command("configure")
@click.option(
    "--sync/--no-sync",
    default=None,
    help="Whether every write to a new block volume waits for replication, or only synced writes (fsync) do.",
)
@answers
@pass_session
def storage_configure(session: ClientSession, sync: bool | None) -> Answer:
    """Change the default for new volumes; existing volumes keep their setting.

    With --no-sync, a volume behaves like a local disk: a power cut can lose the last seconds of writes that were not
    synced. With --sync it loses none, and small writes are far slower.
    """
    if sync is None:
        die("choose --sync or --no-sync", USAGE)
    return _shown(session.call(storage_verbs.CONFIGURE(sync=sync)))


@storage.command("status")
@lists
@pass_session
def storage_status(session: ClientSession) -> Answer:
    """Show the storage's health, recovery progress and capacity."""
    return _shown(session.call(storage_verbs.STATUS()))


@storage.command("disable")
@click.option(
    "--machine",
    help="Remove only this machine from the storage; two up-to-date replicas must remain.",
    shell_complete=complete.machines,
)
@answers
@pass_session
def storage_disable(session: ClientSession, machine: str | None) -> Answer:
    """Stop Ceph, and free its files and devices.

    This is refused while the storage holds a volume. An external Ceph cluster is not changed.
    """
    if machine == "":
        die("--machine: the name is empty", USAGE)
    within = max(session.timeout, CHANGE_S)
    return _shown(session.call(storage_verbs.DISABLE(machine=machine or "", within=within), within + CHECKS_S))


def _bytes(size: str | None) -> int:
    try:
        return max(1, syntax.size(size)) if size is not None else 0
    except ValueError as error:
        die(f"--size: {error}", USAGE)


def _shown(report: dict[str, Any]) -> Answer:
    lines = [f"storage: {report['state']}" + (f" ({report['reason']})" if report["reason"] else "")]
    warnings = [text for text in (report["failure"], *report.get("warnings", ())) if text]
    if report["state"] == "disabled":
        return Answer(report, *lines, warnings=warnings, hint="'argosy storage enable' replicates new volumes")
    if report["state"] != "unknown":
        lines.append(f"copies:  {report['copies']} current; {report['repaired_percent']} % of the data has all")
    lines.append(f"room:    {format_size(report['room'])} for volumes and snapshots")
    waiting = "every write waits" if report.get("sync", True) else "only synced writes wait"
    lines.append(f"default: {waiting} for the copies")
    columns = _COLUMNS
    if report.get("spread", Spread.MACHINES) != Spread.MACHINES:
        lines.append(f"spread:  over {report['spread']}")
        columns = [*_COLUMNS, (report["spread"].removesuffix("s").upper(), "domain")]
    round_trip_s = report.get("round_trip_s", 0.0)
    if round_trip_s >= NEAR_S:
        lines.append(f"latency: up to {round_trip_s * 1000:.0f} ms between members; {distances.cost(round_trip_s)}")
    rows = [
        row
        | {"disk": row["device"] or "file", "monitor": "yes" if row["monitor"] else "no"}
        | {key: format_size(row[key]) for key in ("size", "used")}
        for row in report["machines"]
    ]
    table: list[str | Table] = ["", Table(rows, columns)] if rows else []
    return Answer(report, *lines, *table, warnings=warnings)
