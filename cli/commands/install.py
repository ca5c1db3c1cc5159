"""The command that installs hosts over ssh, and lets them join."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import click

from actors.operator.verbs import ingress as ingress_verbs
from actors.operator.verbs import machine as machine_verbs
from fleet.cluster.user_data import Invitation
from kernel.host_port import is_loopback

from ..output import show
from ..output.show import Answer, Table
from ..provision import ssh_install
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
from .options import answers, pass_session

#: Seconds during which the token of a machine that is added is valid.
TOKEN_S = 600


@click.command("add")
@click.argument("destinations", metavar="[USER@]HOST...", nargs=-1, required=True)
@role_option
@metadata_option
@click.option("--package", type=FILE, help="Argosy's Debian package; not needed if the machine has it.")
@click.option(
    "--bootstrap", is_flag=True, help="Create a cluster on the first machine, and save its context file here."
)
@click.option("--docker", is_flag=True, help="Install the distribution's Docker on machines that have none.")
@click.option("--ingress", is_flag=True, help="Then run 'argosy ingress enable', which opens ports 80 and 443.")
@click.option("--storage", is_flag=True, help="Install the distribution's Ceph, for replicated storage.")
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
    docker: bool,
    ingress: bool,
    wireguard: Path | None,
    storage: bool = False,
) -> Answer:
    """Install hosts on Debian or Ubuntu machines, and let them join.

    The machines are reached by ssh, with your configuration and keys.  The command can be repeated.
    """
    if wireguard is not None and len(destinations) > 1:
        die("--wireguard: each machine needs its own configuration; add one at a time", USAGE)
    wanted = Invitation((), "", role, labels_of(metadata), wireguard=tunnel_of(wireguard))
    try:
        names = [
            _add(session, to, wanted, package, docker, bootstrap and to == destinations[0], storage)
            for to in destinations
        ]
    except ssh_install.AddError as error:
        die(str(error), FAILED)
    rows = [row for row in session.call(machine_verbs.LIST()) if row["name"] in names]
    proxies = session.call(ingress_verbs.ENABLE(within=session.timeout), session.timeout + 5) if ingress else []
    problems = [
        f"the ingress does not start on {row['machine']}: {row['problem']}" for row in proxies if row["problem"]
    ]
    table = Table(rows, show.MACHINE_COLUMNS)
    hint = "'argosy storage enable' makes machines keep copies; 'argosy storage status' lists them" if storage else ""
    return Answer(rows, table, warnings=problems[: show.PROBLEMS_SHOWN], hint=hint, status=FAILED if problems else 0)


def _add(
    session: ClientSession,
    destination: str,
    wanted: Invitation,
    package: Path | None,
    docker: bool,
    is_first: bool,
    storage: bool,
) -> str:
    """Add one machine, or create the cluster on it; returns its name."""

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
        if docker:  # first: a new cluster gets its private network only if the founder has an engine
            ssh_install.install_engine(remote, facts, report)
        if storage:
            ssh_install.install_storage(remote, report)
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
