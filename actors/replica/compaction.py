"""Proposes the limits and the compactions of history that ``argosy_core/store/retention.py`` asks for.

A part of the Raft peer.
"""

from __future__ import annotations

import logging

from argosy_core.store import commands, retention
from argosy_core.store.commands import Command
from argosy_core.store.retention import AutoCompaction
from argosy_core.store.store import StoreError
from kernel.time_share import TimeShare

from .messages import Propose, ReplicaError
from .proposals import Proposals
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Seconds between the steps that release the memory of compacted revisions.
RELEASE_S = 0.002
#: Timeout of a proposal, and seconds between two compactions by age on hosts.
PROPOSE_S = 5.0
BY_AGE_S = 60.0
#: Seconds between two searches for history of Argosy's own keys that have found none to compact.
OWN_S = 1.0


class Compaction:
    """Keeps as much history as the settings say: as a host does, or as etcd does."""

    def __init__(self, replica: Replica, runtime: Runtime, proposals: Proposals) -> None:
        self._replica = replica
        self._runtime = runtime
        self._proposals = proposals
        self._is_proposing = self._is_releasing = False
        self._compacted_at = replica.now()  # by time, or when this peer started
        self._own_at = 0.0  # when that search is due
        self._revision = 0  # at the previous tick

    def tick(self, now: float) -> None:
        """Release memory, and propose what is due."""
        replica = self._replica
        if replica.store.events.dropped and not self._is_releasing:
            self._runtime.start_task(self._release())
        if self._is_proposing or not replica.is_current:
            return
        auto = replica.settings.auto_compaction
        if auto is not None:
            command = self._as_etcd(auto, now)
        else:
            command = self._as_host(now) if replica.leads else None
        if command is not None:
            self._is_proposing = True
            self._runtime.start_task(self._propose(command))

    async def _release(self) -> None:
        self._is_releasing, share = True, TimeShare(self._runtime, RELEASE_S)
        while self._replica.store.events.dropped:
            self._replica.store.release(1)
            await share.after_step()
        self._is_releasing = False

    async def _propose(self, command: Command) -> None:
        term = self._replica.raft.term if self._replica.leads else 0
        try:
            await self._proposals.propose(Propose(command, PROPOSE_S, term))
        except (ReplicaError, StoreError) as error:
            logger.debug("the command %s failed, and is repeated if it is still due: %s", command, error)
        self._is_proposing = False

    # -- hosts -----------------------------------------------------------------------------------

    def _as_host(self, now: float) -> Command | None:
        store = self._replica.store
        quota = self._replica.settings.quota_bytes
        is_idle = store.revision == self._revision
        self._revision = store.revision
        limits = retention.limits_for_hosts(store)
        if limits != retention.limits_of(store):
            return commands.set_history(*limits)
        if retention.is_default(store) and now >= self._own_at:
            if revision := retention.target_of_own(store, self._replica.log_time_ms()):
                return commands.compact(revision)
            self._own_at = now + OWN_S
        if limits != retention.EXTENDED:
            return retention.within_quota(store, quota)
        if command := retention.within_bounds(store, store.history_size, quota):
            return command
        if is_idle or now - self._compacted_at < BY_AGE_S:
            return None
        self._compacted_at = now
        revision = retention.target_by_age(store, self._replica.log_time_ms())
        return commands.compact(revision) if revision else None

    # -- the program etcd ------------------------------------------------------------------------

    def _as_etcd(self, auto: AutoCompaction, now: float) -> Command | None:
        replica = self._replica
        store = self._replica.store
        quota = self._replica.settings.quota_bytes
        limits = retention.limits_for_members(store)
        if limits != retention.limits_of(store):
            return commands.set_history(*limits)
        if not replica.leads:
            return None
        if now - self._compacted_at >= auto.interval_s:
            self._compacted_at = now
            if revision := auto.target(store, replica.log_time_ms()):
                logger.info("automatic compaction at revision %d", revision)
                return retention.compaction_at(store, revision, quota)
        # clients of v2 cannot compact, and etcd keeps none of their history
        return retention.within_bounds(store, store.events.size_of_v2 if store.keeps_all else store.history_size, quota)
