"""Keeps the retirement of a machine going, on the Raft leader.

Each step is made of operators' commands, so the control actor takes it: see ``argosy/control/handlers/retirement/``.
"""

from __future__ import annotations

import logging

from argosy_core.rules.retirement.records import RETIREMENT, Retirement
from argosy_core.store.store import Item
from kernel.defects import report_if_defect

from ...operator.verbs.retirement import ADVANCE_HERE
from ..leader_actor import LeaderActor, Round

logger = logging.getLogger("argosy.retirement")

#: Seconds between two steps, and the longest time that one may take.
PAUSE_S = 1.0
STEP_S = 120.0


def running_retirement(item: Item | None) -> Retirement | None:
    """Return the stored retirement, unless there is none or it is over."""
    if item is None:
        return None
    retirement = Retirement.load(item.value)
    return None if retirement.phase.is_over else retirement


class Retirements(LeaderActor):
    """Requests one step after another while a machine is retiring, and is idle otherwise."""

    PREFIXES = (RETIREMENT,)
    gather_s = PAUSE_S

    async def reconcile(self) -> Round:
        """Take the next step. One that gets no answer is repeated."""
        retirement = running_retirement(self.items(RETIREMENT).get(RETIREMENT))
        if retirement is None:
            return Round()
        try:
            await self.ask(self.system.find("control"), ADVANCE_HERE(), STEP_S)
        except Exception as error:
            report_if_defect(error)
            logger.warning("a step of the retirement of %s will be repeated: %r", retirement.name, error)
        return Round(again_s=PAUSE_S)
