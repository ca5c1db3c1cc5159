"""Lets services follow their data to a distant site, on the Raft leader.

The control actor chooses the moves; see ``argosy/control/handlers/machine/following.py``. This actor has the targets
fetch the images first, so that no service is stopped for a download, or for one that fails.
"""

from __future__ import annotations

import logging

import msgspec

from argosy_core.rules.cluster.geography import DISTANCES
from argosy_core.rules.images.standby import Need, Purpose
from kernel.actor import Ref
from kernel.defects import report_if_defect
from transport.router import Router

from ...operator.verbs.distances import FOLLOW_HERE, Follower
from ...ports import Ports
from ..images.standby_requests import Fetched, StandbyRequests
from ..leader_actor import LeaderActor, Round

logger = logging.getLogger("argosy.scheduler")

#: Seconds between two searches, and the longest time that one may take.
SEARCH_S = 20.0
_ANSWER_S = 120.0
#: Seconds for which a unit stays after its image could not be fetched.
RETRY_S = 600.0


class DataFollowers(LeaderActor):
    """Is idle unless some sites are distant from each other."""

    PREFIXES = (DISTANCES,)
    gather_s = SEARCH_S

    def __init__(self, here: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._requests = StandbyRequests(self, here, router)
        self._retry_at: dict[str, float] = {}

    async def reconcile(self) -> Round:
        """Prepare the moves that are due, and begin those that still are afterwards."""
        if not self.items(DISTANCES):
            return Round()
        self._retry_at = {unit: due for unit, due in self._retry_at.items() if due > self.now()}
        prepared = {}
        for follower in await self._follow({}):
            if await self._fetch_images(follower):
                prepared[follower.unit] = follower.target
            else:
                self._retry_at[follower.unit] = self.now() + RETRY_S
        if prepared and self.active:
            await self._follow(prepared)
        return Round(again_s=SEARCH_S)

    async def _follow(self, prepared: dict[str, str]) -> list[Follower]:
        request = FOLLOW_HERE(prepared=prepared, skipped=tuple(self._retry_at))
        try:
            return msgspec.convert(await self.ask(self.system.find("control"), request, _ANSWER_S), list[Follower])
        except Exception as error:
            report_if_defect(error)
            logger.warning("the search for services that are far from their data will be repeated: %r", error)
            return []

    async def _fetch_images(self, follower: Follower) -> bool:
        for needed in follower.images:
            need = Need(Purpose.SPARE, needed.unit, needed.content, needed.image, follower.source, follower.target)
            outcome, reason = await self._requests.fetch(need, follower.target, lambda: self.active)
            if outcome is not Fetched.DONE:
                logger.info("%s does not follow its data yet, for lack of its image: %s", follower.unit, reason)
                return False
        return True
