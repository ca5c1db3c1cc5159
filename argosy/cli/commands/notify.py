"""Commands about the targets of notifications."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs.monitoring import notify as notify_verbs
from argosy_core.rules.notify.heartbeat import BEAT_S, State, check_url
from argosy_core.rules.notify.records import check_name
from argosy_core.rules.notify.services import URL_CHARS_MAX, service_of
from kernel.util.text import TextError, decode
from transport.errors import RemoteError

from ..output.show import Answer, Columns, Table, age, cell
from ..session import FAILED, USAGE, ClientSession, die, warn
from ..usage.help import Group
from .options import answers, lists, pass_session

#: Seconds that a command may take if it waits for a server, or for the keys of the secrets.
WAIT_S = 60.0
#: The largest file with a URL: UTF-32 takes four bytes for a character.
FILE_BYTES_MAX = 8 * URL_CHARS_MAX

_COLUMNS: Columns = [
    ("NAME", "name"),
    ("SERVICE", "service"),
    ("STATE", "state"),
    ("TRIED", lambda row: age(max(0.0, time.time() - row["last_attempt_at"])) if row["last_attempt_at"] else None),
    ("PENDING", "pending"),
]


@click.group(cls=Group)
def notify() -> None:
    """Send alerts by email, chat or webhook.

    The leader reports sites that are down, lost machines, failed backups and other problems, and again when they are
    resolved. A heartbeat lets an outside monitor notice when the whole cluster is down.
    """


@notify.command("add", context_settings={"allow_extra_args": True})
@click.argument("url", required=False)
@click.option(
    "--name", default="", help="The target's name; default: the name of its service. It replaces a target of that name."
)
@click.option("--file", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="Read the URL from a file.")
@answers
@pass_session
def notify_add(session: ClientSession, url: str | None, name: str, file: Path | None) -> Answer:
    """Add a notification target.

    The URL is stored as a secret, and never shown again. Without URL, or with -, it is read from standard input, which
    keeps it out of the shell's history and the list of processes. It uses Apprise's syntax:

    \b
      mailtos://USER:PASSWORD@smtp.example.com?from=argosy@example.com&to=ops@example.com
      https://hooks.slack.com/services/T000/B000/TOKEN
      jsons://hooks.example.com/PATH
      pagerduty://INTEGRATION-KEY@API-KEY
      matrixs://USER:PASSWORD@matrix.example.com/#ROOM
    """
    try:
        url = _given_url(url, file)
        service_of(url)
        command = notify_verbs.ADD(url=url, name=name and check_name(name))
    except ValueError as error:
        die(str(error), USAGE)
    added = session.call(command, max(session.timeout, WAIT_S))
    change = "has this URL already" if added["change"] == "unchanged" else added["change"]
    return Answer(added, f"target {added['name']}: {change}", hint=f"argosy notify test {added['name']}")


@notify.command("heartbeat", context_settings={"allow_extra_args": True})
@click.argument("url", required=False)
@click.option("--file", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="Read the URL from a file.")
@click.option("--remove", is_flag=True, help="Stop the heartbeat, and delete its URL.")
@pass_session
def notify_heartbeat(session: ClientSession, url: str | None, file: Path | None, remove: bool) -> None:
    """Call a monitor's URL while the cluster is alive.

    A cluster that is off or has no quorum cannot send a notification. Give it the ping URL of Healthchecks, or the push
    URL of Uptime Kuma, and that monitor alerts you when the calls stop. Set the monitor's period to one minute.

    The URL is stored as a secret. Without URL, or with -, it is read from standard input.
    """
    if remove:
        if url is not None or file is not None:
            die("--remove takes no URL", USAGE)
        was_set = session.fetch(notify_verbs.REMOVE_HEARTBEAT.query())
        click.echo("heartbeat: removed; pause its monitor too" if was_set else "no heartbeat was set")
        return
    try:
        url = _given_url(url, file)
        check_url(url)
    except ValueError as error:
        die(str(error), USAGE)
    session.fetch(notify_verbs.SET_HEARTBEAT.query(url), max(session.timeout, WAIT_S))
    click.echo(f"heartbeat: the monitor has answered, and is now called every {BEAT_S:g} s")
    if not session.call(notify_verbs.LIST()):
        warn("the heartbeat goes on while a site is down; to be told of that, run 'argosy notify add'")


def _given_url(url: str | None, file: Path | None) -> str:
    if click.get_current_context().args:  # click's own message would show them
        die("give one URL, in quotes; write %20 for a space in it", USAGE)
    if url is not None and file is not None:
        die("give the URL as an argument or with --file, not both", USAGE)
    return _read(file) if url is None or url == "-" else url


def _read(file: Path | None) -> str:
    if file is None and sys.stdin.isatty():
        return str(click.prompt("URL", hide_input=True, err=True)).strip()
    source = str(file or "standard input")
    try:
        with file.open("rb") if file is not None else sys.stdin.buffer as stream:
            data = stream.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise ValueError(f"{source} is larger than the limit of {FILE_BYTES_MAX} bytes; it must hold one URL")
        url = decode(data).strip()
    except OSError as error:
        raise ValueError(f"{source}: {error.strerror}") from None
    except TextError as error:
        raise ValueError(f"{source}: {error}") from None
    if not url:
        raise ValueError(f"{source} is empty; it must hold one URL")
    return url


def _name(text: str) -> str:
    """Checked here, because the audit log would keep a URL that is sent as a name."""
    try:
        return check_name(text)
    except ValueError as error:
        die(f"{error}; 'argosy notify list' shows the names", USAGE)


@notify.command("list")
@lists
@pass_session
def notify_list(session: ClientSession) -> Answer:
    """List notification targets, and the result of their last delivery."""
    rows = session.call(notify_verbs.LIST())
    problems = [_problem(row) for row in rows if row["error"]]
    return Answer(
        rows, Table(rows, _COLUMNS), *problems, *_heartbeat_lines(session), hint="" if rows else "argosy notify add URL"
    )


def _heartbeat_lines(session: ClientSession) -> list[str]:
    query = notify_verbs.HEARTBEAT_STATUS.query()
    try:
        status = query.read(session.try_call(query.command))
    except RemoteError as error:
        return [cell(f"heartbeat: unknown; {error}")]
    if status.state is State.OFF:
        return []
    parts = [f"heartbeat: {status.state}", status.reason]
    if status.last_success_at is not None:
        parts.append(f"last accepted {age(max(0.0, time.time() - status.last_success_at))} ago")
    return [cell("; ".join(filter(None, parts)))]


def _problem(row: Mapping[str, Any]) -> str:
    wait = (row["next_attempt_at"] or 0) - time.time()
    return cell(f"{row['name']}: {row['error']}" + (f"; next attempt in {age(wait)}" if wait >= 1 else ""))


@notify.command("remove")
@click.argument("name")
@pass_session
def notify_remove(session: ClientSession, name: str) -> None:
    """Remove a target and its URL."""
    session.call(notify_verbs.REMOVE(name=_name(name)))
    click.echo(f"target {name}: removed")


@notify.command("test")
@click.argument("name", default="")
@answers
@pass_session
def notify_test(session: ClientSession, name: str) -> Answer:
    """Send a test message to a target, or to all.

    The exit status is 1 if one of them fails.
    """
    rows = session.call(notify_verbs.TEST(name=name and _name(name)), max(session.timeout, WAIT_S))
    results = {row["name"]: f"failed on {row['machine']}: {row['error']}" if row["error"] else "sent" for row in rows}
    lines = [cell(f"target {target}: {result}") for target, result in results.items()]
    return Answer(rows, *lines, status=FAILED if any(row["error"] for row in rows) else 0)
