"""The machines that a recovery leaves behind."""

from __future__ import annotations

from collections.abc import Mapping

from argosy_core.rules.cluster.lineage import LostMachine
from argosy_core.rules.records import MACHINES, MachineRecord, name_in
from argosy_core.store.store import Store, prefix_end


def other_machines(store: Store, members: Mapping[str, tuple[str, str, str]], own: str) -> dict[str, LostMachine]:
    """Return all machines but ``own`` by id: the members of the store first, and then the agents."""
    others = {machine: LostMachine(machine, info[0], info[1]) for machine, info in members.items()}
    for key, item in store.range(MACHINES, prefix_end(MACHINES)):
        machine, record = name_in(MACHINES, key), MachineRecord.load(item.value)
        others.setdefault(machine, LostMachine(machine, record.name, record.address))
    others.pop(own, None)
    return others
