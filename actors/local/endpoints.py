"""Tracks which endpoint records of this machine the store has, and decides what must be written.

A record changes in the transaction that writes its unit's state.  Voters of 0.2.0 refuse an agent's whole
transaction if it contains one; the states are then written alone, and the records follow later.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from fleet.records import ENDPOINTS, EndpointRecord, endpoint_key, names_in_endpoint_key
from kernel.errors import ArgosyError
from kernel.turns import Turns

from ..agent.errors import NotAllowed
from .store import StoreAccess

#: Seconds until records are offered again after a voter has refused them.
RETRY_S = 10.0
#: The lease and value of a record that may exist, with any value.
_UNKNOWN = (0, b"")


def is_not_allowed(error: Exception | None) -> bool:
    """Whether a voter has refused an agent's request, so that nothing was written."""
    return isinstance(error, ArgosyError) and error.code == NotAllowed.code


class StoredEndpoints:
    """The endpoint records that this machine has written, or may have written."""

    def __init__(self, turns: Turns, machine: str, rewrite: Callable[[str], None]) -> None:
        """``rewrite``: called with a unit whose record is out of date."""
        self._turns = turns
        self._machine = machine
        self._rewrite = rewrite
        self._stored: dict[str, tuple[int, bytes]] = {}  # by unit: the record's lease and value
        self._deferred: set[str] = set()  # units whose record waits for the next attempt
        self._is_refused = False

    def changes(self, unit: str, wanted: EndpointRecord | None, lease: int) -> dict[bytes, bytes | None]:
        """The change, if any, that gives the store the ``wanted`` record; None deletes it.

        The record counts as unknown until :meth:`confirm` is called.
        """
        value = wanted.dump() if wanted is not None else None
        if self._stored.get(unit) == (None if value is None else (lease, value)):
            return {}
        if self._is_refused:
            self._deferred.add(unit)
            return {}
        self._stored[unit] = _UNKNOWN
        return {endpoint_key(self._machine, unit): value}

    def confirm(self, changes: Mapping[bytes, bytes | None], lease: int) -> None:
        """Note that the result of :meth:`changes` was committed."""
        for key, value in changes.items():
            unit = names_in_endpoint_key(key)[1]
            if value is None:
                self._stored.pop(unit, None)
            else:
                self._stored[unit] = (lease, value)

    def may_exist(self, unit: str) -> None:
        """Note that an earlier incarnation may have written a record of this unit."""
        self._stored.setdefault(unit, _UNKNOWN)

    def defer(self) -> None:
        """Leave records out of transactions for a while: a voter has refused them."""
        if not self._is_refused:
            self._is_refused = True
            self._turns.after(RETRY_S, self._retry)

    def _retry(self) -> None:
        units, self._deferred, self._is_refused = self._deferred, set(), False
        for unit in sorted(units):
            self._rewrite(unit)

    async def find_stale(self, store: StoreAccess) -> None:
        """Rewrite or delete every record of this machine.  This reads the records of all machines."""
        while True:
            try:
                keys = await store.keys(ENDPOINTS)
                break
            except Exception:  # no quorum, or a voter of 0.2.0
                await self._turns.sleep(RETRY_S)
        for machine, unit in map(names_in_endpoint_key, keys):
            if machine == self._machine:
                self.may_exist(unit)
                self._rewrite(unit)
