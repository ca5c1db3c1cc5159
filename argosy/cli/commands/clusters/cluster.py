"""Commands about the cluster: its members, its voters, its history and its balance."""

from __future__ import annotations

from typing import Any

import click
from msgspec import to_builtins

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.monitoring import metrics as metrics_verbs
from argosy_core.rules.monitoring.discovery import Target
from argosy_core.rules.monitoring.listener import DISCOVERY_PATH, METRICS_PORT
from argosy_core.rules.unitfile import syntax
lazy from actors.operator.verbs import identity as identity_verbs
lazy from actors.operator.verbs.cluster_status import MemberRow
lazy from argosy_core.rules.operation_row import Operation

from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import USAGE, ClientSession, die
from ...usage.durations import Duration
from ...usage.help import Group
from ...usage.loading import Loaders, on_demand
from .. import complete
from ..options import answers, lists, pass_session
from .costs import warn_of_costs
from .machine import machine_remove
lazy from ..backups.cluster import cluster_backup, cluster_backups
lazy from ..backups.rebuild import cluster_rebuild
lazy from ..settings import cluster_apply, cluster_export
lazy from .join import cluster_add, cluster_token, cluster_user_data
lazy from .recovery import cluster_recover, cluster_takeover, snapshot
lazy from .upgrade import cluster_upgrade

#: The most machines with a different system that the status names.
DRIFT_SHOWN = 10
_MEMBER_COLUMNS: ColumnsOf[MemberRow] = [
    ("MEMBER", lambda row: row.name),
    ("ID", lambda row: row.id[:8]),
    ("ADDRESS", lambda row: row.address),
    ("ROLE", lambda row: row.role),
    ("STATE", lambda row: "cannot-write" if _only_answers(row) else row.state),
    ("CERTIFICATE ENDS", lambda row: show.day(row.certificate_end)),
]
_TARGET_COLUMNS: ColumnsOf[Target] = [
    ("MACHINE", lambda row: row.machine),
    ("PRIVATE", lambda row: row.private),
    ("EXTERNAL", lambda row: row.external),
]
_OPERATION_COLUMNS: ColumnsOf[Operation] = [
    ("KIND", lambda row: row.kind),
    ("SUBJECT", lambda row: row.subject),
    ("PHASE", lambda row: row.phase),
    ("PROGRESS", lambda row: row.progress),
    ("REASON", lambda row: row.reason),
    ("DEADLINE", lambda row: show.stamp(row.deadline) if row.deadline else ""),
    ("TO CANCEL", lambda row: row.cancel),
]
_MOVE_COLUMNS: ColumnsOf[cluster_verbs.MoveRow] = [
    ("UNIT", lambda row: row.unit),
    ("FROM", lambda row: row.source),
    ("TO", lambda row: row.target),
]


_OTHER_COMMANDS: Loaders = {
    "add": lambda: cluster_add,
    "token": lambda: cluster_token,
    "user-data": lambda: cluster_user_data,
    "upgrade": lambda: cluster_upgrade,
    "snapshot": lambda: snapshot,
    "takeover": lambda: cluster_takeover,
    "recover": lambda: cluster_recover,
    "backup": lambda: cluster_backup,
    "backups": lambda: cluster_backups,
    "rebuild": lambda: cluster_rebuild,
    "export": lambda: cluster_export,
    "apply": lambda: cluster_apply,
}


@click.group(cls=Group, commands=on_demand(_OTHER_COMMANDS))
def cluster() -> None:
    """Inspect, extend, upgrade and back up the cluster."""


def _only_answers(member: MemberRow) -> bool:
    """Whether a member cannot write, though it is not known to be unreachable."""
    return member.cannot_write and member.state != "unreachable"


def _tolerance(margin: int, has_read_only_member: bool) -> str:
    """Say how many more voters may be lost."""
    if margin >= 0:
        return f"tolerates {margin} more"
    return "NO QUORUM THAT CAN WRITE" if has_read_only_member else "NO QUORUM"


def quorum(status: dict[str, Any]) -> str:
    """Say how many more voters may be lost, given a plain status."""
    states = [member["state"] for member in status.get("members", ()) if member.get("cannot_write")]
    return _tolerance(status["quorum_margin"], any(state != "unreachable" for state in states))


