"""Follows the state of the machine's distribution, and publishes it for the machine's record."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable

from msgspec.structs import replace

from fleet.records import UPDATE_POLICY, DistributionState
from fleet.updates.distribution import Distribution
from fleet.updates.policy import Policy

from ..store_client import StoreClient

logger = logging.getLogger("argosy.updater")

#: Seconds between two looks at the machine, between two searches for updates, and until one that failed is repeated.
LOOK_S, SEARCH_S, SEARCH_AGAIN_S = 60.0, 6 * 3600.0, 900.0


class DistributionWatch:
    """A part of the updater."""

    def __init__(self, actor: StoreClient, port: Distribution) -> None:
        self.port = port
        self.state = DistributionState()
        self.is_ready = False  # the state has been read
        self.searched_at = -math.inf
        self._actor = actor
        self._problem = ""
        self._is_looking = False
        self._policy = actor.mirror(UPDATE_POLICY, self._look_soon, self._look_soon)
        actor.every(LOOK_S, self._look_soon)

    def _look_soon(self, *_: object) -> None:
        if self._policy.ready and not self._is_looking:
            self._is_looking = True
            self._actor.start_task(self._look())

    async def _look(self) -> None:
        item = self._policy.items.get(UPDATE_POLICY)
        is_enabled = item is not None and Policy.load(item.value).security_updates
        if not is_enabled:
            self._problem, self.searched_at = "", -math.inf
        self._problem = await self._run(lambda: self.port.manage(is_enabled)) or self._problem
        await self._refresh()
        pause = SEARCH_AGAIN_S if self._problem else SEARCH_S
        if self.state.is_managed and self._actor.now() >= self.searched_at + pause:
            await self.search()
        self._is_looking = False

    async def search(self) -> None:
        """Look for updates; the state names a failure."""
        self._problem = await self._run(self.port.search)
        await self._refresh()
        self.searched_at = self._actor.now()

    async def install(self) -> str:
        """Install the updates; returns why that has failed."""
        failure = await self._run(self.port.install)
        await self._refresh()
        return failure

    async def _run(self, work: Callable[[], None]) -> str:
        try:
            await self._actor.outcome(lambda done: self.port.call(work, done))
        except OSError as error:
            logger.warning("%s", error)
            return str(error)
        return ""

    async def _refresh(self) -> None:
        try:
            state = await self._actor.outcome(lambda done: self.port.call(self.port.state, done))
        except OSError as error:
            state, self._problem = self.state, str(error)
        self.state, self.is_ready = replace(state, problem=self._problem), True
        self._actor.system.publish(self.state)
