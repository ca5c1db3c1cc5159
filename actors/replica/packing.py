"""Keeps a large fleet small: packs its keys into sets, and chooses the format.  A part of the Raft peer."""

from __future__ import annotations

import logging

from argosy_core.store import packing
from argosy_core.store.commands import Command
from argosy_core.store.store import StoreError
from kernel.time_share import TimeShare

from . import formats
from .messages import Propose, ReplicaError
from .proposals import Proposals
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Keys from which a store is packed: a smaller one takes a few megabytes.
PACK_FROM_KEYS = 10_000
#: Seconds between two steps, the same while a snapshot is read, and between two passes over the keys.
STEP_S = 0.004
IMAGE_S = 0.2
PASS_S = 10.0
#: Seconds between two checks of the format, and the timeout of its change.
FORMAT_S = 2.0
PROPOSE_S = 5.0


class Packing:
    """Packs this replica's store in the background.  On the leader, it also allows the compact format."""

    def __init__(self, replica: Replica, runtime: Runtime, proposals: Proposals) -> None:
        self._replica = replica
        self._runtime = runtime
        self._proposals = proposals
        self._packed = (0, 0)  # the identity of the store at the last pass, and the revision up to which it packed
        self._is_packing = False
        self._pass_at = self._format_at = 0.0  # when they are due

    def tick(self, now: float) -> None:
        """Begin what is due."""
        replica = self._replica
        store = self._replica.store
        if now >= self._format_at and replica.leads and replica.is_current:
            self._format_at = now + FORMAT_S
            if command := formats.next_change(replica):
                self._runtime.start_task(self._propose(command))
        if now >= self._pass_at and not self._is_packing and self._packed != (id(store), store.compacted):
            self._packed = id(store), store.compacted
            if len(store.live) >= PACK_FROM_KEYS:
                self._is_packing = True
                self._runtime.start_task(self._pack())

    async def _pack(self) -> None:
        store = self._replica.store
        share = TimeShare(self._runtime, STEP_S)
        for _ in packing.steps(store, store.compacted):
            await (self._runtime.sleep(IMAGE_S) if store.images else share.after_step())
            if self._replica.store is not store:  # a snapshot has replaced it
                break
        self._is_packing, self._pass_at = False, self._runtime.now() + PASS_S

    async def _propose(self, command: Command) -> None:
        try:
            await self._proposals.propose(Propose(command, PROPOSE_S, self._replica.raft.term))
        except (ReplicaError, StoreError) as error:
            logger.debug("the format was not changed; that is repeated if it is still due: %s", error)
