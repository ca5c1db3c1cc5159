"""Tells a slow machine from a dead one by asking its kernel.  A part of the Raft peer, on the leader.

It never changes what a renewal has promised to the fence.

A later end of a lease is safe, because an answer to a knock never moves the fence's deadlines. The beginning of a stall
is stored, so a new leader does not start the grace period again. A refused knock means that the host process has died,
and the lease ends on time.

An earlier end is safe if no fence relies on the lease (see ``needs_fence``). The leader must have applied all that is
committed, and queue the revocation in the same turn. The claim of any later exclusive unit then follows it in the log,
and fails.

Each knock is a new connection, because an established one retransmits only about four times in three seconds. See
docs/decisions/failover.md#the-leader-asks-a-silent-machines-kernel.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain, islice
from typing import Final

from argosy_core.rules.cluster import stalls
from argosy_core.rules.cluster.leases import LARGE_FLEET, LEASE_S, is_large_fleet
from argosy_core.rules.cluster.stalls import STALL_S_MAX, STALLS, StallRecord
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    PLACES,
    STATES,
    AliveRecord,
    PlaceRecord,
    StateRecord,
    key_of,
    name_in,
)
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.leases import LeaseKeeper
from argosy_core.store.store import Item, prefix_end
from kernel.ports.protocols import KNOCK_S, Net

from .distance import stored_machines
from .grace import Grace
from .state import Replica

#: Seconds of silence after which the leader knocks; an idle link is acknowledged once a second.
_SUSPECT_S: Final = 1.25
#: Seconds between two looks at the machines, and the knocks of one look.
_LOOK_S: Final = 0.14
_KNOCKS_MAX: Final = 150
#: Seconds between two readings of the machines' leases, and for which their units and records are not read again.
_INDEX_S: Final = 1.0
_KNOWN_S: Final = 5.0
#: Seconds before the end of a lease at which a stall is recorded, so that the storage can check that machine's disk.
_NOTICE_S: Final = 1.0
#: Seconds of silence from which a machine with a long lease is likely to lose it.
_MISSED_S: Final = 2.0
#: Seconds by which the record of a stall waits in a large fleet, whose agents also wait for slow voters.  Each record
#: is a write, and makes the scheduler place waiting units again.
_DELAY_S: Final = 10.0
#: The same when more than so many machines are late at once, for which the voters are the likely cause.
_CROWD_DELAY_S = 60.0
_LATE_MAX = 10
#: Placements after which no more are read until the next look, in such a crowd.
_PLACES_MAX: Final = 100
#: Seconds between two looks after which the reports of container guards may still be waiting to be read.
_DEAF_S: Final = 2.0
#: Seconds of knocking for which a pause of the leader counts, so that a leader that is always slow still decides.
_ABSENCE_COUNTS_S: Final = 0.25
#: Stalls that one transaction judges, and that it closes.
_BATCH_MAX: Final = 16


@dataclass(slots=True)
class _Machine:
    """What the leader knows of the holder of one lease; times are monotonic."""

    id: str
    lease: int
    renewed_at: float = -math.inf
    late_at: float = -math.inf  # from when it counts as stalled
    answered_at: float = -math.inf  # by its kernel
    heard_at: float = -math.inf  # the later of the two
    suspected_at: float = math.inf  # the first knock since then
    knocked_at: float = -math.inf
    is_refused: bool = False  # since the last renewal: its host process has died
    address: str = ""
    may_stall: bool = False
    units_read_at: float = -math.inf


class Presence:
    """The machines as one term's leader sees them."""

    def __init__(self, replica: Replica, net: Net, leases: LeaseKeeper) -> None:
        #: seconds of silence after which a machine counts as dead
        self.patience_s = LEASE_S
        self._replica = replica
        self._net = net
        self._leases = leases
        self._grace = Grace(replica, net)
        self._began = self._now = self._listening_since = replica.now()
        self._machines: dict[int, _Machine] = {}  # by lease
        self._suspects: list[_Machine] = []
        self._late: list[_Machine] = []  # whose leases are about to run out, or have
        self._indexed_at = self._looked_at = self._records_read_at = -math.inf
        self._indexed_revision = 0
        self._places_read = 0  # since the last look
        self._is_large = False
        self._addresses: dict[str, str] = {}

    def look(self, now: float) -> bool:
        """Collect the kernels' answers, and knock where there are none; returns whether a look was due."""
        self._now = now
        if now - self._looked_at < _LOOK_S:
            return False
        self._discount_absence(now - self._looked_at)
        self._looked_at = now
        self._places_read = 0
        self._index()
        outcomes = self._net.knocks()
        since = now - _SUSPECT_S
        for machine in self._suspects if outcomes else ():
            if (is_accepted := outcomes.get(machine.address)) is not None:
                machine.is_refused |= not is_accepted
                machine.answered_at = now if is_accepted else machine.answered_at
        machines = self._machines.values()
        is_crowd = self._is_crowd(self._late)
        # Asking for each late machine at every look would take a third of an overloaded leader's time.
        quiet = [one for one in machines if one.heard_at <= since or (one.late_at <= now and not is_crowd)]
        self._suspects = [machine for machine in quiet if self._listen(machine) <= since]
        self._late = [machine for machine in (machines if is_crowd else quiet) if machine.late_at <= now]
        unrefused = [machine for machine in self._suspects if not machine.is_refused]
        for machine in heapq.nsmallest(_KNOCKS_MAX, unrefused, key=lambda one: one.knocked_at):
            self._knock(machine)
        return True

    def _discount_absence(self, absent_s: float) -> None:
        """Keep a pause of this leader, during which it neither knocked nor listened, from counting against others."""
        if absent_s > _DEAF_S:
            self._listening_since = self._now
        if absent_s > _ABSENCE_COUNTS_S:
            for machine in self._suspects:
                machine.suspected_at += absent_s - _ABSENCE_COUNTS_S

    def _is_crowd(self, late: list[_Machine]) -> bool:
        """Return whether so many machines are late that the voters are the likely cause."""
        return self._is_large and len(late) > _LATE_MAX

    @property
    def is_alone(self) -> bool:
        """Whether no other machine has a lease."""
        return all(machine.id == self._replica.machine for machine in self._machines.values())

    def end(self) -> None:
        """The term is over."""
        if self._machines:
            self._net.stop_probing()

    def _index(self) -> None:
        """The lease of a planned restart is left out: its length is the limit."""
        store = self._replica.store
        if self._now - self._indexed_at < _INDEX_S or store.revision == self._indexed_revision:
            return
        self._indexed_at = self._now
        self._indexed_revision = store.revision
        known = self._machines
        self._is_large = is_large_fleet(len(store.range(AGENTS, prefix_end(AGENTS), 0, LARGE_FLEET)))
        self._machines = {
            item.lease: known.get(item.lease) or _Machine(name_in(ALIVE, key), item.lease)
            for key, item in self._below(ALIVE)
            if item.lease in known or (item.lease and not AliveRecord.load(item.value).restarting)
        }

    def _below(self, prefix: bytes) -> Iterator[tuple[bytes, Item]]:
        return iter(self._replica.store.range(prefix, prefix_end(prefix)))

    def _listen(self, machine: _Machine) -> float:
        """When a machine was last heard of."""
        held = self._replica.store.leases.get(machine.lease)
        if held is None:
            return math.inf
        renewed_at = self._leases.deadline(machine.lease) - held.ttl_ms / 1000
        if renewed_at > machine.renewed_at:
            machine.renewed_at = renewed_at
            machine.is_refused = False
            machine.late_at = renewed_at + held.ttl_ms / 1000 - _NOTICE_S
        if renewed_at <= self._now - _SUSPECT_S:
            silent_s = 0.0 if machine.id == self._replica.machine else self._net.silent_s(machine.id)
            machine.answered_at = max(machine.answered_at, self._now - silent_s)
        machine.heard_at = max(renewed_at, machine.answered_at)
        if machine.heard_at > self._now - _SUSPECT_S:
            machine.suspected_at = math.inf
        return machine.heard_at

    def _knock(self, machine: _Machine) -> None:
        is_new_suspect = machine.suspected_at == math.inf
        may_have_joined = is_new_suspect and machine.id not in self._addresses
        self._read_records(_INDEX_S if may_have_joined else _KNOWN_S)
        if is_new_suspect:
            machine.suspected_at = self._now
        machine.knocked_at, machine.address = self._now, self._addresses.get(machine.id, "")
        if machine.address:
            self._net.knock(machine.address)

    def _is_dead(self, machine: _Machine) -> bool:
        """Never before it was asked, however late this leader is."""
        return machine.is_refused or self._looked_at - machine.suspected_at >= KNOCK_S

    # -- leases that end later ---------------------------------------------------------------------

    def spares(self, lease: int) -> bool:
        """Whether a lease that has run out is kept for now."""
        held = self._replica.store.leases.get(lease)
        if lease not in self._machines and held is not None and any(key.startswith(ALIVE) for key in held.keys):
            self._indexed_at = -math.inf  # under load, a machine registers only when its new lease is nearly over
            self._index()
        machine = self._machines.get(lease)
        return (
            machine is not None and (self._answers(machine) or not self._is_dead(machine)) and self._may_stall(machine)
        )

    def _answers(self, machine: _Machine) -> bool:
        """Whether its kernel has answered lately, and well after its host fell silent."""
        since = max(machine.renewed_at + KNOCK_S, self._now - self.patience_s)
        return machine.answered_at > since and not machine.is_refused

    def _is_holder(self, machine: _Machine) -> bool:
        """A host that has started again answers, too, but has another lease."""
        alive = self._replica.store.live.get(key_of(ALIVE, machine.id))
        return alive is not None and alive.lease == machine.lease

    def _is_member(self, machine: _Machine) -> bool:
        """A machine that was removed answers, too, and must lose the rights that come with its lease."""
        replica = self._replica
        return machine.id in replica.raft.config.everyone or key_of(AGENTS, machine.id) in replica.store.live

    def _may_stall(self, machine: _Machine) -> bool:
        stalled_s = self._now - self._leases.deadline(machine.lease)
        if (item := self._record_of(machine)) is not None:  # another leader may have seen the beginning
            record = StallRecord.load(item.value)
            if record.is_over:
                return False
            stalled_s = max(stalled_s, (self._replica.log_time_ms() - record.since_ms) / 1000 - _NOTICE_S)
        if stalled_s >= max(STALL_S_MAX, self._grace.seconds):  # even if a full store refuses the verdict
            return False
        if not self._is_holder(machine) or not self._is_member(machine):
            return False
        if self._now - machine.units_read_at >= _KNOWN_S:
            if self._defers_reading(machine):
                return machine.may_stall or machine.units_read_at < machine.renewed_at
            places = self._places(machine)
            self._places_read += len(places)
            machine.units_read_at, machine.may_stall = self._now, not stalls.awaits_replacement(places)
        return machine.may_stall

    def _defers_reading(self, machine: _Machine) -> bool:
        """Overloaded voters make all machines late.  Their units are then read a few at a time, and once per stall."""
        is_crowd = self._is_crowd(self._late)
        return is_crowd and (self._places_read >= _PLACES_MAX or machine.units_read_at > machine.renewed_at)

    def _read_records(self, age_s: float) -> None:
        if self._now - self._records_read_at >= age_s:
            self._records_read_at, records = self._now, stored_machines(self._replica.store)
            self._addresses = stalls.knock_addresses(records, self._replica.machine)

    def _places(self, machine: _Machine) -> dict[str, PlaceRecord]:
        prefix = key_of(PLACES, machine.id, "")
        return {name_in(prefix, key): PlaceRecord.load(item.value) for key, item in self._below(prefix)}

    def _record_of(self, machine: _Machine) -> Item | None:
        item = self._replica.store.live.get(key_of(STALLS, machine.id))
        return item if item is not None and item.lease == machine.lease else None

    def record_changes(self) -> list[Operation]:
        """The writes that make the records of stalls true."""
        late = [machine for machine in self._late if self._answers(machine)]
        verdicts = self._verdicts(late)
        if self._is_large:
            delay_s = _CROWD_DELAY_S if len(late) > _LATE_MAX else _DELAY_S
            late = [machine for machine in late if self._now - machine.late_at >= delay_s or self._is_vital(machine)]
        changes = [
            commands.put_leased(key_of(STALLS, machine.id), self._new_record(machine), machine.lease)
            for machine in late
            if self._record_of(machine) is None and self._is_still_late(machine) and self._may_stall(machine)
        ]
        ends = self._ends()
        return verdicts + ends + changes if verdicts or ends or changes else self._grace.tidy(self._now)

    def _is_still_late(self, machine: _Machine) -> bool:
        """Check a late machine's lease again, because in a crowd a look may not have noticed its last renewal."""
        return self._leases.deadline(machine.lease) - _NOTICE_S <= self._now

    def _verdicts(self, late: list[_Machine]) -> list[Operation]:
        """Overloaded voters make a crowd late, and miss reports as well, so a guard's silence means nothing then."""
        listened_s = 0.0 if self._is_crowd(late) else self._now - self._listening_since
        verdicts = (
            self._grace.judge(machine.id, stall, self._now - machine.renewed_at, listened_s)
            for machine in late
            if (stall := self._record_of(machine)) is not None
            if not self._has_renewed(machine.lease)
        )
        return list(chain.from_iterable(islice(filter(None, verdicts), _BATCH_MAX)))

    def _ends(self) -> list[Operation]:
        changes: list[Operation] = []
        ended = ((key, item) for key, item in self._below(STALLS) if self._has_renewed(item.lease))
        for key, item in islice(ended, _BATCH_MAX):
            changes.append(commands.delete(key))
            changes += self._grace.on_recovered(name_in(STALLS, key), item)
        return changes

    def _is_vital(self, machine: _Machine) -> bool:
        """Whether a machine is a member of the store or of the storage, which must know of its stall at once."""
        if machine.id in self._replica.raft.config.everyone:
            return True
        return any(key_of(PLACES, machine.id, unit) in self._replica.store.live for unit in STORAGE_UNITS)

    def _new_record(self, machine: _Machine) -> bytes:
        return StallRecord(self._replica.log_time_ms() - int((self._now - machine.late_at) * 1000)).dump()

    def _has_renewed(self, lease: int) -> bool:
        """A new leader gives every lease its full time, which does not count."""
        held = self._replica.store.leases.get(lease)
        deadline = self._leases.deadline(lease)
        renewed_at = deadline - held.ttl_ms / 1000 if held is not None else -math.inf
        return renewed_at > max(self._began + KNOCK_S, self._now - KNOCK_S)

    # -- leases that end earlier -------------------------------------------------------------------

    def _is_long(self, machine: _Machine) -> bool:
        held = self._replica.store.leases.get(machine.lease)
        return held is not None and held.ttl_ms > self.patience_s * 1000

    def _is_inherited(self, machine: _Machine) -> bool:
        """Whether a machine has not renewed in this term, but had a link to this host."""
        return machine.renewed_at <= self._began + _LOOK_S and machine.answered_at > -math.inf

    def _is_probed(self, machine: _Machine) -> bool:
        """Whether a lease outlasts the patience, and this leader is known to reach the machine's kernel."""
        is_reached = machine.answered_at > machine.renewed_at - self.patience_s or self._is_inherited(machine)
        return is_reached and self._is_long(machine)

    def _silent_s(self, machine: _Machine) -> float:
        """For how long a machine is known to be silent, if its lease does not show that; otherwise 0.

        The lease of the previous leader began anew with this term, but its link shows when it fell silent.
        """
        if self._is_probed(machine):
            return self._now - machine.heard_at
        is_voter = machine.id in self._replica.raft.config.voters
        return self._now - machine.answered_at if is_voter and self._is_inherited(machine) else 0.0

    def abandoned(self) -> Iterator[int]:
        """Leases of dead machines, on which no fence relies.  Their revocation must be proposed in this turn."""
        log = self._replica.raft.log
        if self._replica.keeper is None or log.applied < log.commit:
            return  # a placement may be missing from the store
        for machine in self._suspects:
            is_due = self._silent_s(machine) >= self.patience_s and self._now - machine.units_read_at >= _INDEX_S
            if is_due and self._is_dead(machine) and self._is_holder(machine):
                prefix = key_of(STATES, machine.id, "")
                states = {name_in(prefix, key): StateRecord.load(item.value) for key, item in self._below(prefix)}
                places = self._places(machine)
                held = self._replica.store.leases[machine.lease]
                if stalls.needs_fence(places, states, held.ttl_ms > LEASE_S * 1000):
                    machine.units_read_at, machine.may_stall = self._now, not stalls.awaits_replacement(places)
                else:
                    yield machine.lease

    def missed(self, overdue: set[int]) -> set[int]:
        """Correct the leases whose renewals are overdue: where renewals are rare, the kernel's answers say more."""
        probed = {
            lease: machine
            for lease, machine in self._machines.items()
            if self._is_probed(machine) or (self._is_large and not self._is_long(machine))
        }
        silent = {lease for lease, machine in probed.items() if self._looked_at - machine.heard_at >= _MISSED_S}
        return (overdue - probed.keys()) | silent
