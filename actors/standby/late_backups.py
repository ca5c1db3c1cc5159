"""Searches the repositories of a recovered cluster for backups that the replaced one still makes."""

from __future__ import annotations

import logging
import math
from functools import partial
from typing import Any, ClassVar

from argosy_core.rules.cluster.late_writes import late_backups
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage
from argosy_core.rules.url_passwords import without_password
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.actor import handles
from kernel.defects import report_if_defect
from kernel.ports.protocols import Volumes

from ..backups.repositories import chosen_repositories, open_repository
from ..leader.leader_actor import WRITE_S, LeaderActor, Round
from ..ports import Ports
from ..replica.messages import Query
from .late_writes import SearchBackups, report

logger = logging.getLogger("argosy.leader")

#: The pause between two searches is this share of the time since the recovery, within these seconds.
PAUSE_SHARE = 0.05
PAUSE_S_MIN = 60.0
PAUSE_S_MAX = 86_400.0
#: The share of that pause after which a request begins another search.
_REQUEST_SHARE = 1 / 60


def _repositories(store: Store) -> list[str]:
    return sorted({address for _, address in chosen_repositories(store)})


class LateBackups(LeaderActor):
    """In a cluster that was never recovered, it only mirrors one missing key."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (LINEAGE,)

    def __init__(self, cluster: str, volumes: Volumes, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._cluster = cluster
        self._volumes = volumes
        self._due_at = 0.0
        self._searched_at = -math.inf  # infinite while a search is running

    def on_lead(self) -> None:
        """Leave the repositories to the restores of a takeover at first."""
        self._due_at = self.now() + PAUSE_S_MIN

    @property
    def _lineage(self) -> Lineage:
        item = self.items(LINEAGE).get(LINEAGE)
        return Lineage.load(item.value).of(self._cluster) if item is not None else Lineage()

    @property
    def _pause_s(self) -> float:
        """Infinite unless the cluster was recovered."""
        ages = [self._ports.clock.wall() - recovery.time for recovery in self._lineage.recoveries]
        return min(max(PAUSE_S_MIN, PAUSE_SHARE * ages[-1]), PAUSE_S_MAX) if ages else math.inf

    async def reconcile(self) -> Round:
        """Search, if that is due."""
        if not self._lineage.recoveries:
            return Round()
        if self.now() >= self._due_at:
            self._due_at = self.now() + self._pause_s
            await self._search()
        return Round(again_s=max(self._due_at - self.now(), 1.0))

    @handles(SearchBackups)
    async def _on_search(self, _: SearchBackups) -> None:
        if self.now() - self._searched_at > _REQUEST_SHARE * self._pause_s:
            await self._search()

    async def _search(self) -> None:
        if self._searched_at == math.inf:
            return
        self._searched_at = math.inf
        try:
            for address in await self.ask(self.raft_ref, Query(_repositories), WRITE_S):
                await self._search_in(address)
        except Exception as error:  # The replica is busy.
            report_if_defect(error)
        self._searched_at = self.now()

    async def _search_in(self, address: str) -> None:
        try:
            listing = partial(self._volumes.snapshots, await open_repository(self, address), False)
            sightings = list(late_backups(self._lineage, await self.outcome(partial(self._volumes.call, listing))))
            guards, steps = await self.ask(self.raft_ref, Query(partial(report, sightings=sightings)), WRITE_S)
            if steps:
                await self.change(commands.txn(guards, steps))
        except Exception as error:  # The backups to that repository fail too, and report it.
            report_if_defect(error)
            logger.info("%s was not searched for a replaced cluster's backups: %s", without_password(address), error)
