"""Timers: starts services when their timers elapse, on the Raft leader.

One transaction records the elapse and starts the service.  It holds only while this host leads and
nobody has changed either, so each elapse starts the service at most once in the whole cluster, also when
the leader changes in between.  Nothing is written between two elapses, except for the retries of a backup.
"""

from __future__ import annotations

import logging
from typing import Any, ClassVar

from msgspec.structs import replace

from argosy_core.rules.backups.retries import retry_at
from argosy_core.rules.records import (
    STATES,
    TIMERS,
    UNITS,
    Desired,
    StateRecord,
    TimerRecord,
    UnitRecord,
    key_of,
    name_in,
)
from argosy_core.rules.troubles.data.overdue_backups import REBOOT_WAIT_S, is_backup
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.timers import timer
from argosy_core.rules.unitfile.timers.timer import Target, TimerSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item

from ...images.messages import UNAVAILABLE
from ...ports import Ports
from ...stored_units import start
from ..indexed import IndexedActor
from ..leader_actor import Round
from ..scheduling.new_jobs import DelayingReboot
from .held_jobs import stopped_dependency

logger = logging.getLogger("argosy.timers")

#: The longest time between two polls, in seconds: the wall clock may be set.
POLL_S_MAX = 30.0
#: The same while a backup waits for a reboot.
_REBOOT_POLL_S = 5.0


class Timers(IndexedActor):
    """Starts the service of each timer that elapses, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (UNITS, TIMERS)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (STATES,)
    STANDS_BY: ClassVar[bool] = True

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._specs: dict[str, tuple[str, TimerSpec | None]] = {}  # by timer: the hash of its file, and that parsed
        self._targets: set[str] = set()  # units that started timers start
        self.fired = 0

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """A timer may be due, if the change concerns one."""
        if key.endswith(b".timer"):
            if item is None and key.startswith(UNITS):
                self._specs.pop(name_in(UNITS, key), None)
            self.wake()
        elif self.active and self._targets and key.rpartition(b"/")[2].decode() in self._targets:
            self.wake()

    @property
    def is_busy(self) -> bool:
        """Whether there are timers; unchanged while the units are read."""
        return bool(self.stored.timers) if self.is_mirrored else STATES in self._pictures

    async def reconcile(self) -> Round:
        """Act on the first timer that is due, if any; then wait for the next."""
        now = self._ports.clock.wall()
        wanted = self._wanted()
        wait = POLL_S_MAX
        for name, (unit, spec) in sorted(wanted.items()):
            item = self.items(TIMERS).get(key_of(TIMERS, name))
            record = TimerRecord.load(item.value) if item is not None else None
            if record is None or record.hash != unit.hash:
                return self._store(name, TimerRecord(unit.hash, now), [], [])
            elapse = timer.next_elapse(spec, record, self._target(spec.unit), now)
            is_retry = False
            if (elapse is None or elapse > now) and (retry := self._retry_at(spec, record)) is not None:
                is_retry = elapse is None or retry < elapse
                elapse = retry if is_retry else elapse
            if elapse is not None and elapse <= now and (stopped := stopped_dependency(self.stored, spec.unit)):
                self._targets.add(stopped)  # nothing is recorded, so the turn is made up like any missed one
                continue
            if elapse is not None and elapse <= now and await self._awaits_reboot(spec, now - elapse):
                wait = min(wait, _REBOOT_POLL_S)  # Likewise.
                continue
            if elapse is not None and elapse <= now:
                late = max(elapse, now) if spec.persistent else elapse
                turn = (
                    replace(record, retries=record.retries + 1) if is_retry else replace(record, last=late, retries=0)
                )
                return self._store(name, replace(turn, fired=now), *self._start(name, spec.unit))
            if elapse is not None:
                wait = min(wait, elapse - now)
        for key, item in self.items(TIMERS).items():
            if name_in(TIMERS, key) not in wanted:  # its record is created again when it is restarted
                return Round([([commands.modified_at(key, item.mod)], [commands.delete(key)])])
        return Round(again_s=wait) if wanted else Round()

    def _retry_at(self, spec: TimerSpec, record: TimerRecord) -> float | None:
        """Return when to repeat a timer's service, if that is a backup which has failed."""
        service = self.stored[spec.unit].record if spec.unit in self.stored else None
        if service is None or not is_backup(spec.unit, service.content):
            return None
        return retry_at(record, service, self._states(spec.unit))

    async def _awaits_reboot(self, spec: TimerSpec, late_s: float) -> bool:
        """Return whether a backup should wait. It would fail during a reboot, and could prevent an imminent one."""
        unit = spec.unit
        if late_s >= REBOOT_WAIT_S or not (spec.persistent and unit in self.stored):
            return False
        if (
            not is_backup(unit, self.stored[unit].record.content)
            or (scheduler := self.system.find("scheduler")) is None
        ):
            return False
        try:
            machine: str | None = await self.ask(scheduler, DelayingReboot(unit), _REBOOT_POLL_S)
        except UNAVAILABLE:
            return True
        return machine != ""

    def _wanted(self) -> dict[str, tuple[UnitRecord, TimerSpec]]:
        found = {}
        for name in self.stored.timers:
            wanted = self.stored[name].record
            spec = self._spec(name, wanted) if wanted.desired is Desired.LAUNCHED else None
            if spec is not None:
                found[name] = (wanted, spec)
        self._targets = {spec.unit for _, spec in found.values()}
        return found

    def _spec(self, name: str, wanted: UnitRecord) -> TimerSpec | None:
        known = self._specs.get(name)
        if known is None or known[0] != wanted.hash:
            try:
                spec: TimerSpec | None = parser.load_timer(name, wanted.content)
            except ValueError as error:  # checked at submit; another version may have accepted it
                logger.error("%s", error)
                spec = None
            known = self._specs[name] = wanted.hash, spec
        return known[1]

    def _states(self, unit: str) -> list[StateRecord]:
        return [StateRecord.load(item.value) for item in self.items_of(STATES, unit).values()]

    def _target(self, unit: str) -> Target:
        states = self._states(unit)
        active = [s.since for s in states if s.is_busy]
        ended = [s.since for s in states if s.active in ("inactive", "failed") and s.last_exit]
        return Target(max(active, default=0.0), max(ended, default=0.0))

    def _start(self, name: str, unit: str) -> tuple[list[Compare], list[Operation]]:
        """Conditions and steps that start a service as another run; none while it runs."""
        if any(state.is_busy for state in self._states(unit)):
            logger.info("%s elapsed while %s is still running: nothing is started", name, unit)
            return [], []
        stored = self.stored
        if not stored.source(unit):
            logger.warning("%s elapsed, but the unit %s does not exist", name, unit)
        return start(stored, unit, lambda other: other == unit or any(state.is_over for state in self._states(other)))

    def _store(self, name: str, record: TimerRecord, compares: list[Compare], changes: list[Operation]) -> Round:
        key = key_of(TIMERS, name)
        item = self.items(TIMERS).get(key)
        guard = commands.modified_at(key, item.mod if item is not None else 0)
        self.fired += bool(changes)
        return Round([([guard, *compares], [commands.put(key, record.dump()), *changes])])
