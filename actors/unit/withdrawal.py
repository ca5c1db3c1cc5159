"""Takes a unit out of the traffic before a planned stop.

The unit's state marks its endpoint record and drops its announcement.  The stop follows once the store has that, the
ingresses have confirmed it, and the delay is over, or else at the limit.  The fence does not pass through here.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from fleet import withdrawal
from fleet.records import EndpointRecord
from fleet.unitfile.spec import UnitSpec

from .context import UnitContext
from .messages import AwaitConfirmed, AwaitWithdrawn
from .status import Status

logger = logging.getLogger("argosy.machine")

#: Seconds that the machine's answer may take beyond the time that it was given.
ANSWER_S = 1.0


class Withdrawal:
    """The withdrawal of one unit; at most one is in progress."""

    def __init__(self, context: UnitContext, status: Status, on_end: Callable[[], None]) -> None:
        """``on_end``: the unit may be stopped now."""
        self._context = context
        self._turns = context.turns
        self._status = status
        self._on_end = on_end

    @property
    def is_active(self) -> bool:
        """Whether the unit is out of the traffic, and waits for its stop."""
        return self._status.withdrawal != 0

    def begin(self, spec: UnitSpec) -> bool:
        """Mark the next reports of a unit that is up; False if it has no traffic, and may be stopped at once."""
        network = self._context.ports.network
        has_network = network is not None and network.state.config is not None
        if not withdrawal.is_needed(spec, has_network) or not self._status.is_reachable(spec):
            return False
        self._status.withdrawal = int(self._context.ports.rng.token()[:12], 16) + 1
        endpoint = self._status.endpoint(spec)
        assert endpoint is not None
        self._turns.start_task(self._wait(endpoint, withdrawal.delay_of(spec, has_network)))
        return True

    def end(self) -> None:
        """Stop waiting."""
        self._status.withdrawal = 0

    async def _wait(self, endpoint: EndpointRecord, delay: float) -> None:
        turns = self._turns
        deadline = turns.now() + delay + withdrawal.CONFIRM_S_MAX
        missing = await self._ask(AwaitWithdrawn(endpoint, deadline - turns.now()))
        earliest = min(turns.now() + delay, deadline)
        if not missing and endpoint.routes:
            missing = await self._ask(AwaitConfirmed(endpoint, deadline - turns.now()))
        await turns.sleep(max(0.0, earliest - turns.now()))
        if self._status.withdrawal == endpoint.withdrawal:
            if missing:
                logger.warning("%s is stopped, though it may still have requests: %s", endpoint.unit, missing)
            self._on_end()

    async def _ask(self, request: AwaitWithdrawn | AwaitConfirmed) -> str:
        """What the machine has waited for in vain; empty if it has happened."""
        try:
            return str(await self._turns.ask(self._context.machine, request, max(0.0, request.seconds) + ANSWER_S))
        except Exception as error:
            return f"the machine actor has not answered ({error!r})"
