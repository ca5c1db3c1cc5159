"""The command that shows what happened in the fleet, in order."""

from __future__ import annotations

from itertools import islice

from msgspec import Struct

from brain.store import Event, Store, StoreError
from kernel._aliases import keep_old_names
from kernel.errors import BadRequest

from .. import history
from ..call import Call
from ..history import EventRow
from ..verbs.cluster import EventsArguments

#: The most revisions that one answer scans, and the most rows that it has.
REVISIONS_MAX, ROWS_MAX = 2_000, 1_000
OWN = b"/_argosy/"


class Events(Struct):
    """Rows, and the last revision that they cover; ``more``: there are later ones."""

    rows: list[EventRow]
    revision: int
    more: bool


async def show(call: Call, args: EventsArguments) -> Events:
    """What happened after a revision, oldest first."""
    since = args.since
    lines = args.lines or 50
    if not 0 <= lines <= ROWS_MAX:
        raise BadRequest(f"--lines: 0 to {ROWS_MAX}, not {lines}")

    def read(store: Store) -> tuple[list[Event], int, int]:
        begin = since if since is not None else max(store.compacted, store.revision - REVISIONS_MAX)
        if begin < store.compacted:
            raise StoreError("compacted", f"what happened before revision {store.compacted} is not kept any more")
        end = min(store.revision, begin + REVISIONS_MAX)
        found = islice(store.events_since(begin + 1), end - begin)
        own = [event for event in found if any(change.key.startswith(OWN) for change in event.changes)]
        return own, end, store.revision

    events, end, newest = await call.read(read, linearizable=since is not None)
    rows: list[EventRow] = []
    for event in events:
        if since is not None and len(rows) >= ROWS_MAX:
            end = event.revision - 1
            break
        rows += history.describe(event, call.fleet.machine_name)
    if since is None:
        rows = rows[-lines:]
    return Events(rows, end, end < newest)


keep_old_names(globals())
