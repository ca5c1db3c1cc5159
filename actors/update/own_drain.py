"""The drain of this machine before an update or a reboot: its facts and its steps."""

from __future__ import annotations

from dataclasses import replace

from fleet.records import BY_UPDATER, Drain
from fleet.records.machines import DrainImages
from fleet.updates.states import Facts
from fleet.volumes.movable import SETTLE_S
from fleet.withdrawal import CONFIRM_S_MAX

from ..store_client import StoreClient
from .mirror import UpdateMirror
from .own_lock import OwnLock

#: Seconds until a drain that did not finish is tried again.
DRAIN_RETRY_S = 300.0
#: Seconds that units have to leave the traffic and stop, once the drain limit is reached.
STOP_S = CONFIRM_S_MAX + 30.0
#: Seconds between two extensions of the lock's phase while a drain waits for images.
_EXTEND_S = 30.0


class OwnDrain:
    """A part of the updater."""

    def __init__(self, actor: StoreClient, stored: UpdateMirror, lock: OwnLock) -> None:
        self.again_at = 0.0  # Unix time of the next attempt after a drain that did not finish
        self._actor = actor
        self._stored = stored
        self._lock = lock
        self._began = actor.now()
        self._extend_at = 0.0
        self._last_pull_failure = ""
        self._last_units: tuple[str, ...] = ()
        self._last_units_at = 0.0

    def add_facts(self, facts: Facts) -> Facts:
        """These facts, with those of the drain."""
        drain = self._stored.orders()[0].drain
        left = self._units_left()
        images = DrainImages()
        if left and drain is not None and drain.images is not None:
            images = drain.images
        if drain is None or not (facts.token or facts.foreign) or images.waiting:
            self.restart_clock()
        return replace(
            facts,
            again_at=self.again_at,
            last_pull_failure=self._last_pull_failure,
            draining=drain is not None,
            drained_by_operator=drain is not None and drain.by != BY_UPDATER,
            left=left,
            awaited_image=images.summary,
            has_pull_failed=bool(images.failed),
            drained_for=self._actor.now() - self._began,
            drain_limit=self._stored.policy().drain_limit + STOP_S,
        )

    def restart_clock(self) -> None:
        """Count the drain limit from now."""
        self._began = self._actor.now()

    async def begin(self, facts: Facts, purpose: str) -> None:
        """Ask the leader to move this machine's units."""
        limit = self._stored.policy().drain_limit
        await self._lock.set_phase(facts, "draining", limit + STOP_S + 30)
        drain = Drain(round(facts.now, 3), round(facts.now + limit, 3), purpose, BY_UPDATER)
        await self._lock.change_orders({"drain": drain})

    async def await_images(self, facts: Facts) -> None:
        """Keep the lock from becoming overdue."""
        if self._actor.now() >= self._extend_at:
            await self._lock.set_phase(facts, "draining", facts.drain_limit + 2 * _EXTEND_S)
            self._extend_at = self._actor.now() + _EXTEND_S

    def postpone(self, facts: Facts) -> None:
        """Delay the next attempt, if this one has not emptied the machine."""
        if facts.draining and facts.left:
            self.again_at = facts.now + DRAIN_RETRY_S
            self._last_pull_failure = facts.awaited_image if facts.has_pull_failed else ""

    async def end(self, facts: Facts) -> None:
        """Let units come back, unless an operator has drained the machine."""
        orders, _ = self._stored.orders()
        if facts.draining and not facts.drained_by_operator:
            await self._lock.change_orders({"drain": None, "rebooting": None})
        elif orders.rebooting is not None:
            await self._lock.change_orders({"rebooting": None})

    def _units_left(self) -> tuple[str, ...]:
        left = self._stored.units_left()
        if left:
            self._last_units = left
            self._last_units_at = self._actor.now()
        is_settling = self._stored.has_volumes and self._actor.now() - self._last_units_at < SETTLE_S
        return self._last_units if is_settling else left
