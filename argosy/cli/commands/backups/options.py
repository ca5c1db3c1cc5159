"""The options that ``app backup`` and ``volume backup`` share."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

import click

from argosy.control.seen import Seen
from argosy_core.rules.backups.policy import CHECK_DAYS, DUMP_S, KEEP_ALL, KEEP_DAILY, PolicyChange, Takeover
from argosy_core.rules.unitfile import syntax

from ...confirmation import confirm
from ...output.show import cell
from ...session import ClientSession, warn
from ...usage.durations import Duration

_COUNT_MAX = 1_000_000
_DUMP_S_MAX = 30 * 86400


def _keep(context: click.Context, option: click.Parameter, text: str | None) -> int | None:
    if text is None or context.get_parameter_source("keep") is click.core.ParameterSource.DEFAULT:
        return None
    if text == "all":
        return KEEP_ALL
    if not text.isdecimal() or not 1 <= int(text) <= _COUNT_MAX:
        raise click.BadParameter(f"expected a number from 1 to {_COUNT_MAX}, or 'all'")
    return int(text)


def _seconds(context: click.Context, option: click.Parameter, text: str | None) -> int | None:
    try:
        if text is not None and not 1 <= syntax.duration(text) <= _DUMP_S_MAX:
            raise ValueError("expected a time from 1s to 30d")
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    return None if text is None else int(syntax.duration(text))


_OPTIONS = [
    *(
        click.option(
            f"--keep-{name}",
            name,
            type=click.IntRange(0, _COUNT_MAX),
            metavar="N",
            help=f"Also keep one backup for each of the last N {periods} that have one.",
        )
        for name, periods in (("daily", "days"), ("weekly", "weeks"), ("monthly", "months"))
    ),
    click.option(
        "--take-over",
        is_flag=True,
        help="Apply this retention policy to the existing backups from other clusters and earlier versions too.",
    ),
    click.option("--yes", is_flag=True, help="Do not ask before --take-over deletes backups."),
    click.option(
        "--check-days",
        type=Duration(0, 3650, is_whole=True, unit="days"),
        metavar="DAYS",
        help="Check all data in the repository over this many days; 0 disables it. Default: the previous setting, "
        f"or {CHECK_DAYS}.",
    ),
]
_DUMP_OPTION = click.option(
    "--dump-timeout",
    "dump_s",
    metavar="TIME",
    callback=_seconds,
    help=f"The time limit of each dump command; default: the previous setting, or {DUMP_S // 3600}h.",
)
new_repository_option = click.option(
    "--new-repository",
    is_flag=True,
    help="Create the repository if it is missing, although the cluster has backed up to this address before.",
)


def keep_option(default: str | None, default_help: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """``--keep``, which goes above :func:`policy_options`.  The command gets None unless it is given."""
    text = (
        f"Keep the last N backups; use 'all' for an append-only repository. Default: {default_help}. "
        f"A first backup without any --keep option also sets --keep-daily {KEEP_DAILY}."
    )
    return click.option("--keep", metavar="N|all", default=default, callback=_keep, help=text)


def policy_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options; the command gets them as ``change`` and ``yes``."""
    return repository_options(_DUMP_OPTION(command))


def repository_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Like :func:`policy_options`, for a backup that has no dumps."""

    @wraps(command)
    def with_change(*arguments: Any, **options: Any) -> Any:
        change = PolicyChange(**{name: options.pop(name, None) for name in PolicyChange.__struct_fields__})
        return command(*arguments, change=change, **options)

    for option in reversed(_OPTIONS):
        with_change = option(with_change)
    return with_change


def confirm_takeover(session: ClientSession, verb: str, seen: Seen, takeover: Takeover, yes: bool) -> None:
    """Say how many backups a takeover deletes.  In a terminal, exit unless the user agrees to that."""
    warn(
        f"--take-over will delete {takeover.deleted} of the {takeover.existing} existing backups after this one, "
        f"including {takeover.deleted_of_others} made by other clusters or earlier versions; {takeover.rules} are kept"
    )
    if takeover.deleted and not yes and sys.stdin.isatty():
        confirm(session, verb, seen, "no backup was made or deleted; --keep and --keep-monthly let you keep more")


def about_emptying(volumes: str, no_keep: bool) -> str:
    """Say what ``--in-place`` will do to these volumes, before the restore begins."""
    fate = "without a backup" if no_keep else "after backing it up"
    return (
        f"this deletes the present data of {volumes} {fate}; the services stay stopped until the restore has finished"
    )


def print_warnings(warnings: list[str]) -> None:
    """Print what a host has to say about a backup that it has accepted."""
    for warning in warnings:
        warn(cell(f"warning: {warning}"))


def cluster_label(cluster: str, is_own: bool) -> str:
    """Name the cluster that has made a backup, for a table."""
    return "this" if is_own else cluster[:8] or "unknown"
