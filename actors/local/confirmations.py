"""Waits until every ingress has confirmed that it has no more requests for a withdrawn instance."""

from __future__ import annotations

import msgspec

from brain.store import Item
from fleet.ingress.records import SERVING, Confirmation, confirmation_key, confirmations_prefix
from fleet.records import EndpointRecord, name_in
from kernel.mailbox import Promise

from ..store_client import StoreClient

#: Machines that the warning about missing confirmations names.
NAMED_MAX = 5


class Confirmations:
    """One wait, which begins once the withdrawal is stored: an ingress that starts later never uses the instance."""

    def __init__(self, owner: StoreClient, endpoint: EndpointRecord) -> None:
        self._owner = owner
        self._endpoint = endpoint
        self._missing: set[str] = set()  # machines
        self._over = Promise()
        self._serving = owner.mirror(SERVING, self._on_reset, self._on_change)
        self._confirmed = owner.mirror(
            confirmations_prefix(endpoint.machine, endpoint.unit), self._on_reset, self._on_change
        )
        self._record = owner.mirror(endpoint.key, self._on_reset, lambda *_: self._check())
        self._mirrors = (self._serving, self._confirmed, self._record)

    async def wait(self, seconds: float) -> str:
        """What is missing after this time; empty as soon as nothing is."""
        timer = self._owner.after(seconds, self._end)
        await self._over
        timer.cancel()
        for mirror in self._mirrors:
            self._owner.drop_mirror(mirror)
        if self._is_complete():
            return ""
        if not self._is_ready():
            return "the store does not answer"
        return f"the ingress has not confirmed on {', '.join(sorted(self._missing)[:NAMED_MAX])}"

    def _on_reset(self, _: dict[bytes, Item]) -> None:
        machines = (name_in(SERVING, key) for key in self._serving.items)
        self._missing = {machine for machine in machines if self._is_missing(machine)}
        self._check()

    def _on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        machine = key.rpartition(b"/")[2].decode()
        if self._is_missing(machine):
            self._missing.add(machine)
        else:
            self._missing.discard(machine)
        self._check()

    def _is_missing(self, machine: str) -> bool:
        if SERVING + machine.encode() not in self._serving.items:
            return False
        item = self._confirmed.items.get(confirmation_key(self._endpoint.machine, self._endpoint.unit, machine))
        try:
            return item is None or Confirmation.load(item.value).withdrawal != self._endpoint.withdrawal
        except msgspec.DecodeError:
            return True

    def _is_ready(self) -> bool:
        return all(mirror.ready for mirror in self._mirrors)

    def _is_complete(self) -> bool:
        """Nobody confirms a record that does not exist: it has ended with a lease, and was not accepted again."""
        return self._is_ready() and (not self._missing or self._endpoint.key not in self._record.items)

    def _check(self) -> None:
        if self._is_complete():
            self._end()

    def _end(self) -> None:
        if not self._over.done:
            self._over.reply(None)
