"""A machine's copy of the member records of one network."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Mapping
from functools import lru_cache

import msgspec

from argosy_core.rules.network import attachments
from argosy_core.rules.network.records import MEMBERS, MemberRecord
from argosy_core.rules.records import key_of
from argosy_core.store.store import Item

from ..store_client import StoreClient

#: The number of recent member records that need not be decoded when their network is read again.
_DECODED_MAX = 8_192


class NetworkMembers:
    """Follows one network, so that a change in it costs nothing for the machine's other networks."""

    def __init__(self, owner: StoreClient, network: str, machine: str, on_change: Callable[[bool], None]) -> None:
        """``on_change`` is called after each change, with whether it may concern this machine's own records."""
        #: The stored records of this machine's containers, by key.
        self.own: dict[bytes, bytes] = {}
        self._own_prefix = key_of(MEMBERS, network, machine, "")
        self._on_change = on_change
        self._stored: dict[bytes, str] = {}  # the address in each record, by key
        self._sorted: list[str] = []  # those of them that are valid
        self._addresses: tuple[str, ...] = ()
        self._computed_for: tuple[tuple[str, ...], list[str]] | None = None
        self.mirror = owner.mirror(key_of(MEMBERS, network, ""), self._on_reset, self._on_record)

    def addresses(self, subnet: str, local: list[str], further: tuple[str, ...] = ()) -> tuple[str, ...]:
        """Return the sorted addresses of the network's members.

        The machine knows its own subnets better than the store does, so ``local`` replaces the records in them.
        """
        subnets = (subnet, *further)
        if self._computed_for != (subnets, local):
            remote = self._sorted.copy()
            for own in subnets:
                stem = own.rpartition(".")[0]
                # In ASCII, the slash follows the dot.
                del remote[bisect_left(remote, f"{stem}.") : bisect_left(remote, f"{stem}/")]
            self._addresses = tuple(dict.fromkeys(sorted(remote + local)))
            self._computed_for = (subnets, local)
        return self._addresses

    def _on_reset(self, items: Mapping[bytes, Item]) -> None:
        self.own = {key: item.value for key, item in items.items() if key.startswith(self._own_prefix)}
        self._stored = {key: _address_in(item.value) for key, item in items.items()}
        self._sorted = sorted(address for address in self._stored.values() if address)
        self._computed_for = None
        self._on_change(True)

    def _on_record(self, key: bytes, item: Item | None, before: Item | None) -> None:
        is_own = key.startswith(self._own_prefix)
        if former := self._stored.pop(key, ""):
            del self._sorted[bisect_left(self._sorted, former)]
        if item is None:
            self.own.pop(key, None)
        else:
            if address := _address_in(item.value):
                self._stored[key] = address
                insort(self._sorted, address)
            if is_own:
                self.own[key] = item.value
        self._computed_for = None
        self._on_change(is_own)


@lru_cache(_DECODED_MAX)
def _address_in(value: bytes) -> str:
    """Return the address in a member record, or an empty string if the record is invalid."""
    try:
        record = MemberRecord.load(value)
    except msgspec.DecodeError:
        return ""
    return record.address if attachments.is_valid(record) else ""
