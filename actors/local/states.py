"""Publishes the states of this machine's units in the store, with their endpoint records and announcements.

An endpoint record tells the ingress and DNS where a unit can be reached. An announcement is a key that a unit file asks
to have published while the unit runs. All three are bound to the machine's lease, so they disappear if the machine is
lost.

Every write of a state is conditional on the state being the one that was written last. A delayed write, from an earlier
incarnation of the actor or through a voter that stopped answering, therefore has no effect. A state and its
announcements change in one transaction, so the stored states always show which announcements exist.

The stored state of a unit follows the last report or *claim* of its supervisor. A claim is the state that is written
before a unit starts, on the condition that the unit is still placed on this machine.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from argosy_core.rules.records import PLACES, STATES, EndpointRecord, StateRecord, key_of, name_in
from argosy_core.rules.records.units import Trial
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.actor import Timer
from kernel.defects import report_if_defect
from kernel.errors import code_of
from kernel.mailbox import Promise
from kernel.turns import Turns

from ..agent.errors import NotAllowed
from ..replica.messages import BUSY
from ..store_client import is_refusal
from ..unit.messages import Placement
from .endpoints import StoredEndpoints
from .lease import MachineLease
from .store import BatchWriter, StoreAccess, put

logger = logging.getLogger("argosy.machine")

#: The seconds for which changes are collected into one write.
WRITE_DELAY_S = 0.01
#: The seconds before a failed read or write is retried.
RETRY_S = 0.2
#: The longest pause after a write that a busy voter has refused. The pause doubles with each refusal in a row.
_REFUSED_PAUSE_S_MAX = 8.0
#: The longest pause between two polls of a waiting claim or withdrawal. Hundreds of them must not keep the host busy.
CLAIM_PAUSE_S_MAX = 0.5
#: The maximum number of units in one write.
UNITS_PER_WRITE = 40
#: The most keys that can change for one unit: its state, and the old and new keys of its announcement and of the
#: endpoint records of both sides.
KEYS_PER_UNIT_MAX = 7


def _operations(changes: dict[bytes, bytes | None], lease: int) -> list[Operation]:
    """Turn changes into the operations of a transaction: None deletes a key, and a value is put under the lease."""
    return [commands.delete(key) if value is None else put(key, value, lease) for key, value in changes.items()]


def _is_busy(error: Exception | None) -> bool:
    """Return whether a voter has rejected a write because it is overloaded.

    Nothing was written then, so the caller need not read the outcome, which would only add to the load.
    """
    return error is not None and code_of(error) == BUSY


def _has_withdrawal(state: StateRecord, endpoint: EndpointRecord) -> bool:
    """Return whether a state contains the same withdrawal from service as ``endpoint``."""
    return any(stored.withdrawal == endpoint.withdrawal for stored in state.endpoints)


def _claim_of(placement: Placement, token_hash: str, now: float, last_report: StateRecord | None) -> StateRecord:
    """Return the state of a run that is about to start."""
    return StateRecord(
        unit=placement.unit,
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
        has_unnamed_volumes=last_report is not None and last_report.has_unnamed_volumes,
        has_written_files=last_report is not None and last_report.has_written_files,
        has_empty_volumes=last_report is not None and last_report.has_empty_volumes,
        side=placement.side,
        trial=Trial.RUNNING if placement.trial is not None else None,
    )


@dataclass(slots=True)
class _Write:
    """The changes of several units that are written in one transaction. A value of None deletes its key."""

    units: list[str] = field(default_factory=list)
    #: The changes of states and announcements.
    changes: dict[bytes, bytes | None] = field(default_factory=dict)
    #: The changes of endpoint records.
    endpoints: dict[bytes, bytes | None] = field(default_factory=dict)
    #: The announcements that each unit has once the transaction is committed.
    announced: dict[str, dict[bytes, bytes]] = field(default_factory=dict)


class UnitStates:
    """Turns the reports and claims of this machine's unit supervisors into batched, conditional writes."""

    def __init__(
        self,
        turns: Turns,
        store: StoreAccess,
        lease: MachineLease,
        machine: str,
        placements: Mapping[str, Placement],
        supervised: Collection[str],
        is_resting: Callable[[], bool] = lambda: False,
    ) -> None:
        """``placements`` and ``supervised`` are live views of this machine's units, which the machine actor updates.
        The placements go by local names.

        ``is_resting`` returns whether the machine's lease rests. Only then are refused writes repeated with backoff.
        """
        self._turns = turns
        self._store = store
        self._claims = BatchWriter(turns, store, UNITS_PER_WRITE)
        self._lease = lease
        self._prefix = key_of(STATES, machine) + b"/"
        self._places = key_of(PLACES, machine) + b"/"
        self._placements = placements
        self._supervised = supervised
        self._is_resting = is_resting
        # The last report of each unit.
        self._states: dict[str, StateRecord] = {}
        # The keys of the announcements that are stored for each unit.
        self._announced: dict[str, set[bytes]] = {}
        self._endpoints = StoredEndpoints()
        # The stored value of each key. It is empty if the key is bound to an earlier lease and must be written again.
        self._written: dict[bytes, bytes] = {}
        # The id of the lease that those values are bound to.
        self._written_under = 0
        # The revision at which each state was last written. Nothing is written while these are unknown.
        self._revisions: dict[bytes, int] = {}
        self._revisions_known = False
        self._reading = False
        # The pause after the last refusal by a busy voter, or 0 if a write has succeeded since.
        self._refused_pause_s = 0.0
        self._retry_timer: Timer | None = None
        self._are_claims_paused = False
        # The claims that wait for the end of a read or of a pause.
        self._waiting_claims: list[Promise] = []
        # The queue of units whose records must be written, as an ordered set.
        self._changed: dict[str, None] = {}
        self._write_due = False
        # The units in the batch that is being written.
        self._in_write: frozenset[str] = frozenset()
        # The units whose claim is being written.
        self._claiming: set[str] = set()
        # The last claim of each unit whose supervisor has not reported since.
        self._last_claims: dict[str, StateRecord] = {}
        self._batch_size = UNITS_PER_WRITE
        self._stopped = False

    # -- calls from the machine actor -----------------------------------------------------------

    def report(self, state: StateRecord) -> None:
        """Record a supervisor's report, and schedule its write."""
        self._states[state.unit] = state
        self._last_claims.pop(state.unit, None)
        self.touch(state.unit)

    def of(self, unit: str) -> StateRecord | None:
        """Return the last state that a unit's supervisor has reported, or None if there is none."""
        return self._states.get(unit)

    def remove(self, unit: str) -> None:
        """Forget a unit that has left this machine."""
        self._states.pop(unit, None)
        self._last_claims.pop(unit, None)

    def touch(self, unit: str) -> None:
        """Queue a unit, so that the next write brings its stored records up to date or deletes them."""
        self._changed[unit] = None
        self._schedule_write()

    def _rewrite_endpoint(self, unit: str) -> None:
        """Queue a unit whose stored endpoint record is out of date."""
        # The last report must not overwrite a newer claim. A new report will follow that claim anyway.
        if unit not in self._last_claims:
            self.touch(unit)

    def lease_held(self) -> None:
        """Queue all units for writing, because the machine has acquired or regained its lease."""
        if self._written_under != self._lease.id:
            self._written_under = self._lease.id
            self._written.clear()  # The store has deleted these keys together with the previous lease.
            # Only a new lease needs this read. After a late renewal, it would add to the load that caused the delay.
            self._read_revisions()
        for unit in self._supervised:
            self.touch(unit)
        self._schedule_write()  # Deletions may be queued even if no unit is left.

    def delete_stale(self, stored: dict[bytes, Item]) -> None:
        """Delete the states and endpoint records that an earlier incarnation wrote for units that are gone.

        Call this only when every unit that has processes here has a supervisor, because any other unit loses its state.
        """
        for key in stored:
            unit = name_in(self._prefix, key)
            if unit not in self._supervised:
                self.touch(unit)

    # -- permission to start --------------------------------------------------------------------

    async def claim(
        self,
        placement: Placement,
        token_hash: str,
        now: float,
        combine: Callable[[StateRecord], StateRecord | None] = lambda state: state,
    ) -> bool:
        """Record in the store that a unit is about to start here, and return whether it may start.

        The write succeeds only if the unit is still placed on this machine, which keeps it from running in two places.
        ``now`` is in seconds since 1970. ``combine`` adds the unit's other side, or returns None while that is unknown.

        A claim may still be waiting for the store after its supervisor has stopped waiting for the answer. It is
        abandoned as soon as the supervisor claims or reports again, because it would then overwrite a newer state.
        """
        unit = placement.unit
        key = self._key(unit)
        state = combine(_claim_of(placement, token_hash, now, self.of(unit)))
        if state is None:
            return False
        self._last_claims[unit] = state
        value = state.dump()
        pause_s = WRITE_DELAY_S
        place_key = self._places + unit.encode()
        is_placed = (
            commands.modified_at(place_key, placement.revision)
            if placement.revision
            else commands.created_at(place_key, placement.fence)
        )
        # The first attempt is batched with other claims. The second is made alone, after the revisions were read again.
        for writer in (self._claims, self._store):
            while self._may_claim(placement, state) and self._must_wait(placement):
                if self._reading or self._is_paused(placement):
                    await self._next_wake_up()
                else:
                    await self._turns.sleep(pause_s)
                pause_s = min(2 * pause_s, CLAIM_PAUSE_S_MAX)
            if not self._may_claim(placement, state):
                return False
            lease = self._lease.id
            changes = {**self._withdrawals(unit, {}), key: value}
            endpoints = self._endpoint_changes(unit, state, lease)
            self._claiming.add(unit)
            try:
                revision = await writer.write(
                    _operations(changes | endpoints, lease), [is_placed, self._unmodified(key)]
                )
            except Exception as error:
                report_if_defect(error)
                if code_of(error) == NotAllowed.code and writer is self._claims:
                    continue  # Another claim in the batch may be the cause.
                if _is_busy(error):
                    self._pause_claims()
                else:
                    self._read_revisions()
                raise
            finally:
                self._claiming.discard(unit)
                self._schedule_write()
            if revision:
                self._refused_pause_s = 0.0
                self._announced.pop(unit, None)
                self._note_written(changes, revision)
                self._endpoints.confirm(endpoints, lease)
                return self._lease.held and self._lease.id == lease
            self._read_revisions()
        return False

    def _may_claim(self, placement: Placement, claim: StateRecord) -> bool:
        """Return whether a claim may still be written: it and its placement are current, and the lease is held."""
        is_placed = self._placements.get(placement.local_name) == placement
        is_current = is_placed and self._last_claims.get(claim.unit) is claim
        return is_current and self._lease.held and not self._stopped

    def _must_wait(self, placement: Placement) -> bool:
        """Return whether a claim cannot be written yet."""
        is_being_written = placement.unit in self._claiming or placement.unit in self._in_write
        return is_being_written or not self._revisions_known or self._is_paused(placement)

    def _is_paused(self, placement: Placement) -> bool:
        """Return whether a claim waits for the end of a pause. That of an exclusive unit never does."""
        return self._are_claims_paused and placement.keeps_running

    def _pause_claims(self) -> None:
        """Hold back all claims for a while, unless they are paused already.

        Even a refusal costs a voter time, so thousands of machines that retried at once would keep it overloaded.
        """
        if not self._are_claims_paused and self._is_resting():
            self._are_claims_paused = True
            self._turns.after(self._next_pause_s(), self._resume_claims)

    def _resume_claims(self) -> None:
        self._are_claims_paused = False
        self._wake_claims()

    def _next_pause_s(self) -> float:
        """Count a refusal by a busy voter, and return the seconds to wait before the write is repeated."""
        self._refused_pause_s = min(max(2 * self._refused_pause_s, RETRY_S), _REFUSED_PAUSE_S_MAX)
        return self._refused_pause_s

    # -- permission to stop ---------------------------------------------------------------------

    async def await_withdrawn(self, endpoint: EndpointRecord, seconds: float) -> bool:
        """Wait until the stored state shows that a unit's endpoint is withdrawn, so that it gets no new requests.

        Return False if that takes longer than ``seconds``.
        """
        key = self._key(endpoint.unit)
        deadline = self._turns.now() + seconds
        pause_s = WRITE_DELAY_S
        while True:
            value = self._written.get(key)
            if value and _has_withdrawal(StateRecord.load(value), endpoint):
                return True
            if self._turns.now() >= deadline:
                return False
            await self._turns.sleep(pause_s)
            pause_s = min(1.5 * pause_s, CLAIM_PAUSE_S_MAX)

    # -- revisions ------------------------------------------------------------------------------

    def _key(self, unit: str) -> bytes:
        return self._prefix + unit.encode()

    def _unmodified(self, key: bytes) -> Compare:
        """Return the guard that a state is still the one written last, or does not exist if none was written."""
        return commands.modified_at(key, self._revisions.get(key, 0))

    def _read_revisions(self) -> None:
        """Suspend writing, and start reading back the stored states, because the outcome of a write is not known."""
        self._revisions_known = False
        if not self._reading:
            self._reading = True
            self._turns.start_task(self._read())

    async def _read(self) -> None:
        """Read the stored states until that succeeds, rebuild the bookkeeping from them, and resume writing."""
        while True:
            lease = self._lease.id
            try:
                stored = await self._store.list(self._prefix)
            except Exception as error:
                report_if_defect(error)
                stored = None
            if stored is not None and lease == self._lease.id:
                break
            self._wake_claims()  # This lets claims give up that have become obsolete.
            await self._turns.sleep(RETRY_S)
        self._reading = False
        self._revisions = {key: item.mod for key, item in stored.items()}
        self._written = {}
        self._announced = {}
        for key, item in sorted(stored.items()):
            self._note_stored(key, item, item.lease == lease)
        self._revisions_known = True
        self._wake_claims()
        self._schedule_write()

    def _next_wake_up(self) -> Promise:
        """Return a promise that is fulfilled when an attempt to read the states, or a pause of the claims, has ended.

        Claims that wait for it need not poll, and continue at the same time, so that they share one write.
        """
        promise = Promise()
        self._waiting_claims.append(promise)
        return promise

    def _wake_claims(self) -> None:
        waiting = self._waiting_claims
        self._waiting_claims = []
        for promise in waiting:
            promise.reply()

    def _note_stored(self, key: bytes, item: Item, is_current: bool) -> None:
        """Update the bookkeeping with a state that was read from the store, and with its announcements.

        ``is_current`` says whether they are bound to the current lease. After a planned restart, a state that the
        previous host process wrote is adopted, so that it stays in the store until the unit's supervisor reports.
        """
        unit = name_in(self._prefix, key)
        state = StateRecord.load(item.value)
        self._written[key] = item.value if is_current else b""
        self._endpoints.note_state(state)
        for name, value in state.announce.items():
            if name.encode() not in self._written:  # If two units announce a key, the first by name owns it.
                self._announced.setdefault(unit, set()).add(name.encode())
                self._written[name.encode()] = value.encode() if is_current else b""
        if not is_current and self._lease.resumes and unit in self._supervised and unit not in self._states:
            self._states[unit] = state
            self._changed[unit] = None

    # -- writing --------------------------------------------------------------------------------

    def _schedule_write(self) -> None:
        """Set the timer for the next write if units are queued, unless it is set already."""
        if self._changed and not self._write_due:
            self._write_due = True
            self._turns.after(WRITE_DELAY_S, self._write)

    async def _write(self) -> None:
        """Write the next batch of queued units in one transaction, and queue them again if that fails."""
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
        steps = _operations(write.changes | write.endpoints, lease)
        error: Exception | None = None
        try:
            revision = await self._store.write(steps, self._guards_of(write))
        except Exception as failure:
            report_if_defect(failure)
            revision = 0
            error = failure
        self._in_write = frozenset()
        if revision:
            self._batch_size = UNITS_PER_WRITE
            self._refused_pause_s = 0.0
            for unit, values in write.announced.items():
                self._announced[unit] = set(values)
                if not values:
                    del self._announced[unit]
            self._note_written(write.changes, revision)
            self._endpoints.confirm(write.endpoints, lease)
        elif _is_busy(error):
            self._changed |= dict.fromkeys(write.units)
            self._schedule_retry()
            return
        else:
            await self._recover(write.units, error)
        self._schedule_write()

    def _guards_of(self, write: _Write) -> list[Compare]:
        """Return the guards of a write.

        A unit gets an announcement only while it is placed here. After a partition, this machine may not know yet that
        a copy on another machine has taken over that key.
        """
        guards = [self._unmodified(self._key(unit)) for unit in write.units]
        for unit, announcements in write.announced.items():
            if any(key in write.changes for key in announcements):
                guards.append(commands.compare(self._places + unit.encode(), "create", ">", 0))
        return guards

    def _schedule_retry(self) -> None:
        """Repeat a refused write after a pause.

        The new timer replaces any earlier one. Otherwise, each state that changed meanwhile would add its own retries.
        """
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        may_back_off = self._is_resting() and not any(self._is_stopping(unit) for unit in self._changed)
        pause_s = self._next_pause_s() if may_back_off else RETRY_S
        self._retry_timer = self._turns.after(pause_s, self._schedule_write)

    def _is_stopping(self, unit: str) -> bool:
        """Return whether a unit has left this machine, or is being withdrawn from service."""
        state = self._states.get(unit)
        if state is None:
            return unit not in self._supervised
        return any(endpoint.withdrawal for endpoint in state.endpoints)

    def _next_write(self, lease: int) -> _Write:
        """Take as many changed units from the queue as fit into a transaction."""
        write = _Write()
        for unit in [unit for unit in self._changed if unit not in self._claiming][: self._batch_size]:
            if len(write.changes) + len(write.endpoints) + KEYS_PER_UNIT_MAX > TXN_OPERATIONS_MAX:
                break
            del self._changed[unit]
            write.units.append(unit)
            state = self._states.get(unit)
            if state is not None or unit not in self._supervised:  # Otherwise, its supervisor is about to report.
                write.announced[unit] = self._announcements(unit)
                write.changes |= self._changes_of(unit, write.announced[unit])
                write.endpoints |= self._endpoint_changes(unit, state, lease)
        return write

    def _endpoint_changes(self, unit: str, state: StateRecord | None, lease: int) -> dict[bytes, bytes | None]:
        """Return the changes that leave the store with the endpoint records of a state, and no others of its unit."""
        if state is None:
            return self._endpoints.changes(unit, None, lease)
        beside = state.beside.endpoint if state.beside is not None else None
        return self._endpoints.changes(unit, state.endpoint, lease, beside)

    def _note_written(self, changes: dict[bytes, bytes | None], revision: int) -> None:
        """Update the bookkeeping with changes that the store has committed at ``revision``."""
        for key, value in changes.items():
            if value is None:
                self._written.pop(key, None)
                self._revisions.pop(key, None)
            else:
                self._written[key] = value
                if key.startswith(self._prefix):
                    self._revisions[key] = revision

    async def _recover(self, units: list[str], error: Exception | None) -> None:
        """Handle a write that was refused or whose outcome is unknown: read the states back, and requeue the units."""
        why = error or "they were changed by another write"
        logger.info("states of %s were not written: %s", ", ".join(units), why)
        self._batch_size = 1  # A unit whose write is refused must not hold up the others.
        self._read_revisions()
        if is_refusal(error, "lease_not_found"):
            self._lease.lose("the store has ended it")
        self._changed |= dict.fromkeys(units)
        await self._turns.sleep(RETRY_S)

    def _announcements(self, unit: str) -> dict[bytes, bytes]:
        """Return the keys and values that a unit announces, except those that a unit with an earlier name announces."""
        state = self._states.get(unit)
        if state is None:
            return {}
        announcements: dict[bytes, bytes] = {}
        for name, value in state.announce.items():
            if any(other < unit and name in other_state.announce for other, other_state in self._states.items()):
                logger.warning("%s: %s is announced by another unit here already", unit, name)
            else:
                announcements[name.encode()] = value.encode()
        return announcements

    def _withdrawals(self, unit: str, kept: Collection[bytes]) -> dict[bytes, bytes | None]:
        """Return the changes that delete the stored announcements of a unit, except those in ``kept``."""
        return {key: None for key in sorted(self._announced.get(unit, ())) if key not in kept and key in self._written}

    def _changes_of(self, unit: str, announcements: dict[bytes, bytes]) -> dict[bytes, bytes | None]:
        """Return the changes that bring a unit's stored state and announcements up to date. None deletes a key."""
        state = self._states.get(unit)
        changes = self._withdrawals(unit, announcements)
        if state is None:
            return {**changes, self._key(unit): None}
        wanted = {self._key(unit): state.dump(), **announcements}
        return changes | {key: value for key, value in wanted.items() if self._written.get(key) != value}

    # -- planned restarts -----------------------------------------------------------------------

    async def stop(self) -> bool:
        """Stop writing before a planned restart of the host process, and keep the stored records alive until it is
        back.

        The units keep running during the restart, so they should stay visible. Return whether the records are kept.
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
        endpoints = {}
        for value, _ in states.values():
            for endpoint in StateRecord.load(value).endpoints:
                endpoints[endpoint.key] = endpoint.dump()
        return await self._lease.outlast_restart(states, others, endpoints)
