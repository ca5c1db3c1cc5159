"""Copies every key of the store to a key of etcd, for programs and operators that read it there.

The log in etcd (``actors/replica/etcd_voter.py``) is authoritative; the copies follow it shortly, and Argosy never
reads them.  The leader writes them.  A new leader compares all of them first.
"""

from __future__ import annotations

import logging
from typing import Any, ClassVar

from argosy_core.store.store import Item, prefix_end
from kernel.ports.protocols import Etcd, EtcdChange, EtcdError, EtcdRange

from ...ports import Ports
from ..leader_actor import LeaderActor, Round

logger = logging.getLogger("argosy.raft")

#: Keys, and bytes of values, that are written together; a longer value is not copied.
KEYS_MAX = 100
BYTES_MAX = 1024 * 1024
#: Copies that are compared at a time.
PAGE_KEYS = 500
#: Seconds for which changes are collected before they are copied.
GATHER_S = 0.1
#: Seconds before a failed request is repeated.
AGAIN_S = 2.0


class EtcdKeys(LeaderActor):
    """Keeps a copy of each key of the store in etcd while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (b"",)

    def __init__(self, prefix: str, etcd: Etcd, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._prefix = f"{prefix}/keys".encode()
        self._writer = f"{prefix}/copied-by".encode()  # holds the term of the leader that writes the copies
        self._etcd = etcd
        self._changed: dict[bytes, None] = {}  # keys whose copies are out of date
        self._reading = 0  # counts the terms, and the times that the store was read
        self._compared = 0  # the reading with which all copies were compared

    def on_lead(self) -> None:
        """Reset the state of the previous term."""
        self._reading += 1
        self._changed = {}

    def on_mirror_ready(self) -> None:
        """Compare all copies."""
        self._reading += 1
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Copy a key."""
        self._changed[key] = None
        self.wake()

    async def reconcile(self) -> Round:
        """Write the changed keys; after the store was read, first find them by comparing all copies."""
        reading = self._reading
        try:
            revision = await self._take_over() if self._changed or self._compared != reading else 0
            if revision and self._compared != reading:
                await self._compare(reading)
                self._compared = reading
            while revision and self._changed and reading == self._reading:
                await self.sleep(GATHER_S)
                revision = await self._copy(revision)
        except EtcdError as error:
            logger.info("keys are copied to etcd later: %s", error)
            await self.sleep(AGAIN_S)  # however many keys change meanwhile
            self.wake()
        return Round()

    async def _take_over(self) -> int:
        """The revision at which this leader began to write copies; 0 if a later leader has taken over."""
        [found] = await self.outcome(lambda done: self._etcd.read([EtcdRange(self._writer)], done))
        if found and int(found[0].value) >= self.term:
            return found[0].revision if int(found[0].value) == self.term else 0
        before = found[0].revision if found else 0
        own = (self._writer, str(self.term).encode(), 0)
        return await self._write(EtcdChange(((self._writer, before),), (own,)))

    async def _write(self, change: EtcdChange) -> int:
        revision: int = await self.outcome(lambda done: self._etcd.change(change, done))
        return revision

    async def _compare(self, reading: int) -> None:
        """Find the copies that differ from the store."""
        start = self._prefix
        end = prefix_end(self._prefix)
        missing = set(self.items(b""))
        while reading == self._reading:
            page = EtcdRange(start, end, PAGE_KEYS)
            [found] = await self.outcome(lambda done, page=page: self._etcd.read([page], done))  # type: ignore[misc]
            for copy in found:
                key = copy.key.removeprefix(self._prefix)
                item = self.items(b"").get(key)
                missing.discard(key)
                if item is None or item.value != copy.value:
                    self._changed[key] = None
            if len(found) < PAGE_KEYS:
                break
            start = found[-1].key + b"\0"
        self._changed.update(dict.fromkeys(sorted(missing)))

    async def _copy(self, revision: int) -> int:
        """Write some copies; returns the same revision, or 0 if another leader has taken over."""
        puts: list[tuple[bytes, bytes, int]] = []
        deletes: list[tuple[bytes, bytes]] = []
        size = 0
        while self._changed and len(puts) + len(deletes) < KEYS_MAX:
            key = next(iter(self._changed))
            item = self.items(b"").get(key)
            copy = self._prefix + key
            if item is None or len(item.value) > BYTES_MAX:
                deletes.append((copy, copy + b"\0"))
            elif size and size + len(item.value) > BYTES_MAX:
                break
            else:
                puts.append((copy, item.value, 0))
                size += len(item.value)
            del self._changed[key]
        try:
            is_written = await self._write(EtcdChange(((self._writer, revision),), tuple(puts), tuple(deletes)))
        except EtcdError:
            copies = [put[0] for put in puts] + [delete[0] for delete in deletes]
            self._changed.update(dict.fromkeys(copy.removeprefix(self._prefix) for copy in copies))
            raise
        return revision if is_written else 0
