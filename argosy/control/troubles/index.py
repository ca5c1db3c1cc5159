"""Keeps the ledger of troubles up to date, from the first question on.

The first question starts one pass over all records.  After that only changed records are examined, and only when
somebody asks.  All work is done in short turns.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from collections.abc import Iterator
from itertools import islice

from msgspec.structs import replace

from actors.replica.window import scan
from actors.stored_verdicts import EVIDENCE
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.apps.rehearsals.records import REHEARSALS
from argosy_core.rules.records import (
    ALIVE,
    DONE,
    MACHINES,
    PLACES,
    ROLLOUTS,
    SECRETS,
    STATES,
    TIMERS,
    UNITS,
    VOLUMES,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.members import keep
from argosy_core.rules.troubles.applications import units
from argosy_core.rules.troubles.ledger import Entry, Ledger
from argosy_core.rules.troubles.trouble import Trouble
from kernel.time_share import TimeShare
from kernel.turns import Turns

from ..conditions import MachineCondition
from ..fleet_mirror import FleetMirror
from .examiner import Examiner

#: Records that are examined in one turn, and seconds between two looks at the progress.
TURN_KEYS = 200
POLL_S = 0.01
#: Records in each step of the work that goes on in the background. A record may have a file to parse, and a new leader
#: examines all of them just when a failover needs it.
_BACKGROUND_KEYS = 10
#: If more changes than this wait, and one more for every tenth unit, nobody is asking: they are forgotten.
BACKLOG_MIN = 10_000
_FOLLOWED = (*EVIDENCE, ALIVE, APPS, ROLLOUTS, UNITS, STATES, PLACES, DONE, VOLUMES, REHEARSALS, TIMERS, SECRETS)


class TroubleIndex:
    """The troubles that the mirrors show."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._is_working = False
        self.reset()

    def reset(self) -> None:
        """Forget everything."""
        self.ledger, self.examiner = Ledger(), Examiner(self._fleet)
        self._pass: Iterator[bytes] | None = None  # the rest of the first pass; None before it
        self._is_complete = False
        #: keys whose consequences are to be found, and keys that are to be examined; each with the time of the change
        self._changed: OrderedDict[bytes, float] = OrderedDict()
        self._due: OrderedDict[bytes, float | None] = OrderedDict()
        self._alarms: list[tuple[float, bytes]] = []  # a heap
        self._alarm_at: dict[bytes, float] = {}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Note that a mirrored key has changed."""
        if self._pass is not None and prefix in _FOLLOWED:
            self._changed[key] = self._fleet.wall()
            if len(self._changed) > BACKLOG_MIN + len(self._fleet.items(UNITS)) // 10:
                self.reset()

    def tell(self, told: dict[str, MachineCondition]) -> None:
        """Note the problems that voters have reported directly."""
        before = self.examiner.told
        self.examiner.told = told
        for machine in sorted(before.keys() | told.keys()):
            if before.get(machine) != told.get(machine):
                self._due.setdefault(key_of(MACHINES, machine), None)

    async def catch_up(self, turns: Turns, seconds: float) -> bool:
        """Wait until the ledger is up to date; if that takes longer, return False while the work goes on."""
        deadline = turns.now() + seconds
        if not self._is_working and self._step(TURN_KEYS):
            self._is_working = True
            turns.start_task(self._work(turns))
        while self._is_working and turns.now() < deadline:
            await turns.sleep(POLL_S)
        return self._is_complete and not self._is_working

    async def _work(self, turns: Turns) -> None:
        share = TimeShare(turns, pause_s=0.0)
        try:
            await share.pause()
            while self._step(min(_BACKGROUND_KEYS, TURN_KEYS)):
                await share.after_step()
        finally:
            self._is_working = False

    def _step(self, records: int) -> bool:
        """Examine up to so many records, and return whether more may be left."""
        now = self._fleet.wall()
        if self._pass is None:
            self._pass = self._all_keys()
        for _ in range(records):
            if self._changed:
                self._spread(*self._changed.popitem(last=False))
            elif self._due:
                self._examine(*self._due.popitem(last=False), now)
            elif self._alarms and self._alarms[0][0] <= now:
                at, key = heapq.heappop(self._alarms)
                if self._alarm_at.get(key) == at:
                    del self._alarm_at[key]
                    self._examine(key, at, now)
            elif (following := next(self._pass, None)) is not None:
                self._examine(following, None, now)
            else:
                self._is_complete = True
                return False
        return True

    def _all_keys(self) -> Iterator[bytes]:
        """A copy that has a state has a placement, or no trouble."""
        for prefix in (MACHINES, APPS, ROLLOUTS, UNITS, VOLUMES, REHEARSALS):
            yield from scan(self._fleet.items(prefix))
        for key in scan(self._fleet.items(PLACES)):
            yield STATES + key[len(PLACES) :]

    def _spread(self, key: bytes, at: float) -> None:
        """Queue the keys whose troubles may depend on one that has changed."""
        if key.startswith((STATES, PLACES)):
            machine, unit = names_in(STATES if key.startswith(STATES) else PLACES, key)
            keep(self.examiner.expected, machine, unit, False)
            self._due[key_of(STATES, machine, unit)] = self._due[key_of(UNITS, unit)] = at
        elif key.startswith((UNITS, DONE, TIMERS)):
            unit = key.rpartition(b"/")[2].decode()
            self._queue_copies(unit, at)
            self._due[key_of(UNITS, unit)] = self._due[key_of(ROLLOUTS, unit)] = at
        elif key.startswith((*EVIDENCE, ALIVE)):
            machine = key.rpartition(b"/")[2].decode()
            self._due[key_of(MACHINES, machine)] = at
            self._due.update((key_of(UNITS, unit), at) for unit in self.examiner.expected.get(machine, ()))
        elif key.startswith(SECRETS):
            for user in sorted(self.examiner.secret_users.pop(name_in(SECRETS, key), ())):
                for unit in (user, *self._fleet.instances(user)):
                    self._changed[key_of(UNITS, unit)] = at
        else:
            self._due[key] = at

    def _queue_copies(self, unit: str, at: float | None) -> None:
        self._due.update((key_of(STATES, machine, unit), at) for machine in self._fleet.machines_of(unit))

    def _examine(self, key: bytes, changed_at: float | None, now: float) -> None:
        if key.endswith(b".timer") and key.startswith(UNITS):
            for service in self.examiner.note_timer(name_in(UNITS, key)):
                self._queue_copies(service, changed_at)
        elif key.startswith(key_of(UNITS, "backup")):  # Its timer has the trouble of an overdue backup.
            self._due[key.removesuffix(b".service") + b".timer"] = changed_at
        troubles, until = self.examiner.examine(key, now)
        self.ledger.set(key, troubles, changed_at if self._is_complete else None)
        if until is not None and (key not in self._alarm_at or until < self._alarm_at[key]):
            self._alarm_at[key] = until
            heapq.heappush(self._alarms, (until, key))

    def describe(self, entry: Entry) -> Trouble | None:
        """An entry of the ledger in words; None if its trouble has just ended."""
        now = self._fleet.wall()
        keys = list(islice(entry.keys, units.NAMED_MAX))
        for key in keys:
            for trouble in self.examiner.examine(key, now).troubles:
                if trouble.id == entry.id:
                    names = [one.rpartition(b"/")[2].decode() for one in keys]
                    return replace(units.shared(trouble, names, len(entry.keys)), since=entry.since)
        return None
