"""Sends commands to the leader, and returns their results to the callers.

A part of the Raft peer.  A command is sent to one leader only.  It is sent to a later leader once that
leader's first entry is applied: then the earlier one can no longer commit it, so it is never applied twice.
"""

from __future__ import annotations

import logging
import struct
from collections import deque
from hashlib import blake2b
from typing import Any, Final

from argosy_core.store import auth, commands, entries
from argosy_core.store.codec import decode, decode_own, encode, shortened
from argosy_core.store.raft import ProposalDroppedError
from argosy_core.store.store import StoreError, is_well_formed, refusal_of
from kernel.mailbox import Promise

from .messages import NO_LEADER, NO_SPACE, OVERLOADED, TIMED_OUT, TOO_LARGE, Forward, Propose, ReplicaError
from .problems import timed_out
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Begins each command's log entry: the log time in milliseconds.
STAMP: Final = struct.Struct("<Q")
#: Largest command, in bytes.
COMMAND_BYTES_MAX: Final = 8 * 1024 * 1024
#: Forwarded commands that a leader remembers, to recognise duplicates.
TAKEN_MAX: Final = 20_000
#: Commands that may wait for their results on one peer.
PENDING_MAX: Final = 50_000
#: Seconds that the leader has to accept forwarded commands.
FORWARD_S: Final = 2.0
#: Seconds for which the leader holds back entries in a stream of writes.
BATCH_S: Final = 0.005
#: Seconds over which the rate of writes is measured.
RATE_S: Final = 0.1


class _Pending:
    """A command that waits for its result."""

    __slots__ = ("begun", "command", "deadline", "only_term", "promise", "sent_term")

    def __init__(self, promise: Promise, command: bytes, begun: float, deadline: float, only_term: int) -> None:
        self.promise = promise
        self.begun = begun
        self.command = command
        self.deadline = deadline
        self.sent_term = 0  # term of the leader that it was sent to; 0 if it was not sent
        self.only_term = only_term


class _Rate:
    """Writes per second in the last period of ``RATE_S``."""

    def __init__(self) -> None:
        self._period = 0
        self._current = self._previous = 0

    def count(self, writes: int, now: float) -> float:
        """Count writes; returns the rate."""
        period = int(now / RATE_S)
        if period != self._period:
            self._previous = self._current if period == self._period + 1 else 0
            self._period = period
            self._current = 0
        self._current += writes
        return self._previous / RATE_S


