"""Batches the transactions in which agents write the states of their units.

Thousands of machines that start units write a small transaction for each.  Those that wait at an agent server are
nested in one command, so that many of them share one log entry.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from brain import commands
from brain.commands import Command, CompareView, Operation, TxnView
from brain.kv import TXN_OPERATIONS_MAX, TXN_TOTAL_MAX
from brain.store import Store, StoreError
from fleet.records import PLACES, STATES, key_of
from kernel.mailbox import Promise

from ..replica.messages import TIMED_OUT, TOO_LARGE, Query, ReplicaError
from ..store_client import StoreClient
from . import rights
from .errors import NotAllowed

#: Commands of one agent server that may be in flight; transactions that arrive meanwhile form the next batch.
UNDER_WAY_MAX = 2
#: Seconds that a command may take to be committed.
WRITE_S = 5.0
#: Seconds after which a waiting transaction is refused.  Behind a longer queue, every agent would give up before its
#: answer and send its transaction again, so the queue would never shrink.
_WAIT_S_MAX = 2.0


@dataclass(slots=True, eq=False)
class _Write:
    """A transaction of an agent; ``answer`` gets its result, or None if it has to be committed by itself."""

    agent: str
    txn: TxnView
    granted: int
    answer: Promise
    arrived: float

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
    """Whether a checked command only compares and writes records of the agent's own units.

    No other agent touches these, so it means the same whatever else is committed with it.
    """
    if commands.name_of(command) != commands.TXN:
        return False
    txn = TxnView(command)
    if txn.failure or 1 + txn.size > TXN_TOTAL_MAX:
        return False
    own = (key_of(STATES, agent) + b"/", key_of(PLACES, agent) + b"/")
    return all(key.startswith(own) or rights.is_own_endpoint(agent, key) for key in _keys(txn))


class SharedWrites:
    """Commits the waiting transactions of many agents as one command."""

    def __init__(self, owner: StoreClient) -> None:
        self._owner = owner
        self._waiting: list[_Write] = []
        self._under_way = 0

    async def commit(self, agent: str, command: Command, granted: int) -> dict[str, Any] | None:
        """Commit a transaction that :func:`can_share`; None if nothing was written: it may still succeed alone."""
        write = _Write(agent, TxnView(command), granted, Promise(), self._owner.now())
        self._waiting.append(write)
        if self._under_way < UNDER_WAY_MAX:
            self._owner.start_task(self._send())
        result: dict[str, Any] | None = await write.answer
        return result

    async def _send(self) -> None:
        self._under_way += 1
        while batch := self._next_batch():
            try:
                results = await self._commit(batch)
            except Exception as error:  # the outcome is unknown
                for write in batch:
                    write.answer.fail(error)
                continue
            for write, result in zip(batch, results, strict=True):
                write.answer.reply(result)
        self._under_way -= 1

    def _refuse_overdue(self) -> None:
        """The code ``overloaded`` would make their agents move to other voters, which adds to the load."""
        oldest = self._owner.now() - _WAIT_S_MAX
        overdue = [write for write in self._waiting if write.arrived < oldest]
        del self._waiting[: len(overdue)]
        for write in overdue:
            write.answer.fail(ReplicaError(TIMED_OUT, "too many writes are waiting; this one was not applied"))

    def _next_batch(self) -> list[_Write]:
        """As many as fit, on distinct keys: a command writes a key once, and compares with the state before it."""
        self._refuse_overdue()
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
        except Exception:  # this replica is behind; nothing was written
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
    except (NotAllowed, StoreError):
        return False
