"""What the store keeps of notifications.  Times are in seconds since 1970."""

from __future__ import annotations

import re

from ..records import Record, key_of

NOTIFY = b"/_argosy/notify/"
#: :class:`Target` by name, and the :class:`Result` of its last test.
TARGETS = NOTIFY + b"targets/"
TESTS = NOTIFY + b"tests/"
#: :class:`Notice` by number, until every target has it.
NOTICES = NOTIFY + b"notices/"
#: :class:`Reported`; it exists while a target does.
REPORTED = NOTIFY + b"reported"
#: :class:`Waiting`; it exists while a trouble waits for its notice.
WAITING = NOTIFY + b"waiting"
#: The secrets that hold URLs.  Units and the commands about secrets accept no name with a slash.
SECRETS_PREFIX = "notify/"
#: The most targets, and the most notices that are kept for one that fails.
TARGETS_MAX = 16
NOTICES_MAX = 50
_NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,39}\Z")


class Result(Record, frozen=True):
    """How an attempt to send has ended."""

    at: float
    error: str = ""  # has no part of the URL, and nothing that the server has written


class Target(Record, frozen=True, omit_defaults=True):
    """A recipient of notifications, and its progress."""

    service: str
    added_at: float
    sent: int  # the number of the last notice that it has
    is_sending: bool = False  # an attempt has begun, and its result is not stored
    may_repeat: bool = False  # an attempt that did not succeed may have arrived
    failures: int = 0  # in a row
    last: Result | None = None
    chars_max: int = 1000  # of a message, if the service has no row in services.py


class Entry(Record, frozen=True, omit_defaults=True):
    """A trouble in a notice."""

    summary: str
    reason: str = ""
    remedy: str = ""
    details: str = ""
    is_flapping: bool = False
    sites: str = ""
    consequences: tuple[str, ...] = ()  # of an incident; at its end, those that remain


class Group(Record, frozen=True):
    """The troubles of one kind that have begun, or that have ended."""

    kind: str
    has_ended: bool
    count: int
    entries: tuple[Entry, ...]  # of the first ones
    names: tuple[str, ...]  # of their subjects, and of further ones
    is_removed: bool = False  # they have ended because their machines have left the cluster


class Notice(Record, frozen=True):
    """What is reported at one time."""

    number: int
    at: float
    groups: tuple[Group, ...]


class Open(Record, frozen=True, omit_defaults=True):
    """A trouble whose beginning was reported."""

    kind: str
    name: str
    summary: str
    machine: str = ""
    count: int = 1  # more: it stands for too many troubles to list
    is_flapping: bool = False
    unit: str = ""  # of a failed backup
    is_site: bool = False  # a route that is down
    #: The id and the summary of the incident below which it was reported.
    incident: str = ""
    incident_summary: str = ""


class Reported(Record, frozen=True, omit_defaults=True):
    """What the notices so far have said."""

    number: int = 0  # of the last notice
    at: float = 0.0
    open: dict[str, Open] = {}  # by the trouble's id
    ended: dict[str, float] = {}  # when the end of a recent trouble was reported


class Waiting(Record, frozen=True):
    """The troubles whose delays are running, so that the next leader does not start them again."""

    since: dict[str, float] = {}  # by the trouble's id
    #: Since when planned work has kept each application or unit down.
    excused: dict[str, float] = {}


def notice_key(number: int) -> bytes:
    """The key of a notice; keys sort by number."""
    return key_of(NOTICES, f"{number:012d}")


def check_name(name: str) -> str:
    """Return a valid name of a target; raises ``ValueError`` without the name, which may be a misplaced URL."""
    if not _NAME.match(name):
        raise ValueError("the name of a target has up to 40 lower-case letters, digits and . _ -; it is not the URL")
    return name
