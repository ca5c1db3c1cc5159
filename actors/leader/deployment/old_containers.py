"""Gives Compose's containers their restart policy back, after a release has failed before it started anything."""

from __future__ import annotations

import logging
import math
from typing import ClassVar

from msgspec.structs import replace

from argosy_core.rules.apps.data import old_containers
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.actor import Ref
from transport.router import Router

from ...operator.verbs import volume as volume_verbs
from ...ports import Ports
from ..leader_actor import LeaderActor, Round, Transaction

logger = logging.getLogger("argosy.releases")

#: Seconds before a machine is asked again.
_AGAIN_S = 30.0
#: Only the records that contain this are decoded.
_MARK = b'"retired"'


class OldContainers(LeaderActor):
    """Empties :attr:`AppRecord.retired` of the applications that have no deployment in progress."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (APPS,)

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Have a round if the application has such containers."""
        if item is not None and _MARK in item.value:
            self.wake()

    async def reconcile(self) -> Round:
        """Ask the machines, and forget the containers once they all have answered."""
        transactions: list[Transaction] = []
        again_s = math.inf
        for key, item in [(key, item) for key, item in self.items(APPS).items() if _MARK in item.value]:
            record = AppRecord.load(item.value)
            if not record.retired or record.deployment is not None:
                continue
            if await self._put_back(record, item.mod):
                done = commands.put(key, replace(record, retired=()).dump())
                transactions.append(([commands.modified_at(key, item.mod)], [done]))
            else:
                again_s = _AGAIN_S
        return Round(transactions, again_s)

    async def _put_back(self, record: AppRecord, revision: int) -> bool:
        """Return whether every machine has answered."""
        questions = [
            (self._control_of(machine), volume_verbs.RESTARTS_HERE(policies, True, revision))
            for machine, policies in old_containers.policies_by_machine(record.retired).items()
        ]
        for answer in await self.ask_all(questions, volume_verbs.RESTARTS_S):
            if isinstance(answer, BaseException):
                logger.info("the restart policies of Compose's containers are not put back yet: %s", answer)
                return False
        return True

    def _control_of(self, machine: str) -> object:
        return self.system.find("control") if machine == self._machine else self._router.ref(machine, "control")
