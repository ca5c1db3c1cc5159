"""Follows the state of the machine's distribution, and publishes it for the machine's record."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Collection

from msgspec.structs import replace

from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.records import UPDATE_POLICY, DistributionState
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.updates.distribution import Distribution, Selection
from argosy_core.rules.updates.policy import Policy
from argosy_core.rules.updates.restarts import HOST_SERVICES
from kernel.defects import report_if_defect

from ..ingress.messages import INGRESS, ReloadProxy
from ..store_client import StoreClient

logger = logging.getLogger("argosy.updater")

#: Seconds between two looks at the machine, between two searches for updates, and until one that failed is repeated.
LOOK_S = 60.0
SEARCH_S = 6 * 3600.0
SEARCH_AGAIN_S = 900.0
#: The first failed searches are repeated at the next look, so that a mirror's short outage raises no alarm.
_QUICK_RETRIES = 3
#: Seconds after which a search that has not ended is reported. Each of its programs has a shorter limit.
_OVERDUE_S = 4 * 3600.0
_OVERDUE = "apt has not answered for hours; 'systemctl list-units \"run-*\"' shows what is still running"
#: Seconds to wait for a reload of the ingress.
_RELOAD_S = 300.0


class DistributionWatch:
    """A part of the updater."""

    def __init__(
        self, actor: StoreClient, port: Distribution, boot_id: str = "", wall: Callable[[], float] | None = None
    ) -> None:
        self.port = port
        self.state = DistributionState()
        self.is_ready = False  # the state has been read
        self.searched_at = -math.inf
        self._actor = actor
        self._boot_id = boot_id
        self._wall = wall or actor.now
        self._searched_at_wall = -math.inf
        self._looking_since = 0.0  # by the wall clock
        self._problem = ""
        self._failures = 0  # consecutive searches
        self._searched_digest = ""
        self._is_looking = False
        self._policy = actor.mirror(UPDATE_POLICY, self._look_soon, self._look_soon)
        actor.every(LOOK_S, self._on_timer)

    def _look_soon(self, *_: object) -> None:
        if self._policy.ready and not self._is_looking:
            self._is_looking = True
            self._looking_since = self._wall()
            self._actor.start_task(self._look())

    def _on_timer(self) -> None:
        """A look that hangs could not report that itself."""
        if self._is_looking and self._wall() - self._looking_since >= _OVERDUE_S and self.state.problem != _OVERDUE:
            self.state = replace(self.state, problem=_OVERDUE)
            self._actor.system.publish(self.state)
        self._look_soon()

    async def _look(self) -> None:
        item = self._policy.items.get(UPDATE_POLICY)
        is_enabled = item is not None and Policy.load(item.value).security_updates
        if not is_enabled:
            self._problem = ""
            self.searched_at = -math.inf
        self._problem = await self._run(lambda: self.port.manage(is_enabled)) or self._problem
        await self._refresh()
        # The monotonic clock stands still while a virtual machine is suspended.
        age_s = max(self._actor.now() - self.searched_at, self._wall() - self._searched_at_wall)
        if self.state.is_managed and age_s >= self._pause_s():
            await self.search()
        self._is_looking = False

    def _pause_s(self) -> float:
        if self.state.problem:
            return LOOK_S / 2 if self._failures <= _QUICK_RETRIES else SEARCH_AGAIN_S
        if self.state.skipped and self.state.digest != self._searched_digest:
            return 0.0  # Somebody may have installed them.
        return SEARCH_S

    async def search(self) -> None:
        """Look for updates; the state names a failure."""
        self._searched_at_wall = self._wall()
        self._problem = await self._run(self.port.search)
        await self._refresh()
        self.searched_at = self._actor.now()
        self._searched_digest = self.state.digest
        self._failures = self._failures + 1 if self.state.problem else 0

    async def select(self, allowed: Collection[str] | None) -> Selection:
        """Choose the updates for the next installation. There are none if that fails, and the state says why."""
        try:
            selection: Selection = await self._actor.outcome(
                lambda done: self.port.call(lambda: self.port.select(allowed), done)
            )
        except OSError as error:
            logger.warning("%s", error)
            self._problem = str(error)
            await self._refresh()
            return Selection({}, WayBack())
        return selection

    async def install(self) -> str:
        """Install the selected updates; returns why that has failed."""
        failure = await self._run(self.port.install)
        await self._refresh()
        self._searched_digest = self.state.digest
        return failure

    async def restart(self, services: Collection[str]) -> str:
        """Reload the ingress and restart Argosy, if they are among the services.  Return why that has failed."""
        failure = await self._reload_ingress() if INGRESS_UNIT in services else ""
        own = [service for service in HOST_SERVICES if service in services]
        if own and not failure:
            logger.warning("restarting %s, because an update has replaced its files", " and ".join(own))
            failure = await self._run(lambda: self.port.restart(own))
        await self._run(self.port.rescan)
        await self._refresh()
        return failure

    async def _reload_ingress(self) -> str:
        try:
            await self._actor.ask(self._actor.system.find(INGRESS), ReloadProxy(), _RELOAD_S)
        except Exception as error:
            report_if_defect(error)
            return f"the ingress could not be reloaded: {error}"
        return ""

    async def _run(self, work: Callable[[], None]) -> str:
        try:
            await self._actor.outcome(lambda done: self.port.call(work, done))
        except OSError as error:
            logger.warning("%s", error)
            return str(error)
        return ""

    async def fingerprint(self) -> str:
        """Return the present fingerprint of the packages and the kernel."""
        await self._refresh()
        return self.state.fingerprint

    async def _refresh(self) -> None:
        try:
            state = await self._actor.outcome(lambda done: self.port.call(self.port.state, done))
        except OSError as error:
            state, self._problem = self.state, str(error)
        self.state = replace(state, problem=self._problem or state.problem, boot_id=self._boot_id)
        self.is_ready = True
        self._actor.system.publish(self.state)
