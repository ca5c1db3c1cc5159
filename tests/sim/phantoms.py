"""Machines that exist only as records: one actor answers their placements with states, and nothing runs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from actors.replica.messages import Propose
from actors.store_client import StoreClient
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    PLACES,
    STATES,
    AliveRecord,
    MachineRecord,
    PlaceRecord,
    StateRecord,
    key_of,
    names_in,
)
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item

from .stage import Stage

#: The section by which a unit asks for such a machine.
ON_PHANTOMS = "[X-Fleet]\nMachineMetadata=phantom=yes\n"
#: Milliseconds of their leases, which nobody renews.
LEASE_MS = 86_400_000


def name_of(number: int) -> str:
    """The id of a machine; its lease is its number."""
    return f"{number:032x}"


class _Reporter(StoreClient):
    def __init__(self, raft_ref: Any, placed: set[bytes]) -> None:
        super().__init__(raft_ref)
        self._placed = placed
        self._steps: dict[bytes, commands.Operation] = {}

    def on_start(self) -> None:
        self.mirror_fleet(PLACES, lambda items: None, self._on_place)

    def _on_place(self, key: bytes, item: Item | None, before: Item | None) -> None:
        (machine, unit), steps = names_in(PLACES, key), self._steps
        if not machine.startswith("0"):
            return
        if not steps:
            self.after(0.005, self._write)
        state = key_of(STATES, machine, unit)
        if item is None:
            self._placed.discard(key)
            steps[state] = commands.delete(state)
        else:
            self._placed.add(key)
            place = PlaceRecord.load(item.value)
            running = "loaded", "active", "running", "success", "none", 0
            record = StateRecord(unit, *running, place.hash, place.run, item.create, 1000, {}, self.now())
            steps[state] = commands.put_leased(state, record.dump(), int(machine, 16))

    def _write(self) -> None:
        steps, self._steps = list(self._steps.values()), {}
        for first in range(0, len(steps), TXN_OPERATIONS_MAX):
            self.propose(commands.txn([], steps[first : first + TXN_OPERATIONS_MAX]))


class Phantoms:
    """So many machines, numbered from 1, beside the voters of a stage."""

    def __init__(self, stage: Stage, count: int) -> None:
        self._stage = stage
        self._host = stage.fleet.machines[0].host
        #: the keys of their placements
        self.placed: set[bytes] = set()
        self._host.system.spawn(_Reporter, self._host.raft, self.placed, name="phantoms")
        self._commit(commands.lease_grant(number, LEASE_MS) for number in range(1, count + 1))
        live, key = self._host.raft.view.store.live, key_of(MACHINES, "m1")
        stage.wait(lambda: key in live)
        self._commit(_registration(number, MachineRecord.load(live[key].value)) for number in range(1, count + 1))

    def _commit(self, changes: Iterable[commands.Command]) -> None:
        answers = [self._host.raft.ask(Propose(change, 60.0), block=False) for change in changes]
        self._stage.wait(lambda: all(answer.done for answer in answers), 60)
        assert not any(answer.error for answer in answers)

    def lose(self, numbers: Iterable[int]) -> None:
        """End the leases of machines."""
        self._commit(commands.lease_revoke([number]) for number in numbers)


def _registration(number: int, like: MachineRecord) -> commands.Command:
    name = name_of(number)
    record = replace(like, id=name, name=f"phantom{number}", role="agent", metadata={"phantom": "yes"})
    alive = commands.put_leased(key_of(ALIVE, name), AliveRecord(record.name, "boot").dump(), number)
    return commands.txn([], [commands.put(key_of(MACHINES, name), record.dump()), alive])
