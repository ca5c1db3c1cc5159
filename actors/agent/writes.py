"""Batches the transactions in which agents write the records of their units and of their ingress.

Thousands of machines that start units write a small transaction for each, and every ingress confirms every withdrawal.
Those that wait at an agent server are nested in one command, so that many of them share one log entry.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from argosy_core.rules.cluster.leases import is_large_fleet
from argosy_core.rules.ingress.records import CONFIRMATIONS
from argosy_core.rules.records import PLACES, STATES, key_of
from argosy_core.store import commands
from argosy_core.store.commands import Command, CompareView, Operation, TxnView
from argosy_core.store.kv import TXN_OPERATIONS_MAX, TXN_TOTAL_MAX
from argosy_core.store.store import Store, StoreError
from kernel.actor import Timer
from kernel.defects import report_if_defect
from kernel.mailbox import Promise

from ..replica.messages import BUSY, TOO_LARGE, Query, ReplicaError
from ..store_client import StoreClient
from . import ingress_rights, rights
from .errors import NotAllowed
from .own_keys import is_own_endpoint
from .urgency import serves_stop

#: Commands of one agent server that may be in flight; transactions that arrive meanwhile form the next batch.
UNDER_WAY_MAX = 2
#: Seconds that a command may take to be committed.
WRITE_S = 5.0
#: Seconds after which a waiting transaction is refused.  Behind a longer queue, every agent would give up before its
#: answer and send its transaction again, so the queue would never shrink.
_WAIT_S_MAX = 2.0
#: Seconds between two commands that are not full.  A single write does not wait, and a burst shares few log entries.
_INTERVAL_S = 0.01
#: The same in a large fleet, where the leader's time for each entry matters more than the delay of a write.
_LARGE_INTERVAL_S = 0.04
#: Seconds for each agent of the cluster during which a confirmation waits for those of the other ingresses.
_GATHER_S_PER_AGENT = 0.001
#: The limit of that time, well below the default of ``WithdrawDelay=``, which runs meanwhile.
_GATHER_S_MAX = 0.25
#: Seconds by which a timer may fire early.
_TIMER_SLACK_S = 0.001


@dataclass(slots=True, eq=False)
class _Write:
    """A transaction of an agent; ``answer`` gets its result, or None if it has to be committed by itself."""

    agent: str
    txn: TxnView
    granted: int
    answer: Promise
    arrived: float
    serves_stop: bool
    due: float  # until then it waits for others, unless a command is sent anyway

    @property
    def keys(self) -> set[bytes]:
        """The keys that it compares and writes."""
        return _keys(self.txn)

    @property
    def operation(self) -> Operation:
        """The transaction as an operation of a batch."""
        return commands.txn(self.txn.compares, self.txn.success)


def _keys(txn: TxnView) -> set[bytes]:
    return {CompareView(compare).key for compare in txn.compares} | {commands.key_of(step) for step in txn.success}


def can_share(agent: str, command: Command) -> bool:
    """Whether a checked command only compares and writes records of the agent's own units and ingress.

    No other agent touches these, so it means the same whatever else is committed with it.
    """
    if commands.name_of(command) != commands.TXN:
        return False
    txn = TxnView(command)
    if txn.failure or 1 + txn.size > TXN_TOTAL_MAX:
        return False
    own = (key_of(STATES, agent) + b"/", key_of(PLACES, agent) + b"/")
    return all(key.startswith(own) or _is_own_record(agent, key) for key in _keys(txn))


def _is_own_record(agent: str, key: bytes) -> bool:
    return is_own_endpoint(agent, key) or rights.is_own_member(agent, key) or ingress_rights.is_own(agent, key)


def _only_confirms(txn: TxnView) -> bool:
    return all(commands.key_of(step).startswith(CONFIRMATIONS) for step in txn.success)


def _can_wait(write: _Write) -> bool:
    return not write.serves_stop


def too_many_writes() -> ReplicaError:
    """Return the refusal of a write that has waited too long.

    The code ``overloaded`` would send its agent to another voter, and ``timeout`` would make it read all its states.
    """
    return ReplicaError(BUSY, "too many writes are waiting at the voter; this one was not applied")


class SharedWrites:
    """Commits the waiting transactions of many agents as one command."""

    def __init__(self, owner: StoreClient, agents: Callable[[], int] | None = None) -> None:
        """``agents`` returns the number of agents in the cluster."""
        self._owner = owner
        self._agents = agents
        self._waiting: list[_Write] = []
        self._under_way = 0
        self._next_at = 0.0  # the earliest time for the next command that is not full
        self._timer: Timer | None = None
        self._timer_at = 0.0

    async def commit(self, agent: str, command: Command, granted: int) -> dict[str, Any] | None:
        """Commit a transaction that :func:`can_share`; None if nothing was written: it may still succeed alone."""
        txn = TxnView(command)
        now = self._owner.now()
        gather_s = 0.0
        if self._agents is not None and _only_confirms(txn):
            gather_s = min(self._agents() * _GATHER_S_PER_AGENT, _GATHER_S_MAX)
        write = _Write(agent, txn, granted, Promise(), now, serves_stop(txn), now + gather_s)
        self._waiting.append(write)
        self._send_due()
        result: dict[str, Any] | None = await write.answer
        return result

    def _send_due(self) -> None:
        """Send the batches whose time has come, as far as there is room for them."""
        while self._waiting and self._under_way < UNDER_WAY_MAX:
            now = self._owner.now()
            if len(self._waiting) < TXN_OPERATIONS_MAX:
                first_due = min(write.due for write in self._waiting)
                due = max(first_due, self._next_at)
                if due > now + _TIMER_SLACK_S:
                    self._wake_at(due)
                    return
            if batch := self._next_batch():
                self._under_way += 1
                is_large = self._agents is not None and is_large_fleet(self._agents())
                self._next_at = now + (_LARGE_INTERVAL_S if is_large else _INTERVAL_S)
                self._owner.start_task(self._send(batch))

    def _wake_at(self, due: float) -> None:
        if self._timer is not None:
            if self._timer_at <= due:
                return
            self._timer.cancel()
        self._timer = self._owner.after(due - self._owner.now(), self._on_timer)
        self._timer_at = due

    def _on_timer(self) -> None:
        self._timer = None
        self._send_due()

    async def _send(self, batch: list[_Write]) -> None:
        try:
            results = await self._commit(batch)
        except Exception as error:  # the outcome is unknown
            report_if_defect(error)
            for write in batch:
                write.answer.fail(error)
        else:
            for write, result in zip(batch, results, strict=True):
                write.answer.reply(result)
        self._under_way -= 1
        self._send_due()

    def _refuse_overdue(self) -> None:
        oldest = self._owner.now() - _WAIT_S_MAX
        overdue = [write for write in self._waiting if write.arrived < oldest]
        if overdue:
            self._waiting = [write for write in self._waiting if write.arrived >= oldest]
        for write in overdue:
            write.answer.fail(too_many_writes())

    def _next_batch(self) -> list[_Write]:
        """As many as fit, on distinct keys: a command writes a key once, and compares with the state before it."""
        self._refuse_overdue()
        self._waiting.sort(key=_can_wait)
        batch: list[_Write] = []
        left: list[_Write] = []
        room = TXN_TOTAL_MAX
        touched: set[bytes] = set()
        for write in self._waiting[:TXN_OPERATIONS_MAX]:
            size = 1 + write.txn.size
            if size > room:
                break
            keys = write.keys
            if not touched.isdisjoint(keys):
                left.append(write)
            else:
                batch.append(write)
                room -= size
            touched |= keys
        self._waiting[: len(batch) + len(left)] = left
        return batch

    async def _commit(self, batch: list[_Write]) -> list[dict[str, Any] | None]:
        owner = self._owner
        try:
            fits = await owner.ask(owner.raft_ref, Query(lambda store: [_is_permitted(store, w) for w in batch]), 6.0)
        except Exception as failure:  # this replica is behind; nothing was written
            report_if_defect(failure)
            return [None] * len(batch)
        steps = [write.operation for write, fit in zip(batch, fits, strict=True) if fit]
        if not steps:
            return [None] * len(batch)
        try:
            result = await owner.change(commands.txn([], steps), WRITE_S)
        except StoreError:  # because of one of them
            return [None] * len(batch)
        except ReplicaError as error:
            if error.code != TOO_LARGE:
                raise
            return [None] * len(batch)
        parts = iter(result["responses"])
        revision = result["revision"]
        return [{"succeeded": next(parts)["succeeded"], "revision": revision} if fit else None for fit in fits]


def _is_permitted(store: Store, write: _Write) -> bool:
    command = write.operation
    try:
        return rights.permitted(store, write.agent, command, write.granted) == command
    except NotAllowed, StoreError:
        return False
