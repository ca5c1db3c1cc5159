"""The heartbeat: a URL that the cluster calls for as long as it could report a problem.

A call follows a linearizable read, which proves the quorum without a write. Calls go on while a site is down, or one
long problem would hide the death of the cluster. A redirect is a failure, because a login page would answer 200. A
copy of the cluster does not call, because it would hide the failure of the original.
"""

from __future__ import annotations

from enum import StrEnum
from urllib.parse import urlsplit

from msgspec import Struct

from ..records import Record
from ..troubles.trouble import Kind, Severity, Subject, Trouble, argosy, id_of
from .records import SECRETS_PREFIX
from .services import check_characters

#: The key of :class:`Heartbeat`.  It is not below ``NOTIFY``, which is deleted with the last target.
HEARTBEAT = b"/_argosy/heartbeat"
#: The secret with the URL.  No target's name begins with an underscore.
HEARTBEAT_SECRET = SECRETS_PREFIX + "_heartbeat"
#: Seconds between two calls.  A monitor that expects one every minute is satisfied even if one is lost.
BEAT_S = 25.0
#: Seconds after which a call is abandoned.
CALL_S = 20.0


class Heartbeat(Record, frozen=True):
    """A heartbeat is configured."""

    #: The ID of the cluster that may call the URL.  A restored copy has another one.
    cluster: str


class State(StrEnum):
    """What the heartbeat does."""

    OFF = "off"
    UNTRIED = "untried"  # this leader has not called it yet
    OK = "ok"
    FAILING = "failing"
    WITHHELD = "withheld"  # because problems would not be reported
    UNCONFIRMED = "unconfirmed"


class HeartbeatStatus(Struct, frozen=True):
    """The state of the heartbeat, which only the leader's memory has."""

    state: State
    reason: str = ""  # it has no part of the URL
    last_success_at: float | None = None


def check_url(url: str) -> None:
    """Raise ``ValueError``, without any part of the URL, unless it can be a heartbeat."""
    check_characters(url)
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError(
            "a heartbeat URL has the form https://HOST/PATH or http://HOST/PATH; copy it from your monitor"
        )


_REMEDIES = {
    State.FAILING: ("Check the monitor. If its URL has changed, enter the new one", argosy("notify", "heartbeat")),
    State.WITHHELD: ("Fix the cause, and send a test message", argosy("notify", "test")),
    State.UNCONFIRMED: ("If this cluster replaces the old one, confirm that", argosy("ingress", "confirm")),
}


def troubles_of(status: HeartbeatStatus, cluster: str) -> list[Trouble]:
    """Return the trouble of a heartbeat that does not reach its monitor."""
    if status.state not in _REMEDIES:
        return []
    remedy, fix = _REMEDIES[status.state]
    trouble = Trouble(
        id=id_of(Kind.HEARTBEAT),
        kind=Kind.HEARTBEAT,
        severity=Severity.WARNING,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="the monitor gets no heartbeat from this cluster",
        reason=status.reason,
        remedy=remedy,
        fix=fix,
        details=argosy("notify", "list"),
        is_planned=status.state is State.UNCONFIRMED,
    )
    return [trouble]
