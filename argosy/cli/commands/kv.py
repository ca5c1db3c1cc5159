"""Commands about keys of the store."""

from __future__ import annotations

import json
import shlex
import sys
from base64 import b64encode
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs import kv as kv_verbs
from kernel.util.escapes import escape

from ..output.show import Answer, Columns, Table, is_for_person
from ..session import FAILED, UNREACHABLE, USAGE, ClientSession, die
from ..usage.durations import Duration
from ..usage.help import Group
from .options import answers, as_json_option, lists, pass_session
lazy from ..kv import watch_exec
lazy from ..kv.keys import SourceError, http_keys
lazy from ..kv.render import render

prefix_option = click.option("--prefix", is_flag=True, help="Match every key that starts with KEY.")
revision_option = click.option("--revision", default=0, help="Start watching at this revision; default: now.")
escaped_option = click.option("--escaped", is_flag=True, help=r"Read \xNN in KEY as one byte, as 'kv ls' prints it.")


def _name_of(item: dict[str, Any]) -> str:
    return str(item.get("escaped_key") or item["key"])


def _bytes_of(item: dict[str, Any]) -> bytes:
    value = item["value"] or b""
    return value if isinstance(value, bytes) else value.encode()


def _printed_value(item: dict[str, Any]) -> bytes:
    """The value itself for a program.  For a person it is escaped, except for the newlines within it."""
    value = _bytes_of(item)
    if not is_for_person():
        return value
    inner = value.rstrip(b"\n")
    lines = [escape(line) for line in inner.split(b"\n")]
    return ("\n".join(lines) + escape(value.removeprefix(inner))).encode()


def _for_json(item: dict[str, Any]) -> dict[str, Any]:
    """JSON has no bytes, so a value that is not UTF-8 is given in Base64 as well."""
    value = item["value"]
    if not isinstance(value, bytes):
        return item
    return item | {"value": value.decode(errors="replace"), "value_base64": b64encode(value).decode()}


_COLUMNS: Columns = [("KEY", _name_of), ("VALUE", lambda item: escape(_bytes_of(item))), ("REVISION", "mod_revision")]


@click.group(cls=Group)
def kv() -> None:
    """Read, write and watch keys in the key-value store."""


@kv.command("get")
@click.argument("key")
@click.option("--local", "stale", is_flag=True, help="Read from the host's local replica, which may be stale.")
@escaped_option
@answers
@pass_session
def kv_get(session: ClientSession, key: str, stale: bool, escaped: bool) -> Answer:
    """Print the value of a key; exit with 1 if there is none."""
    if session.is_http:
        if escaped:
            die("--escaped needs an administrator's context; it does not work with an HTTP endpoint", USAGE)
        item = {"key": key, "value": _http_get(session, key)}
    else:
        item = session.call(kv_verbs.GET(key=key, local=stale, escaped=escaped))
    if item is None:
        die(f"no key {key}", FAILED)
    return Answer(_for_json(item), _printed_value(item))


def _http_get(session: ClientSession, key: str) -> str:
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
@escaped_option
@answers
@pass_session
def kv_del(session: ClientSession, key: str, prefix: bool, escaped: bool) -> Answer:
    """Delete keys, and print how many were deleted.

    Exits with 1 if no key matched.
    """
    answer = session.call(kv_verbs.DELETE.of(kv_verbs.DeleteArguments(key, prefix, escaped)))
    return Answer(answer, str(answer["deleted"]), status=0 if answer["deleted"] else FAILED)


@kv.command("ls")
@click.argument("prefix", default="/")
@lists
@pass_session
def kv_ls(session: ClientSession, prefix: str) -> Answer:
    """List keys that start with PREFIX, and their values."""
    items = session.call(kv_verbs.LIST(key=prefix))["items"]
    return Answer([_for_json(item) for item in items], Table(items, _COLUMNS))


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
                click.echo(json.dumps(_for_json(event)))
            else:
                words = (event["type"].upper().encode(), _name_of(event).encode(), _printed_value(event))
                click.echo(b" ".join(filter(None, words)))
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
    for text in (check, execute):
        try:
            shlex.split(text)
        except ValueError as error:
            die(f"{text!r} is not a command line: {error}", USAGE)
    raise SystemExit(render(session, Path(template), Path(out), check, execute, once, splay))
