"""Events, the selections that readers make of them, and the records of events that are missing."""

from __future__ import annotations

from datetime import UTC, datetime
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

#: Seconds for which events are kept, as long as they fit: seven days, and one to spare.
KEPT_S = 8 * 86400.0
#: The kind of a command that has changed nothing else.  Like ``EventRow.by``, it is for administrators only.
COMMAND = "command"
KINDS = (
    *"submitted updated desired scaled destroyed placed unplaced held moved gone elapsed rollout".split(),
    *"activating active reloading deactivating inactive failed restarted health".split(),
    *"ready lost problem resolved draining undrained metadata lock update release volume operation".split(),
    COMMAND,
)


class Level(StrEnum):
    """How much an event matters."""

    ROUTINE = "routine"  # a step of a unit's start or stop
    CHANGE = "change"
    TROUBLE = "trouble"


class Note(NamedTuple):
    """What a change of a record means; ``machine`` is an id."""

    kind: str
    text: str
    level: Level = Level.CHANGE
    unit: str = ""
    machine: str = ""
    reason: str = ""
    cause: str = ""
    app: str = ""


class EventRow(Struct, gc=False):
    """An event; ``unit``, ``machine`` and ``app`` are empty if it concerns none."""

    revision: int
    time: float  # Unix time
    kind: str
    unit: str
    machine: str
    text: str
    number: int = 0  # orders the events of one revision; the same on every voter
    level: Level = Level.CHANGE
    app: str = ""
    reason: str = ""  # for people
    cause: str = ""  # for programs
    by: str = ""  # the command, and who gave it

    @property
    def key(self) -> tuple[int, int]:
        """Identifies the event, and orders it among all others."""
        return self.revision, self.number


def template_of(unit: str) -> str:
    """The template of an instance; other units stand for themselves."""
    prefix, at, rest = unit.partition("@")
    return f"{prefix}@.{rest.rpartition('.')[2]}" if at else unit


class Why(StrEnum):
    """Why events are missing."""

    GAP = "gap"  # the revisions were compacted before the voter had recorded them
    RATE = "rate"  # there were too many at a time
    ROUTINE = "routine"  # routine events were deleted to make room
    SPACE = "space"  # all events were


class Loss(Struct, frozen=True):
    """Events are missing from a range of revisions; ``since`` is 0 if the range has no known beginning."""

    why: Why
    first: int
    last: int
    since: float
    until: float
    unit: str = ""  # empty: of any

    @property
    def text(self) -> str:
        """The notice for a reader."""
        span = f"from {utc(self.since)} to {utc(self.until)}" if self.since else f"before {utc(self.until)}"
        events = f"events of {self.unit}" if self.unit else "events"
        return {
            Why.GAP: f"{events} {span} may be missing: this voter has not recorded them, nor got them from another",
            Why.RATE: f"some {events} {span} were not recorded: there were too many in a minute",
            Why.ROUTINE: f"routine {events} {span} were deleted: the archive had reached its size",
            Why.SPACE: f"{events} {span} were deleted: the archive had reached its size",
        }[self.why]


def utc(moment: float) -> str:
    """A Unix time for a message."""
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


class Selection(Struct, frozen=True):
    """The events that a reader wants; empty and zero fields select all."""

    limit: int
    #: the oldest events after this revision, in whole revisions; None: the newest ones
    after: int | None = None
    before: tuple[int, int] | None = None  # a key
    since: float = 0.0
    until: float = 0.0
    app: str = ""
    unit: str = ""  # a full name; a template stands for itself and its instances
    machine: str = ""
    kinds: tuple[str, ...] = ()
    trouble: bool = False
    commands: bool = True

    def has(self, row: EventRow) -> bool:
        """Whether an event is selected."""
        return (
            (self.after is None or row.revision > self.after)
            and (self.before is None or row.key < self.before)
            and self.since <= row.time
            and (not self.until or row.time <= self.until)
            and self.app in ("", row.app)
            and self.unit in ("", row.unit, template_of(row.unit))
            and self.machine in ("", row.machine)
            and (not self.kinds or row.kind in self.kinds)
            and (not self.trouble or row.level is Level.TROUBLE)
            and (self.commands or row.kind != COMMAND)
        )

    def lacks(self, loss: Loss) -> bool:
        """Whether selected events may be among the lost ones."""
        is_of_others = loss.unit and not (
            self.unit in ("", loss.unit, template_of(loss.unit))
            and (not self.app or loss.unit.startswith(f"{self.app}-"))
        )
        return (
            not is_of_others
            and not (self.trouble and loss.why is Why.ROUTINE)
            and loss.last > (self.after or 0)
            and (self.before is None or loss.first <= self.before[0])
            and self.since <= loss.until
            and (not self.until or loss.since <= self.until)
        )

    def page(self, rows: list[EventRow]) -> tuple[list[EventRow], bool]:
        """Those of the ordered, selected rows that fit into an answer, and whether others do not."""
        if len(rows) <= self.limit:
            return rows, False
        if self.after is None:
            return rows[-self.limit :], True
        last = rows[self.limit - 1].revision
        return [row for row in rows if row.revision <= last], True
