"""The command that shows what happened in the fleet, in order: from the archive, or from the store's history."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice

from msgspec import Struct
from msgspec.structs import replace

from actors.events import history
from actors.events.messages import RECORDER, Copy, Find
from actors.operator.verbs.cluster import CopyEventsArguments, EventsArguments
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.events.port import Found, Head, Stretch
from argosy_core.rules.events.rows import KINDS, EventRow, Loss, Selection, Why, template_of
from argosy_core.rules.records import MACHINES, UNITS, key_of
from argosy_core.rules.unitfile import names, syntax
from argosy_core.store.store import Event, Store, StoreError
from kernel.errors import BadRequest, Missing

from ...call import Call
from ...fleet_mirror import FleetMirror

#: The most revisions of the store that one answer scans, the most changes in them, and the most rows that it has.
REVISIONS_MAX = 2_000
CHANGES_MAX = 1_000
ROWS_MAX = 1_000
#: The most notices of missing events in one answer.
NOTICES_MAX = 20
OWN = b"/_argosy/"
_REVISION_MAX = 2**63 - 1


class Notice(Struct):
    """Events may be missing; the Unix times are 0 where they are not known."""

    since: float
    until: float
    text: str


class Events(Struct):
    """Rows, the oldest first, and the last revision that they cover.

    ``more``: there are later ones.  ``older``: the argument ``before`` for earlier ones; empty if there are none.
    """

    rows: list[EventRow]
    revision: int
    more: bool
    older: str = ""
    notices: list[Notice] = []


async def show(call: Call, args: EventsArguments) -> Events:
    """The newest events, or those after a revision."""
    selection = _selection(call, args)
    recorder = call.actor.system.find(RECORDER)
    found = None
    troubles = list[str]()
    if recorder is None or (selection.after is not None and not selection.since):
        found = await _from_store(call, selection, has_archive=recorder is not None)
    if found is None:
        found, troubles = await call.ask(recorder, Find(selection), 30.0)
    rows = found.rows if call.is_administrator else history.without_authors(found.rows)
    if selection.after is None:
        if not rows and selection.before is None:
            troubles = [*troubles, *_unknown_names(call.fleet, selection)]
        older = "{}.{}".format(*found.rows[0].key) if found.more and found.rows else ""
        losses = [loss for loss in found.losses if not older or loss.last >= found.rows[0].revision]
        return Events(rows, found.head.revision, False, older, _notices(losses, troubles))
    end = found.rows[-1].revision if found.more and found.rows else found.head.revision
    losses = [loss for loss in found.losses if loss.first <= end]
    if losses and not args.notices and not selection.since:
        raise StoreError(
            "compacted", f"some events after revision {args.since} are no longer available: {losses[0].text}"
        )
    return Events(rows, max(end, selection.after), found.more, "", _notices(losses, troubles))


def _selection(call: Call, args: EventsArguments) -> Selection:
    if not 0 <= args.lines <= ROWS_MAX:
        raise BadRequest(f"--lines: 0 to {ROWS_MAX}, not {args.lines}")
    if not all(math.isfinite(moment) and moment >= 0 for moment in (args.since_time, args.until_time)):
        raise BadRequest("since_time and until_time must be Unix timestamps in seconds")
    if unknown := [kind for kind in args.kinds if kind not in KINDS]:
        kind = unknown[0][:40]
        raise BadRequest(f"--kind {kind!r}{syntax.nearest(kind, KINDS)}: the kinds are {', '.join(KINDS)}")
    machine = args.machine
    if machine:
        with suppress(Missing):  # one that was removed still has its events
            machine = call.fleet.machine_name(call.fleet.find_machine(machine))
    return Selection(
        limit=ROWS_MAX if args.since is not None else args.lines or 50,
        after=min(max(args.since, 0), _REVISION_MAX) if args.since is not None else None,
        before=_key(args.before) if args.before else None,
        since=args.since_time,
        until=args.until_time,
        app=args.app,
        unit=names.parse_name(args.unit).full if args.unit else "",
        machine=machine,
        kinds=tuple(sorted(set(args.kinds))),
        trouble=args.trouble,
        commands=call.is_administrator,
    )


def _unknown_names(fleet: FleetMirror, selection: Selection) -> Iterator[str]:
    """Notices for an empty answer, which must not pass for good news if a name is mistyped."""
    unit = selection.unit
    app = selection.app
    machine = selection.machine
    text = "no event matches, and there is no {} {} now".format
    if unit and fleet.is_ready(UNITS) and not (fleet.unit(unit) or fleet.unit(template_of(unit))):
        yield text("unit", unit)
    if app and fleet.is_ready(APPS) and key_of(APPS, app) not in fleet.items(APPS):
        yield text("application", app[:80])
    if machine and fleet.is_ready(MACHINES) and all(record.name != machine for record in fleet.machines().values()):
        yield text("machine", machine[:80])


def _key(cursor: str) -> tuple[int, int]:
    revision, _, number = cursor.partition(".")
    if not all(part.isascii() and part.isdigit() and len(part) < 19 for part in (revision, number)):
        raise BadRequest(f"before: {cursor[:40]!r} is not the value of 'older' in an earlier answer")
    return int(revision), int(number)


def _notices(losses: list[Loss], troubles: list[str]) -> list[Notice]:
    """The notices of an answer; of many losses, those that concern all units come first."""
    merged: dict[tuple[Why, str], Loss] = {}
    notices = [Notice(0.0, 0.0, text) for text in troubles]
    for loss in sorted(losses, key=lambda loss: loss.first):
        key = (loss.why, loss.unit or ("" if loss.why is Why.RATE else str(loss.first)))
        merged[key] = replace(merged[key], last=loss.last, until=loss.until) if key in merged else loss
    ordered = sorted(merged.values(), key=lambda loss: (bool(loss.unit), -loss.until))
    notices += [Notice(loss.since, loss.until, loss.text) for loss in ordered[:NOTICES_MAX]]
    if len(ordered) > NOTICES_MAX:
        notices.append(Notice(0.0, 0.0, f"events are missing in {len(ordered) - NOTICES_MAX} more places"))
    return notices


# -- the store's history ------------------------------------------------------------------------------


async def _from_store(call: Call, selection: Selection, has_archive: bool) -> Found | None:
    """Events without any that a limit has left out; None if only the archive has them, or their real times."""
    after = selection.after
    is_linearizable = after is not None and not selection.since

    def read(store: Store) -> Found | None:
        if is_linearizable and (after or 0) > store.revision:
            raise BadRequest(
                f"--since {after} is a revision, and the newest is {store.revision}; a Unix time is written @{after}"
            )
        offset = history.clock_offset(call.actor.raft_ref.view, call.wall())
        if has_archive and (offset or (after or 0) < store.compacted):
            return None
        if after is None:
            return _newest(store, selection, offset)
        if after < store.compacted and not selection.since:
            raise StoreError("compacted", f"events before revision {store.compacted} are no longer available")
        begin = max(after, store.compacted)
        rows, last = _scan(store, store.events_since(begin + 1), selection, offset)
        end = last or store.revision
        return Found(rows, end < store.revision, [], Head(end))

    return await call.read(read, linearizable=is_linearizable)


def _newest(store: Store, selection: Selection, offset: float) -> Found:
    rows, _ = _scan(store, store.events.newest_first(), selection, offset)
    rows, more = selection.page(sorted(rows, key=lambda row: row.key))
    return Found(rows, more, [], Head(store.revision))


def _scan(store: Store, events: Iterable[Event], selection: Selection, offset: float) -> tuple[list[EventRow], int]:
    """The selected events of as many revisions as one turn allows, and the last of these revisions."""
    known = history.Names(store)
    rows = list[EventRow]()
    changes = 0
    last = 0
    for event in islice(events, REVISIONS_MAX):
        if len(rows) > selection.limit or changes >= CHANGES_MAX:
            break
        last = event.revision
        if own := sum(change.key.startswith(OWN) for change in event.changes):
            changes += own
            rows += filter(selection.has, history.describe(event, known.machine, known.app, offset))
    return rows, last


# -- for other voters -----------------------------------------------------------------------------------


async def copy(call: Call, args: CopyEventsArguments) -> Stretch | None:
    """What this voter has recorded of a range of revisions."""
    recorder = call.actor.system.find(RECORDER)
    if recorder is None or not 0 <= args.first <= args.last <= _REVISION_MAX:
        return None
    stretch: Stretch | None = await call.ask(recorder, Copy(args.first, args.last))
    return stretch
