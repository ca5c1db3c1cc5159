"""Ends this machine's quarantine if the fault that its probes have found goes away by itself."""

from __future__ import annotations

import logging
from collections.abc import Callable

from msgspec import UNSET
from msgspec.structs import replace

from argosy_core.rules.records.machines import Quarantine

from ..replica.messages import ReplicaError
from ..store_client import StoreClient
from .distribution import DistributionWatch
from .judge import Judge
from .mirror import UpdateMirror
from .own_lock import OwnLock

logger = logging.getLogger("argosy.updater")

#: Seconds between two attempts.
_PAUSE_S = 60.0


class Recovery:
    """A part of the updater. A restart of the host begins the soak again."""

    def __init__(
        self,
        actor: StoreClient,
        stored: UpdateMirror,
        lock: OwnLock,
        judge: Judge,
        watch: DistributionWatch,
        wall: Callable[[], float],
    ) -> None:
        self._actor = actor
        self._stored = stored
        self._lock = lock
        self._judge = judge
        self._watch = watch
        self._wall = wall
        self._passing_since: float | None = None
        self._is_running = False

    def start(self) -> None:
        """Repeat the probes for as long as the machine is in quarantine."""
        if not self._is_running:
            self._is_running = True
            self._actor.start_task(self._run())

    async def _run(self) -> None:
        self._passing_since = None
        await self._actor.sleep(_PAUSE_S)
        while not self._stored.is_ready or self._stored.orders()[0].quarantine:
            try:
                await self._attempt()
            except ReplicaError as error:
                logger.info("the quarantine is not tested: %s", error)
            await self._actor.sleep(_PAUSE_S)
        self._is_running = False

    async def _attempt(self) -> None:
        orders, _ = self._stored.orders()
        quarantine = orders.quarantine
        if not quarantine or not await self._works_unchanged(quarantine):
            self._passing_since = None
        elif self._passing_since is None:
            self._passing_since = self._wall()
        elif self._wall() >= self._passing_since + self._stored.policy().soak:
            await self._end(quarantine)

    async def _works_unchanged(self, quarantine: Quarantine) -> bool:
        """A repair says nothing in favor of the update, so only a person ends the quarantine after one."""
        if not quarantine.required or not await self._judge.passes(quarantine):
            return False
        return await self._watch.fingerprint() == quarantine.fingerprint

    async def _end(self, quarantine: Quarantine) -> None:
        """Withdraw the turn's failure too, so that a halted round goes on."""
        orders, _ = self._stored.orders()
        turn = orders.turn
        if orders.quarantine != quarantine or turn is None or not turn.is_over:
            return
        if turn.failure == quarantine.reason:
            turn = replace(turn, failure="", is_canceled=False)
        await self._lock.change_orders({"quarantine": UNSET, "turn": turn})
        logger.warning("the quarantine has ended, because all probes have passed for a whole soak")
