"""Options that many commands share, and what prints their answers."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

import click

from ..session import UNREACHABLE, ClientSession, default_dir, follow
lazy from ..output.show import Answer, outdated

as_json_option = click.option("--json", "as_json", is_flag=True, help="Print the output as JSON.")
directory = click.option(
    "--dir", "folder", default=default_dir, show_default=".argosy", help="Where the local cluster keeps its state."
)
group_option = click.option("--group", default="", help="A lock group; 'default' if not given.")
old_routes_option = click.option(
    "--old-routes",
    is_flag=True,
    help="Bring back routes, ports and omitted services exactly as they were, even if that removes a protection.",
)
no_keep_option = click.option("--no-keep", is_flag=True, help="Discard the replaced data instead of keeping it.")
in_place_option = click.option(
    "--in-place",
    is_flag=True,
    help="For a disk without room for a second copy: stop the services, back up the present data, "
    "empty the volume, and restore into it. If that backup fails, nothing is deleted; --no-keep skips it.",
)
no_block_option = click.option("--no-block", is_flag=True, help="Do not wait for the operation to finish.")
tests_option = click.option(
    "--test",
    "tests",
    nargs=2,
    multiple=True,
    metavar="SERVICE COMMAND",
    help="A shell command that must succeed in this service of the clone. Repeatable.",
)
pass_session = click.make_pass_decorator(ClientSession)


def watched[F: Callable[..., Any]](listing: F) -> F:
    """``--watch`` for a listing: it is repeated until Ctrl-C."""

    @click.option("--watch", "-w", "again", is_flag=True, help="Refresh the output until Ctrl-C.")
    @functools.wraps(listing)
    def run(*args: Any, again: bool, **kwargs: Any) -> None:
        follow(lambda: listing(*args, **kwargs), again)

    return run  # type: ignore[return-value]


def answers(command: Callable[..., Answer]) -> Callable[..., None]:
    """``--json`` for a command that returns an :class:`~argosy.cli.output.show.Answer`, which is printed."""

    @as_json_option
    @functools.wraps(command)
    def run(*args: Any, as_json: bool, **kwargs: Any) -> None:
        command(*args, **kwargs).print(as_json)

    return run


def shows(command: Callable[..., Answer]) -> Callable[..., None]:
    """Like :func:`answers`, for a view of the cluster: it warns if that is only the last known state."""

    @functools.wraps(command)
    def run(*args: Any, **kwargs: Any) -> Answer:
        context = click.get_current_context()
        if (session := context.find_object(ClientSession)) is not None:
            session.expect_last_seen()
        answer = command(*args, **kwargs)
        if session is not None:
            answer.warnings = [*outdated(session.last_seen_s()), *answer.warnings]
        if context.params.get("again") and answer.status == UNREACHABLE:  # --watch waits for a leader.
            answer.status = 0
        return answer

    return answers(run)


def lists(command: Callable[..., Answer]) -> Callable[..., None]:
    """Like :func:`shows`, with ``--watch`` for a listing."""
    return watched(shows(command))
