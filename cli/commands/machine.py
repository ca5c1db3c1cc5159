"""Commands about the machines of the fleet."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import click

from actors.operator.verbs import machine as machine_verbs
from fleet.cluster.user_data import Invitation
from fleet.unitfile import syntax
from kernel.host_port import is_loopback

from ..output import show
from ..output.show import Answer, Table
from ..provision.join_tokens import (
    FILE,
    invite_remote,
    labels_of,
    metadata_option,
    role_option,
    tunnel_of,
    wireguard_option,
)
from ..session import FAILED, USAGE, ClientSession, default_context, die
from .options import answers, lists, no_block_option, pass_session

#: Seconds during which the token of a machine that is added is valid.
TOKEN_S = 600


@click.group()
def machine() -> None:
    """See machines, empty them for maintenance, and label them."""


@machine.command("list")
@lists
@pass_session
def machine_list(session: ClientSession) -> Answer:
    """List all machines, their states and their problems."""
    rows = session.call(machine_verbs.LIST())
    return Answer(rows, Table(rows, show.MACHINE_COLUMNS), warnings=show.outdated(rows) + show.machine_problems(rows))


@machine.command("show")
@click.argument("name")
@answers
@pass_session
def machine_show(session: ClientSession, name: str) -> Answer:
    """Show one machine, by its name, its id, or the beginning of it."""
    found = session.call(machine_verbs.SHOW(machine=name))
    width = max(map(len, found))
    fields = [(key, value) for key, value in found.items() if key != "problems" or not value]
    fields += [("problems", text) for text in found.get("problems", ())]
    return Answer(found, *[f"{key.rjust(width)}: {show.cell(value)}" for key, value in fields])


@machine.command("add")
@click.argument("destinations", metavar="[USER@]HOST...", nargs=-1, required=True)
@role_option
@metadata_option
@click.option("--package", type=FILE, help="Argosy's Debian package; not needed if the machine has it.")
@click.option(
    "--bootstrap", is_flag=True, help="Create a cluster on the first machine, and save its context file here."
)
@wireguard_option
@answers
@pass_session
def machine_add(
    session: ClientSession,
    destinations: tuple[str, ...],
    role: str,
    metadata: tuple[str, ...],
    package: Path | None,
    bootstrap: bool,
    wireguard: Path | None,
) -> Answer:
    """Install hosts on Debian or Ubuntu machines, and let them join.

    The machines are reached by ssh, with your configuration and keys.  The command can be repeated.
    """
    from ..provision.ssh_install import AddError

    if wireguard is not None and len(destinations) > 1:
        die("--wireguard: each machine needs its own configuration; add one at a time", USAGE)
    wanted = Invitation((), "", role, labels_of(metadata), wireguard=tunnel_of(wireguard))
    try:
        names = [_add(session, to, wanted, package, bootstrap and to == destinations[0]) for to in destinations]
    except AddError as error:
        die(str(error), FAILED)
    rows = [row for row in session.call(machine_verbs.LIST()) if row["name"] in names]
    return Answer(rows, Table(rows, show.MACHINE_COLUMNS))


def _add(session: ClientSession, destination: str, wanted: Invitation, package: Path | None, is_first: bool) -> str:
    """Add one machine, or create the cluster on it; returns its name."""
    from ..provision import ssh_install

    def report(text: str) -> None:
        click.echo(f"{destination}: {text}", err=True)

    def states() -> dict[str, str]:
        return {row["name"]: row["state"] for row in session.call(machine_verbs.LIST())}

    context = Path(session.context) if session.context else default_context()
    with ssh_install.Remote(destination) as remote:
        facts = remote.facts()
        if missing := facts.missing(package):
            raise ssh_install.AddError(f"{destination}: {'; '.join(missing)}")
        is_member = "joined" in facts.found
        if not is_member and is_first and os.path.lexists(context):
            raise ssh_install.AddError(
                f"--bootstrap: {context} belongs to another cluster; name a new file with --context"
            )
        if not is_member and is_first and not wanted.wireguard and is_loopback(facts.address):
            raise ssh_install.AddError(
                f"{destination}: other hosts cannot reach {facts.address}; use its network address"
            )
        if not is_member and not is_first and facts.name in states():
            raise ssh_install.AddError(f"{destination}: the cluster has another machine named {facts.name}")
        if package is not None:
            ssh_install.install(remote, package, report)
        if is_member:
            report("it belongs to a cluster already; its settings are kept")
            ssh_install.start(remote, None)
        elif is_first:
            report("creating the cluster")
            ssh_install.start(remote, replace(wanted, role="voter", address=facts.address))
        else:
            report("joining")
            invitation = invite_remote(session, wanted.role, TOKEN_S, wanted.metadata)
            ssh_install.start(remote, replace(invitation, wireguard=wanted.wireguard))
        if is_first and not context.exists():
            ssh_install.fetch_context(remote, context, session.timeout)
            report(f"saved the administrator's context as {context}")
        ssh_install.await_ready(remote, lambda: states().get(facts.name) == "ready", session.timeout)
    return facts.name


@machine.command("remove")
@click.argument("name")
@click.option("--force", is_flag=True, help="Also a machine that is alive: it loses its access at once.")
@pass_session
def machine_remove(session: ClientSession, name: str, force: bool) -> None:
    """Remove a lost machine from the cluster for good."""
    found = session.call(machine_verbs.SHOW(machine=name))  # the name may be a prefix of an id
    session.call(machine_verbs.REMOVE(machine=found["id"], force=force))
    click.echo(f"{found['name']} ({found['id']}): removed")


@machine.command("drain")
@click.argument("name")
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
    return Answer(answer, f"{answer['machine']}: {state}", hint=f"'argosy machine undrain {name}' uses it again")


@machine.command("undrain")
@click.argument("name")
@answers
@pass_session
def machine_undrain(session: ClientSession, name: str) -> Answer:
    """Accept units again after a drain.

    Only new units come by themselves; `cluster rebalance` moves others there.
    """
    answer = session.call(machine_verbs.UNDRAIN(machine=name))
    return Answer(answer, f"{answer['machine']}: ready")


@machine.command("metadata")
@click.argument("name")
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