@cluster.command("status")
@lists
@pass_session
def cluster_status(session: ClientSession) -> Answer:
    """Show the members, the leader, failure tolerance and problems."""
    reply = session.fetch_reply(cluster_verbs.STATUS.query())
    status = reply.value
    tolerance = _tolerance(status.quorum_margin, any(map(_only_answers, status.members)))
    head = (
        f"cluster {status.name[:8]}  leader {status.leader or '-'}  term {status.term}  "
        f"commit {status.commit_index}  revision {status.revision}  {tolerance}"
    )
    parts: list[str | Table] = [head, Table.of(status.members, _MEMBER_COLUMNS)]
    if status.authority_end:
        parts.append(f"the cluster's authority ends {show.day(status.authority_end)}; its successor is ready before")
    parts += show.problems([(row.machine, row.text) for row in status.problems])
    parts += [show.cell(f"the voters {one} and {other} cannot reach each other") for one, other in status.broken_links]
    differing = status.drift
    parts += [show.cell(f"machine {row.machine} {row.reason}") for row in differing[:DRIFT_SHOWN]]
    if len(differing) > DRIFT_SHOWN:
        parts.append(f"{len(differing) - DRIFT_SHOWN} more machines differ; --json lists all")
    return Answer(reply.plain, *parts)


@cluster.command("authority")
@pass_session
def cluster_authority(session: ClientSession) -> None:
    """Print the cluster's CA certificate, for TLS clients."""
    click.echo(session.fetch(identity_verbs.AUTHORITY.query()).certificate.decode(), nl=False)


@cluster.command("remove")
@click.argument("name", shell_complete=complete.machines)
@click.option("--yes", "-y", is_flag=True, help="Skip the countdown in a terminal.")
@click.pass_context
def cluster_remove(context: click.Context, name: str, yes: bool = False) -> None:
    """Remove a lost or drained machine permanently, like `machine remove`."""
    context.invoke(machine_remove, name=name, yes=yes)


@cluster.command("voters")
@click.argument("size", type=int, required=False)
@click.option("--promote", metavar="NAME", help="Give the standby of two servers a vote. The cluster then needs both.")
@click.option("--demote", metavar="NAME", help="Make one of two voters a standby, which the cluster can do without.")
@answers
@pass_session
def cluster_voters(
    session: ClientSession, size: int | None, promote: str | None = None, demote: str | None = None
) -> Answer:
    """Show the voters, or set their number.

    SIZE is 1, 3, 5, 7 or 9. Additional members are standbys, which replace voters that are lost or cannot write.
    A second server is a standby until a third joins.
    The command warns of each loss that applications will no longer survive.
    """
    if size is not None:
        warn_of_costs(session, voters=size)
    query = cluster_verbs.VOTERS.query(size=size)
    if promote or demote:
        query = cluster_verbs.VOTERS.query(size=size, promote=promote or "", demote=demote or "")
    reply = session.fetch_reply(query)
    members = reply.value
    return Answer(
        reply.plain,
        f"at most {members.size} vote: {', '.join(members.voters)}",
        f"stand by: {', '.join(members.standby) or 'none'}",
    )


@cluster.command("release-brake")
@click.option("--force", is_flag=True, help="Release it even if that could overload the remaining machines.")
@answers
@pass_session
def cluster_release_brake(session: ClientSession, force: bool) -> Answer:
    """Let units fail over although most machines are lost.

    The release applies to each machine that is lost now, until it returns. If machines are still booting after an
    outage, units first wait for them, for up to three minutes.
    """
    released = session.fetch(cluster_verbs.RELEASE_BRAKE.query(force=force))
    return Answer(to_builtins(released), f"the brake no longer holds the units of {', '.join(released.machines)}")


