"""Follows the services that leave a drained machine, for the command that waits for them."""

from __future__ import annotations

from actors.operator.verbs.machine import DrainArguments
from argosy_core.rules.deploy.arrivals import Arrival

from ...call import Call
from ...state.drains import find_arrivals
from ...state.starts_at_work import starts_at_work


class DrainWatch:
    """Keeps the scheduler's last answer about them, and the time by which the command must answer."""

    def __init__(self, call: Call, machine: str, since: float, args: DrainArguments) -> None:
        self._call = call
        self._machine = machine
        self._since = since
        self._within = args.within
        #: The monotonic time at which the command must answer. It is postponed while services are starting.
        self.deadline = call.actor.now() + args.within
        self._latest_deadline = self.deadline + args.starts_within
        #: Whether the scheduler has answered the last question.
        self.is_current = False
        #: The services that are not healthy on their next machines, and those of them that will not be.
        self.unwell: list[Arrival] = []
        self.failures: list[Arrival] = []
        #: The starts at work that the drain waits for, and those that its deadline has interrupted.
        self.awaited_starts: list[str] = []
        self.cut_starts: set[str] = set()

    async def look(self) -> None:
        """Ask the scheduler how the services are doing."""
        call = self._call
        await self._look_at_starts()
        arrivals = await find_arrivals(call, self._machine, self._since)
        self.is_current = arrivals is not None
        if arrivals is None:
            return
        self.unwell = arrivals.unwell
        self.failures = arrivals.failures
        if arrivals.unwell and not self.failures:
            self._postpone()

    async def _look_at_starts(self) -> None:
        call = self._call
        order = call.fleet.orders(self._machine).drain
        if order is not None and call.wall() >= order.deadline:
            self.cut_starts.update(self.awaited_starts)
        self.awaited_starts = await starts_at_work(call, call.fleet.units_on(self._machine), self._machine)
        if self.awaited_starts:
            self._postpone()

    def _postpone(self) -> None:
        self.deadline = min(self._call.actor.now() + self._within, self._latest_deadline)
