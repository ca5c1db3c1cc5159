"""Commands about the machines of the fleet."""

from __future__ import annotations

import math

import click
lazy import msgspec

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs.cluster_status import MemberRow
from actors.operator.verbs.machine import MachineDetails
from argosy_core.rules.cluster.machine_names import ambiguity, matching
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.unitfile import syntax
lazy from actors.operator.verbs import retirement as verbs
lazy from actors.operator.verbs import volume as volume_verbs
lazy from argosy.control.seen import Seen, picked
lazy from argosy_core.rules.retirement.records import Phase

from ...following import Advice, deadline_of, going_on
from ...output import show
from ...output.show import Answer, Table
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...usage.help import Group
from ...usage.loading import Loaders, on_demand
from .. import complete
from ..options import answers, lists, no_block_option, pass_session, shows
from ..site_outages import warn_of_outages, warn_of_starts
from .costs import warn_of_costs
from .exposure import fetch_advice
lazy from ... import retirement
lazy from ...apps.interruptions import stated
lazy from ...confirmation import count_down
lazy from ..updates.reboots import machine_reboot, machine_updates
lazy from .install import machine_add

#: Units of a removed machine that the warning names.
_UNITS_NAMED_MAX = 20
#: Seconds by which starting services may prolong a drain, unless the user has given a timeout.
_STARTS_S = 900.0


_OTHER_COMMANDS: Loaders = {
    "add": lambda: machine_add,
    "reboot": lambda: machine_reboot,
    "updates": lambda: machine_updates,
}


@click.group(cls=Group, commands=on_demand(_OTHER_COMMANDS))
def machine() -> None:
    """Add, inspect, drain, reboot, label and retire machines."""


@machine.command("list")
@lists
@pass_session
def machine_list(session: ClientSession) -> Answer:
    """List machines with their state, resource usage and problems."""
    reply = session.fetch_reply(machine_verbs.LIST.query())
    rows = reply.value
    warnings = show.problems([(row.name, text) for row in rows for text in row.problems])
    return Answer(reply.plain, Table.of(rows, show.MACHINE_USAGE_TABLE), warnings=warnings)


@machine.command("show")
@click.argument("name", shell_complete=complete.machines)
@shows
@pass_session
def machine_show(session: ClientSession, name: str) -> Answer:
    """Show a machine, given its name, its ID or a prefix of its ID."""
    reply = session.fetch_reply(machine_verbs.SHOW.query(machine=name))
    details = reply.value
    width = max(map(len, reply.plain))
    fields = [(key, value) for key, value in reply.plain.items() if key not in ("problems", "disks") or not value]
    fields += [("disks", _about_disk(disk)) for disk in details.disks]
    fields += [("problems", text) for text in details.problems]
    return Answer(reply.plain, *[f"{key.rjust(width)}: {show.cell(value)}" for key, value in fields])


def _about_disk(disk: Disk) -> str:
    space = f"{show.amount(disk.free_bytes)} of {show.amount(disk.size_bytes)} free"
    return f"{disk.path} ({', '.join(disk.uses)}): {show.percent(disk.used)} used, {space}"


