"""Limits the changes that are turned into events, so that a large start or a restart loop costs little."""

from __future__ import annotations

from collections import Counter

from argosy_core.rules.events.rows import Loss, Why
from argosy_core.rules.records import ALIVE, STATES
from argosy_core.store.store import Event

#: Changes in a minute of each kind of record; states with signs of trouble are a kind of their own.
CHANGES_MAX = 10_000
#: Changes of one unit's state in a minute, and changes of one revision.
UNIT_CHANGES_MAX = 60
REVISION_CHANGES_MAX = 1_000
#: A record counts once more for each so many bytes.
RECORD_BYTES = 4096
_MINUTE_MS = 60_000
_TROUBLED = b"troubled"


def _has_trouble(state: bytes) -> bool:
    """Whether a state may tell of a failure.  It is not decoded: that is the cost to be saved."""
    if b'"runs"' in state or b'"problem"' in state or b'"failed"' in state:
        return True
    return b'"failing"' in state and b'"starting":true' not in state


class Allowance:
    """Counts changes by the minute of the log's time, and notes which were left out."""

    def __init__(self) -> None:
        self.spent = 0  # in all
        self._minute = 0
        self._by_kind = Counter[bytes]()
        self._by_unit = Counter[bytes]()
        self._spent_before = 0  # this revision
        self._revision = 0
        self._time = 0.0
        self._left_out: dict[bytes, tuple[int, float]] = {}  # by unit: the first revision and time
        self._last_left_out = (0, 0.0)

    def begin(self, event: Event, offset: float) -> None:
        """The changes of this revision follow."""
        if event.at_ms // _MINUTE_MS != self._minute:
            self._minute = event.at_ms // _MINUTE_MS
            self._by_kind.clear()
            self._by_unit.clear()
        self._revision, self._time, self._spent_before = event.revision, event.at_ms / 1000 + offset, self.spent

    def admit(self, prefix: bytes, name: bytes, value: bytes) -> bool:
        """Whether a change is to be described."""
        is_state = prefix == STATES
        kind = _TROUBLED if is_state and _has_trouble(value) else prefix
        is_large = self.spent - self._spent_before >= REVISION_CHANGES_MAX and prefix != ALIVE
        if self._by_kind[kind] >= CHANGES_MAX or is_large:
            return self._leave_out(b"")
        if is_state:
            if self._by_unit[name] >= UNIT_CHANGES_MAX:
                return self._leave_out(name.partition(b"/")[2])
            self._by_unit[name] += 1
        cost = 1 + len(value) // RECORD_BYTES
        self._by_kind[kind] += cost
        self.spent += cost
        return True

    def _leave_out(self, unit: bytes) -> bool:
        self._last_left_out = (self._revision, self._time)
        self._left_out.setdefault(unit, self._last_left_out)
        return False

    def take_losses(self) -> list[Loss]:
        """What was left out since the last call."""
        left_out = self._left_out
        self._left_out = {}
        last, until = self._last_left_out
        return [
            Loss(Why.RATE, first, last, since, until, unit.decode(errors="replace"))
            for unit, (first, since) in left_out.items()
        ]
