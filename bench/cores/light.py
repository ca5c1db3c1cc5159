"""Light agents, for fleets whose full agents would not fit into the memory of one computer.

With Compose applications, a light agent has all production actors, but discards the member records of other machines
once it has received them. Its rules and names therefore cover only its own containers. With plain units, it has no
supervisors (:mod:`bench.bare_units`). The voters cannot tell either kind from a full agent.
"""

from __future__ import annotations

from actors.agent.agent import Agent
from actors.replica.messages import Range
from brain.store import Event, Item
from fleet.network.records import MEMBERS
from kernel.actor import handles


class LightAgent(Agent):
    """An agent that hides the member records of other machines from the actors of its host."""

    def on_start(self) -> None:
        self._own = f"/{self.machine}/".encode()
        self._deliver_all = self._follows.deliver
        self._follows.deliver = self._deliver
        super().on_start()

    @handles(Range)
    async def _on_range(self, message: Range) -> tuple[int, list[tuple[bytes, Item | None]]]:
        revision, found = await super()._on_range(message)
        if message.key.startswith(MEMBERS):
            found = [pair for pair in found if self._own in pair[0]]
        return revision, found

    def _deliver(self, watch: int, events: list[Event]) -> None:
        if events and self._follows[watch].message.key.startswith(MEMBERS):
            progress = Event(events[-1].revision, (), None)
            events = [event for event in events if event.changes and self._own in event.changes[0].key]
            events.append(progress)
        self._deliver_all(watch, events)
