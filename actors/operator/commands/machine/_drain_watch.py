"""Follows the services that leave a drained machine, for the command that waits for them."""

from __future__ import annotations

from fleet.updates.second_test import Arrival, Condition, SecondTest

from ....leader._view_keeper import Arrivals
from ...call import Call
from ...verbs.machine import DrainArguments


class DrainWatch:
    """Judges the services together, as an automatic reboot does, since a broken one may need one that is starting."""

    def __init__(self, call: Call, machine: str, since: float, args: DrainArguments) -> None:
        self._call = call
        self._question = Arrivals(machine, since)
        self._within = args.within
        self._test = SecondTest()
        #: The monotonic time at which the command must answer. It is postponed while services are starting.
        self.deadline = call.actor.now() + args.within
        self._latest_deadline = self.deadline + args.starts_within
        self._arrivals: list[Arrival] = []
        #: Whether the scheduler has answered the last question.
        self.is_current = False
        #: The services that are not healthy on their next machines, and those of them that will not be.
        self.unwell: list[Arrival] = []
        self.failures: list[Arrival] = []

    async def look(self) -> None:
        """Ask the scheduler how the services are doing."""
        call = self._call
        scheduler = call.actor.system.find("scheduler")
        arrivals: list[Arrival] | None = [] if scheduler is None else await call.ask(scheduler, self._question)
        self.is_current = arrivals is not None
        if arrivals is None:
            return
        now = call.actor.now()
        if {arrival.unit for arrival in self._arrivals} - {arrival.unit for arrival in arrivals}:
            self._test.note_pass(now)  # The scheduler has ended a trial.
        self._arrivals = arrivals
        self._test.observe(arrivals, now)
        self.unwell = [arrival for arrival in arrivals if arrival.condition is not Condition.HEALTHY]
        self.failures = [arrival for arrival in self._test.failures(arrivals, now) if arrival in self.unwell]
        if arrivals and not self.failures:
            self.deadline = min(now + self._within, self._latest_deadline)
