"""An index of where the machines of the cluster are, including those that are lost."""

from __future__ import annotations

from collections.abc import Collection

from argosy_core.rules.cluster.failure_domains import Domain, Location, domains_of
from argosy_core.rules.records import MACHINES, ORDERS, MachineRecord, name_in

from .fleet_mirror import FleetMirror


class Locations:
    """Reads a machine's labels again only after its records have changed. Get it from :meth:`FleetMirror.index`."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._known: dict[str, Location] = {}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Forget a machine whose labels may have changed."""
        if prefix in (MACHINES, ORDERS):
            self._known.pop(name_in(prefix, key), None)

    def reset(self) -> None:
        """Forget all machines."""
        self._known = {}

    def of(self, machine: str) -> Location:
        """Return the location of a machine."""
        if machine not in self._known:
            record = self._fleet.find(MachineRecord, MACHINES, machine)
            if record is None:
                return Location()
            self._known[machine] = Location.of(self._fleet.orders(machine).merged(record.metadata))
        return self._known[machine]

    def domains(self, without: Collection[str] = ()) -> list[Domain]:
        """Return the cluster's sites and providers, if it has several ``without`` some machines."""
        machines = (name_in(MACHINES, key) for key in self._fleet.items(MACHINES))
        return domains_of({machine: self.of(machine) for machine in machines if machine not in without})
