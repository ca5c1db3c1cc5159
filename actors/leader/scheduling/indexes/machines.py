"""The scheduler's index of machines: which are alive, and which of those should get no units or fewer."""

from __future__ import annotations

from dataclasses import replace

from argosy_core.rules.records import ALIVE, MACHINES, key_of, name_in
from argosy_core.rules.scheduling.impairments import lacks_engine, lacks_storage
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.store.store import Item

from ..inventory import Items, candidate


def _is_impaired(machine: Candidate) -> bool:
    return lacks_engine(machine) or lacks_storage(machine) or machine.lacks_tunnels or machine.is_quarantined


class MachineIndex:
    """The machines of the cluster by their condition. It also keeps the machines of ``placements`` up to date."""

    def __init__(self, items: Items, placements: Placements, flapping: set[str]) -> None:
        self._items = items
        self._placements = placements
        live = placements.machines
        #: The machines that hold a lease, each with its item below ``ALIVE``. ``placements`` has the same machines.
        self.alive: dict[str, Item] = {machine: items(ALIVE)[key_of(ALIVE, machine)] for machine in live}
        #: All other machines of the cluster.
        self.lost: set[str] = {name_in(MACHINES, key) for key in items(MACHINES)} - self.alive.keys()
        #: The live machines that are being drained, and those that are shutting down.
        self.draining: set[str] = {machine for machine, known in live.items() if known.draining}
        self.shutting_down: set[str] = {machine for machine, known in live.items() if known.shuts_down}
        #: The live machines that lack their engine, the storage or their tunnels, or are in quarantine.
        self.impaired: set[str] = {machine for machine, known in live.items() if _is_impaired(known)}
        #: By live machine, the time of the first pass that knew of its lease.
        self.seen_since: dict[str, float] = {}
        #: The live machines with a lease that no pass has seen. :meth:`begin` enters them in ``seen_since``.
        self._arrived: set[str] = set(self.alive)
        #: The machines, alive or not, that were lost repeatedly in the last minutes.
        self._flapping = flapping

    def begin(self, now: float) -> None:
        """Note the time of the pass that first sees the new leases."""
        while self._arrived:
            self.seen_since[self._arrived.pop()] = now

    def update(self, machine: str) -> None:
        """Apply a change of any record about a machine."""
        item = self._items(ALIVE).get(key_of(ALIVE, machine))
        self.lost.discard(machine)
        self.draining.discard(machine)
        self.shutting_down.discard(machine)
        self.impaired.discard(machine)
        if item is not None and self.is_known(machine):
            self._note_alive(machine, item)
        else:
            self._note_absent(machine)

    def _note_alive(self, machine: str, item: Item) -> None:
        before = self.alive.get(machine)
        if before is None or before.lease != item.lease:
            self._arrived.add(machine)
        self.alive[machine] = item
        self._placements.set_machine(self.candidate(machine))
        known = self._placements.machines[machine]
        if known.draining:
            self.draining.add(machine)
        if known.shuts_down:
            self.shutting_down.add(machine)
        if _is_impaired(known):
            self.impaired.add(machine)
        if before is None:
            self._placements.prepare([machine])

    def _note_absent(self, machine: str) -> None:
        self.alive.pop(machine, None)
        self.seen_since.pop(machine, None)
        self._arrived.discard(machine)
        self._placements.drop_machine(machine)
        if self.is_known(machine):
            self.lost.add(machine)

    def set_flapping(self, flapping: set[str]) -> None:
        """Replace the set of machines that were lost repeatedly."""
        before = self._flapping
        self._flapping = flapping
        for machine in before ^ flapping:
            if (known := self._placements.machines.get(machine)) is not None:
                self._placements.set_machine(replace(known, flapping=machine in flapping))

    def candidate(self, machine: str) -> Candidate:
        """Return what the rules of placement need to know about a machine of the cluster, alive or not."""
        return candidate(self._items, machine, machine in self._flapping)

    def is_known(self, machine: str) -> bool:
        """Return whether a machine belongs to the cluster, alive or not."""
        return key_of(MACHINES, machine) in self._items(MACHINES)
