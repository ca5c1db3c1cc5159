"""Commands about who may operate the fleet: roles of people and programs, and the log of what they did."""

from __future__ import annotations

import json
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs import access as access_verbs
from argosy_core.rules.records import Role
from argosy_core.rules.unitfile import syntax
from transport.context import Context
lazy from transport import ca, tls

from ..output import show
from ..output.show import Answer, Table
from ..output.terminal import visible_line
from ..session import FAILED, USAGE, ClientSession, die, print_json
from ..usage.help import Group
from . import complete
from .options import answers, as_json_option, lists, pass_session

#: Seconds between polls for new entries of the audit log.
POLL_S = 0.5


def _scopes(row: dict[str, Any]) -> list[str]:
    applications = [f"app:{name}" for name in row.get("applications", ())]
    return [*row["units"], *applications, *(f"previews:{name}" for name in row.get("previews", ()))]


_COLUMNS: show.Columns = [
    ("NAME", "name"),
    ("ROLE", "role"),
    ("UNITS", _scopes),
    ("BY", lambda row: ", ".join(kind for kind in ("certificate", "token") if row[kind])),
    ("UNTIL", lambda row: show.day(row["ends"])),
    ("STATE", "state"),
]


@click.group(cls=Group)
def access() -> None:
    """Manage access to the cluster, and read the audit log."""


@access.command("grant")
@click.argument("name")
@click.option("--role", type=click.Choice([role.value for role in Role]), default="reader", show_default=True)
@click.option(
    "--units",
    multiple=True,
    help="The units that an operator may manage, as a pattern like 'api@*'; repeatable.",
    shell_complete=complete.units,
)
@click.option(
    "--app",
    "apps",
    multiple=True,
    help="An application that an operator may deploy and manage; repeatable.",
    shell_complete=complete.applications,
)
@click.option(
    "--previews",
    multiple=True,
    metavar="APP",
    help="An application of which an operator may deploy and manage only the previews; repeatable.",
    shell_complete=complete.applications,
)
@click.option("--ttl", default="365d", show_default=True, help="How long until the access expires.")
@click.option(
    "--out",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Where to write the context file; default: NAME.toml.",
)
@click.option(
    "--token", "wants_token", is_flag=True, help="Print a token for the HTTP API instead of writing a context file."
)
@click.option(
    "--ssh-user",
    default="",
    metavar="USER",
    help="The user for the SSH tunnel that is used when port 7001 is not reachable.",
)
@answers
@pass_session
def access_grant(
    session: ClientSession,
    name: str,
    role: str,
    units: tuple[str, ...],
    apps: tuple[str, ...],
    ttl: str,
    out: Path | None,
    wants_token: bool,
    ssh_user: str = "",
    previews: tuple[str, ...] = (),
) -> Answer:
    """Grant a role to a person or program.

    This writes a context file with their credentials. Run it again to change the role or extend the access.
    """
    try:
        ttl_s = int(syntax.duration(ttl))
    except (ValueError, OverflowError) as error:
        die(f"--ttl {ttl}: {error}", USAGE)
    grant = partial(
        access_verbs.GRANT,
        name,
        role=role,
        units=list(units),
        ttl_s=ttl_s,
        applications=list(apps),
        previews=list(previews),
    )
    if wants_token:
        answer = session.call(grant())
        return Answer(answer, answer["token"])
    file = out or Path(f"{name}.toml")
    if file.exists():
        die(f"--out {file}: exists already; remove it, or name another file", USAGE)
    try:
        tunnels = {address: tunnel.for_user(ssh_user) for address, tunnel in session.ssh().items()}
    except ValueError as error:
        die(f"--ssh-user: {error}", USAGE)
    if ssh_user and not tunnels:
        die("--ssh-user: your context names no ssh destinations; 'argosy machine add USER@HOST' records them", USAGE)
    request, key = ca.make_request()
    answer = session.call(grant(request=request))
    try:
        identity = tls.Identity(answer["authorities"], answer["certificate"], key)
        reached_at = session.reached_at()
        endpoints = tuple(reached_at.get(one, one) for one in answer["endpoints"])
        Context(file, endpoints, identity, reached_at, tunnels).save()
    except OSError as error:
        die(f"--out {file}: {error.strerror}; 'argosy access revoke {name}' revokes the access", FAILED)
    return Answer(
        {"name": name, "role": role, "file": str(file), "ends": answer["ends"]},
        f"{file}: give it to {name}, for 'argosy --context {file.name}'; it is as secret as a password",
    )


@access.command("revoke")
@click.argument("name")
@pass_session
def access_revoke(session: ClientSession, name: str) -> None:
    """Revoke access immediately, on all hosts."""
    session.call(access_verbs.REVOKE(name=name))
    click.echo(f"{name}: access revoked")


@access.command("list")
@lists
@pass_session
def access_list(session: ClientSession) -> Answer:
    """List who has access, in which role, and until when."""
    rows = session.call(access_verbs.LIST())
    return Answer(rows, Table(rows, _COLUMNS))


@access.command("log")
@click.option("--follow", "-f", "--watch", "-w", "following", is_flag=True, help="Print new entries until Ctrl-C.")
@click.option("--lines", "-n", default=50, show_default=True, help="The number of recent entries to show.")
@click.option("--no-refused", is_flag=True, help="Hide the commands that were denied.")
@as_json_option
@pass_session
def access_log(session: ClientSession, following: bool, lines: int, as_json: bool, no_refused: bool = False) -> None:
    """Show the audit log of changes and denied commands, oldest first.

    Each line shows the time, user, source address, command and result. With --follow and --json, each line is a JSON
    object.
    """
    answer = session.call(access_verbs.LOG(lines=lines, refused=not no_refused))
    if as_json and not following:
        print_json(answer["rows"])
        return
    while True:
        for row in answer["rows"]:
            click.echo(json.dumps(row) if as_json else _line(row))
        if not following:
            return
        sys.stdout.flush()
        time.sleep(POLL_S)
        answer = session.call(access_verbs.LOG(since=answer["revision"], refused=not no_refused))


def _line(row: dict[str, Any]) -> str:
    who = f"{row['who']} ({row['proof']}, {row['address']})"
    return visible_line(f"{show.stamp(row['time'])} {who} {row['verb']} {row['about']}: {row['result']}")
