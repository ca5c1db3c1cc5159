"""Derives events of the fleet from the store's revisions.  Every voter derives the same ones from a revision."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from itertools import islice
from typing import Any

import msgspec

from argosy_core.rules import records
from argosy_core.rules.apps.records import APPS, AppRecord, owner_of
from argosy_core.rules.deploy.restart import RESTARTS, RestartRecord
from argosy_core.rules.events import machines, operations, units
from argosy_core.rules.events.rows import COMMAND, EventRow, Level, Note, template_of
from argosy_core.rules.ingress.certificates import records as certificates
from argosy_core.rules.operations import SOURCES
from argosy_core.rules.records import (
    ALIVE,
    AUDIT,
    MACHINES,
    STATES,
    UNITS,
    AuditEntry,
    MachineRecord,
    UnitRecord,
    key_of,
)
from argosy_core.store import locks
from argosy_core.store.keyspace import OWN_PREFIX
from argosy_core.store.locks import Group
from argosy_core.store.store import Event, Item, Store

from ..replica.state import Replica

logger = logging.getLogger("argosy.events")

Name = Callable[[str], str]
Descriptions = Iterator[Note]
#: Decides whether a change is described; it gets the prefix, the name, and the value unless that was deleted.
Admit = Callable[[bytes, bytes, bytes], bool]

#: The most events of one change, and the most characters of a text and of a name in one.  Agents write some of them.
NOTES_MAX = 16
TEXT_CHARS_MAX = 600
NAME_CHARS_MAX = 256
#: Seconds by which the log's time may differ from this host's clock, and still count as the time of an event.
DRIFT_S = 2.0


def clock_offset(replica: Replica, wall: float) -> float:
    """Seconds to add to the log's time, which does not follow a clock that is set, or a machine that is suspended."""
    offset = wall - replica.log_time_ms() / 1000
    return offset if abs(offset) > DRIFT_S else 0.0


def describe(
    event: Event, name_of: Name, app_of: Name = lambda unit: "", offset: float = 0.0, admit: Admit | None = None
) -> list[EventRow]:
    """What one revision means to an operator, in the order of its keys; nothing for most revisions.

    ``name_of`` gives a machine's name for its id, ``app_of`` a unit's application.
    """
    time = round(event.at_ms / 1000 + offset, 3)
    notes: list[tuple[int, Note]] = []
    others: list[Note] = []
    command: AuditEntry | None = None
    position = 0
    for change in event.changes:
        prefix = change.key[: change.key.find(b"/", len(OWN_PREFIX)) + 1]
        if prefix in _KINDS or (prefix == AUDIT and change.item is not None):
            position += NOTES_MAX
        elif change.key.startswith(_OTHER_OPERATIONS):
            prefix = next(filter(change.key.startswith, _OTHER_OPERATIONS))
        else:
            continue
        name = change.key[len(prefix) :]
        if admit is not None and not admit(prefix, name, change.item.value if change.item is not None else b""):
            continue
        try:
            if prefix == AUDIT and change.item is not None:
                command = AuditEntry.load(change.item.value)
            elif prefix not in _KINDS:
                now, before = (
                    SOURCES[prefix](name.decode(), one.value) if one is not None else None
                    for one in (change.item, change.prev)
                )
                others += operations.of_operation(now, before)
            else:
                notes += enumerate(_notes(prefix, name.decode(), change.item, change.prev, time), position)
        except (msgspec.DecodeError, ValueError, LookupError) as error:
            logger.warning("revision %d: %r has no event: %s", event.revision, change.key[:NAME_CHARS_MAX], error)
    notes[:0] = enumerate(others[:NOTES_MAX])  # the rest keep the numbers that a voter without these kinds gives them
    if command is not None and not notes:
        notes += enumerate(operations.of_command(command))
    by = operations.author_of(command) if command is not None else ""
    lost = {note.machine for _, note in notes if note.kind == "lost"}
    has_elapsed = any(note.kind == "elapsed" for _, note in notes)
    rows = []
    for number, note in notes:
        if note.kind == "gone" and note.machine in lost:
            note = note._replace(reason=units.MACHINE_LOST, cause="machine-lost")
        elif note.kind == "desired" and has_elapsed:
            note = note._replace(level=Level.ROUTINE, cause="timer")
        where = name_of(note.machine) if note.machine else ""
        app = note.app or (app_of(note.unit) if note.unit else "")
        kind, unit, where, cause = (_cut(text, NAME_CHARS_MAX) for text in (note.kind, note.unit, where, note.cause))
        text, reason = _cut(note.text, TEXT_CHARS_MAX), _cut(note.reason, TEXT_CHARS_MAX)
        rows.append(
            EventRow(
                revision=event.revision,
                time=time,
                kind=kind,
                unit=unit,
                machine=where,
                text=text,
                number=number,
                level=note.level,
                app=app,
                reason=reason,
                cause=cause,
                by=by,
            )
        )
    return rows


