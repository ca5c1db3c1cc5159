"""Light agents, for fleets whose full agents would not fit into the memory of one computer.

With Compose applications, a light agent has all production actors, but discards the member records of other machines
once it has received them. Its rules and names therefore cover only its own containers. With plain units, it has no
supervisors (:mod:`bench.fleets.bare_units`). Both kinds sleep through periodic checks that would find nothing to do.
The voters cannot tell a light agent from a full one.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any

from actors.agent.agent import PROBE_S, Agent
from actors.machine import Machine
from actors.replica.messages import Range
from argosy_core.rules.cluster.leases import KEEP_ALIVE_S
from argosy_core.rules.network.records import MEMBERS
from argosy_core.store.store import Event, Item
from kernel.actor import Timer, handles

from ..fleets.bare_units import BareMachine


class LightAgent(Agent):
    """An agent that hides the member records of other machines from the actors of its host."""

    def on_start(self) -> None:
        self._own = f"/{self.machine}/".encode()
        self._deliver_all = self._follows.deliver
        self._follows.deliver = self._deliver
        self._probes_paused_at: float | None = None
        super().on_start()

    def _probe(self) -> None:
        """Pause the probes while all voters have power."""
        if self._ports.net.when_silent(self.in_turn(self._resume_probes)):
            self._probed = self._voters.asked
            self._probes_paused_at = self.now()
        else:
            super()._probe()

    def _resume_probes(self) -> None:
        if self._probes_paused_at is not None:
            self._probed = self._voters.asked
            self.after((self._probes_paused_at - self.now()) % PROBE_S, self._probe)
            self._probes_paused_at = None

    @handles(Range)
    async def _on_range(self, message: Range) -> tuple[int, list[tuple[bytes, Item | None]]]:
        revision, found = await super()._on_range(message)
        if message.key.startswith(MEMBERS):
            found = [pair for pair in found if self._own in pair[0]]
        return revision, found

    def _deliver(self, watch: int, events: list[Event]) -> None:
        if events and self._follows[watch].message.key.startswith(MEMBERS):
            events = [
                Event(event.revision, tuple([change for change in event.changes if self._own in change.key]), None)
                for event in events
            ]
        self._deliver_all(watch, events)


class LightMachine(Machine):
    """A machine whose resting lease skips the ticks before its next renewal. It must get no exclusive units."""

    def every(self, seconds: float, action: Callable[[], Any]) -> Timer:
        return self.after(seconds, self._tick) if action == self._lease._keep else super().every(seconds, action)

    def _tick(self) -> None:
        lease = self._lease
        self.start_task(lease._keep())
        rest_s = lease._rests_until - self.now() if self._is_resting and lease.held else 0.0
        self.after(KEEP_ALIVE_S * max(1, math.ceil(rest_s / KEEP_ALIVE_S)), self._tick)


class LightBareMachine(BareMachine, LightMachine):
    """The same without supervisors."""
