"""The events that are derived, and not on the disk yet."""

from __future__ import annotations

from collections import deque

from argosy_core.rules.events.port import Found, Head, Stretch
from argosy_core.rules.events.rows import Selection

#: Events in one write, and in memory while the disk is full; the oldest ones then become a gap.
WRITTEN_ROWS_MAX = 2_000
ROWS_MAX = 20_000


def _size(stretch: Stretch) -> int:
    return len(stretch.rows) + len(stretch.losses) + 1


class Backlog:
    """Stretches of revisions, the oldest first."""

    def __init__(self) -> None:
        self._stretches: deque[Stretch] = deque()
        self._sealed: Stretch | None = None  # another thread may be reading it

    def __bool__(self) -> bool:
        return bool(self._stretches)

    @property
    def has_events(self) -> bool:
        """Whether there is more to write than a new head."""
        return any(stretch.rows or stretch.losses for stretch in self._stretches)

    def add(self, stretch: Stretch) -> None:
        """Append the next revisions."""
        last = self._stretches[-1] if self._stretches else None
        if last is None or last is self._sealed or last.last + 1 != stretch.first or _size(last) > WRITTEN_ROWS_MAX:
            self._stretches.append(stretch)
        else:
            last.last, last.until = stretch.last, stretch.until
            last.rows += stretch.rows
            last.losses += stretch.losses
        while len(self._stretches) > 1 and sum(map(_size, self._stretches)) > ROWS_MAX:
            self._stretches.popleft()

    def oldest(self) -> Stretch:
        """The next one to write; it does not change any more."""
        self._sealed = self._stretches[0]
        return self._sealed

    def written(self, stretch: Stretch) -> None:
        """Forget a stretch that is on the disk."""
        if self._stretches and self._stretches[0] is stretch:
            self._stretches.popleft()

    def selected(self, selection: Selection) -> list[Stretch]:
        """A copy with the selected events."""
        return [
            Stretch(one.first, one.last, one.since, one.until, list(filter(selection.has, one.rows)), list(one.losses))
            for one in self._stretches
        ]


def joined(stored: Found, unwritten: list[Stretch], selection: Selection) -> Found:
    """One page of the archive's events and of those that follow them."""
    rows = list(stored.rows)
    losses = list(stored.losses)
    head = stored.head
    for stretch in unwritten:
        if stretch.last <= head.revision:  # it was written meanwhile
            continue
        if not stored.more or selection.after is None:
            rows += [row for row in stretch.rows if row.revision > head.revision]
        gap = stretch.gap_after(head)
        losses += filter(selection.lacks, [*([gap] if gap else []), *stretch.losses])
        head = Head(stretch.last, stretch.until)
    rows, more = selection.page(rows)
    return Found(rows, more or stored.more, losses, head)
