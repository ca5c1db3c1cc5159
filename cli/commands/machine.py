"""Commands about the machines of the fleet."""

from __future__ import annotations

from typing import Any

import click

from actors.operator.verbs import machine as machine_verbs
from fleet.unitfile import syntax

from ..output import show
from ..output.show import Answer, Table
from ..session import USAGE, ClientSession, die
from . import complete
from .lazy import LazyGroup
from .options import answers, lists, no_block_option, pass_session


def _more_commands() -> list[click.Command]:
    from .install import machine_add
    from .reboots import machine_reboot, machine_updates

    return [machine_add, machine_reboot, machine_updates]


@click.group(cls=LazyGroup, load=_more_commands)
def machine() -> None:
    """See machines, empty them for maintenance, and label them."""


@machine.command("list")
@lists
@pass_session
def machine_list(session: ClientSession) -> Answer:
    """List all machines, their states, their usage and their problems."""
    rows = session.call(machine_verbs.LIST())
    warnings = show.outdated(rows) + show.machine_problems(rows)
    return Answer(rows, Table(rows, show.MACHINE_USAGE_COLUMNS), warnings=warnings)


@machine.command("show")
@click.argument("name", shell_complete=complete.machines)
@answers
@pass_session
def machine_show(session: ClientSession, name: str) -> Answer:
    """Show one machine, by its name, its id, or the beginning of it."""
    found = session.call(machine_verbs.SHOW(machine=name))
    width = max(map(len, found))
    fields = [(key, value) for key, value in found.items() if key not in ("problems", "disks") or not value]
    fields += [("disks", _about_disk(disk)) for disk in found.get("disks", ())]
    fields += [("problems", text) for text in found.get("problems", ())]
    return Answer(found, *[f"{key.rjust(width)}: {show.cell(value)}" for key, value in fields])


def _about_disk(disk: dict[str, Any]) -> str:
    space = f"{show.amount(disk['free_bytes'])} of {show.amount(disk['size_bytes'])} free"
    return f"{disk['path']} ({', '.join(disk['uses'])}): {show.percent(disk['used'])} used, {space}"


@machine.command("remove")
@click.argument("name", shell_complete=complete.machines)
@click.option("--force", is_flag=True, help="Also a machine that is alive: it loses its access at once.")
@pass_session
def machine_remove(session: ClientSession, name: str, force: bool) -> None:
    """Remove a lost machine from the cluster for good."""
    found = session.call(machine_verbs.SHOW(machine=name))  # the name may be a prefix of an id
    session.call(machine_verbs.REMOVE(machine=found["id"], force=force))
    click.echo(f"{found['name']} ({found['id']}): removed")


@machine.command("drain")
@click.argument("name", shell_complete=complete.machines)
@click.option("--deadline", default="1h", show_default=True, help="When units that are left are stopped.")
@click.option("--reason", default="", help="Shown to whoever asks why units moved.")
@no_block_option
@answers
@pass_session
def machine_drain(session: ClientSession, name: str, deadline: str, reason: str, no_block: bool) -> Answer:
    """Move all units to other machines, and accept no new ones.

    As many instances of a template leave at once as its MaxUnavailable= allows; global units go last.  A unit
    that can run nowhere else stays until the deadline; when only such units are left, the command names them
    and ends, and the machine goes on draining.

    On a machine with replicated storage, the command also waits until all copies are current.
    """
    try:
        seconds = syntax.duration(deadline)
    except ValueError as error:
        die(f"--deadline: {error}", USAGE)
    answer = session.call(
        machine_verbs.DRAIN(machine=name, deadline_s=seconds, reason=reason, no_block=no_block, within=session.timeout),
        session.timeout + 5,
    )
    state = f"draining; {len(answer['left'])} units are about to leave" if answer["left"] else "drained"
    hint = f"'argosy machine undrain {name}' uses it again"
    return Answer(answer, f"{answer['machine']}: {state}", warnings=answer.get("warnings", []), hint=hint)


@machine.command("undrain")
@click.argument("name", shell_complete=complete.machines)
@answers
@pass_session
def machine_undrain(session: ClientSession, name: str) -> Answer:
    """Accept units again after a drain.

    Only new units come by themselves; `cluster rebalance` moves others there.
    """
    answer = session.call(machine_verbs.UNDRAIN(machine=name))
    return Answer(answer, f"{answer['machine']}: ready")


@machine.command("metadata")
@click.argument("name", shell_complete=complete.machines)
@click.argument("changes", nargs=-1, metavar="[KEY=VALUE]...")
@answers
@pass_session
def machine_metadata(session: ClientSession, name: str, changes: tuple[str, ...]) -> Answer:
    """Show or set the labels that units choose machines by.

    KEY= removes one.  These override the machine's own configuration, also after a restart.  Units whose
    rules the machine no longer meets move away.
    """
    for change in changes:
        if "=" not in change:
            die(f"metadata {change!r}: KEY=VALUE sets a key, KEY= removes it", USAGE)
    found = session.call(
        machine_verbs.METADATA(machine=name, metadata=dict(change.split("=", 1) for change in changes))
    )
    return Answer(found, *[f"{key}={value}" for key, value in sorted(found.items())])
