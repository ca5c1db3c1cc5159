"""Writes the states, endpoint records and announcements of this machine's units to the store.

All are bound to the machine's lease.  Each write of a state requires that the state is still the one written last, so a
delayed write, from an earlier incarnation or through a voter that stopped answering, has no effect.  A state and its
announcements change in one transaction, so the stored states always show which announcements exist.

The stored state of a unit follows its supervisor's last report or claim.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from brain import commands
from brain.commands import Compare, Operation
from brain.kv import TXN_OPERATIONS_MAX
from brain.store import Item
from fleet.records import PLACES, STATES, EndpointRecord, StateRecord, key_of, name_in
from kernel.errors import code_of
from kernel.mailbox import Promise
from kernel.turns import Turns

from ..replica.messages import BUSY
from ..store_client import is_refusal
from ..unit.messages import Placement
from .endpoints import StoredEndpoints, is_not_allowed
from .lease import MachineLease
from .store import BatchWriter, StoreAccess, put

logger = logging.getLogger("argosy.machine")

#: Seconds for which changes are collected into one write.
WRITE_DELAY_S = 0.01
#: Seconds until a failed read or write is repeated.
RETRY_S = 0.2
#: Longest pause of a claim or a withdrawal that waits for the store: hundreds of them must not keep the host busy.
CLAIM_PAUSE_S_MAX = 0.5
#: Units in one write.
UNITS_PER_WRITE = 40
#: Keys that change for one unit: its state, and its old and its new endpoint record and announcement.
KEYS_PER_UNIT_MAX = 5


def _steps(changes: dict[bytes, bytes | None], lease: int) -> list[Operation]:
    """The operations of a transaction; None deletes a key."""
    return [commands.delete(key) if value is None else put(key, value, lease) for key, value in changes.items()]


def _is_busy(error: Exception | None) -> bool:
    """Whether a voter had no time for a write.  Nothing has changed, and a read would only add to its load."""
    return error is not None and code_of(error) == BUSY


def _has_withdrawal(state: StateRecord, endpoint: EndpointRecord) -> bool:
    return state.endpoint is not None and state.endpoint.withdrawal == endpoint.withdrawal


@dataclass(slots=True)
class _Write:
    """One transaction for several units; a value of None deletes its key."""

    units: list[str] = field(default_factory=list)
    changes: dict[bytes, bytes | None] = field(default_factory=dict)  # of states and announcements
    endpoints: dict[bytes, bytes | None] = field(default_factory=dict)
    announced: dict[str, dict[bytes, bytes]] = field(default_factory=dict)  # by unit: its announcements afterwards


class UnitStates:
    """Turns the reports and claims of supervisors into batched, conditional writes."""

    def __init__(
        self,
        turns: Turns,
        store: StoreAccess,
        lease: MachineLease,
        machine: str,
        placements: Mapping[str, Placement],
        supervised: Collection[str],
    ) -> None:
        """``placements`` and ``supervised``: units of this machine, as its actor knows them at any moment."""
        self._turns = turns
        self._store = store
        self._claims = BatchWriter(turns, store, UNITS_PER_WRITE)
        self._lease = lease
        self._prefix = key_of(STATES, machine) + b"/"
        self._places = key_of(PLACES, machine) + b"/"
        self._placements = placements
        self._supervised = supervised
        self._states: dict[str, StateRecord] = {}
        self._announced: dict[str, set[bytes]] = {}  # keys that were written for a unit
        self._endpoints = StoredEndpoints(turns, machine, self._rewrite_endpoint)
        self._written: dict[bytes, bytes] = {}  # values under the current lease; empty: under an earlier one
        self._written_under = 0  # the lease that these values are bound to
        self._revisions: dict[bytes, int] = {}  # in which each state was written last
        self._revisions_known = False
        self._reading = False
        self._awaiting_read: list[Promise] = []
        self._changed: dict[str, None] = {}  # units whose state is to be written, in order
        self._write_due = False
        self._in_write: frozenset[str] = frozenset()
        self._claiming: set[str] = set()  # units whose claim is being written
        self._last_claims: dict[str, StateRecord] = {}  # of units whose supervisor has not reported since
        self._batch = UNITS_PER_WRITE
        self._stopped = False

    # -- what the machine says ------------------------------------------------------------------

    def report(self, state: StateRecord) -> None:
        """Record a supervisor's report, and schedule its write."""
        self._states[state.unit] = state
        self._last_claims.pop(state.unit, None)
        self.touch(state.unit)

    def of(self, unit: str) -> StateRecord | None:
        """The last report of a unit's supervisor."""
        return self._states.get(unit)

    def remove(self, unit: str) -> None:
        """Forget a unit that has left this machine."""
        self._states.pop(unit, None)
        self._last_claims.pop(unit, None)

    def touch(self, unit: str) -> None:
        """Schedule the write or deletion of a unit's records."""
        self._changed[unit] = None
        self._schedule_write()

    def _rewrite_endpoint(self, unit: str) -> None:
        if unit not in self._last_claims:  # the last report must not replace a newer claim; another report follows
            self.touch(unit)

    def lease_held(self) -> None:
        """The lease is held, for the first time or again."""
        if self._written_under != self._lease.id:
            self._written_under = self._lease.id
            self._written.clear()  # deleted with the previous lease
            self._read_revisions()  # not after a late renewal, which would add to the load that has delayed it
        for unit in self._supervised:
            self.touch(unit)
        self._schedule_write()  # the last unit may have left meanwhile

    def delete_stale(self, stored: dict[bytes, Item]) -> None:
        """Delete the states and endpoint records that an earlier incarnation wrote for units that are gone.

        Every unit that has processes here must have a supervisor by now: one without loses its state.
        """
        for key in stored:
            unit = name_in(self._prefix, key)
            if unit not in self._supervised:
                self.touch(unit)
        if self._lease.may_have_stale_endpoints:
            self._turns.start_task(self._endpoints.find_stale(self._store))

    # -- permission to start --------------------------------------------------------------------

    async def claim(self, placement: Placement, token_hash: str, now: float) -> bool:
        """Store that a unit is about to run here, if it is still placed here; only then it may.

        ``now``: seconds since 1970.  A claim may wait for the store longer than its supervisor waits for the
        answer.  It is refused as soon as the supervisor claims or reports again: it would replace a newer state.
        """
        unit, key = placement.unit, self._key(placement.unit)
        last = self.of(unit)
        state = StateRecord(
            unit=unit,
            load_state="loaded",
            active="activating",
            sub="start-pre",
            result="success",
            health="none",
            restarts=0,
            hash=placement.hash,
            run=placement.run,
            fence=placement.fence,
            pid=0,
            ports={},
            since=round(now, 3),
            token_hash=token_hash,
            writes=placement.writes,
            has_unnamed_volumes=last is not None and last.has_unnamed_volumes,
        )
        self._last_claims[unit] = state
        value, pause, place = state.dump(), WRITE_DELAY_S, self._places + unit.encode()
        is_placed = (
            commands.modified_at(place, placement.revision)
            if placement.revision
            else commands.created_at(place, placement.fence)
        )
        for writer in (self._claims, self._store):  # the second time alone, with the revision that the state really has
            while self._may_claim(placement, state) and (
                not self._revisions_known or unit in self._claiming or unit in self._in_write
            ):
                await (self._end_of_read() if self._reading else self._turns.sleep(pause))
                pause = min(2 * pause, CLAIM_PAUSE_S_MAX)
            if not self._may_claim(placement, state):
                return False
            lease = self._lease.id
            changes = {**self._withdrawals(unit, {}), key: value}
            endpoints = self._endpoints.changes(unit, None, lease)
            self._claiming.add(unit)
            try:
                revision = await writer.write(_steps(changes | endpoints, lease), [is_placed, self._unmodified(key)])
            except Exception as error:
                if is_not_allowed(error) and writer is self._claims:  # perhaps for another claim of the batch
                    self._endpoints.defer()
                    continue
                if not _is_busy(error):
                    self._read_revisions()
                raise
            finally:
                self._claiming.discard(unit)
                self._schedule_write()
            if revision:
                self._announced.pop(unit, None)
                self._note_written(changes, revision)
                self._endpoints.confirm(endpoints, lease)
                return self._lease.held and self._lease.id == lease
            self._read_revisions()
        return False

    def _may_claim(self, placement: Placement, claim: StateRecord) -> bool:
        is_current = self._placements.get(placement.unit) == placement and self._last_claims.get(claim.unit) is claim
        return is_current and self._lease.held and not self._stopped

    # -- permission to stop ---------------------------------------------------------------------

    async def await_withdrawn(self, endpoint: EndpointRecord, seconds: float) -> bool:
        """Wait until a state with this withdrawal is stored; False if the time is up before."""
        key, deadline, pause = self._key(endpoint.unit), self._turns.now() + seconds, WRITE_DELAY_S
        while not (value := self._written.get(key)) or not _has_withdrawal(StateRecord.load(value), endpoint):
            if self._turns.now() >= deadline:
                return False
            await self._turns.sleep(pause)
            pause = min(1.5 * pause, CLAIM_PAUSE_S_MAX)
        return True

    # -- revisions ------------------------------------------------------------------------------

    def _key(self, unit: str) -> bytes:
        return self._prefix + unit.encode()

    def _unmodified(self, key: bytes) -> Compare:
        """The condition that a state is still the one written last, or does not exist."""
        return commands.modified_at(key, self._revisions.get(key, 0))

    def _read_revisions(self) -> None:
        """Suspend writing until the outcome of earlier writes has been read."""
        self._revisions_known = False
        if not self._reading:
            self._reading = True
            self._turns.start_task(self._read())

    async def _read(self) -> None:
        while True:
            lease = self._lease.id
            try:
                found = await self._store.list(self._prefix)
            except Exception:
                found = None
            if found is not None and lease == self._lease.id:
                break
            self._wake_claims()  # those that have become obsolete give up
            await self._turns.sleep(RETRY_S)
        self._reading = False
        self._revisions = {key: item.mod for key, item in found.items()}
        self._written, self._announced = {}, {}
        for key, item in sorted(found.items()):
            self._note_stored(key, item, item.lease == lease)
        self._revisions_known = True
        self._wake_claims()
        self._schedule_write()

    def _end_of_read(self) -> Promise:
        """Claims that wait for this cost nothing meanwhile, and continue together, so that they share a write."""
        self._awaiting_read.append(promise := Promise())
        return promise

    def _wake_claims(self) -> None:
        waiting, self._awaiting_read = self._awaiting_read, []
        for promise in waiting:
            promise.reply()

    def _note_stored(self, key: bytes, item: Item, is_current: bool) -> None:
        """Note a stored state and its announcements; ``is_current``: they are bound to the current lease.

        A state that the previous host process wrote is kept until the unit's supervisor reports.
        """
        unit, state = name_in(self._prefix, key), StateRecord.load(item.value)
        self._written[key] = item.value if is_current else b""
        self._endpoints.note_state(state)
        for name, value in state.announce.items():
            if name.encode() not in self._written:  # of two units, the first by name has the key
                self._announced.setdefault(unit, set()).add(name.encode())
                self._written[name.encode()] = value.encode() if is_current else b""
        if not is_current and self._lease.resumes and unit in self._supervised and unit not in self._states:
            self._states[unit] = state
            self._changed[unit] = None

    # -- writing --------------------------------------------------------------------------------

    def _schedule_write(self) -> None:
        if self._changed and not self._write_due:
            self._write_due = True
            self._turns.after(WRITE_DELAY_S, self._write)

    async def _write(self) -> None:
        self._write_due = False
        if self._in_write or self._stopped or not self._lease.held or not self._revisions_known:
            return
        lease = self._lease.id
        write = self._next_write(lease)
        if not write.changes and not write.endpoints:
            if write.units:
                self._schedule_write()
            return
        self._in_write = frozenset(write.units)
        steps = _steps(write.changes | write.endpoints, lease)
        error: Exception | None = None
        try:
            revision = await self._store.write(steps, [self._unmodified(self._key(unit)) for unit in write.units])
        except Exception as failure:
            revision, error = 0, failure
        self._in_write = frozenset()
        if revision:
            self._batch = UNITS_PER_WRITE
            for unit, values in write.announced.items():
                self._announced[unit] = set(values)
                if not values:
                    del self._announced[unit]
            self._note_written(write.changes, revision)
            self._endpoints.confirm(write.endpoints, lease)
        elif write.endpoints and is_not_allowed(error):
            self._endpoints.defer()
            self._changed |= dict.fromkeys(write.units)
        elif _is_busy(error):
            self._changed |= dict.fromkeys(write.units)
            await self._turns.sleep(RETRY_S)
        else:
            await self._recover(write.units, error)
        self._schedule_write()

    def _next_write(self, lease: int) -> _Write:
        """Take as many changed units from the queue as fit into a transaction."""
        write = _Write()
        for unit in [unit for unit in self._changed if unit not in self._claiming][: self._batch]:
            if len(write.changes) + len(write.endpoints) + KEYS_PER_UNIT_MAX > TXN_OPERATIONS_MAX:
                break
            del self._changed[unit]
            write.units.append(unit)
            state = self._states.get(unit)
            if state is not None or unit not in self._supervised:  # otherwise its supervisor is about to report
                write.announced[unit] = self._announcements(unit)
                write.changes |= self._changes_of(unit, write.announced[unit])
                write.endpoints |= self._endpoints.changes(unit, state.endpoint if state is not None else None, lease)
        return write

    def _note_written(self, changes: dict[bytes, bytes | None], revision: int) -> None:
        for key, value in changes.items():
            if value is None:
                self._written.pop(key, None)
                self._revisions.pop(key, None)
            else:
                self._written[key] = value
                if key.startswith(self._prefix):
                    self._revisions[key] = revision

    async def _recover(self, units: list[str], error: Exception | None) -> None:
        """Handle a write that was refused, or whose outcome is unknown."""
        why = error or "they were changed by another write"
        logger.info("states of %s were not written: %s", ", ".join(units), why)
        self._batch = 1  # one that is refused must not hold up the others
        self._read_revisions()
        if is_refusal(error, "lease_not_found"):
            self._lease.lose("the store has ended it")
        self._changed |= dict.fromkeys(units)
        await self._turns.sleep(RETRY_S)

    def _announcements(self, unit: str) -> dict[bytes, bytes]:
        """Keys that a unit is announced with, and their values; of two units, the first by name has a key."""
        state = self._states.get(unit)
        found: dict[bytes, bytes] = {}
        for name, value in state.announce.items() if state is not None else ():
            if any(other < unit and name in known.announce for other, known in self._states.items()):
                logger.warning("%s: %s is announced by another unit here already", unit, name)
            else:
                found[name.encode()] = value.encode()
        return found

    def _withdrawals(self, unit: str, kept: Collection[bytes]) -> dict[bytes, bytes | None]:
        """Changes that delete the stored announcements of a unit, except those in ``kept``."""
        return {key: None for key in sorted(self._announced.get(unit, ())) if key not in kept and key in self._written}

    def _changes_of(self, unit: str, announcements: dict[bytes, bytes]) -> dict[bytes, bytes | None]:
        """The changes that bring a unit's state and announcements up to date; None deletes the key."""
        state = self._states.get(unit)
        changes = self._withdrawals(unit, announcements)
        if state is None:
            return {**changes, self._key(unit): None}
        wanted = {self._key(unit): state.dump(), **announcements}
        return changes | {key: value for key, value in wanted.items() if self._written.get(key) != value}

    # -- planned restarts -----------------------------------------------------------------------

    async def stop(self) -> bool:
        """Before the host process ends: write nothing more, and keep what is written until the next one has started.

        Returns whether the lease is kept that long.
        """
        self._stopped = True
        while self._lease.held and (self._in_write or self._claiming or not self._revisions_known):
            await self._turns.sleep(WRITE_DELAY_S)
        if not self._lease.held:
            return False
        written = {key: value for key, value in sorted(self._written.items()) if value}
        states = {
            key: (value, self._revisions.get(key, 0)) for key, value in written.items() if key.startswith(self._prefix)
        }
        others = {key: value for key, value in written.items() if key not in states}
        endpoints = {
            record.key: record.dump()
            for value, _ in states.values()
            if (record := StateRecord.load(value).endpoint) is not None
        }
        return await self._lease.outlast_restart(states, others, endpoints)
