"""Takes a unit out of the traffic before a planned stop.

The unit's state marks its endpoint record and drops its announcement.  The stop follows once the store has that, the
ingresses have confirmed it, and the delay is over, or else at the limit.  The fence does not pass through here.

A unit that routes need first keeps serving while the routes that depend on it finish their requests in flight.

The endpoint record stays, with a random number, because a deleted record could not ask for a confirmation. The number
keeps an old confirmation from counting. The ingresses are listed after the commit, so any that is missed will find
the endpoint withdrawn.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from argosy_core.rules import withdrawal
from argosy_core.rules.ingress.floating import FAREWELL_S, FLOATING_UNIT
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.holds import finish_of
from argosy_core.rules.ingress.pauses import IN_FLIGHT_S
from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.records import EndpointRecord
from argosy_core.rules.unitfile.directives.values import WITHDRAW_DELAY_S_MAX
from argosy_core.rules.unitfile.ingress.route_options import PATIENCE_S_MAX
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.defects import report_if_defect

from ..ingress.messages import FLOATING_ADDRESS, INGRESS, AnnounceStop, FinishRequests
from .context import UnitContext
from .messages import AwaitConfirmed, AwaitPaused, AwaitPod, AwaitWithdrawn, WithdrawsInPod
from .status import Status

logger = logging.getLogger("argosy.machine")

#: Seconds that the machine's answer may take beyond the time that it was given.
ANSWER_S = 1.0
#: Seconds between two announcements that the ingress will stop.
ANNOUNCE_S = 1.0
#: The most seconds that ``finish=`` adds to a withdrawal: for the routes that need the unit, and then for its own.
_FINISHES_S_MAX = 2 * PATIENCE_S_MAX
#: The longest that a unit waits for the others of its pod: the longest WithdrawDelay=, and their confirmations.
POD_S_MAX = WITHDRAW_DELAY_S_MAX + withdrawal.CONFIRM_S_MAX + _FINISHES_S_MAX


class Withdrawal:
    """The withdrawal of one unit; at most one is in progress."""

    def __init__(self, context: UnitContext, status: Status, on_end: Callable[[], None]) -> None:
        """``on_end`` is called when a wait has ended: the status must be reported, or the unit may be stopped."""
        self._context = context
        self._turns = context.turns
        self._status = status
        self._on_end = on_end
        self._number = 0  # of the withdrawal in progress
        #: The unit's service goes on under another name, so nobody waits while its last requests finish.
        self.is_superseded = False

    @property
    def is_active(self) -> bool:
        """Whether the unit is leaving the traffic, and waits for its stop."""
        return self._number != 0

    def begin(self, spec: UnitSpec, is_awaited: bool, is_final: bool = False) -> bool:
        """Mark the next reports of a unit that is up; False if it waits for nothing, and may be stopped at once.

        ``is_awaited``: other units wait for the report that the withdrawal is over.  ``is_final``: no start follows.
        """
        network = self._context.ports.network
        has_network = network is not None and network.state.config is not None
        has_traffic = withdrawal.is_needed(spec, has_network) and self._status.is_reachable(spec)
        pod = withdrawal.pod_of(spec)
        gives_notice = is_final and self._context.unit == INGRESS_UNIT  # a restart is shorter than its notice
        if not (has_traffic or pod or is_awaited or gives_notice or self._context.unit == FLOATING_UNIT):
            return False
        number = self._status.withdrawal = int(self._context.ports.rng.token()[:12], 16) + 1
        endpoint = self._status.endpoint(spec) if has_traffic else None
        delay = withdrawal.delay_of(spec, has_network)
        if self.is_superseded and spec.withdraw_delay is None and not spec.routes:  # No ingress counts its requests.
            delay = IN_FLIGHT_S
        if pod and has_traffic:
            seconds = delay + withdrawal.CONFIRM_S_MAX + _FINISHES_S_MAX
            self._context.machine.offer(WithdrawsInPod(pod, self._context.unit, seconds))
        self._number = number
        if endpoint is not None and (is_final or spec.application):
            self._status.withdrawal = 0  # If it has a pause, it serves until that is confirmed.
        limit_s = delay + withdrawal.CONFIRM_S_MAX
        self._turns.start_task(self._wait(number, spec, endpoint, delay, limit_s, gives_notice))
        return True

    def end(self) -> None:
        """Stop waiting."""
        self._number = 0
        self._status.withdrawal = 0
        self._status.is_withdrawn = False

    async def _wait(
        self,
        number: int,
        spec: UnitSpec,
        endpoint: EndpointRecord | None,
        delay: float,
        limit_s: float,
        gives_notice: bool,
    ) -> None:
        unit = self._context.unit
        pod = withdrawal.pod_of(spec)
        is_usual_delay = spec.withdraw_delay is None and not spec.announce
        began = self._turns.now()
        if endpoint is not None and not self._status.withdrawal:
            is_quiet = await self._await_pause(endpoint)
            delay = 0.0 if is_quiet and is_usual_delay else delay  # Visitors would only wait for longer.
            began = max(began, self._turns.now() - IN_FLIGHT_S - ANSWER_S)  # A longer finish= does not count here.
        if gives_notice:
            await self._await_balancers(number)
        if unit == FLOATING_UNIT:
            await self._await_visitors()
        missing = ""
        if endpoint is not None and self._number == number:
            missing = await self._await_requests(endpoint, delay, began + limit_s, _declared_finish(spec))
        if pod:
            missing = await self._ask(AwaitPod(pod, unit), POD_S_MAX) or missing
        if self._status.withdrawal == number:
            if missing:
                logger.warning("%s is stopped, though it may still have requests: %s", unit, missing)
            self._status.is_withdrawn = True
            self._on_end()

    async def _await_pause(self, endpoint: EndpointRecord) -> bool:
        """Return whether visitors are held for the unit, and none of their requests is in flight."""
        missing = await self._ask(AwaitPaused(endpoint), PATIENCE_S_MAX + IN_FLIGHT_S)
        if missing:
            logger.info("%s leaves the traffic, though its clients may still have requests: %s", endpoint.unit, missing)
        if self._number == endpoint.withdrawal:
            self._status.withdrawal = self._number
            self._on_end()
        return missing == ""

    async def _await_balancers(self, number: int) -> None:
        turns = self._turns
        ingress = self._context.system.find(INGRESS)
        began = turns.now()
        seconds = float(Front().stop_notice_s)
        while ingress is not None and self._status.withdrawal == number:
            try:
                seconds = await turns.ask(ingress, AnnounceStop(), ANSWER_S)
            except Exception as error:  # it is busy, or restarts
                report_if_defect(error)
                logger.debug("the stop of the ingress is not announced yet: %r", error)
            if turns.now() >= began + seconds:
                return
            await turns.sleep(ANNOUNCE_S)

    async def _await_visitors(self) -> None:
        if (holder := self._context.system.find(FLOATING_ADDRESS)) is None:
            return
        try:
            await self._turns.ask(holder, FinishRequests(), FAREWELL_S + ANSWER_S)
        except Exception as error:
            report_if_defect(error)
            logger.warning("the floating address leaves without waiting for its requests: %s", error)

    async def _await_requests(self, endpoint: EndpointRecord, delay: float, deadline: float, finish_s: float) -> str:
        """A ``finish_s`` other than 0 replaces the deadline once the store has the withdrawal."""
        turns = self._turns
        left = deadline - turns.now()
        missing = await self._ask(AwaitWithdrawn(endpoint, left), left)
        earliest = min(turns.now() + delay, deadline)
        if not missing and endpoint.routes:
            left = finish_s or deadline - turns.now()
            missing = await self._ask(AwaitConfirmed(endpoint, left), left)
        await turns.sleep(max(0.0, earliest - turns.now()))
        return missing or ""

    async def _ask(
        self, request: AwaitPaused | AwaitWithdrawn | AwaitConfirmed | AwaitPod, seconds: float
    ) -> str | None:
        """What the machine has waited for in vain; empty if it has happened."""
        try:
            missing: str | None = await self._turns.ask(self._context.machine, request, max(0.0, seconds) + ANSWER_S)
        except Exception as error:
            report_if_defect(error)
            return f"the machine actor has not answered ({error!r})"
        return missing


def _declared_finish(spec: UnitSpec) -> float:
    """Return the seconds that the requests in flight of a unit's own routes get, or 0 if none has ``finish=``."""
    options = [route.options for route in spec.routes]
    return finish_of(options, withdrawal.CONFIRM_S_MAX) if any(one.finish_s for one in options) else 0.0
