"""Completes the names of units, applications, machines and volumes: functions for click's ``shell_complete``.

They run while somebody waits at a prompt, so they never print, never write, and give up soon.
"""

from __future__ import annotations

import os
import re
import threading
from contextlib import suppress
from pathlib import Path

import click
lazy from click.shell_completion import CompletionItem

lazy from actors.operator.verbs import name as name_verbs
lazy from actors.operator.verbs.name import Kind

from ..session import ClientSession, default_dir

#: Seconds to wait for the cluster, name resolution included.
WAIT_S = 1.5
#: The names that are offered.  Others could be taken for options, or break the line formats of click's scripts.
_OFFERED = re.compile(r"[\w/][\w./:@\\+-]{0,300}\Z")


def units(context: click.Context, _: click.Parameter, typed: str) -> list[str] | list[CompletionItem]:
    """Units and templates; files after a slash, because a path may stand for its unit."""
    if "/" in typed:
        return [CompletionItem(typed, type="file")]
    return _names(context, "unit", typed)


def applications(context: click.Context, _: click.Parameter, typed: str) -> list[str]:
    """Applications."""
    return _names(context, "app", typed)


def services(context: click.Context, _: click.Parameter, typed: str) -> list[str]:
    """The services of the application in the argument ``name``."""
    return _names(context, "service", typed, app=context.params.get("name") or "")


def machines(context: click.Context, _: click.Parameter, typed: str) -> list[str]:
    """Machines."""
    return _names(context, "machine", typed)


def volumes(context: click.Context, _: click.Parameter, typed: str) -> list[str]:
    """Volumes."""
    return _names(context, "volume", typed)


def local_machines(context: click.Context, _: click.Parameter, typed: str) -> list[str]:
    """The machines of the local cluster in ``--dir``, also while it is down."""
    folder = Path(_expanded(context.params.get("folder") or default_dir()))
    names = (file.parent.name for file in folder.glob("m*/host.toml"))
    return sorted(name for name in names if name.startswith(typed) and _OFFERED.match(name))


def _expanded(word: str) -> str:
    """The shell has not expanded the words of a line that it completes."""
    return os.path.expanduser(os.path.expandvars(word))


def _names(context: click.Context, kind: Kind, prefix: str, app: str = "") -> list[str]:
    given = context.find_root().params
    session = ClientSession(_expanded(given.get("context") or ""), _expanded(given.get("endpoint") or ""))
    found: list[str] = []

    def ask() -> None:
        with suppress(Exception, SystemExit):  # the command itself will say what is wrong
            if not session.is_http:
                client = session.client()  # not session.call(), which may rewrite the context file
                found.extend(client.ask(name_verbs.LIST(kind, prefix, app), WAIT_S))

    thread = threading.Thread(target=ask, daemon=True)  # getaddrinfo(3) has no timeout
    thread.start()
    thread.join(WAIT_S)
    return [name for name in found if _OFFERED.match(name)]