@machine.command("retire")
@click.argument("name", shell_complete=complete.machines)
@click.option(
    "--to",
    default="",
    metavar="MACHINE",
    shell_complete=complete.machines,
    help="The machine that gets the local volumes, except movable ones. By default, the scheduler chooses.",
)
@click.option(
    "--leave",
    multiple=True,
    metavar="DIR",
    help="A host path or backup repository that may stay behind, because it is shared or not needed. Repeatable.",
)
@click.option("--ignore-dns", is_flag=True, help="Do not check whether the name of a route resolves to the machine.")
@click.option("--ignore-memory", is_flag=True, help="Do not check whether the other machines have enough memory.")
@click.option("--dry-run", is_flag=True, help="Show the plan, and change nothing.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@no_block_option
@answers
@pass_session
def machine_retire(
    session: ClientSession,
    name: str,
    *,
    to: str,
    leave: tuple[str, ...],
    ignore_dns: bool,
    ignore_memory: bool,
    dry_run: bool,
    yes: bool,
    no_block: bool,
) -> Answer:
    """Move everything off a working machine, and remove it.

    This moves its units, local volumes, pushed images, storage copies, floating address and vote. The command shows its
    plan first. If something cannot leave, it changes nothing and exits with status 1.

    The cluster continues if you interrupt the command. Repeat it to follow the progress, or run `machine undrain` to
    cancel. Keep the machine running until it has retired.
    """
    progress = session.fetch(verbs.SHOW.query(name)).progress
    if progress is None or progress.phase in (Phase.FAILED, Phase.CANCELED):
        arguments = verbs.RetireArguments(name, to, list(leave), ignore_memory)
        plan = retirement.fetch_plan(session, arguments, ignore_dns)
        if dry_run or plan.blockers:
            return Answer(msgspec.to_builtins(plan), *retirement.describe(plan), status=FAILED if plan.blockers else 0)
        progress = retirement.begin(session, arguments, plan, yes)
    if not dry_run and not no_block:
        progress = retirement.follow(session, progress)
    return retirement.outcome(progress)


@machine.command("remove")
@click.argument("name", shell_complete=complete.machines)
@click.option("--force", is_flag=True, help="Remove the machine even if it is running; it loses access immediately.")
@click.option("--yes", "-y", is_flag=True, help="Skip the countdown in a terminal.")
@pass_session
def machine_remove(session: ClientSession, name: str, force: bool, yes: bool = False) -> None:
    """Remove a lost or drained machine from the cluster permanently.

    The command first names the volumes of which the machine has the only copy, and the losses that applications will
    no longer survive. The machine stops its units when it learns of its removal, and keeps their data.

    A drained machine that is running hands over its vote first. If it still has volumes, use `machine retire`.

    With --force, it also lists the secrets that a stolen machine may know, and how to replace them.

    NAME is a name, an ID or the beginning of an ID. It may be any member in `cluster status`, even one whose host
    ended before it registered as a machine.
    """
    if member := _unregistered_member(session, name):
        _remove_unregistered(session, member, force)
        return
    found = session.fetch(machine_verbs.SHOW.query(machine=name))  # the name may be a prefix of an id
    removed = f"{found.name} ({found.id}): removed"
    if found.state == "drained" and not force:
        retirement.remove_drained(session, found.id)
        click.echo(removed)
        return
    if force or found.state not in ("ready", "draining", "quarantined"):  # Otherwise the removal is refused.
        warn_of_costs(session, without=found.id)
    _warn_of_lost_volumes(session, found.name, force, yes)
    advice = fetch_advice(session, found.id, found.name) if force else []
    session.call(machine_verbs.REMOVE(machine=found.id, force=force))
    click.echo(removed)
    for line in (_what_may_run(found), *advice):
        warn(line)


def _unregistered_member(session: ClientSession, text: str) -> MemberRow | None:
    """Return the member that a text means, if `machine list` lacks it. Exit if the text is ambiguous."""
    members = {row.id: row for row in session.fetch(cluster_verbs.STATUS.query()).members}
    registered = {row.id: row.name for row in session.fetch(machine_verbs.LIST.query())}
    found = matching(text, {row.id: row.name for row in members.values()} | registered)
    if len(found) > 1:
        die(ambiguity(text, found), USAGE)
    return members[found[0]] if found and found[0] not in registered else None


def _remove_unregistered(session: ClientSession, member: MemberRow, force: bool) -> None:
    """Remove a member that has neither units nor volumes."""
    session.call(machine_verbs.REMOVE(machine=member.id, force=force))
    click.echo(f"{member.name} ({member.id}): removed")
    warn(f"{member.name} had never registered. To join again, it needs an empty data directory and a new token")


def _warn_of_lost_volumes(session: ClientSession, name: str, force: bool, yes: bool) -> None:
    """Name the local volumes that a removal gives up. A person at a terminal gets time to cancel."""
    rows = [row for row in session.fetch(volume_verbs.LIST.query()) if row.machine == name]
    present = [row for row in rows if row.state != volume_verbs.LEFT]
    volumes = [row.volume for row in present if row.kind == "local" and (force or row.state == "lost")]
    if not volumes:
        return
    warn(
        f"{name} has the only copy of {show.cell(', '.join(volumes))}. A removed machine cannot return, and services "
        "wait until you run 'argosy volume restore VOLUME --machine OTHER' or 'argosy volume forget VOLUME'"
    )
    if not yes and show.is_for_person():
        seen = Seen.of(volume_verbs.LIST(), [picked(row, "volume", "kind") for row in rows], machine=name)
        count_down(session, machine_verbs.REMOVE.name, seen, "removing", "nothing was changed")


def _what_may_run(details: MachineDetails) -> str:
    """Say what a removed machine may still run.  The cluster no longer sees it, so nothing is confirmed."""
    name = details.name
    units = details.running
    listed = ", ".join(units[:_UNITS_NAMED_MAX]) + (" and more" if len(units) > _UNITS_NAMED_MAX else "")
    remedy = "power it off, or run 'apt remove argosy' there"
    if details.state in ("lost", "unknown", "rebooting"):
        placed = f"{listed}, and " if units else ""
        return (
            f"{name} could not be told. Unless it is off, it may still run {placed}the units that have failed over "
            f"from it, until its host reaches a voter. To stop them now, {remedy}"
        )
    running = f" ({listed})" if units else ""
    return f"{name} will stop its units{running}, except storage servers. If it is compromised or cut off, {remedy}"


@machine.command("drain")
@click.argument("name", shell_complete=complete.machines)
@click.option(
    "--deadline",
    default="1h",
    show_default=True,
    help="How long to wait before stopping the units that have not moved.",
)
@click.option("--reason", default="", help="A reason to show in the explanation of why units moved.")
@no_block_option
@answers
@pass_session
def machine_drain(session: ClientSession, name: str, deadline: str, reason: str, no_block: bool) -> Answer:
    """Move all units to other machines, and accept no new ones.

    MaxUnavailable= limits how many instances of a template move at once. Global units stop last. Running jobs and
    migrations finish first, until the deadline. A unit that cannot run anywhere else stays until then. When only such
    units are left, the command lists them and exits, and the drain continues.

    On a machine with replicated storage, the command also waits until all storage replicas are up to date.
    """
    try:
        seconds = syntax.duration(deadline)
    except ValueError as error:
        die(f"--deadline: {error}", USAGE)
    warn_of_outages(session, f"the deadline in {deadline}", machine=name)
    starts_s = _STARTS_S if math.isinf(deadline_of(session)) and not no_block else 0.0
    query = machine_verbs.DRAIN.query(
        machine=name,
        deadline_s=seconds,
        reason=reason,
        no_block=no_block,
        within=session.timeout,
        starts_within=starts_s,
    )
    advice = Advice(f"the drain of {name}", "argosy machine list", f"argosy machine undrain {name}")
    with stated(session, no_block=no_block), going_on(advice):
        reply = session.fetch_reply(query, session.timeout + starts_s + 5)
    drained = reply.value
    state = f"draining; {len(drained.left)} units are about to leave" if drained.left else "drained"
    hint = f"'argosy machine undrain {name}' uses it again"
    return Answer(reply.plain, f"{drained.machine}: {state}", warnings=drained.warnings, hint=hint)


@machine.command("undrain")
@click.argument("name", shell_complete=complete.machines)
@answers
@pass_session
def machine_undrain(session: ClientSession, name: str) -> Answer:
    """Accept units again after a drain or a failed update, or cancel a retirement.

    Existing units do not move back automatically; use `cluster rebalance` to move them.
    """
    reply = session.fetch_reply(machine_verbs.UNDRAIN.query(machine=name))
    drained = reply.value
    return Answer(reply.plain, f"{drained.machine}: ready", warnings=drained.warnings)


@machine.command("end-grace")
@click.argument("name", shell_complete=complete.machines)
@answers
@pass_session
def machine_end_grace(session: ClientSession, name: str) -> Answer:
    """Stop waiting for a stalled machine, so that its units fail over.

    The machine counts as lost as soon as its lease has run out, which the command waits for. LostAfter= and the brake
    still apply.
    """
    reply = session.fetch_reply(
        machine_verbs.END_GRACE.query(machine=name, within=session.timeout), session.timeout + 5
    )
    ended = reply.value
    return Answer(reply.plain, f"{ended.machine}: lost")


@machine.command("metadata")
@click.argument("name", shell_complete=complete.machines)
@click.argument("changes", nargs=-1, metavar="[KEY=VALUE]...")
@answers
@pass_session
def machine_metadata(session: ClientSession, name: str, changes: tuple[str, ...]) -> Answer:
    """Show or set a machine's labels, which placement constraints match.

    KEY= removes a label. These labels override the machine's own configuration, and persist across restarts. Units move
    away if the machine no longer meets their constraints.
    """
    for change in changes:
        if "=" not in change:
            die(f"metadata {change!r}: KEY=VALUE sets a key, KEY= removes it", USAGE)
    metadata = dict(change.split("=", 1) for change in changes)
    if metadata:
        warn_of_starts(session, machine=name, metadata=metadata)
    found = session.fetch(machine_verbs.METADATA.query(machine=name, metadata=metadata))
    return Answer(found, *[f"{key}={value}" for key, value in sorted(found.items())])
