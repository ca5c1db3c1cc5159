"""Proposes the limits and the compactions of history that ``brain/retention.py`` asks for.  A part of the Raft peer."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from brain import commands, retention
from brain.commands import Command
from brain.keyspace import HISTORY_REVISIONS
from brain.retention import AutoCompaction, Limits
from brain.store import StoreError
from fleet.version import KEEPS_ALL_HISTORY, is_older

from ..operator.verbs import cluster as cluster_verbs
from .messages import Propose, ReplicaError
from .proposals import Proposals
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Seconds between the steps that release the memory of compacted revisions.
RELEASE_S = 0.002
#: Timeout of a proposal, and seconds between two compactions by age on hosts.
PROPOSE_S, BY_AGE_S = 5.0, 60.0
#: Seconds between two questions for the members' versions, the same while one is unknown, and for an answer.
VERSIONS_S, UNKNOWN_S, ANSWER_S = 10.0, 1.0, 1.0


class Compaction:
    """Keeps as much history as the settings say: as a host does, or as etcd does."""

    def __init__(self, replica: Replica, runtime: Runtime, proposals: Proposals, control: Callable[[str], Any]) -> None:
        """``control(machine)``: the control actor of another member."""
        self._replica = replica
        self._runtime = runtime
        self._proposals = proposals
        self._control = control
        self._is_proposing = self._is_releasing = False
        self._compacted_at = replica.now()  # by time, or when this peer started
        self._revision = 0  # at the previous tick
        self._end_of_v2 = 0
        self._is_old: dict[str, bool] = {}  # of the members that have told their version
        self._asked_at = -VERSIONS_S
        self._has_warned = False

    def tick(self, now: float) -> None:
        """Release memory, and propose what is due."""
        replica = self._replica
        if replica.store.events.dropped and not self._is_releasing:
            self._runtime.start_task(self._release())
        if self._is_proposing or not replica.is_current:
            return
        auto = replica.settings.auto_compaction
        if auto is not None:
            self._ask_for_versions(now)
            command = self._as_etcd(auto, now)
        else:
            command = self._as_host(now) if replica.leads else None
        if command is not None:
            self._is_proposing = True
            self._runtime.start_task(self._propose(command))

    async def _release(self) -> None:
        self._is_releasing = True
        while self._replica.store.events.dropped:
            self._replica.store.release(1)
            await self._runtime.sleep(RELEASE_S)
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
        store, quota = self._replica.store, self._replica.settings.quota_bytes
        is_idle, self._revision = store.revision == self._revision, store.revision
        if store.size > quota >= store.bytes_live and store.events:
            return commands.compact(store.revision, inclusive=True)
        limits = retention.limits_for_hosts(store)
        if limits != retention.limits_of(store):
            return commands.set_history(*limits)
        if limits != retention.EXTENDED:
            return None
        revision = retention.target_by_size(store, retention.KEPT_BYTES_MAX)
        if not revision and not is_idle and now - self._compacted_at >= BY_AGE_S:
            self._compacted_at = now
            revision = retention.target_by_age(store, self._replica.log_time_ms())
        return commands.compact(revision) if revision else None

    # -- the program etcd ------------------------------------------------------------------------

    def _as_etcd(self, auto: AutoCompaction, now: float) -> Command | None:
        replica, store = self._replica, self._replica.store
        limits = self._limits_for_members()
        if limits != retention.limits_of(store):
            return commands.set_history(*limits)
        if not replica.leads:
            return None
        if now - self._compacted_at >= auto.interval_s:
            self._compacted_at = now
            if revision := auto.target(store, replica.log_time_ms()):
                logger.info("automatic compaction at revision %d", revision)
                return commands.compact(revision)
        return self._compact_v2()

    def _compact_v2(self) -> Command | None:
        """Clients of v2 cannot compact, and etcd keeps none of their history: it must not fill the quota."""
        store = self._replica.store
        bytes_max = min(retention.KEPT_BYTES_MAX, self._replica.settings.quota_bytes // 2)
        if store.history_size <= bytes_max:
            return None
        before, self._end_of_v2 = self._end_of_v2, retention.end_of_v2(store, self._end_of_v2)
        last = self._end_of_v2 - 1
        if last <= max(store.first_revision, store.compact_revision):
            return None
        revision = retention.target_by_size(store, bytes_max)
        if before <= last < revision:  # more may follow that are not examined yet
            return None
        return commands.compact(min(revision, last)) if revision else None

    def _others(self) -> list[str]:
        """The members whose version matters here: all for the leader, which may be too old to look after this."""
        raft = self._replica.raft
        members = raft.config.everyone if self._replica.leads else {raft.leader}
        return sorted(members - {self._replica.machine, ""})

    def _limits_for_members(self) -> Limits:
        """No limits, once every member is known to support that; all must drop the same revisions."""
        store, others = self._replica.store, self._others()
        limits = retention.limits_of(store)
        if not any(self._is_old.get(member) for member in others):
            if not self._replica.leads or limits == retention.NONE:
                return limits
            if limits == retention.HIGHEST and all(member in self._is_old for member in others):
                return retention.NONE
        if len(store.events) > HISTORY_REVISIONS and not self._has_warned:
            self._has_warned = True
            logger.warning(
                "history is limited to %d revisions or 256 MiB until these members run Argosy %s or later: %s",
                retention.HIGHEST.revisions,
                KEEPS_ALL_HISTORY,
                ", ".join(self._replica.names().get(m) or m for m in others if self._is_old.get(m, True)),
            )
        return retention.HIGHEST

    def _ask_for_versions(self, now: float) -> None:
        if now - self._asked_at < UNKNOWN_S:
            return
        others = self._others()
        self._is_old = {member: is_old for member, is_old in self._is_old.items() if member in others}
        if others and (len(self._is_old) < len(others) or now - self._asked_at >= VERSIONS_S):
            self._asked_at = now
            self._runtime.start_task(self._learn_versions(others))

    async def _learn_versions(self, members: list[str]) -> None:
        questions = [(self._control(member), cluster_verbs.VERSION()) for member in members]
        for member, answer in zip(members, await self._runtime.ask_all(questions, ANSWER_S), strict=True):
            if type(answer) is dict:
                self._is_old[member] = is_older(answer["version"], KEEPS_ALL_HISTORY)