class Proposals:
    """The commands proposed on this peer that await their results, and those forwarded to it as the leader."""

    def __init__(self, replica: Replica, runtime: Runtime, origin: str) -> None:
        self._replica = replica
        self._runtime = runtime
        self._origin = entries.CHECKED + origin[1:]
        self._next_seq = 1
        self._pending: dict[int, _Pending] = {}
        self._unsent: deque[int] = deque()
        self._rate = _Rate()
        self._forwarding = False
        self._round = 0  # number of the latest batch that was forwarded; answers to earlier ones are ignored
        self._forwarded: deque[tuple[int, bytes]] = deque()  # (term it was accepted in, command)
        self._taken: dict[bytes, None] = {}  # digests of forwarded commands accepted in this term, newest last

    def __len__(self) -> int:
        return len(self._pending)

    def propose(self, message: Propose) -> Promise:
        """Accept a command, or refuse it at once."""
        promise = Promise()
        seq = self._next_seq
        self._next_seq += 1
        try:
            command = encode([self._origin, seq, *message.command])
        except ValueError as error:  # refused here, because every peer must be able to read the log
            promise.fail(ReplicaError("malformed", f"the command is not plain data: {error}"))
            return promise
        refusal = self._malformed(message.command, command) or self._refusal(message, len(command))
        if refusal is not None:
            promise.fail(refusal)
            return promise
        now = self._replica.now()
        self._pending[seq] = _Pending(promise, command, now, now + message.timeout, message.term)
        if not self._unsent:  # otherwise the loop is due, or the commands wait for something that runs it
            self._runtime.kick()
        self._unsent.append(seq)
        return promise

    def _malformed(self, command: list[Any], encoded: bytes) -> StoreError | None:
        """Refuse what this version cannot apply. In the log, it would stop every peer."""
        if is_well_formed(command):
            return None
        as_logged = decode_own(encoded)[2:]  # Tuples have become lists.
        return None if is_well_formed(as_logged) else refusal_of(as_logged)

    def _refusal(self, message: Propose, size: int) -> ReplicaError | StoreError | None:
        replica = self._replica
        if size > COMMAND_BYTES_MAX and size > replica.settings.command_bytes:
            limit = max(COMMAND_BYTES_MAX, replica.settings.command_bytes)
            return ReplicaError(TOO_LARGE, f"command_bytes_max: {limit} bytes, this has {size}")
        if commands.name_of(message.command) == commands.AUTH:
            try:
                auth.check_size(replica.store, message.command, size)
            except StoreError as error:
                return error
        if message.bounded and replica.leads and replica.disk_full:
            return ReplicaError(NO_SPACE, replica.disk_full)
        if message.bounded and replica.store.size > replica.settings.quota_bytes:
            text = f"quota_bytes: {replica.settings.quota_bytes} bytes are in use; delete keys or compact"
            return ReplicaError(NO_SPACE, text)
        if len(self._pending) >= PENDING_MAX:
            return ReplicaError(OVERLOADED, f"pending_max: {PENDING_MAX} commands are waiting already")
        if message.term and not (replica.leads and replica.raft.term == message.term):
            return ReplicaError(NO_LEADER, f"this peer does not lead in term {message.term}")
        return None

    def applied(self, origin: Any, seq: Any, result: Any) -> None:
        """Return a command's result to its caller, if it was proposed on this peer."""
        pending = self._pending.pop(seq, None) if origin == self._origin else None
        if pending is None:
            return
        counters = self._replica.counters
        counters.proposals_committed += 1
        counters.commit_seconds.observe(self._replica.now() - pending.begun)
        if isinstance(result, StoreError):
            pending.promise.fail(result)
        else:
            pending.promise.reply(result)

    def send(self) -> None:
        """Append waiting commands to the log if this peer leads; otherwise forward them to the leader."""
        if self._replica.leads:
            self._append()
        elif self._unsent and self._replica.raft.leader and not self._forwarding:
            self._forward()

    def _append(self) -> None:
        raft = self._replica.raft
        if not self._unsent and not self._forwarded:
            return
        if raft.handing_over:
            return  # the next leader gets them, or the transfer fails soon
        stamp = STAMP.pack(self._replica.log_time_ms())
        taken = [command for term, command in self._forwarded if term == raft.term]
        self._forwarded.clear()  # peers send those of earlier terms again
        batch: list[bytes] = []
        appended: list[int] = []
        while self._unsent:
            seq = self._unsent.popleft()
            pending = self._pending.get(seq)
            if pending is not None and pending.only_term not in (0, raft.term):
                self._fail(seq, ReplicaError(NO_LEADER, "leadership was lost meanwhile"))
            elif pending is not None:
                pending.sent_term = raft.term
                batch.append(pending.command)
                appended.append(seq)
        batch += taken
        if not batch:
            return
        is_compact = self._replica.store.is_compact
        batch = [stamp + (shortened(command) if is_compact else command) for command in batch]
        self._batch_stream(len(batch))
        try:
            raft.propose(batch)
        except ProposalDroppedError as error:
            self._forwarded.extend((raft.term, command) for command in taken)  # accepted: try again
            for seq in appended:
                self._fail(seq, ReplicaError(OVERLOADED, str(error)))

    def _batch_stream(self, writes: int) -> None:
        """Begin a batch if writes have been frequent for a while."""
        raft = self._replica.raft
        per_s = self._rate.count(writes, self._replica.now())
        if not raft.is_batching and per_s >= self._replica.settings.batch_from_per_s:
            raft.begin_batch()
            self._runtime.after(BATCH_S, self._end_batch)

    def _end_batch(self) -> None:
        self._replica.raft.end_batch()
        self._runtime.kick()

    def _forward(self) -> None:
        raft = self._replica.raft
        raft.note_client()
        commands: list[bytes] = []
        size = 0
        while self._unsent and size < self._replica.settings.raft.append_bytes_max:
            seq = self._unsent.popleft()
            pending = self._pending.get(seq)
            if pending is None:
                continue
            if pending.only_term:
                self._fail(seq, ReplicaError(NO_LEADER, "this peer no longer leads"))
                continue
            pending.sent_term = raft.term
            commands.append(pending.command)
            size += len(pending.command)
        if not commands:
            return
        self._forwarding = True
        self._round += 1
        this_round = self._round

        def answered(taken: Any, error: BaseException | None) -> None:
            # After a refusal the commands may still be in the log, from an earlier copy of the same frame.
            # So they are not sent again before a new leader's first entry is applied.
            if this_round == self._round:
                self._forwarding = False
                self._runtime.kick()

        self._runtime.ask_then(self._runtime.peer(raft.leader), Forward(raft.term, commands), FORWARD_S, answered)

    def take(self, message: Forward) -> bool:
        """Accept commands that another peer forwards to this leader."""
        raft = self._replica.raft
        if not self._replica.leads or raft.term != message.term:
            raise ReplicaError("not_taken", f"not the leader of term {message.term}")
        if len(self._forwarded) >= PENDING_MAX:
            raise ReplicaError("not_taken", f"pending_max: {PENDING_MAX} commands are waiting already")
        for command in message.commands:  # a frame may arrive twice
            fields = decode(command)  # raises if it is malformed: every peer must be able to read the log
            if entries.is_of_later_version(fields):
                logger.error("a member has forwarded a command that this version does not know; it is dropped")
                continue
            digest = blake2b(command, digest_size=32).digest()  # the commands themselves may take gigabytes
            if digest not in self._taken:
                self._taken[digest] = None
                self._forwarded.append((raft.term, command))
        while len(self._taken) > TAKEN_MAX:
            del self._taken[next(iter(self._taken))]
        self._append()
        self._runtime.kick()
        return True

    def resend_older_than(self, term: int) -> None:
        """Send commands again that earlier leaders did not commit before the first entry of ``term``.

        They can no longer commit them, so no command is applied twice.
        """
        lost = [(seq, pending) for seq, pending in self._pending.items() if 0 < pending.sent_term < term]
        for seq, pending in lost:
            if pending.only_term:
                self._fail(seq, ReplicaError(NO_LEADER, "leadership was lost meanwhile"))
            else:
                pending.sent_term = 0
                self._unsent.append(seq)
        if lost:
            self._runtime.kick()

    def _fail(self, seq: int, error: BaseException) -> None:
        pending = self._pending.pop(seq, None)
        if pending is not None:
            self._replica.counters.proposals_failed += 1
            pending.promise.fail(error)

    def fail_overdue(self, now: float) -> None:
        """Fail commands that have timed out, with the most specific reason."""
        overdue = [(seq, pending) for seq, pending in self._pending.items() if pending.deadline <= now]
        disk_full = self._replica.disk_full
        problems = self._runtime.system.problems
        for seq, pending in overdue:
            if pending.sent_term and disk_full:
                error = ReplicaError(NO_SPACE, f"{disk_full}; it may still happen")
            elif pending.sent_term:
                error = timed_out(TIMED_OUT, "no answer from a quorum in time; it may still happen", problems)
            else:
                error = timed_out(NO_LEADER, "no leader in time; nothing was changed", problems)
            self._fail(seq, error)
        if overdue:
            self._unsent = deque(seq for seq in self._unsent if seq in self._pending)

    def fail_sent(self, error: BaseException) -> None:
        """Fail all commands that were sent to a leader: their results are lost."""
        for seq in [seq for seq, pending in self._pending.items() if pending.sent_term]:
            self._fail(seq, error)

    def new_term(self) -> None:
        """The leader or term has changed: stop waiting for the old leader's answer."""
        self._taken.clear()
        self._round += 1
        self._forwarding = False
        self.send()
