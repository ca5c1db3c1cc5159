"""Shows the progress of a release until it is live or rolled back.

A terminal gets a table that is updated in place, and a pipe gets one line for each change. Brief output erases that
table at the end, and has lines only for slow steps. The client only watches: the release continues without it.
"""

from __future__ import annotations

import sys
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple, NoReturn

import click
import msgspec
lazy from rich.live import Live

from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import AppProgress, ReleaseRow, ServiceRow
from argosy_core.rules.causes import Cause, cause_of_old_message
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs import unit as unit_verbs
lazy from argosy_core.rules.unitfile import parser
lazy from kernel.util.one_line import as_shown

from ..following import Advice, Follower, Pulse, deadline_of
from ..output import show
from ..output.show import ColumnsOf
from ..session import FAILED, UNREACHABLE, ClientSession, die, warn
lazy from ..output import screen
lazy from .start_logs import StartLogs

#: The maximum seconds for which a host holds a status request while waiting for a change.
POLL_S = 2.0
#: The seconds between two requests while the host cannot tell the application's state.
RETRY_S = 0.5
#: The seconds after which brief output mentions a step that is still under way.
SLOW_S = 10.0
#: The states of a service that a release is done with.
_SETTLED = ("running", "completed", "idle", "undone")
#: The seconds to wait for the log of the unit that has made a release fail.
LOG_S = 10.0
#: The least seconds after its stop signal at which a unit gets a warning for still running.
STOP_S = 6.0
#: The seconds before the end of its grace period at which it gets that warning.
_KILL_NOTICE_S = 4.0
_IGNORES_SIGNAL = (
    "If it ignores SIGTERM, as a container's first process does by default, add 'init: true' (RunInit=true) or handle "
    "the signal; if it needs the time, raise stop_grace_period"
)
_HAS_INIT = "If its program stops on another signal, set stop_signal; if it needs the time, raise stop_grace_period"
#: The number of polls in a row in which a service must be down to fail a deployment that does not change it.
_DOWN_POLLS = 4
SERVICE_TABLE: ColumnsOf[ServiceRow] = [
    ("SERVICE", lambda row: row.label),
    ("STATE", lambda row: row.state),
    ("HEALTHY", lambda row: f"{row.healthy}/{row.units}"),
    ("DETAIL", lambda row: row.detail),
]
Status = dict[str, Any]


class Followed(NamedTuple):
    """A release that has ended or waits for its canaries, and the status of its application at that time."""

    release: ReleaseRow
    status: AppProgress

    @property
    def canaries(self) -> list[str]:
        """The services whose canaries are waiting to be promoted."""
        return _canaries(self.status)

    def print_warnings(self) -> None:
        """Print the warnings that have come up during the release."""
        release = self.release
        number = release.release
        for job in release.interrupted:
            warn(f"warning: release {number} has stopped a run of {job}, which did not end within its deadline")
        for service in release.not_listening if release.state == "current" else ():
            warn(
                f"warning: {service} runs, but its routed port accepts no connections. Check the route's port=, and "
                "that the program listens on all addresses; 'argosy ingress list' shows when it does"
            )
        for service in release.cut_starts:
            warn(
                f"warning: {service} was stopped while it was still starting. If it migrates at its start, the data "
                "may be half changed; to allow more time, give it a healthcheck with a longer start_period"
            )
        if release.hung:
            warn(
                f"warning: release {number} has stopped the old version of {', '.join(release.hung)} early, as Compose "
                "does, because a new container kept waiting for its database. The old version may have held a lock"
            )
        if release.due_jobs:
            warn(
                "warning: the rollback has replaced a service that a job had prepared, and no job runs again for that. "
                f"To prepare it again, run 'argosy unit restart {' '.join(release.due_jobs)}'"
            )
        for row in self.status.services:
            if row.warning:
                warn(show.cell(f"warning: {row.unit}: {row.warning}"))
        if self.status.maintenance_advice:
            warn(show.cell(self.status.maintenance_advice))
        if release.warning:
            warn(show.cell(f"warning: {release.warning}"))


