"""Follows a release until it is live or undone: a table in a terminal, a line for each change when piped."""

from __future__ import annotations

import sys
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NoReturn

import click
import msgspec

from actors.operator.verb import Query
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.app import AppProgress, ReleaseRow, ServiceRow
from fleet.causes import Cause, cause_of_old_message
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import Advice, Follower, Pulse, deadline_of
from ..output import show
from ..session import FAILED, UNREACHABLE, ClientSession, die, warn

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
_HAS_INIT = (
    f"still runs {STOP_S:g} s after its stop signal, and will be killed. If its program stops on another signal, set "
    "stop_signal; if it needs the time, raise stop_grace_period"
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


def follow(
    session: ClientSession, name: str, number: int, is_quiet: bool, is_new_clone: bool = False
) -> dict[str, Any]:
    """Return the row of a release once it has ended, or waits for the promotion of canaries.

    The cluster ends every release by itself, so only an explicit ``--timeout`` limits the wait.
    """
    with _display(is_quiet) as display:
        follower = _ReleaseFollower(session, name, number, display, is_quiet, is_new_clone)
        status = follower.follow()
    release = follower.release_in(status)
    for job in release.interrupted:
        warn(f"warning: release {number} has stopped a run of {job}, which did not end within its deadline")
    if status.maintenance_advice:
        warn(show.cell(status.maintenance_advice))
    row: dict[str, Any] = msgspec.to_builtins(release)
    return row | {"canaries": _canaries(status), "live": status.release, "way_back": status.way_back}


class _StatusFollower(Follower[AppProgress]):
    """Polls an application's status.  A host without a quorum answers that the state is unknown."""

    def __init__(self, session: ClientSession, name: str) -> None:
        super().__init__(session)
        self.name = name
        self._token = ""
        self._why_unknown = ""

    def question(self) -> Query[AppProgress]:
        within = min(POLL_S, max(0.0, self.deadline - time.monotonic()))
        return app_verbs.STATUS.query(self.name, since=self._token, within=within)

    def observe(self, status: AppProgress) -> Pulse:
        if status.state == "unknown":
            self._why_unknown = status.detail
            self.pause_s = RETRY_S
            return Pulse.STALLED
        self._token = status.token
        self.pause_s = 0.0
        return Pulse.FINISHED if self.is_finished(status) else Pulse.ACTIVE

    def give_up(self) -> NoReturn:
        self.leave(self._why_unknown, UNREACHABLE)

    @abstractmethod
    def is_finished(self, status: AppProgress) -> bool:
        """Show what is new in a known status, and return whether the wait is over."""


class _ReleaseFollower(_StatusFollower):
    """Shows the services that a release changes, its warnings, and why it has failed."""

    def __init__(
        self,
        session: ClientSession,
        name: str,
        number: int,
        display: Callable[[list[dict[str, Any]]], None],
        is_quiet: bool,
        is_new_clone: bool,
    ) -> None:
        super().__init__(session, name)
        self.deadline = deadline_of(session)
        self._number = number
        self._display = display
        self._is_quiet = is_quiet
        self._is_new_clone = is_new_clone
        self._release: ReleaseRow | None = None
        self._live = number - 1  # the release before this one, until the cluster tells
        self._slow: set[str] = set()

    def release_in(self, status: AppProgress) -> ReleaseRow:
        """Find the release that is being followed, or exit."""
        release = next((row for row in status.releases if row.release == self._number), None)
        if release is None:
            die(f"{self.name} was removed and deployed again meanwhile", FAILED)
        return release

    def is_finished(self, status: AppProgress) -> bool:
        before, release = self._release, self.release_in(status)
        self._release = release
        if status.release != self._number:
            self._live = status.release
        if release.warning and (before is None or release.warning != before.warning):
            warn(show.cell(f"warning: {release.warning}"))
        if release.reason and (before is None or not before.reason) and not self._is_quiet:
            warn(show.cell(f"release {self._number} of {self.name} has failed: {release.reason}"))
            _show_log(self.session, self.name)
        for unit in _slow_to_stop(status, self._slow):
            remedy = _HAS_INIT if _has_init(self.session, unit) else _IGNORES_SIGNAL
            warn(show.cell(f"warning: {unit} {remedy}"))
        self._display([msgspec.to_builtins(row) for row in status.services if row.unit in release.changes])
        is_moving = any(row.state in ("starting", "updating") for row in status.services)
        return bool(release.ended or (_canaries(status) and not is_moving))

    def advice(self) -> Advice:
        name, release = self.name, self._release
        operation = f"release {self._number} of {name}"
        watch = f"argosy app status {name}"
        rollback = f"argosy app rollback {name}"
        remove = f"argosy app remove {name}"
        if self._is_new_clone:
            return Advice(f"the start of the clone {name}", watch, remove, remove)
        if release is not None and release.reason:
            return Advice(f"the rollback of {operation}", watch)
        if release is not None and release.undoes:  # it can be canceled only until it begins to stop the units
            return Advice(operation, watch, undo=f"{rollback} --data --before {self._number}")
        if release is not None and release.restores and self._live:  # a plain rollback would go further back
            return Advice(operation, watch, rollback, f"{rollback} --to {self._live}")
        return Advice(operation, watch, rollback, rollback if self._live else remove)


def _canaries(status: AppProgress) -> list[str]:
    return [row.unit for row in status.services if row.state == "canary"]


def _slow_to_stop(status: AppProgress, named: set[str]) -> Iterator[str]:
    """The units that do not end on their stop signal; of each service the first, which is then added to ``named``."""
    for row in status.instances:
        service = row.unit.partition("@")[0]
        if row.sub == "stop-sigterm" and (row.since_s or 0.0) >= STOP_S and service not in named:
            named.add(service)
            yield row.unit


def _has_init(session: ClientSession, unit: str) -> bool:
    """Return whether a unit's container is known to have an init process."""
    from fleet.unitfile import parser

    try:
        container = parser.load_shared(unit, session.try_call(unit_verbs.CAT(unit), LOG_S)).container
    except (RemoteError, ClientTimeout, UnreachableError, ValueError):
        return False
    return container is not None and bool(container.run_init)


def left_down(session: ClientSession, name: str, is_unchanged: bool) -> str:
    """Why a deployment has not left its application running; empty if it has.

    A release answers only for the services that it changes, and for images that nothing but a release can replace.
    """
    check = _DownCheck(session, name, is_unchanged)
    check.follow()
    if not check.down:
        return ""
    service = check.down[0]
    return f"{service.unit} is down: {service.detail}{about_pull(service.detail, service.cause)}"


class _DownCheck(_StatusFollower):
    """Looks at a service that is down several times, because it may be restarting."""

    def __init__(self, session: ClientSession, name: str, is_unchanged: bool) -> None:
        super().__init__(session, name)
        self.down: list[ServiceRow] = []
        self._is_unchanged = is_unchanged
        self._polls = 0

    def is_finished(self, status: AppProgress) -> bool:
        self._polls += 1
        down = [row for row in status.services if row.state in ("degraded", "failed") and not row.healthy]
        self.down = [row for row in down if self._is_unchanged or _is_image_deleted(row.detail, row.cause)]
        return not self.down or self._polls >= _DOWN_POLLS

    def advice(self) -> Advice:
        return Advice(f"running {self.name}", f"argosy app status {self.name}")


def about_pull(reason: str, cause: str | None = None) -> str:
    """The remedy to append, if a registry has deleted an image."""
    return (
        "; deploy with --pull to get the image that its tag now points to" if _is_image_deleted(reason, cause) else ""
    )


def _is_image_deleted(reason: str, cause: str | None) -> bool:
    return (cause or cause_of_old_message(reason)) == Cause.IMAGE_DELETED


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
