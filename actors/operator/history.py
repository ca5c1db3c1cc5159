"""Events of the fleet.  They are derived from the store's own history, so they are complete and exact."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from msgspec import Struct

from brain import locks
from brain.locks import Group
from brain.store import Event, Item
from fleet.records import (
    ALIVE,
    LOCKS,
    MACHINES,
    ORDERS,
    PLACES,
    ROLLOUTS,
    STATES,
    TIMERS,
    UNITS,
    AliveRecord,
    Desired,
    MachineRecord,
    Orders,
    PlaceRecord,
    RolloutRecord,
    StateRecord,
    TimerRecord,
    UnitRecord,
)
from kernel._aliases import keep_old_names

Name = Callable[[str], str]


class EventRow(Struct):
    """An event; ``unit`` and ``machine`` are empty if it concerns none."""

    revision: int
    time: float  # Unix time
    kind: str
    unit: str
    machine: str
    text: str


def describe(event: Event, name_of: Name) -> list[EventRow]:
    """What one revision means to an operator, in the order of its keys; nothing for most revisions.

    ``name_of`` gives a machine's name for its id.
    """
    rows = []
    for change in event.changes:
        key, item, before = change.key, change.item, change.prev
        for prefix, (read, describe_change) in _KINDS.items():
            if key.startswith(prefix):
                name = key[len(prefix) :].decode()
                for unit, machine, kind, text in describe_change(name, _read(read, item), _read(read, before)):
                    where = name_of(machine) if machine else ""
                    rows.append(EventRow(event.revision, event.at_ms / 1000, kind, unit, where, text))
    return rows


def _read(read: Callable[[bytes], Any], item: Item | None) -> Any:
    return read(item.value) if item is not None else None


#: (unit, machine, kind, text)
Descriptions = Iterator[tuple[str, str, str, str]]

_ASKED = {
    Desired.LAUNCHED: "is to run",
    Desired.LOADED: "is to be placed, and not to run",
    Desired.INACTIVE: "is to be unloaded",
}


def _unit(unit: str, now: UnitRecord | None, before: UnitRecord | None) -> Descriptions:
    if now is None:
        yield unit, "", "destroyed", "destroyed"
        return
    if before is None:
        yield unit, "", "submitted", f"submitted as version {now.hash[:8]}"
    elif now.hash != before.hash:
        yield unit, "", "updated", f"version {before.hash[:8]} becomes {now.hash[:8]}"
    if now.desired != (before.desired if before is not None else Desired.INACTIVE):
        yield unit, "", "desired", _ASKED[now.desired]
    elif now.run != (before.run if before is not None else 0):
        yield unit, "", "desired", "is to be restarted"
    if now.replicas is not None and (before is None or now.replicas != before.replicas):
        yield unit, "", "scaled", f"is to have {now.replicas} instances"


def _placement(names: str, now: PlaceRecord | None, before: PlaceRecord | None) -> Descriptions:
    machine, _, unit = names.partition("/")
    if before is None:
        yield unit, machine, "placed", "placed"
    elif now is None:
        yield unit, machine, "unplaced", "taken off"
    elif now.hold and now.hold != before.hold:
        yield unit, machine, "held", f"held: {now.hold}"


def _state(names: str, now: StateRecord | None, before: StateRecord | None) -> Descriptions:
    machine, _, unit = names.partition("/")
    if now is None:
        yield unit, machine, "gone", "removed"
        return
    if before is None or (now.active, now.sub) != (before.active, before.sub):
        detail = "" if now.result == "success" else f": {now.result}"
        if now.active == "failed" and now.last_exit:
            detail += f" ({now.last_exit})"
        yield unit, machine, now.active, f"{now.active} ({now.sub}){detail}"
    if _health(now) not in ("none", _health(before)):
        yield unit, machine, "health", f"health: {now.health}"


def _health(state: StateRecord | None) -> str:
    """A unit that is starting is not expected to be healthy yet."""
    return "none" if state is None or state.starting else state.health


def _alive(machine: str, now: AliveRecord | None, before: AliveRecord | None) -> Descriptions:
    if now is None:
        yield "", machine, "lost", "the machine's lease has expired"
    elif before is None:
        yield "", machine, "ready", "the machine holds its lease"


def _machine(machine: str, now: MachineRecord | None, before: MachineRecord | None) -> Descriptions:
    if now is not None:
        earlier = before.problems if before is not None else ()
        yield from (("", machine, "resolved", f"resolved: {text}") for text in earlier if text not in now.problems)
        yield from (("", machine, "problem", text) for text in now.problems if text not in earlier)


def _order(machine: str, now: Orders | None, before: Orders | None) -> Descriptions:
    now, before = now or Orders(), before or Orders()
    if now.drain is not None and before.drain is None:
        yield "", machine, "draining", "is to be drained" + (f": {now.drain.reason}" if now.drain.reason else "")
    elif now.drain is None and before.drain is not None:
        yield "", machine, "undrained", "is to be used again"
    if now.metadata != before.metadata:
        text = " ".join(f"{key}={value}" for key, value in sorted(now.metadata.items()))
        yield "", machine, "metadata", f"metadata over its own: {text or 'none'}"


def _lock(group: str, now: Group | None, before: Group | None) -> Descriptions:
    now, before = now or Group(group), before or Group(group)
    for machine, holder in sorted(now.holders.items()):
        if machine not in before.holders:
            reason = f" ({holder.reason})" if holder.reason else ""
            yield "", machine, "lock", f"lock {group}: granted, token {holder.token}{reason}"
    for machine in sorted(before.holders.keys() - now.holders.keys()):
        yield "", machine, "lock", f"lock {group}: released"
    if now.max != before.max:
        yield "", "", "lock", f"lock {group}: max {before.max} becomes {now.max}"


def _rollout(unit: str, now: RolloutRecord | None, before: RolloutRecord | None) -> Descriptions:
    if now is not None and (before is None or now.phase != before.phase):
        reason = f": {now.reason}" if now.reason else ""
        yield unit, "", "rollout", f"rollout to {now.new[:8]} is {now.phase}{reason}"


def _timer(unit: str, now: TimerRecord | None, before: TimerRecord | None) -> Descriptions:
    if now is not None and before is not None and now.fired != before.fired:
        yield unit, "", "elapsed", "elapsed"


#: How the values below a prefix are read, and what a change of one means.
_KINDS: dict[bytes, tuple[Callable[[bytes], Any], Callable[[str, Any, Any], Descriptions]]] = {
    UNITS: (UnitRecord.load, _unit),
    PLACES: (PlaceRecord.load, _placement),
    STATES: (StateRecord.load, _state),
    ALIVE: (AliveRecord.load, _alive),
    MACHINES: (MachineRecord.load, _machine),
    ORDERS: (Orders.load, _order),
    LOCKS: (partial(locks.load, group=""), _lock),
    ROLLOUTS: (RolloutRecord.load, _rollout),
    TIMERS: (TimerRecord.load, _timer),
}


keep_old_names(globals())