def follow_to_end(
    session: ClientSession, name: str, number: int, is_quiet: bool, is_new_clone: bool = False, is_brief: bool = False
) -> Followed:
    """Show the progress of release ``number`` until it has ended, or waits for the promotion of its canaries.

    The cluster ends every release by itself, so only an explicit ``--timeout`` limits the wait.
    """
    with _display(is_quiet, is_brief) as display:
        follower = _ReleaseFollower(session, name, number, display, is_quiet, is_new_clone)
        status = follower.follow()
    return Followed(follower.release_in(status), status)


def await_release(
    session: ClientSession, name: str, number: int, is_quiet: bool, is_new_clone: bool = False
) -> ReleaseRow:
    """Follow a release to its end, print its warnings, and return it."""
    followed = follow_to_end(session, name, number, is_quiet, is_new_clone)
    followed.print_warnings()
    return followed.release


def follow(
    session: ClientSession, name: str, number: int, is_quiet: bool, is_new_clone: bool = False
) -> dict[str, Any]:
    """Follow a release to its end, and print its warnings.

    Return its row of the status, with the waiting ``canaries``, the ``live`` release and the ``way_back`` added.
    """
    followed = follow_to_end(session, name, number, is_quiet, is_new_clone)
    followed.print_warnings()
    row: dict[str, Any] = msgspec.to_builtins(followed.release)
    return row | {"canaries": followed.canaries, "live": followed.status.release, "way_back": followed.status.way_back}


def status_query(name: str, since: str = "", within: float = POLL_S) -> Query[AppProgress]:
    """Return the query for an application's progress.  By default, it is the first one of each follower."""
    return Query(app_verbs.STATUS(name, since=since, within=within), AppProgress)


class _StatusFollower(Follower[AppProgress]):
    """The base of the loops that long-poll an application's status until a subclass says that they are finished.

    A host without a quorum answers that the state is unknown, which counts as a stall.
    """

    def __init__(self, session: ClientSession, name: str) -> None:
        super().__init__(session)
        self.name = name
        self._token = ""
        self._why_unknown = ""

    def question(self) -> Query[AppProgress]:
        within = min(POLL_S, max(0.0, self.deadline - time.monotonic()))
        return status_query(self.name, self._token, within)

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
        """Show what is new in a status whose state is known, and return whether the wait is over."""


