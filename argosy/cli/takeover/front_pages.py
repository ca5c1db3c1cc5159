"""Waits until the sites that a takeover has started answer a request for their front page.

A unit without a health check counts as running while its database still replays its log, and visitors then get errors.
"""

from __future__ import annotations

import time
from http import HTTPStatus

from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.rehearsal import SUBJECTS
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.standby.takeover import COMMAND, Progress, Row, Stage
from argosy_core.rules.troubles.applications.overrides import front_page
from kernel.errors import Missing
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import deadline_of
from ..output import show
from ..session import ClientSession, warn

#: Seconds for which the sites may fail, all together. A front page may have failed before the takeover too.
PATIENCE_S = 120.0
#: Seconds between two requests to a site.
_POLL_S = 0.5


def await_sites(session: ClientSession, progress: Progress) -> Progress:
    """Return a takeover that has ended, in which an application whose site keeps failing counts as failed."""
    deadline = min(time.monotonic() + PATIENCE_S, deadline_of(session))
    rows = (_await_row(session, row, deadline) if row.stage is Stage.DONE else row for row in progress.rows)
    return replace(progress, rows=tuple(rows))


def _await_row(session: ClientSession, row: Row, deadline: float) -> Row:
    shown = ""
    while failure := _failure(session, row.name):
        if time.monotonic() >= deadline:
            remedy = f"'argosy app logs {row.name}' may show why, and '{COMMAND}' asks again"
            return replace(row, stage=Stage.FAILED, detail=f"it has started, but {failure}. {remedy}")
        if failure != shown:
            warn(show.cell(f"{row.name}: starting: {failure}"))
            shown = failure
        time.sleep(_POLL_S)
    return row


def _failure(session: ClientSession, application: str) -> str:
    """Say why a site of an application does not work, or return an empty string."""
    try:
        status = session.try_fetch(app_verbs.STATUS.query(application))
        if status.clone_of or not status.release:
            return ""
        routed = [subject.name for subject in _subjects(session, application) if subject.requests]
        visited = [subject for service in routed for subject in _subjects(session, application, service)]
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        is_plain_unit = isinstance(error, RemoteError) and error.code == Missing.code
        return "" if is_plain_unit else f"its sites cannot be asked: {error}"
    return next(filter(None, map(_describe, visited)), "")


def _subjects(session: ClientSession, application: str, examined: str = "") -> list[Subject]:
    return session.try_fetch(SUBJECTS.query(application, compares=True, examined=examined))


def _describe(subject: Subject) -> str:
    if subject.seen is None or not subject.requests:
        return f"{subject.name} is not running"
    route = front_page(subject.requests).route
    status = subject.seen.statuses.get(route)
    if status is None:
        return f"{subject.name} does not answer {route}"
    return f"{subject.name} answers {route} with status {status}" if status >= HTTPStatus.INTERNAL_SERVER_ERROR else ""
