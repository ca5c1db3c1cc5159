"""Commands about keys of the store."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path

import click

from actors.operator.verbs import kv as kv_verbs

from ..output.show import Answer, Table
from ..session import FAILED, UNREACHABLE, USAGE, ClientSession, die
from ..usage.durations import Duration
from ..usage.help import Group
from .options import answers, as_json_option, lists, pass_session

prefix_option = click.option("--prefix", is_flag=True, help="Match every key that starts with KEY.")
revision_option = click.option("--revision", default=0, help="Start watching at this revision; default: now.")
_COLUMNS = [("KEY", "key"), ("VALUE", "value"), ("REVISION", "mod_revision")]


@click.group(cls=Group)
def kv() -> None:
    """Read, write and watch keys in the key-value store."""


@kv.command("get")
@click.argument("key")
@click.option("--local", "stale", is_flag=True, help="Read from the host's local replica, which may be stale.")
@answers
@pass_session
def kv_get(session: ClientSession, key: str, stale: bool) -> Answer:
    """Print the value of a key; exit with 1 if there is none."""
    if session.is_http:
        value = _http_get(session, key)
        return Answer({"key": key, "value": value}, value)
    item = session.call(kv_verbs.GET(key=key, local=stale))
    if item is None:
        die(f"no key {key}", FAILED)
    return Answer(item, item["value"])


def _http_get(session: ClientSession, key: str) -> str:
    from ..kv.keys import SourceError, http_keys

    try:
        values = http_keys(session).read(key)[1]
    except SourceError as error:
        die(f"{session.endpoint}: {error}", UNREACHABLE)
    if key not in values:
        die(f"no key {key}", FAILED)
    return values[key]


@kv.command("put")
@click.argument("key")
@click.argument("value")
@click.option("--ttl", type=Duration(0.1, 1e9), help="Delete the key after this time.")
@answers
@pass_session
def kv_put(session: ClientSession, key: str, value: str, ttl: float | None) -> Answer:
    """Write a key."""
    return Answer(session.call(kv_verbs.PUT(key=key, value=value, ttl=ttl)))


@kv.command("del")
@click.argument("key")
@prefix_option
@answers
@pass_session
def kv_del(session: ClientSession, key: str, prefix: bool) -> Answer:
    """Delete keys, and print how many were deleted.

    Exits with 1 if no key matched.
    """
    answer = session.call(kv_verbs.DELETE(key=key, prefix=prefix))
    return Answer(answer, str(answer["deleted"]), status=0 if answer["deleted"] else FAILED)


@kv.command("ls")
@click.argument("prefix", default="/")
@lists
@pass_session
def kv_ls(session: ClientSession, prefix: str) -> Answer:
    """List keys that start with PREFIX, and their values."""
    items = session.call(kv_verbs.LIST(key=prefix))["items"]
    return Answer(items, Table(items, _COLUMNS))


@kv.command("watch")
@click.argument("key")
@prefix_option
@revision_option
@click.option("--count", default=0, help="Exit after this many changes.")
@as_json_option
@pass_session
def kv_watch(session: ClientSession, key: str, prefix: bool, revision: int, count: int, as_json: bool) -> None:
    """Print changes of keys as they happen."""
    seen = 0
    while True:
        answer = session.call(kv_verbs.WATCH(key=key, prefix=prefix, revision=revision, wait=20.0), 30.0)
        revision = answer["revision"] + 1
        for event in answer["events"]:
            if as_json:
                click.echo(json.dumps(event, default=str))
            else:
                click.echo(f"{event['type'].upper()} {event['key']} {event['value'] or ''}".rstrip())
            seen += 1
            if count and seen >= count:
                return
        sys.stdout.flush()


@kv.command("watch-exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@prefix_option
@revision_option
@click.option("--count", default=0, help="Exit after this many changes.")
@click.argument("key")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@pass_session
def kv_watch_exec(
    session: ClientSession, prefix: bool, revision: int, count: int, key: str, command: tuple[str, ...]
) -> None:
    """Run a command for each change of a key: KEY -- COMMAND.

    The command receives the changes in order, in the environment variables ETCD_WATCH_EVENT_TYPE (PUT, DELETE),
    ETCD_WATCH_KEY, ETCD_WATCH_VALUE and ETCD_WATCH_REVISION. It works inside units, too.
    """
    from ..kv import watch_exec

    words = list(command[1:] if command[:1] == ("--",) else command)
    if not words:
        die("name a command after --", USAGE)
    raise SystemExit(watch_exec.run(session, key, prefix, revision, count, words))


@kv.command("render")
@click.argument("template", type=click.Path(exists=True, dir_okay=False))
@click.argument("out", type=click.Path(dir_okay=False))
@click.option("--check", default="", help="A command that validates the new file; {} is replaced with the file's path.")
@click.option("--exec", "execute", default="", help="A command to run after each change, at most every 0.4 s.")
@click.option("--once", is_flag=True, help="Write the file once and exit.")
@click.option(
    "--splay", default=0.0, type=Duration(), help="How long to wait for more changes before the file is written."
)
@pass_session
def kv_render(
    session: ClientSession, template: str, out: str, check: str, execute: str, once: bool, splay: float
) -> None:
    """Render a Jinja2 template to a file whenever its keys change.

    The template reads keys with ls(prefix), get(key) and names(prefix).
    """
    from ..kv.render import render

    for text in (check, execute):
        try:
            shlex.split(text)
        except ValueError as error:
            die(f"{text!r} is not a command line: {error}", USAGE)
    raise SystemExit(render(session, Path(template), Path(out), check, execute, once, splay))
