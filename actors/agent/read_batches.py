"""Combines an agent's reads of shared ranges, of which it has one request in flight.

A read joins only a request that has not been sent yet, so it stays linearizable.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import islice

from msgspec import DecodeError, convert

from argosy_core.store.store import Item, StoreError
from kernel.mailbox import Promise
from kernel.turns import Turns

from ..replica.messages import CORRUPT, ReplicaError
from .messages import RANGES_MAX, AgentReads, KeyRange
from .shared_ranges import decode_items

#: Seconds for which a read waits for others.
_GATHER_S = 0.002

#: A revision, and the keys of a range at that revision.
Reading = tuple[int, list[tuple[bytes, Item | None]]]


class ReadBatches:
    """Sends the waiting reads in the order of their arrival."""

    def __init__(self, turns: Turns, ask: Callable[[AgentReads], Awaitable[object]]) -> None:
        self._turns = turns
        self._ask = ask
        self._waiting: dict[KeyRange, list[Promise]] = {}
        self._is_sending = False

    async def read(self, wanted: KeyRange) -> Reading | None:
        """Read a range. None means that it needs a request of its own because of its size."""
        answer = Promise()
        self._waiting.setdefault(wanted, []).append(answer)
        if not self._is_sending:
            self._is_sending = True
            self._turns.after(_GATHER_S, self._send_all)
        reading: Reading | None = await answer
        return reading

    async def _send_all(self) -> None:
        while self._waiting:
            ranges = list(islice(self._waiting, RANGES_MAX))
            readers = [self._waiting.pop(wanted) for wanted in ranges]
            try:
                readings = await self._send(ranges)
            except (ReplicaError, StoreError) as error:
                # The reads behind these fail too, or the queue would grow with their retries while no voter answers.
                readers += self._waiting.values()
                self._waiting = {}
                for answers in readers:
                    for answer in answers:
                        answer.fail(error)
            else:
                for answers, reading in zip(readers, readings, strict=True):
                    for answer in answers:
                        answer.reply(reading)
        self._is_sending = False

    async def _send(self, ranges: list[KeyRange]) -> list[Reading | None]:
        answer = await self._ask(AgentReads(ranges))
        try:
            revision, parts = convert(answer, tuple[int, list[bytes | None]], builtin_types=(bytes,))
            if len(parts) != len(ranges):
                raise DecodeError(f"it has {len(parts)} ranges instead of {len(ranges)}")
            return [(revision, decode_items(part)) if part is not None else None for part in parts]
        except DecodeError as error:
            raise ReplicaError(CORRUPT, f"a voter's answer cannot be read: {error}") from None
