"""Commands about the maintenance window of an application."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import msgspec

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import MaintenanceArguments, MaintenanceState
from argosy_core.rules.apps.maintenance import off_command
from argosy_core.rules.ingress.maintenance_page import PAGE_BYTES_MAX, RETRY_AFTER_S, RETRY_AFTER_S_MAX
from argosy_core.rules.unitfile import syntax

from ...output.show import Answer
from ...session import USAGE, ClientSession, die
from ...usage.help import Group
from ..options import answers, pass_session
from ..own_application import ProjectCommand, application_argument, preview_option


def _page_options(command: Callable[..., Any]) -> Callable[..., Any]:
    for option in (
        click.option(
            "--retry-after",
            type=syntax.duration,
            metavar="SPAN",
            help=f"The value of the Retry-After header, such as 10min; initially {RETRY_AFTER_S}s.",
        ),
        click.option("--default-page", is_flag=True, help="Return to Argosy's own page."),
        click.option(
            "--page",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help=f"An HTML file of up to {PAGE_BYTES_MAX // 1024} KiB, for this and later windows.",
        ),
    ):
        command = option(command)
    return command


def _read_page(path: Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(PAGE_BYTES_MAX + 1)
        if not 0 < len(content) <= PAGE_BYTES_MAX:
            die(f"--page {path}: expected a file that is not empty, of at most {PAGE_BYTES_MAX // 1024} KiB", USAGE)
        return content.decode()
    except (OSError, UnicodeDecodeError) as error:
        die(f"--page {path}: expected a readable HTML file in UTF-8 ({error})", USAGE)


def _send(
    session: ClientSession,
    name: str,
    is_on: bool | None,
    page: Path | None,
    default_page: bool,
    retry_after: float | None,
) -> MaintenanceState:
    if page is not None and default_page:
        die("--page and --default-page exclude each other", USAGE)
    html = "" if default_page else None
    if page is not None:
        html = _read_page(page)
    seconds = None if retry_after is None else round(min(retry_after, RETRY_AFTER_S_MAX + 1))
    return session.fetch(app_verbs.MAINTENANCE.query_of(MaintenanceArguments(name, is_on, html, seconds)))


@click.group("maintenance", cls=Group)
def app_maintenance() -> None:
    """Answer an application's visitors with a maintenance page."""


@app_maintenance.command("on", cls=ProjectCommand)
@application_argument
@preview_option
@_page_options
@answers
@pass_session
def maintenance_on(session: ClientSession, /, name: str, **options: Any) -> Answer:
    """Make the application's HTTP routes answer 503 with the maintenance page.

    Its services keep running, and TCP routes and published ports stay open. No deployment closes this window.
    """
    state = _send(session, name, True, **options)
    hint = f"'{off_command(name)}' closes the window"
    return Answer(msgspec.to_builtins(state), f"{name} is in maintenance", hint=hint, warnings=state.warnings)


@app_maintenance.command("off", cls=ProjectCommand)
@application_argument
@preview_option
@answers
@pass_session
def maintenance_off(session: ClientSession, name: str) -> Answer:
    """Close the maintenance window, so that requests reach the application again."""
    state = session.fetch(app_verbs.MAINTENANCE.query(name, is_on=False))
    return Answer(msgspec.to_builtins(state), f"{name} is not in maintenance", warnings=state.warnings)


@app_maintenance.command("set", cls=ProjectCommand)
@application_argument
@preview_option
@_page_options
@answers
@pass_session
def maintenance_set(session: ClientSession, /, name: str, **options: Any) -> Answer:
    """Change the maintenance page without opening or closing a window."""
    state = _send(session, name, None, **options)
    page = "its own page" if state.has_own_page else "the default page"
    text = f"in maintenance, {name} answers with {page} and Retry-After: {state.retry_after_s}"
    return Answer(msgspec.to_builtins(state), text)