class _ReleaseFollower(_StatusFollower):
    """Shows the services that a release changes, its warnings, and the reason and log if it fails."""

    def __init__(
        self,
        session: ClientSession,
        name: str,
        number: int,
        display: Callable[[list[ServiceRow]], None],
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
        # The release that was live before this one. This is a guess until the first status arrives.
        self._live = number - 1
        # The services that have had a warning for being slow to stop.
        self._slow: set[str] = set()
        # The warning for each service that has been seen to stop slowly.
        self._stop_warnings: dict[str, _StopWarning] = {}
        self._start_logs = StartLogs(session)

    def release_in(self, status: AppProgress) -> ReleaseRow:
        """Return the row of the followed release in a status, or exit with an error if it no longer exists."""
        release = next((row for row in status.releases if row.release == self._number), None)
        if release is None:
            die(f"{self.name} was removed and deployed again meanwhile", FAILED)
        return release

    def is_finished(self, status: AppProgress) -> bool:
        before = self._release
        release = self.release_in(status)
        self._release = release
        if status.release != self._number:
            self._live = status.release
        is_news = before is None or not before.reason or before.retried != release.retried
        if release.reason and is_news and not self._is_quiet:
            warn(show.cell(f"release {self._number} of {self.name} has failed: {release.reason}"))
            _show_log(self.session, self.name)
        if release.retried and before is not None and not before.retried and not self._is_quiet:
            warn(f"the old version does not come back, so release {self._number} is put back")
        if before is not None and release.hung != before.hung and not self._is_quiet:
            stopped = ", ".join(name for name in release.hung if name not in before.hung)
            warn(f"a new container keeps waiting for its database, so the old version of {stopped} stops now")
        self._warn_of_kills(status)
        self._display([row for row in status.services if row.unit in release.changes])
        if not self._is_quiet:
            self._start_logs.show(status.services)
        is_moving = any(row.state in ("starting", "updating") for row in status.services)
        return bool(release.ended or (_canaries(status) and not is_moving))

    def _warn_of_kills(self, status: AppProgress) -> None:
        """Warn, once for each service, of a unit that is still running near the end of its grace period."""
        for row in status.instances:
            service = row.unit.partition("@")[0]
            stopping_s = row.since_s or 0.0
            if row.sub != "stop-sigterm" or stopping_s < STOP_S or service in self._slow:
                continue
            if service not in self._stop_warnings:
                self._stop_warnings[service] = _stop_warning(self.session, row.unit)
            warning = self._stop_warnings[service]
            if stopping_s >= warning.after_s:
                self._slow.add(service)
                problem = f"{row.unit} still runs {warning.after_s:g} s after its stop signal, and will be killed"
                warn(show.cell(f"warning: {problem}. {warning.remedy}"))

    def advice(self) -> Advice:
        """Return the commands that watch, cancel and undo the release, for a user who stops following it."""
        name = self.name
        release = self._release
        operation = f"release {self._number} of {name}"
        watch = f"argosy app status {name}"
        rollback = f"argosy app rollback {name}"
        remove = f"argosy app remove {name}"
        if self._is_new_clone:
            return Advice(f"the start of the clone {name}", watch, remove, remove)
        if release is not None and release.reason:
            return Advice(f"the rollback of {operation}", watch)
        if release is not None and release.undoes:  # It can be canceled only until it begins to stop the units.
            return Advice(operation, watch, undo=f"{rollback} --data --before {self._number}")
        if release is not None and release.restores and self._live:  # A plain rollback would go further back.
            return Advice(operation, watch, rollback, f"{rollback} --to {self._live}")
        return Advice(operation, watch, rollback, rollback if self._live else remove)


def _canaries(status: AppProgress) -> list[str]:
    """Return the services whose canaries are waiting to be promoted."""
    return [row.unit for row in status.services if row.state == "canary"]


class _StopWarning(NamedTuple):
    """How long after its stop signal a unit gets a warning for still running, and what that advises."""

    after_s: float
    remedy: str


def _stop_warning(session: ClientSession, unit: str) -> _StopWarning:
    """Return the warning that suits a unit's file, or Docker's defaults if that cannot be read."""
    try:
        spec = parser.load_shared(unit, session.try_fetch(unit_verbs.CAT.query(unit), LOG_S))
    except RemoteError, ClientTimeout, UnreachableError, ValueError:
        return _StopWarning(STOP_S, _IGNORES_SIGNAL)
    has_init = spec.container is not None and spec.container.run_init
    return _StopWarning(max(STOP_S, spec.timeout_stop_sec - _KILL_NOTICE_S), _HAS_INIT if has_init else _IGNORES_SIGNAL)


def left_down(session: ClientSession, name: str, is_unchanged: bool) -> str:
    """Return an error message if a service is down after a deployment, and otherwise an empty string.

    A release checks only the services that it changes, so this adds two cases: any service that is down if the
    deployment changed nothing (``is_unchanged``), and otherwise one whose image was deleted from its registry, which
    only another release can repair.
    """

    def is_down(row: ServiceRow) -> bool:
        is_reported = is_unchanged or _is_image_deleted(row.detail, row.cause)
        return is_reported and row.state in ("degraded", "failed") and not row.healthy

    check = _DownCheck(session, name, is_down)
    check.follow()
    if not check.down:
        return ""
    service = check.down[0]
    return f"{service.unit} is down: {service.detail}{about_pull(service.detail, service.cause)}"


def closed_port(session: ClientSession, name: str, host: str) -> str:
    """Return an error message if a machine reports the port behind a host name as closed, or all ports of a service."""

    def is_closed(row: ServiceRow) -> bool:
        return host in row.closed_routes or bool(row.closed_routes and not row.healthy)

    check = _DownCheck(session, name, is_closed)
    check.follow()
    if not check.down:
        return ""
    service = check.down[0]
    cause = service.detail or "its routed port accepts no connections"
    remedy = "check 'expose' and the route's port=, and that the program listens on all addresses"
    return f"{service.unit} cannot answer at {service.closed_routes[0]}: {cause}; {remedy}"


class _DownCheck(_StatusFollower):
    """Polls several times before it reports a service as down, because the service may only be restarting."""

    def __init__(self, session: ClientSession, name: str, is_down: Callable[[ServiceRow], bool]) -> None:
        super().__init__(session, name)
        self.down: list[ServiceRow] = []
        self._is_down = is_down
        self._polls = 0

    def is_finished(self, status: AppProgress) -> bool:
        self._polls += 1
        self.down = [row for row in status.services if self._is_down(row)]
        return not self.down or self._polls >= _DOWN_POLLS

    def advice(self) -> Advice:
        return Advice(f"running {self.name}", f"argosy app status {self.name}")


def about_pull(reason: str, cause: str | None = None) -> str:
    """Return the advice to append to an error if a registry has deleted the image, and otherwise an empty string."""
    if not _is_image_deleted(reason, cause):
        return ""
    return "; deploy with --pull to get the image that its tag now points to"


def _is_image_deleted(reason: str, cause: str | None) -> bool:
    """Return whether a failure is due to a deleted image. Records from before 0.6.0 have only the reason."""
    return (cause or cause_of_old_message(reason)) == Cause.IMAGE_DELETED


def _show_log(session: ClientSession, name: str) -> None:
    """Print the last log lines of the unit that has made the release fail, or nothing if they are unavailable."""
    try:
        streams = session.try_fetch(app_verbs.FAILURE_LOG.query(name), LOG_S)
    except RemoteError, ClientTimeout, UnreachableError:
        return
    for stream in streams:
        for line in stream.lines:
            click.echo(f"  {stream.service or stream.unit}: {show.cell(as_shown(line.text))}", err=True)


@contextmanager
def _display(is_quiet: bool, is_brief: bool = False) -> Iterator[Callable[[list[ServiceRow]], None]]:
    """Provide a function that shows the current rows of services: as a live table, as lines, or not at all."""
    if is_quiet:
        yield lambda rows: None
    elif sys.stdout.isatty():
        with Live(console=screen.console, auto_refresh=False, transient=is_brief) as live:

            def redraw(rows: list[ServiceRow]) -> None:
                table = show.Table.of(rows, SERVICE_TABLE)
                live.update(screen.table(show.lines(table.rows, table.columns)), refresh=True)

            yield redraw
    else:
        # For each unit, its last state and the lines that were printed since it entered that state.
        printed: dict[str, tuple[str, set[str]]] = {}

        def print_news(rows: list[ServiceRow]) -> None:
            for row in rows:
                detail = f": {row.detail}" if row.detail else ""
                line = show.cell(f"{row.label}: {row.state}{detail}")
                state, lines = printed.get(row.unit, ("", set[str]()))
                if state != row.state:
                    lines = set()
                if not lines or (row.detail and line not in lines):
                    click.echo(line)
                    printed[row.unit] = row.state, lines | {line}

        # For each unit and state, when it was first seen.
        entered: dict[tuple[str, str], float] = {}

        def print_slow(rows: list[ServiceRow]) -> None:
            now = time.monotonic()
            busy = [row for row in rows if row.state not in _SETTLED]
            slow = [row for row in busy if now - entered.setdefault((row.unit, row.state), now) >= SLOW_S]
            # One service stands for all, and those that wait for it add nothing.
            is_at_work = any(row.state != "waiting" for row in busy)
            news = [row for row in slow if row.state != "waiting" or not is_at_work]
            print_news(sorted(news, key=lambda row: not row.detail)[:1])

        yield print_slow if is_brief else print_news