@cluster.command("name")
@click.argument("new_name", metavar="[NAME]", required=False)
@click.option("--remove", is_flag=True, help="Remove the name.")
@answers
@pass_session
def cluster_name(session: ClientSession, new_name: str | None, remove: bool) -> Answer:
    """Show or set the cluster's name.

    Every deployment prints it. A Compose file with `x-argosy: {cluster: NAME}` is refused by other clusters.
    """
    if new_name == "" or (new_name and remove):
        die("give either a NAME that is not empty, or --remove", USAGE)
    query = cluster_verbs.RENAME.query(new_name or "") if new_name or remove else cluster_verbs.NAME.query()
    reply = session.fetch_reply(query)
    if not reply.value.name:
        return Answer(reply.plain, warnings=["the cluster has no name; 'argosy cluster name NAME' gives it one"])
    return Answer(reply.plain, show.cell(reply.value.name))


@cluster.command("stall-grace")
@click.argument("duration", required=False)
@answers
@pass_session
def cluster_stall_grace(session: ClientSession, duration: str | None) -> Answer:
    """Show or set how long a stalled machine keeps its units.

    DURATION is between 0 and 5min; the default is 2min. It counts from the end of the machine's lease, which it never
    shortens. The grace period ends sooner if the machine's services are known to be down.
    """
    try:
        seconds = syntax.duration(duration) if duration is not None else None
    except ValueError as error:
        die(f"DURATION: {error}", USAGE)
    reply = session.fetch_reply(cluster_verbs.STALL_GRACE.query(grace_s=seconds))
    grace = reply.value
    return Answer(reply.plain, f"a stalled machine keeps its units for at most {grace.seconds:g} s")


@cluster.command("metrics")
@click.argument("choice", type=click.Choice(["on", "off"]), required=False)
@click.option("--port", type=int, help=f"The TCP port on every machine; default: {METRICS_PORT}.")
@click.option(
    "--allow",
    metavar="CIDR",
    multiple=True,
    help="Also serve this range at each machine's own address, without TLS. Repeatable; '' removes all ranges.",
)
@answers
@pass_session
def cluster_metrics(session: ClientSession, choice: str | None, port: int | None, allow: tuple[str, ...]) -> Answer:
    """Show or switch the listener that Prometheus scrapes.

    It serves only metrics, health and service discovery, on every machine. Without --allow, only the private network
    can reach it. An option that you omit keeps its value until the listener is switched off.
    """
    is_on = None if choice is None else choice == "on"
    listener = session.fetch(metrics_verbs.LISTENER.query(is_on, port, list(allow) or None))
    data = to_builtins(listener)
    if not listener.is_on:
        return Answer(data, "the metrics listener is off")
    unreachable = [target.machine for target in listener.targets if not (target.private or target.external)]
    return Answer(
        data,
        f"the metrics listener is on for {', '.join(['the private network', *listener.allow])}",
        Table.of(listener.targets, _TARGET_COLUMNS),
        warnings=[f"{name} cannot be scraped, because it is not in the private network" for name in unreachable],
        hint=f"Prometheus finds all machines at {DISCOVERY_PATH} of any of them; 'argosy examples' has a setup",
    )


@cluster.command("move-store")
@click.argument("store", type=click.Choice(["etcd", "built-in"]))
@answers
@pass_session
def cluster_move_store(session: ClientSession, store: str) -> Answer:
    """Migrate the store to an external etcd, or back to the hosts.

    Units keep running. First configure the etcd on every host (argosy start --store).
    """
    reply = session.fetch_reply(cluster_verbs.MOVE_STORE.query(to=store), 90.0)
    moved = reply.value
    return Answer(reply.plain, f"the log is kept by {'etcd' if moved.store == 'etcd' else 'the hosts themselves'}")


@cluster.command("operations")
@lists
@pass_session
def cluster_operations(session: ClientSession) -> Answer:
    """List the long operations in progress, and how to cancel them.

    These are releases, rehearsals, clones that are being copied, backups, restores, rollouts, rolling restarts,
    operations on volumes, drains, reboots, a rebalance, certificate orders and system updates.  At most 1,000 are
    listed.
    """
    reply = session.fetch_reply(cluster_verbs.OPERATIONS.query())
    listing = reply.value
    rows = listing.operations
    if not rows:
        return Answer(reply.plain, "no operation is in progress")
    more = listing.total - len(rows)
    return Answer(reply.plain, Table.of(rows, _OPERATION_COLUMNS), *([f"and {more:,} more"] if more else []))


