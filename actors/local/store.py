"""Reads and writes of the store, for the parts of the machine actor."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

from argosy_core.store import commands
from argosy_core.store.commands import Command, Compare, Operation
from argosy_core.store.store import Item, prefix_end
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from kernel.turns import Turns

from ..replica.messages import PEER_S, KeepAlive, Propose, Range
from ..store_client import PAGE_KEYS

#: Seconds that a write may take to be committed.
WRITE_S = 5.0
#: Seconds to wait for the answer to a report, which a shutdown awaits.
ANSWER_S = 6.0


def put(key: bytes, value: bytes, lease: int = 0) -> Operation:
    """An operation that writes a key, bound to a lease if one is given."""
    return commands.put_leased(key, value, lease) if lease else commands.put(key, value)


class StoreAccess:
    """Access to the store from an actor's coroutines.  Methods raise the store's errors, or ``AskTimeout``."""

    def __init__(self, turns: Turns, peer: Any) -> None:
        """``peer``: this host's actor that has, or reaches, the store."""
        self._turns = turns
        self._peer = peer

    async def _commit(self, command: Command) -> Any:
        return await self._turns.ask(self._peer, Propose(command, WRITE_S), PEER_S)

    async def write(self, steps: list[Operation], conditions: list[Compare] | None = None) -> int:
        """Apply all steps in one transaction; its revision, or 0 if a condition does not hold."""
        result = await self._commit(commands.txn(conditions or [], steps))
        return int(result["revision"]) if result["succeeded"] else 0

    async def report(self, step: Operation) -> bool:
        """Commit one write, even if this host's copy of the store is damaged; whether that is confirmed."""
        try:
            await self._turns.ask(self._peer, Propose(step, WRITE_S, blind=True), ANSWER_S)
        except Exception as error:
            report_if_defect(error)
            return False
        return True

    async def get(self, key: bytes, seconds: float = PEER_S) -> Item | None:
        """The current item of a key."""
        _, found = await self._turns.ask(self._peer, Range(key, linearizable=True), seconds)
        return found[0][1] if found else None

    async def list(self, prefix: bytes) -> dict[bytes, Item]:
        """The current items with a prefix."""
        request = Range(prefix, prefix_end(prefix), linearizable=True)
        _, found = await self._turns.ask(self._peer, request, PEER_S)
        return dict(found)

    async def keys(self, prefix: bytes) -> Collection[bytes]:
        """The keys with a prefix, read page by page: there may be very many."""
        keys = [prefix]
        while True:
            request = Range(keys[-1] + b"\0", prefix_end(prefix), limit=PAGE_KEYS, linearizable=True)
            _, found = await self._turns.ask(self._peer, request, PEER_S)
            keys += [key for key, _ in found]
            if len(found) < PAGE_KEYS:
                return keys[1:]

    async def grant(self, lease: int, seconds: float) -> float:
        """Create a lease; returns its TTL in seconds, which in a large fleet is longer than requested."""
        granted = await self._commit(commands.lease_grant(lease, int(seconds * 1000)))
        return float(granted["ttl_ms"] / 1000)

    async def renew(self, lease: int, answer_s: float) -> float:
        """Renew a lease; returns its TTL in seconds, or 0 if it has expired."""
        renewed = await self._turns.ask(self._peer, KeepAlive([lease]), answer_s)
        return float(renewed.get(str(lease), 0) / 1000)


class _Batch(NamedTuple):
    steps: list[Operation]
    conditions: list[Compare]
    answers: list[Promise]


class BatchWriter:
    """Commits writes of the same moment in one transaction: all of them succeed, or none."""

    def __init__(self, turns: Turns, store: StoreAccess, writes_max: int) -> None:
        self._turns = turns
        self._store = store
        self._writes_max = writes_max
        self._open: _Batch | None = None

    async def write(self, steps: list[Operation], conditions: list[Compare]) -> int:
        """As :meth:`StoreAccess.write`; concurrent calls must write different keys."""
        if self._open is None or len(self._open.answers) == self._writes_max:
            self._open = _Batch([], [], [])
            self._turns.start_task(self._commit(self._open))
        answer = Promise()
        self._open.steps.extend(steps)
        self._open.conditions.extend(conditions)
        self._open.answers.append(answer)
        revision: int = await answer
        return revision

    async def _commit(self, batch: _Batch) -> None:
        await self._turns.sleep(0)
        if self._open is batch:
            self._open = None
        try:
            revision = await self._store.write(batch.steps, batch.conditions)
        except Exception as error:
            report_if_defect(error)
            for answer in batch.answers:
                answer.fail(error)
        else:
            for answer in batch.answers:
                answer.reply(revision)
