"""The numbers of instances of all services, so that polling them costs only what has changed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from enum import Enum, auto

from actors.network.service_records import may_serve
from actors.pace import Pace
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.deploy import overlap
from argosy_core.rules.network.services import is_service
from argosy_core.rules.records import STATES, UNITS, StateRecord, key_of, name_in
from argosy_core.rules.scheduling.edges import Edges

from .fleet_mirror import FleetMirror
from .marked_units import MarkedUnits


class Counted(Enum):
    """What is counted for a service."""

    UNITS = auto()
    INSTANCES = auto()
    HEALTHY = auto()


def serving_states(fleet: FleetMirror, unit: str) -> dict[str, StateRecord]:
    """Return a unit's states by machine. Of two runs that overlap, it is the one that gets the traffic."""
    return {machine: overlap.in_front(state) for machine, state in fleet.states_of(unit).items()}


def instance_state(state: StateRecord) -> str:
    """Return ``healthy``, ``withdrawn``, ``unhealthy``, or the state of a unit that is not active."""
    if state.endpoint is not None and state.endpoint.withdrawal:
        return "withdrawn"
    if state.endpoint is not None and state.active != "activating" and state.health != "failing":
        return "healthy"
    return "unhealthy" if state.active == "active" else state.active


class ServiceCounts:
    """It is built at its first use. A change only marks its unit, which the next use reads."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._marked = MarkedUnits(fleet, may_serve, self._read)
        self.reset()

    def reset(self) -> None:
        """Forget everything."""
        #: The numbers that are not zero, by service and kind.
        self.counts = Counter[tuple[str, Counted]]()
        #: From each unit to the services that it counts for.
        self.services = Edges()
        self._shares: dict[str, list[tuple[str, Counted]]] = {}  # what each unit adds to the numbers
        self._marked.mark_all()

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Mark the units that depend on a key."""
        if prefix in (UNITS, STATES):
            self._mark(key.rpartition(b"/")[2].decode())
        elif prefix == STALLS:
            for unit in self._fleet.units_on(name_in(STALLS, key)):
                self._mark(unit)

    def _mark(self, unit: str) -> None:
        self._marked.mark(unit, unit in self._shares)

    async def refresh(self, pace: Pace) -> None:
        """Catch up with the mirrors."""
        await self._marked.catch_up(pace)

    def _read(self, unit: str) -> int:
        """Bring the share of a unit up to date, and return the size of its record."""
        for counted in self._shares.pop(unit, ()):
            self.counts[counted] -= 1
            if not self.counts[counted]:
                del self.counts[counted]
        item = self._fleet.items(UNITS).get(key_of(UNITS, unit))
        if item is None or not may_serve(item.value):
            self.services.replace(unit)
            return 0
        self._shares[unit] = list(self._share_of(unit))
        self.counts.update(self._shares[unit])
        self.services.replace(unit, {service for service, _ in self._shares[unit]})
        return len(item.value)

    def _share_of(self, unit: str) -> Iterator[tuple[str, Counted]]:
        spec = self._fleet.stored_units().spec(unit)
        if spec is None or not is_service(spec):
            return
        yield spec.service, Counted.UNITS
        for machine, state in serving_states(self._fleet, unit).items():
            service = state.endpoint.service if state.endpoint is not None else spec.service
            yield service, Counted.INSTANCES
            if instance_state(state) == "healthy" and not self._fleet.is_stalled(machine):
                yield service, Counted.HEALTHY
