"""This machine's return to its previous system: how it differs from an update to the other slot."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from argosy_core.rules.updates.states import Facts
from kernel.ports.boot_record import BootRecord, Rollback
from kernel.ports.protocols import Slots

from ..machine import Identity
from ..store_client import StoreClient
from .previous_system import examine_previous, unreadable_records

_UNDRAINED = "it was undrained, or its services did not work elsewhere; to skip their test, drain it yourself first"


class OwnRollback:
    """A part of the updater. The order is in the boot record, so it outlasts a power cut."""

    def __init__(
        self,
        actor: StoreClient,
        identity: Identity,
        slots: Slots,
        change_record: Callable[[Callable[[BootRecord], None]], Awaitable[None]],
    ) -> None:
        self._actor = actor
        self._identity = identity
        self._slots = slots
        self._change_record = change_record
        self._drained_token = 0  # of the lock under which a drain was seen
        self._returned_token = 0  # of the lock that the updater itself gives back

    def add_facts(self, facts: Facts, order: Rollback) -> Facts:
        """Return these facts with the previous system as their target. A person has ordered it: no window applies."""
        if order.failure:
            return replace(facts, refused=f"the rollback to version {order.version} has failed: {order.failure}")
        if facts.draining and not facts.drained_by_operator:
            self._drained_token = facts.token
        is_undrained = not facts.draining and facts.token == self._drained_token != self._returned_token
        halted = _UNDRAINED if facts.token and is_undrained else ""
        return replace(facts, target=order.version, staged=True, window="", halted=halted, is_rollback=True)

    async def call_off(self, facts: Facts) -> None:
        """End this attempt. If somebody else has ended its drain, another one would only move the services again."""
        if facts.halted:
            await self._change_record(lambda record: record.fail_rollback(facts.halted))
        self._returned_token = facts.token

    async def confirm(self, order: Rollback | None) -> bool:
        """Repeat the checks, since the data may have changed during the wait. Return whether the machine may reboot."""
        if order is None:
            return False
        previous = await examine_previous(self._actor, self._slots, self._identity.id, order.is_forced)
        objections = list(previous.objections)
        if self._identity.role != "agent":
            objections += await unreadable_records(self._actor, previous.argosy)
        if objections:
            await self._change_record(lambda record: record.fail_rollback(objections[0]))
            return False
        return True

    async def begin_trial(self, seconds: float) -> None:
        """Have the previous system started next."""
        await self._change_record(lambda record: record.begin_rollback(seconds))
