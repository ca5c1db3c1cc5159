"""Waits until every ingress has confirmed that it has no more requests for a withdrawn instance or a paused route."""

from __future__ import annotations

import msgspec

from argosy_core.rules.ingress.pauses import IN_FLIGHT_S, PAUSES, Pause, under_other_name
from argosy_core.rules.ingress.records import CONFIG, SERVING, Confirmation, confirmation_key, confirmations_prefix
from argosy_core.rules.records import EndpointRecord, key_of, name_in
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.mailbox import Promise

from ..store_client import StoreClient
from .store import StoreAccess

#: Machines that the warning about missing confirmations names.
NAMED_MAX = 5
#: Seconds in which the scheduler notices that a shutdown has reached a unit.
_NOTICE_S = 1.0


async def await_held_routes(owner: StoreClient, endpoint: EndpointRecord, is_shutdown: bool) -> str | None:
    """Wait until every ingress holds the routes that are paused for a unit.

    Return what is missing at the end, or None if no route is paused.
    """
    store = StoreAccess(owner, owner.raft_ref)
    try:
        if is_shutdown and await store.get(CONFIG, IN_FLIGHT_S) is not None:
            await owner.sleep(_NOTICE_S)
        item = await store.get(key_of(PAUSES, endpoint.unit), IN_FLIGHT_S)
        item = item or await store.get(key_of(PAUSES, under_other_name(endpoint.unit)), IN_FLIGHT_S)
    except Exception as error:  # There is no quorum.
        report_if_defect(error)
        return None
    if item is None:
        return None
    pause = Pause.load(item.value)
    if pause.fence != endpoint.fence or not pause.routes:
        return None
    return await Confirmations(owner, endpoint, pause_revision=item.mod).wait(pause.finish_s)


class Confirmations:
    """One wait, which begins once the withdrawal is stored: an ingress that starts later never uses the instance."""

    def __init__(self, owner: StoreClient, endpoint: EndpointRecord, pause_revision: int = 0) -> None:
        """With ``pause_revision``, it waits for the confirmations of the unit's pause instead."""
        self._owner = owner
        self._endpoint = endpoint
        self._number = pause_revision or endpoint.withdrawal
        self._name = endpoint.unit if pause_revision else endpoint.local_name
        self._missing: set[str] = set()  # machines
        self._over = Promise()
        self._serving = owner.mirror(SERVING, self._on_reset, self._on_change)
        self._confirmed = owner.mirror(
            confirmations_prefix(endpoint.machine, self._name), self._on_reset, self._on_change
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
        item = self._confirmed.items.get(confirmation_key(self._endpoint.machine, self._name, machine))
        try:
            return item is None or Confirmation.load(item.value).withdrawal != self._number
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
