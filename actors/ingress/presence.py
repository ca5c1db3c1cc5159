"""The records by which stopping units know of this machine's ingress: that it serves, and what it has confirmed."""

from __future__ import annotations

import logging

from argosy_core.rules.ingress.records import CONFIRMATIONS, SERVING
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.actor import Timer
from kernel.defects import report_if_defect
from kernel.mailbox import Promise

from ..local.store import StoreAccess, put
from ..store_client import StoreClient

logger = logging.getLogger("argosy.ingress")

#: Seconds before a failed write is repeated.
RETRY_S = 0.3
#: Seconds for which an obsolete confirmation may wait for another write.  Its number keeps it from counting again.
_OBSOLETE_S = 30.0
#: The lease and value of a record that may exist.
_UNKNOWN = (0, b"")


class Presence:
    """Keeps the records equal to the wanted ones, bound to whichever lease the machine holds."""

    def __init__(self, owner: StoreClient, machine: str) -> None:
        self._owner = owner
        self._store = StoreAccess(owner, owner.raft_ref)
        self._machine = machine
        self._alive_key = key_of(ALIVE, machine)
        self._serving_key = key_of(SERVING, machine)
        self._wanted: dict[bytes, bytes] | None = None  # None: what an earlier host process wrote stays
        self._stored: dict[bytes, tuple[int, bytes]] | None = None  # lease and value; None until they are read
        self._lease = 0
        self._is_writing = False
        self._cleanup: Timer | None = None
        self._waiting: list[Promise] = []
        owner.mirror(self._alive_key, lambda items: self._on_alive(items.get(self._alive_key)), self._on_alive_change)

    def set(self, is_serving: bool, confirmations: dict[bytes, bytes], defers_cleanup: bool = False) -> None:
        """Replace the wanted records.

        With ``defers_cleanup``, confirmations are deleted with the next one, which halves the writes of an update.
        """
        before = self._wanted
        self._wanted = wanted = {self._serving_key: b"", **confirmations} if is_serving else {}
        if wanted == before:
            return
        if not (defers_cleanup and is_serving and before and wanted.items() <= before.items()):
            self._wake()
        elif self._cleanup is None:
            self._cleanup = self._owner.after(_OBSOLETE_S, self._wake)

    async def flush(self) -> None:
        """Wait until the records are bound to the machine's current lease."""
        self._on_alive(await self._store.get(self._alive_key))
        if self._is_writing:
            self._waiting.append(written := Promise())
            await written

    def _on_alive_change(self, key: bytes, item: Item | None, _: Item | None) -> None:
        if key == self._alive_key:
            self._on_alive(item)

    def _on_alive(self, item: Item | None) -> None:
        self._lease = item.lease if item is not None else 0
        self._wake()

    def _wake(self) -> None:
        if self._cleanup is not None:
            self._cleanup.cancel()
            self._cleanup = None
        if not self._is_writing and self._wanted is not None:
            self._is_writing = True
            self._owner.start_task(self._write_all())

    async def _write_all(self) -> None:
        while True:
            try:
                if not await self._write_some():
                    break
            except Exception as error:  # there is no quorum, or the lease has just ended
                report_if_defect(error)
                logger.debug("the records of the ingress are not written yet: %s", error)
                await self._owner.sleep(RETRY_S)
        self._is_writing = False
        waiting = self._waiting
        self._waiting = []
        for written in waiting:
            written.reply(None)

    async def _write_some(self) -> bool:
        """Write one transaction; False if there is nothing to write."""
        if self._stored is None:
            own = [key for key in await self._store.keys(CONFIRMATIONS) if key.endswith(f"/{self._machine}".encode())]
            self._stored = dict.fromkeys([self._serving_key, *own], _UNKNOWN)
        stored = self._stored
        wanted = self._wanted or {}
        lease = self._lease
        outdated = [key for key, value in wanted.items() if lease and stored.get(key) != (lease, value)]
        keys = [*outdated, *sorted(stored.keys() - wanted.keys())][:TXN_OPERATIONS_MAX]
        if not keys:
            return False
        stored.update(dict.fromkeys(keys, _UNKNOWN))
        await self._store.write(
            [put(key, wanted[key], lease) if key in wanted else commands.delete(key) for key in keys]
        )
        for key in keys:
            if key in wanted:
                stored[key] = lease, wanted[key]
            else:
                del stored[key]
        return True
