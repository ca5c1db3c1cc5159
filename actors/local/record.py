"""Keeps the machine's public record in the store up to date."""

from __future__ import annotations

from collections.abc import Callable

from argosy_core.rules.records import MACHINES, MachineRecord, key_of
from kernel.turns import Turns

from .store import StoreAccess, put

#: Seconds until a write that failed is repeated.
RETRY_S = 1.0


class RecordWriter:
    """Writes one version at a time, so that an older one does not replace a newer one, until the store has the last."""

    def __init__(
        self, turns: Turns, store: StoreAccess, record: Callable[[], MachineRecord], has_lease: Callable[[], bool]
    ) -> None:
        self._turns = turns
        self._store = store
        self._record = record
        self._has_lease = has_lease
        self._is_outdated = False
        self._is_writing = False

    def changed(self) -> None:
        """Note that the stored record may be out of date."""
        self._is_outdated = True
        self.resume()

    def resume(self) -> None:
        """Write the record if it has changed; only a machine that holds its lease does."""
        if self._is_outdated and not self._is_writing:
            self._is_writing = True
            self._turns.start_task(self._write())

    async def write_once(self) -> bool:
        """Try once to write the current record, even without a lease; returns whether the write is confirmed."""
        record = self._record()
        return await self._store.report(put(key_of(MACHINES, record.id), record.dump()))

    async def _write(self) -> None:
        while self._is_outdated and self._has_lease():
            self._is_outdated = False
            if not await self.write_once():
                self._is_outdated = True
                await self._turns.sleep(RETRY_S)
        self._is_writing = False