@cluster.command("rebalance")
@click.option("--apply", "apply_", is_flag=True, help="Move the units; by default, the moves are only shown.")
@click.option(
    "--per-minute",
    default=6,
    show_default=True,
    type=click.IntRange(1, 600),
    help="The maximum number of moves per minute.",
)
@click.option(
    "--sites",
    is_flag=True,
    help="Instead, move services to their data, spread replicas over sites, and let traffic prefer near instances.",
)
@answers
@pass_session
def cluster_rebalance(session: ClientSession, apply_: bool, per_minute: int, sites: bool = False) -> Answer:
    """Plan or apply moves that spread units evenly across machines."""
    if sites:
        return _rebalance_sites(session, apply_, per_minute)
    reply = session.fetch_reply(cluster_verbs.REBALANCE.query(apply=apply_, per_minute=per_minute))
    plan = reply.value
    if not plan.moves:
        return Answer([], "the machines are even: nothing would move")
    result = f"moving, {per_minute} a minute" if plan.applied else "nothing was moved; --apply does it"
    return Answer(reply.plain["moves"], Table.of(plan.moves, _MOVE_COLUMNS), result)


def _rebalance_sites(session: ClientSession, apply_: bool, per_minute: int) -> Answer:
    reply = session.fetch_reply(cluster_verbs.REBALANCE.query(apply=apply_, per_minute=per_minute, sites=True))
    plan = reply.value
    moves = plan.moves
    if not moves and not plan.services:
        return Answer(reply.plain, "no unit can move to a better site, and no traffic would change")
    parts: list[Table | str] = [Table.of(moves, _MOVE_COLUMNS)] if moves else []
    tense = "is now" if plan.applied else "would be"
    parts += [f"the traffic of {service} {tense} balanced by the present sites" for service in plan.services]
    if not plan.applied:
        parts.append("nothing was changed; --apply does it")
    elif moves:
        parts.append(f"moving, {per_minute} a minute")
    return Answer(reply.plain, *parts)


@cluster.command("format")
@click.argument("choice", type=click.Choice(["auto", "plain"]), required=False)
@answers
@pass_session
def cluster_format(session: ClientSession, choice: str | None) -> Answer:
    """Show or choose the format of the store's files.

    With auto, the default, the store of a large fleet gets the compact format, which version 0.2.0 cannot read. Before
    a downgrade, choose plain, and repeat the command until every member has rewritten its files.
    """
    reply = session.fetch_reply(cluster_verbs.FORMAT.query(to=choice or ""))
    store = reply.value
    sizes = f"the keys take {show.amount(store.bytes)}, and {show.amount(store.plain_bytes)} in full"
    lines = [f"{store.format} ({store.choice}): {sizes}"]
    lines += [show.cell(f"not compact: {reason}") for reason in store.obstacles]
    if store.choice == "plain":
        left = ", ".join(store.rewriting)
        lines.append(show.cell(f"still to rewrite their files: {left}") if left else "all members have plain files")
    return Answer(reply.plain, *lines)


@cluster.command("history")
@click.option("--revisions", type=click.IntRange(1_000, 1_000_000), help="Keep at most this many revisions.")
@click.option("--age", type=Duration(60, is_whole=True), help="Compact revisions that are older than this.")
@answers
@pass_session
def cluster_history(session: ClientSession, revisions: int | None, age: int | None) -> Answer:
    """Show or set how many old revisions of keys are kept.

    Watches and reads can start at any retained revision. By default, the store keeps the last ten minutes, and beyond
    that 10,000 revisions that are up to an hour old. To restore the default, pass --revisions 10000 --age 3600. History
    is also limited to 256 MiB.
    """
    reply = session.fetch_reply(cluster_verbs.HISTORY.query(revisions=revisions or 0, age_s=age or 0))
    history = reply.value
    recent = f", and all of the last {history.least_age_s} s" if history.least_age_s else ""
    return Answer(
        reply.plain,
        f"{history.kept} revisions kept, of at most {history.revisions} and none older than "
        f"{history.age_s} s{recent}; compacted up to {history.compacted}",
    )
