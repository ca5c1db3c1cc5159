"""Ends the connections to instances whose machine is lost.

An instance that is withdrawn, unhealthy or stopping keeps its connections: it closes them itself, or its kernel does.
A machine that has lost its lease may never send another packet.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from argosy_core.rules.network.differences import difference
from argosy_core.rules.network.names_port import Flows, Names
from argosy_core.rules.network.names_table import Instance, Service
from argosy_core.rules.records import ALIVE, key_of
from kernel.actor import Timer

from ..store_client import Mirror, StoreClient

#: Seconds after an instance has left for which the loss of its machine still resets its connections.
WATCH_S = 120.0
#: Seconds for which a large fleet expects a withdrawn instance back at its address, before its lease is watched.
RETURN_S = 15.0


@dataclass(slots=True)
class _Departed:
    """The instances that have left a machine lately."""

    alive: Mirror
    timer: Timer | None = None
    flows: set[Flows] = field(default_factory=set)


class Departures:
    """Watches the leases of the machines from which instances have left."""

    def __init__(self, owner: StoreClient, names: Names) -> None:
        self.resets = 0
        #: Whether the fleet is large, so that a replacement must not make all clients read a lease.
        self.is_large = False
        self._owner = owner
        self._names = names
        self._by_machine: dict[str, _Departed] = {}
        self._expected: dict[tuple[str, Flows], Timer] = {}  # by machine and connections

    def note(self, changed: list[tuple[Service, Service | None]]) -> None:
        """Take (before, after) of services, once the kernel sends no new connections to the instances that left."""
        datagrams: set[Flows] = set()
        machines: set[str] = set()
        for before, after in changed:
            if not before.address:
                continue
            instances = after.instances if after is not None else ()
            removed, added = difference(before.instances, instances)
            for instance in added:
                flows = Flows("tcp", before.address, instance.address)
                if timer := self._expected.pop((instance.machine, flows), None):
                    timer.cancel()
            for instance in _absent_from(instances, _absent_from(added, removed)):
                flows = Flows("tcp", before.address, instance.address)
                if self.is_large and instance.is_withdrawn:
                    self._expect(instance.machine, flows)
                else:
                    machines.add(instance.machine)
                    self._watch(instance.machine).flows.add(flows)
                if instance.has_own_address or any(port.protocol == "udp" for port in instance.ports):
                    datagrams.add(Flows("udp", before.address, instance.address))  # nothing else would end them
        self._disconnect(datagrams)
        for machine in sorted(machines):
            self._check(machine)

    def _expect(self, machine: str, flows: Flows) -> None:
        if (machine, flows) not in self._expected:
            self._expected[machine, flows] = self._owner.after(RETURN_S, partial(self._on_overdue, machine, flows))

    def _on_overdue(self, machine: str, flows: Flows) -> None:
        del self._expected[machine, flows]
        self._watch(machine).flows.add(flows)
        self._check(machine)

    def _watch(self, machine: str) -> _Departed:
        if machine not in self._by_machine:
            check = partial(self._check, machine)
            alive = self._owner.mirror(key_of(ALIVE, machine), lambda _: check(), lambda *_: check(), is_single=True)
            self._by_machine[machine] = _Departed(alive)
        departed = self._by_machine[machine]
        if departed.timer is not None:
            departed.timer.cancel()
        departed.timer = self._owner.after(
            WATCH_S, lambda: self._owner.drop_mirror(self._by_machine.pop(machine).alive)
        )
        return departed

    def _check(self, machine: str) -> None:
        departed = self._by_machine.get(machine)
        if departed is not None and departed.alive.ready and not departed.alive.items:
            flows = departed.flows
            departed.flows = set()
            self._disconnect(flows)

    def _disconnect(self, flows: set[Flows]) -> None:
        if flows:
            self._names.disconnect(flows, self._owner.in_turn(self._on_disconnected))

    def _on_disconnected(self, count: int | None, error: BaseException | None) -> None:
        self.resets += count or 0
        problem = f"connections to lost instances are not reset: {error}" if error else ""
        self._owner.system.problems.report("conntrack", problem)


def _absent_from(instances: Sequence[Instance], candidates: list[Instance]) -> list[Instance]:
    """Return the candidates whose address and ports none of the instances has."""
    if not candidates:
        return []
    addresses = {one.address for one in candidates}
    present = {(one.address, one.ports) for one in instances if one.address in addresses}
    return [one for one in candidates if (one.address, one.ports) not in present]
