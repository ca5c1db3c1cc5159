"""Watches over the clones of applications, on the Raft leader.

The host's control actor has the mirrors and the measurements that expiry, eviction and removal depend on, so this actor
only has it tend each clone in time.
"""

from __future__ import annotations

import logging
import math
from typing import ClassVar

from argosy_core.rules.apps.clones.records import CLONES, ENDED_MAX, ENDED_S, ClonePhase, CloneRecord
from argosy_core.rules.records import name_in
from argosy_core.store import commands
from kernel.actor import Ref
from kernel.defects import report_if_defect

from ..operator.verbs.apps import clone
from ..ports import Ports
from .leader_actor import LeaderActor, Round

logger = logging.getLogger("argosy.clones")

#: Seconds between two checks of a clone, and between two steps of its removal; and the timeout of either.
CHECK_S = 5.0
STEP_S = 0.25
TEND_S = 600.0


class Clones(LeaderActor):
    """Tends every clone, and forgets those that ended long ago."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CLONES,)

    def __init__(self, ports: Ports, raft_ref: Ref) -> None:
        super().__init__(ports, raft_ref)
        self._tended: dict[str, float] = {}  # by a clone's id: when that last ended; infinite while it is under way

    async def reconcile(self) -> Round:
        """Tend the clones whose turn it is."""
        records = {key: CloneRecord.load(item.value) for key, item in self.items(CLONES).items()}
        present = {key: one for key, one in records.items() if one.phase is not ClonePhase.ENDED}
        self._tended = {one.id: self._tended.get(one.id, -math.inf) for one in present.values()}
        now = self._ports.clock.wall()
        waits = []
        for key, record in present.items():
            wait = self._tended[record.id] + (CHECK_S if record.is_live or record.problem else STEP_S) - self.now()
            if wait > 0.001:
                waits.append(wait)
            else:
                self._tended[record.id] = math.inf
                self.start_task(self._tend(name_in(CLONES, key), record.id))
        ended = sorted(records.keys() - present.keys(), key=lambda key: (-records[key].ended, key))
        old = [key for rank, key in enumerate(ended) if rank >= ENDED_MAX or now >= records[key].ended + ENDED_S]
        waits += [records[key].ended + ENDED_S + 1 - now for key in ended[-1:]]
        deletions = [([commands.modified_at(key, self.items(CLONES)[key].mod)], [commands.delete(key)]) for key in old]
        return Round(deletions, min(waits, default=math.inf))

    async def _tend(self, name: str, clone_id: str) -> None:
        try:
            await self.ask(self.system.find("control"), clone.TEND(name), TEND_S)
        except Exception as error:  # the next round repeats it
            report_if_defect(error)
            logger.info("the clone %s could not be tended: %s", name, error)
        self._tended[clone_id] = self.now()
        self.wake()
