"""Commands that list actors, send them messages, and kill them."""

from __future__ import annotations

import json
from fnmatch import fnmatchcase
from typing import Any

import click

from actors.operator.verbs.monitoring import actor as actor_verbs
from kernel.util import cbor

from ..output.show import Answer, Table
from ..session import USAGE, ClientSession, die, print_json
from ..usage.help import Group
from .options import lists, pass_session

_COLUMNS = [
    ("PATH", "path"),
    ("CLASS", "class"),
    ("MAILBOX", "mailbox"),
    ("HANDLED", "handled"),
    ("RESTARTS", "restarts"),
    ("STATE", "state"),
]
#: The levels that a message may have. With those of the command around it, they fit in what a host accepts.
_DEPTH_MAX = 10
_MESSAGES_HELP = """PATH is MACHINE/NAME, where a MACHINE is a name or the beginning of an ID. MESSAGE is JSON, such as
`{"type": "TransferLeadership", "to": "m2"}`. It is refused if the actor cannot carry it out.

Status (no fields) is for `raft`, `machine`, `lock-manager` and `units/UNIT`.

LockStatus (optional group: NAME) is for `lock-manager`.

TransferLeadership (optional to: MACHINE) is for the leader's `raft`.

Command (verb: TEXT, args: OBJECT) is for `control`.

A unit's actor gets Start, Stop and Restart from `argosy unit start`, `stop` and `restart`."""


@click.group(cls=Group)
def actor() -> None:
    """Inspect and debug the actors inside host processes."""


@actor.command("list")
@click.argument("pattern", required=False)
@lists
@pass_session
def actor_list(session: ClientSession, pattern: str | None = None) -> Answer:
    """List the actors of all hosts, with their mailboxes and restarts.

    PATTERN selects those whose path has such a part, as in `m1`, `raft`, `m2/units` or `'hello@*'`.
    """
    rows = session.call(actor_verbs.LIST())
    if pattern:
        rows = [row for row in rows if fnmatchcase(f"/{row['path']}/", f"*/{pattern.strip('/')}/*")]
    hint = "" if rows else f"no actor's path has a part that matches {pattern!r}; '*' stands for any text"
    return Answer(rows, Table(rows, _COLUMNS), hint=hint)


def _message(text: str) -> Any:
    example = """write it like '{"type": "Status"}'"""
    try:
        message = json.loads(text)
    except RecursionError:
        die("the message cannot be sent: the value nests too deep", USAGE)
    except ValueError as error:
        die(f"the message is not JSON: {error}; {example}", USAGE)
    if not isinstance(message, dict):
        die(f"the message is not a JSON object; {example}", USAGE)
    try:
        cbor.check_plain(message, _DEPTH_MAX)
        cbor.encode(message)
    except UnicodeEncodeError:
        die("the message has text that is not valid Unicode; write it in UTF-8", USAGE)
    except ValueError as error:
        die(f"the message cannot be sent: {error}", USAGE)
    return message


@actor.command("tell", help=f"Send a message to an actor, without printing its answer.\n\n{_MESSAGES_HELP}")
@click.argument("path")
@click.argument("message")
@pass_session
def actor_tell(session: ClientSession, path: str, message: str) -> None:
    """Send a message to an actor."""
    session.call(actor_verbs.TELL(path=path, message=_message(message)))


@actor.command("ask", help=f"Send a message to an actor and print its answer.\n\n{_MESSAGES_HELP}")
@click.argument("path")
@click.argument("message")
@pass_session
def actor_ask(session: ClientSession, path: str, message: str) -> None:
    """Send a message to an actor and print its answer."""
    print_json(session.call(actor_verbs.ASK(path=path, message=_message(message))))


@actor.command("kill")
@click.argument("path")
@pass_session
def actor_kill(session: ClientSession, path: str) -> None:
    """Crash an actor; its supervisor restarts it."""
    session.call(actor_verbs.KILL(path=path))
