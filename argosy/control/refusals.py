"""The part of the audit log that holds the commands which a caller's role refused.

Anybody with a role can cause refusals at will, so they have their own keys, their own limits and a bounded rate of
writes.  They never displace the entry of a change, and a caller with many displaces its own first.
"""

from __future__ import annotations

import logging
from collections import defaultdict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec.structs import replace

from actors.replica.messages import Propose, Query
from actors.store_client import StoreClient
from argosy_core.rules.records import REFUSALS, AuditEntry, key_of, names_in
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Store, prefix_end
from kernel.defects import report_if_defect

logger = logging.getLogger("argosy.audit")

#: The most refusals that are retained: in total, and for one caller.
REFUSALS_MAX = 1_000
CALLER_REFUSALS_MAX = 100
#: The most refusals of one caller in a write (the others are counted), and the seconds between writes.
BATCH_MAX = 20
PAUSE_S = 1.0


@dataclass(slots=True)
class _Batch:
    """The refusals of one caller that are not stored yet: the first ones, and the last."""

    entries: list[tuple[bytes, AuditEntry]] = field(default_factory=list)
    omitted: int = 0

    def add(self, key: bytes, entry: AuditEntry) -> None:
        if len(self.entries) >= BATCH_MAX:
            self.entries.pop()
            self.omitted += 1
            entry = replace(entry, about=f"{entry.about} (after {self.omitted} refusals that are not listed)".lstrip())
        self.entries.append((key, entry))


class RefusalLog:
    """Stores the refusals of one host; the callers' answers do not wait for it."""

    def __init__(self, actor: StoreClient) -> None:
        self._actor = actor
        self._waiting: dict[str, _Batch] = {}
        self._is_writing = False

    def add(self, name: str, entry: AuditEntry) -> None:
        """Store an entry soon; ``name`` is unique, and sorts by time."""
        self._waiting.setdefault(entry.who, _Batch()).add(key_of(REFUSALS, entry.who, name), entry)
        if not self._is_writing:
            self._is_writing = True
            self._actor.start_task(self._write())

    async def _write(self) -> None:
        while self._waiting:
            batches = self._waiting
            self._waiting = {}
            entries = dict(pair for batch in batches.values() for pair in batch.entries)
            try:
                await self._store(entries)
            except Exception as error:
                report_if_defect(error)
                logger.warning("refused commands of %s could not be logged: %s", ", ".join(batches), error)
            await self._actor.sleep(PAUSE_S)
        self._is_writing = False

    async def _store(self, entries: dict[bytes, AuditEntry]) -> None:
        def read(store: Store) -> list[bytes]:
            return [key for key, _ in store.range(REFUSALS, prefix_end(REFUSALS))]

        stored = await self._actor.ask(self._actor.raft_ref, Query(read), 6.0)
        evicted = surplus([*stored, *entries])
        steps = [commands.delete(key) for key in stored if key in evicted]
        steps += [commands.put(key, entry.dump()) for key, entry in entries.items() if key not in evicted]
        for first in range(0, len(steps), TXN_OPERATIONS_MAX):
            transaction = commands.txn([], steps[first : first + TXN_OPERATIONS_MAX])
            await self._actor.ask(self._actor.raft_ref, Propose(transaction), 6.0)


def surplus(keys: Iterable[bytes]) -> set[bytes]:
    """The keys beyond the limits: each time the oldest one of the caller who has the most."""
    by_caller: dict[str, deque[str]] = defaultdict(deque)
    for key in sorted(keys):
        caller, name = names_in(REFUSALS, key)
        by_caller[caller].append(name)
    evicted = set[bytes]()
    total = sum(map(len, by_caller.values()))
    while total:
        caller = min(
            (who for who in by_caller if by_caller[who]), key=lambda who: (-len(by_caller[who]), by_caller[who][0])
        )
        if total <= REFUSALS_MAX and len(by_caller[caller]) <= CALLER_REFUSALS_MAX:
            break
        evicted.add(key_of(REFUSALS, caller, by_caller[caller].popleft()))
        total -= 1
    return evicted
