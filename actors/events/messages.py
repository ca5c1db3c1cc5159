"""The messages of the recorder of events."""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.rules.events.rows import Selection

RECORDER = "events"


@dataclass(frozen=True, slots=True)
class Find:
    """Ask: a page of events.  Answer: ``Found``, and notices of the recorder's own troubles."""

    selection: Selection


@dataclass(frozen=True, slots=True)
class Copy:
    """Ask: a ``Stretch`` of these revisions for another voter's gap; None if none of them is recorded."""

    first: int
    last: int
