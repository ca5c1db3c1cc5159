"""Expires leases and keys, and keeps the log's time.  A part of the Raft peer.

Only the leader expires anything, and it does so through the log.

*Log time* is the leader's clock, which never goes back in the log. The renewals of leases are kept in the leader's
memory, and are answered when a quorum has confirmed that it still leads. An idle cluster therefore writes nothing to
the log.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from argosy_core.rules.cluster.leases import KEEP_ALIVE_SHARE
from argosy_core.store import commands
from argosy_core.store.commands import Command
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.leases import PAUSE_S, LeaseKeeper
from argosy_core.store.store import StoreError
from kernel.mailbox import Promise

from .distance import machine_leases
from .messages import NO_LEADER, Propose, ReplicaError, StateHash
from .presence import Presence
from .proposals import Proposals
from .reads import Reads
from .state import Replica, Runtime

#: Seconds by which a machine's renewal is overdue when the machine may be lost.
SILENT_S: Final = 0.5
#: Seconds that a quorum has to confirm the leader before leases are kept alive.
KEEP_ALIVE_S: Final = 2.0
#: Timeout, in seconds, of the commands that the leader proposes itself.
OWN_S: Final = 5.0
#: Keys after which further leases are revoked in another entry: deleting many at once would block every peer.
REVOKE_KEYS: Final = 2_000
#: Seconds between two requests for the log's time; for a peer that does not know it yet; and for a prompt answer.
LOG_TIME_S = 60.0
LOG_TIME_FIRST_S = 0.25
LOG_TIME_ANSWER_S = 0.25
#: Seconds for which a slower answer is awaited.
_LOG_TIME_ANSWER_S_MAX: Final = 5.0


class Expiry:
    """Tracks the deadlines of leases and keys, and proposes their deletion when this peer leads."""

    def __init__(self, replica: Replica, runtime: Runtime, proposals: Proposals, reads: Reads) -> None:
        self._replica = replica
        self._runtime = runtime
        self._proposals = proposals
        self._reads = reads
        self._leases = LeaseKeeper()
        self.presence = Presence(replica, replica.net, self._leases)
        self._is_expiring = False
        self._is_revoking = False
        self._was_answer_prompt = False  # the last one with the log's time
        self._is_recording = False  # stalls, or the early end of leases

    def tick(self, gap: float) -> None:
        """Propose what is due; ``gap`` is the time since the last tick, in seconds."""
        if not self._replica.leads:
            return
        covered_s = self._leases.take_covered_s()
        if gap > PAUSE_S:  # only the stand-in could renew leases, and only those of machines
            self._leases.forgive(gap, self._runtime.now(), set(machine_leases(self._replica.store)), covered_s)
        has_looked = self.presence.look(self._runtime.now())
        due = [] if self._is_revoking else self._leases.due(self._runtime.now(), self.presence.spares)
        if due:
            self._runtime.start_task(self._revoke_leases(due))
        if has_looked and not self._is_recording:
            self._record_presence()
        first = self._replica.store.next_expiry_ms()
        if first and first <= self._replica.log_time_ms() and not self._is_expiring:
            self._runtime.start_task(self._expire_keys())

    def rest_s(self) -> float:
        """Return the seconds for which :meth:`tick` has nothing to do, unless this peer is told something."""
        if not self._replica.leads or not self.presence.is_alone:
            return 0.0
        rest_s = self._leases.earliest - self._runtime.now()
        if first := self._replica.store.next_expiry_ms():
            return min(rest_s, (first - self._replica.log_time_ms()) / 1000)
        return rest_s

    def _record_presence(self) -> None:
        """The command is queued in this turn, ahead of any claim that the store does not show yet."""
        abandoned = []
        room = REVOKE_KEYS
        for lease in self.presence.abandoned():
            abandoned.append(lease)
            room -= self._replica.store.count_leased(lease)
            if room <= 0:
                break
        if abandoned:
            command = commands.lease_revoke(abandoned)
        elif changes := self.presence.record_changes():
            command = commands.txn([], changes[:TXN_OPERATIONS_MAX])
        else:
            return
        self._is_recording = True
        outcome = self._proposals.propose(Propose(command, OWN_S, self._replica.raft.term))
        self._runtime.start_task(self._await_recording(outcome))

    async def _await_recording(self, outcome: Promise) -> None:
        try:
            await outcome
        except ReplicaError, StoreError:
            pass  # a later look finds the same
        self._is_recording = False

    async def _revoke_leases(self, due: list[int]) -> None:
        self._is_revoking, term = True, self._replica.raft.term
        for part in self._parts(due):
            await self._propose(commands.lease_revoke(part))
            if self._replica.raft.term != term:  # leases have their full TTL again
                return
            self._leases.settled(part, self._replica.store.leases)
        self._is_revoking = False

    def _parts(self, leases: list[int]) -> list[list[int]]:
        """Split leases into the groups that one entry revokes."""
        parts: list[list[int]] = []
        room = 0
        for lease in leases:
            if room <= 0:
                parts.append([])
                room = REVOKE_KEYS
            room -= self._replica.store.count_leased(lease)
            parts[-1].append(lease)
        return parts

    async def _expire_keys(self) -> None:
        self._is_expiring = True
        await self._propose(commands.expire())
        self._is_expiring = False

    async def _propose(self, command: Command) -> None:
        """Commit a command as the leader; a later tick tries again if that fails."""
        try:
            await self._proposals.propose(Propose(command, OWN_S, self._replica.raft.term))
        except ReplicaError, StoreError:
            pass

    def new_term(self) -> None:
        """Handle a change of leader or term: a new leader gives every lease its full TTL again."""
        self._is_expiring = self._is_revoking = False
        self._replica.keeper = None
        self._leases = LeaseKeeper(self._replica.raft.term)
        self.presence.end()
        self.presence = Presence(self._replica, self._replica.net, self._leases)
        if self._replica.leads:
            leases = self._replica.store.leases.items()
            self._leases.lead(((lease, held.ttl_ms) for lease, held in leases), self._runtime.now())

    def share(self) -> None:
        """Let the stand-in renew leases, once this leader has applied all that earlier ones have revoked."""
        replica = self._replica
        if replica.keeper is None and replica.leads:
            log = replica.raft.log
            if log.term(log.applied) == self._leases.term == replica.raft.term:
                replica.keeper = self._leases

    # -- leases ----------------------------------------------------------------------------------

    def arm(self, lease: int) -> None:
        """Give a lease its full TTL."""
        held = self._replica.store.leases.get(lease)
        if held is not None:
            self._leases.arm(lease, held.ttl_ms, self._runtime.now())

    def extend(self, leases: list[int], ttl_ms: int) -> None:
        """Raise the TTL of leases, from their next renewal on.  Leader only."""
        if leases:
            self._runtime.start_task(self._propose(commands.lease_extend(leases, ttl_ms)))

    async def keep_alive(self, leases: list[int]) -> dict[str, int]:
        """Renew leases; their TTLs in milliseconds, 0 for one that has expired.  Leader only.

        A quorum confirms first that this peer still leads: a deposed leader could promise time that
        its successor does not give.  The leases do not end meanwhile.
        """
        for lease in leases:
            if not self._leases.is_ending(lease):
                self.arm(lease)
        term = self._replica.raft.term
        await self._reads.confirmed(KEEP_ALIVE_S)
        if not self._replica.leads or self._replica.raft.term != term:  # another leader tracks the leases now
            raise ReplicaError(NO_LEADER, "this peer no longer leads")
        answer: dict[str, int] = {}
        for lease in leases:
            held = self._replica.store.leases.get(lease)
            if held is None or self._leases.is_ending(lease):
                answer[str(lease)] = 0
            else:
                answer[str(lease)] = held.ttl_ms
                self._leases.note_renewal(lease)
                self.arm(lease)
        return answer

    def time_to_live(self, lease: int) -> list[int]:
        """Milliseconds that a lease has left, and was granted; -1 left if it has expired.  Leader only."""
        held = self._replica.store.leases.get(lease)
        return [-1, 0] if held is None else [self._leases.left_ms(lease, self._runtime.now()), held.ttl_ms]

    def overdue(self, seconds: float, share: float) -> set[int]:
        """Leases whose renewal, after a share of their time, is overdue by so many seconds."""
        now = self._runtime.now()
        leases = self._replica.store.leases.items()
        overdue = {
            lease
            for lease, held in leases
            if held.ttl_ms * (1 - share) - self._leases.left_ms(lease, now) >= seconds * 1000
        }
        return self.presence.missed(overdue)

    def unrenewed(self) -> set[int]:
        """Return the leases of machines that have not been renewed in this term."""
        return {lease for lease in machine_leases(self._replica.store) if not self._leases.was_renewed(lease)}

    def misses_machine(self) -> bool:
        """Whether a machine that still has its lease has stopped renewing it."""
        return not self.overdue(SILENT_S, KEEP_ALIVE_SHARE).isdisjoint(machine_leases(self._replica.store))

    # -- the log's time --------------------------------------------------------------------------

    def learn_log_time(self) -> None:
        """Ask the leader from time to time; a peer that has just started asks every voter, since none may lead."""
        raft = self._replica.raft
        clock = self._replica.log_clock
        runtime = self._runtime
        sources = {raft.leader} if raft.leader else set() if clock.is_known else raft.config.hosts
        for member in sorted(sources - {self._replica.machine}):
            learned = partial(self._learned, runtime.now())
            runtime.ask_then(runtime.peer(member), StateHash(), _LOG_TIME_ANSWER_S_MAX, learned)
        runtime.after(LOG_TIME_S if clock.is_known else LOG_TIME_FIRST_S, self.learn_log_time)

    def _learned(self, asked: float, answer: Any, error: BaseException | None) -> None:
        is_known = error is None and type(answer) is list and len(answer) == 3 and type(answer[2]) is int
        if is_known and answer[2] and not self._replica.leads:
            # The delay of an answer is unknown.  A clock that is behind only ends leases late, so assume little of it.
            earliest = self._runtime.now() - LOG_TIME_ANSWER_S
            is_prompt = asked >= earliest
            if is_prompt or not self._was_answer_prompt:  # one slow answer does not replace a better one
                self._replica.log_clock.learn(answer[2], max(asked, earliest))
            self._was_answer_prompt = is_prompt
