"""Follows a release until it is live or undone: a table in a terminal, a line for each change when piped."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import click

from actors.operator.verbs import app as app_verbs
from fleet.causes import Cause, cause_of_old_message
from kernel.errors import outcome_of
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..output.volume_progress import INTERRUPTED
from ..session import FAILED, TIMED_OUT, UNREACHABLE, ClientSession, die, warn

#: Seconds for which a host waits for news, and between attempts to reach one.
POLL_S, RETRY_S = 2.0, 0.5
#: Seconds to wait for the log of a unit that has failed a release.
LOG_S = 10.0
#: Seconds after its stop signal from which a unit is named; Docker's default timeout is ten.
STOP_S = 6.0
_IGNORES_SIGNAL = (
    f"still runs {STOP_S:g} s after its stop signal, and will be killed. If it ignores SIGTERM, as a container's first "
    "process does by default, add 'init: true' (RunInit=true) or handle the signal; if it needs the time, raise "
    "stop_grace_period"
)
#: The polls in which a service must be down to fail a deployment that does not change it.
_DOWN_POLLS = 4
SERVICE_COLUMNS: show.Columns = [
    ("SERVICE", "unit"),
    ("STATE", "state"),
    ("HEALTHY", lambda row: f"{row['healthy']}/{row['units']}"),
    ("DETAIL", "detail"),
]
Status = dict[str, Any]


def follow(session: ClientSession, name: str, number: int, is_quiet: bool) -> dict[str, Any]:
    """Return the row of a release once it has ended, or waits for the promotion of canaries.

    The cluster ends every release by itself, so only an explicit ``--timeout`` limits the wait.
    """
    goes_on = f"the cluster continues with release {number}: argosy app status {name}"
    try:
        return _follow(session, name, number, is_quiet, goes_on)
    except KeyboardInterrupt:
        die(f"interrupted; {goes_on}; 'argosy app rollback {name}' rolls it back", INTERRUPTED)


def deadline_of(session: ClientSession) -> float:
    """The monotonic time at which an explicit ``--timeout`` ends; infinite without one."""
    source = click.get_current_context().find_root().get_parameter_source("timeout")
    return time.monotonic() + session.timeout if source is click.core.ParameterSource.COMMANDLINE else float("inf")


def _follow(session: ClientSession, name: str, number: int, is_quiet: bool, goes_on: str) -> dict[str, Any]:
    deadline = deadline_of(session)
    token, has_failed, warning, slow = "", False, "", set[str]()
    with _display(is_quiet) as display:
        while True:
            status = _status(session, name, token, min(POLL_S, max(0.0, deadline - time.monotonic())), goes_on)
            release: dict[str, Any] | None = next((r for r in status["releases"] if r["release"] == number), None)
            if release is None:
                die(f"{name} was removed and deployed again meanwhile", FAILED)
            token = status["token"]
            if release.get("warning", "") not in ("", warning):  # hosts before 0.5.0 have no such key
                warn(show.cell(f"warning: {(warning := release['warning'])}"))
            if release["reason"] and not has_failed and not is_quiet:
                has_failed = True
                warn(show.cell(f"release {number} of {name} has failed: {release['reason']}"))
                _show_log(session, name)
            for unit in _slow_to_stop(status, slow):
                warn(show.cell(f"warning: {unit} {_IGNORES_SIGNAL}"))
            display([row for row in status["services"] if row["unit"] in release["changes"]])
            canaries = [row["unit"] for row in status["services"] if row["state"] == "canary"]
            is_moving = any(row["state"] in ("starting", "updating") for row in status["services"])
            if release["ended"] or (canaries and not is_moving):
                for job in release.get("interrupted", ()):
                    warn(f"warning: release {number} has stopped a run of {job}, which did not end within its deadline")
                return release | {
                    "canaries": canaries,
                    "live": status["release"],
                    "way_back": status.get("way_back", ""),
                }
            if time.monotonic() > deadline:
                die(f"not done in time; {goes_on}", TIMED_OUT)


def _slow_to_stop(status: Status, named: set[str]) -> Iterator[str]:
    """The units that do not end on their stop signal; of each service the first, which is then added to ``named``."""
    for row in status["instances"]:
        service = row["unit"].partition("@")[0]
        if row["sub"] == "stop-sigterm" and (row["since_s"] or 0.0) >= STOP_S and service not in named:
            named.add(service)
            yield row["unit"]


def left_down(session: ClientSession, name: str, is_unchanged: bool) -> str:
    """Why a deployment has not left its application running; empty if it has.

    A release answers only for the services that it changes, and for images that nothing but a release can replace.
    """
    token, down = "", list[dict[str, Any]]()
    for _ in range(_DOWN_POLLS):  # it may be restarting
        status = _status(session, name, token, POLL_S, f"'argosy app status {name}' shows whether it runs")
        down = [row for row in status["services"] if row["state"] in ("degraded", "failed") and not row["healthy"]]
        if not (down := [row for row in down if is_unchanged or _is_image_deleted(row["detail"], row.get("cause"))]):
            return ""
        token = status["token"]
    return f"{down[0]['unit']} is down: {down[0]['detail']}{about_pull(down[0]['detail'], down[0].get('cause'))}"


def about_pull(reason: str, cause: str | None = None) -> str:
    """The remedy to append, if a registry has deleted an image."""
    return (
        "; deploy with --pull to get the image that its tag now points to" if _is_image_deleted(reason, cause) else ""
    )


def _is_image_deleted(reason: str, cause: str | None) -> bool:
    return (cause or cause_of_old_message(reason)) == Cause.IMAGE_DELETED


def _status(session: ClientSession, name: str, token: str, within: float, goes_on: str) -> Status:
    """The next status; hosts and leaders may be lost meanwhile."""
    give_up = time.monotonic() + session.timeout
    while True:
        try:
            status: Status = session.try_call(app_verbs.STATUS(name, since=token, within=within), POLL_S + 5)
            if status["state"] != "unknown":
                return status
            why = status["detail"]
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if isinstance(error, RemoteError) and outcome_of(error).exit not in (UNREACHABLE, TIMED_OUT):
                die(str(error), outcome_of(error).exit)
            why = str(error)
        if time.monotonic() > give_up:
            die(f"{why}; {goes_on}", UNREACHABLE)
        time.sleep(RETRY_S)


def _show_log(session: ClientSession, name: str) -> None:
    """Print the last lines of the unit that has failed the release, if they can be had."""
    try:
        streams = session.try_call(app_verbs.FAILURE_LOG(name), LOG_S)
    except (RemoteError, ClientTimeout, UnreachableError):
        return
    for stream in streams:
        for line in stream["lines"]:
            click.echo(f"  {stream['unit']}: {show.cell(line[1])}", err=True)


@contextmanager
def _display(is_quiet: bool) -> Iterator[Callable[[list[dict[str, Any]]], None]]:
    if is_quiet:
        yield lambda rows: None
    elif sys.stdout.isatty():
        from rich.live import Live

        from ..output import screen

        with Live(console=screen.console, auto_refresh=False) as live:
            yield lambda rows: live.update(screen.table(show.lines(rows, SERVICE_COLUMNS)), refresh=True)
    else:
        printed: dict[str, tuple[str, set[str]]] = {}  # by unit: its state, and the lines since it has that

        def print_news(rows: list[dict[str, Any]]) -> None:
            for row in rows:
                line = show.cell(f"{row['unit']}: {row['state']}" + (f": {row['detail']}" if row["detail"] else ""))
                state, lines = printed.get(row["unit"], ("", set[str]()))
                if state != row["state"]:
                    lines = set()
                if not lines or (row["detail"] and line not in lines):
                    click.echo(line)
                    printed[row["unit"]] = row["state"], lines | {line}

        yield print_news
