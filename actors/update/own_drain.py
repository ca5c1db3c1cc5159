"""The drain of this machine before an update or a reboot: its facts and its steps."""

from __future__ import annotations

from dataclasses import replace

from argosy_core.rules.deploy.stops import finish_times
from argosy_core.rules.records import ALIVE, BY_UPDATER, Drain, Turn
from argosy_core.rules.records.clearances import Clearance, DrainRequest
from argosy_core.rules.records.machines import DrainImages
from argosy_core.rules.scheduling.movable_volumes import SETTLE_S
from argosy_core.rules.updates.requests import next_request
from argosy_core.rules.updates.states import Decision, Facts, Step
from argosy_core.rules.withdrawal import CONFIRM_S_MAX

from ..store_client import StoreClient
from .mirror import UpdateMirror
from .own_lock import OwnLock

#: Seconds until a drain that did not finish is tried again.
DRAIN_RETRY_S = 300.0
#: Seconds that units have to leave the traffic and stop, once the drain limit is reached.
STOP_S = CONFIRM_S_MAX + 30.0
#: Seconds between two extensions of the lock's phase while a drain waits for images.
_EXTEND_S = 30.0
#: Seconds after which a drain begins without a clearance. A leader that is merely slow still holds the drain for
#: running work.
_ANSWER_S = 10.0
#: Seconds by which the leader's clock may be ahead when it stops the last units at the drain's deadline.
_SKEW_S = 3.0


class OwnDrain:
    """A part of the updater."""

    def __init__(self, actor: StoreClient, stored: UpdateMirror, lock: OwnLock) -> None:
        self.again_at = 0.0  # Unix time of the next attempt after a drain that did not finish
        self._actor = actor
        self._stored = stored
        self._lock = lock
        self._began = actor.now()
        self._extend_at = 0.0
        self._request: DrainRequest | None = None  # the one that should be stored
        self._asked_at = actor.now()
        self._last_pull_failure = ""
        self._last_units: tuple[str, ...] = ()
        self._last_units_at = 0.0
        self._has_reached_limit = False
        self._stop_s = STOP_S  # with the finish= of the routes that ran here when the drain began

    def add_facts(self, facts: Facts) -> Facts:
        """These facts, with those of the drain."""
        orders, _ = self._stored.orders()
        drain = orders.drain
        clearance = orders.clearance or Clearance(DrainRequest(facts.now))
        left = self._units_left() or tuple(clearance.services)
        images = DrainImages()
        if left and drain is not None and drain.images is not None:
            images = drain.images
        if drain is None or not (facts.token or facts.foreign) or images.waiting or clearance.awaited:
            self.restart_clock()
        if drain is None:
            self._has_reached_limit = False
        elif left and facts.now >= drain.stops_at - _SKEW_S:
            self._has_reached_limit = True
        return replace(
            facts,
            again_at=self.again_at,
            last_pull_failure=self._last_pull_failure,
            draining=drain is not None,
            drained_by_operator=drain is not None and drain.by != BY_UPDATER,
            left=left,
            blocker=facts.blocker or ("it is taking its services back" if clearance.is_taking_back else ""),
            work=clearance.work,
            awaited_service=clearance.awaited,
            awaited_image=images.summary,
            has_pull_failed=bool(images.failed),
            drained_for=self._actor.now() - self._began,
            drain_limit=self._stored.policy().drain_limit + self._stop_s,
            has_stopped_units=self._has_reached_limit or (drain is not None and len(self._stored.items(ALIVE)) == 1),
        )

    def with_request(self, decision: Decision, facts: Facts, turn: Turn | None) -> Decision:
        """This decision, but the request is brought up to date first, and a drain awaits the leader's answer."""
        orders, _ = self._stored.orders()
        since = round(facts.now, 3)
        if facts.is_rollback:
            fresh = DrainRequest(since, version=facts.target, is_ordered=True)
        elif turn is None:
            fresh = DrainRequest(since, channel=self._stored.subscription().channel, version=facts.target)
        else:
            fresh = DrainRequest(since, round=turn.round, is_ordered=not turn.installs)
        self._request = next_request(orders.request, fresh, facts, decision)
        if self._request != orders.request:
            return replace(decision, step=Step.REQUEST)
        is_answered = orders.clearance is not None and orders.clearance.request == orders.request
        if decision.step is Step.DRAIN and not is_answered and self._actor.now() < self._asked_at + _ANSWER_S:
            return replace(decision, step=None)
        return decision

    async def store_request(self, _: Facts) -> None:
        """Make, change or withdraw the request to be drained."""
        self._asked_at = self._actor.now()
        await self._lock.change_orders({"request": self._request})

    def restart_clock(self) -> None:
        """Count the drain limit from now."""
        self._began = self._actor.now()

    async def begin(self, facts: Facts, purpose: str) -> None:
        """Ask the leader to move this machine's units."""
        limit = self._stored.policy().drain_limit
        self._stop_s = STOP_S + finish_times(self._stored.running_files().items())
        await self._lock.set_phase(facts, "draining", limit + self._stop_s + 30)
        drain = Drain(round(facts.now, 3), round(facts.now + limit, 3), purpose, BY_UPDATER)
        await self._lock.change_orders({"drain": drain})

    async def await_images(self, facts: Facts) -> None:
        """Keep the lock from becoming overdue."""
        if self._actor.now() >= self._extend_at:
            await self._lock.set_phase(facts, "draining", facts.drain_limit + 2 * _EXTEND_S)
            self._extend_at = self._actor.now() + _EXTEND_S

    def postpone(self, facts: Facts) -> None:
        """Delay the next attempt, if this one has not emptied the machine."""
        if facts.draining and facts.left and not facts.work:
            self.again_at = facts.now + DRAIN_RETRY_S
            self._last_pull_failure = facts.awaited_image if facts.has_pull_failed else ""

    async def end(self, facts: Facts) -> None:
        """Let units come back, unless an operator has drained the machine."""
        orders, _ = self._stored.orders()
        if facts.draining and not facts.drained_by_operator:
            await self._lock.change_orders({"drain": None, "rebooting": None})
        elif orders.rebooting is not None:
            await self._lock.change_orders({"rebooting": None})

    def _units_left(self) -> tuple[str, ...]:
        left = self._stored.units_left()
        if left:
            self._last_units = left
            self._last_units_at = self._actor.now()
        is_settling = self._stored.has_volumes and self._actor.now() - self._last_units_at < SETTLE_S
        return self._last_units if is_settling else left