def _notes(prefix: bytes, name: str, item: Item | None, prev: Item | None, time: float) -> list[Note]:
    read, describe_change = _KINDS[prefix]
    now, before = (read(one.value) if one is not None else None for one in (item, prev))
    found = describe_change(name, now, before, time) if prefix == STATES else describe_change(name, now, before)
    return list(islice(found, NOTES_MAX))


def _cut(text: str, chars: int) -> str:
    return (text if len(text) <= chars else text[: chars - 1] + "…").replace("\0", " ")


def without_authors(rows: list[EventRow]) -> list[EventRow]:
    """The events for somebody who may not read the audit log."""
    return [msgspec.structs.replace(row, by="") if row.by else row for row in rows if row.kind != COMMAND]


class Names:
    """Looks up machines and applications in a store, also for records that were deleted lately."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def machine(self, machine: str) -> str:
        """The name of a machine, or its id if it has none."""
        value = self._last(key_of(MACHINES, machine))
        return (_machine_name(value) if value else "") or machine

    def app(self, unit: str) -> str:
        """The application of a unit; empty if it has none."""
        for name in dict.fromkeys((template_of(unit), unit)):
            if b'"set":"app:' in (value := self._last(key_of(UNITS, name))):
                return _owner(value)
        return ""

    def _last(self, key: bytes) -> bytes:
        item: Item | None = self._store.live.get(key)
        if item is None and (versions := self._store.history.get(key)):
            item = versions[-1][1]
        return item.value if item is not None else b""


@lru_cache(256)
def _machine_name(value: bytes) -> str:
    try:
        return MachineRecord.load(value).name
    except msgspec.DecodeError, ValueError:
        return ""


@lru_cache(64)
def _owner(value: bytes) -> str:
    return owner_of(UnitRecord.load(value))


def _of_lock(group: str, now: Group | None, before: Group | None) -> Descriptions:
    now = now or Group(group)
    before = before or Group(group)
    for machine, holder in sorted(now.holders.items()):
        if machine not in before.holders:
            reason = f" ({holder.reason})" if holder.reason else ""
            yield Note("lock", f"lock {group}: granted, token {holder.token}{reason}", machine=machine)
    for machine in sorted(before.holders.keys() - now.holders.keys()):
        yield Note("lock", f"lock {group}: released", machine=machine)
    if now.max != before.max:
        yield Note("lock", f"lock {group}: max {before.max} becomes {now.max}")


#: How the values below a prefix are read, and what a change of one means.
_KINDS: dict[bytes, tuple[Callable[[bytes], Any], Callable[..., Descriptions]]] = {
    UNITS: (UnitRecord.load, units.of_unit),
    records.PLACES: (records.PlaceRecord.load, units.of_placement),
    STATES: (records.StateRecord.load, units.of_state),
    records.MOVES: (records.load_moves, units.of_moves),
    records.ROLLOUTS: (records.RolloutRecord.load, units.of_rollout),
    RESTARTS: (RestartRecord.load, units.of_restart),
    records.TIMERS: (records.TimerRecord.load, units.of_timer),
    ALIVE: (records.AliveRecord.load, machines.of_lease),
    MACHINES: (MachineRecord.load, machines.of_machine),
    records.ORDERS: (records.Orders.load, machines.of_orders),
    records.UPDATES: (records.UpdateStatus.load, machines.of_update),
    records.LOCKS: (partial(locks.load, group=""), _of_lock),
    APPS: (AppRecord.load, operations.of_app),
    records.VOLUME_OPERATIONS: (records.VolumeOperation.load, operations.of_volume),
}
#: Certificate orders have no events: a host's open port shows those, and must not name sites.
_OTHER_OPERATIONS = tuple(prefix for prefix in SOURCES if prefix not in _KINDS and prefix != certificates.ORDERS)
