"""What every voter keeps for each unit beside the store, and that nothing is left of a destroyed one."""

from __future__ import annotations

import tracemalloc
from collections import defaultdict
from collections.abc import Iterator, Sized
from sys import intern

from msgspec.structs import replace

from actors.leader.scheduling.inventory import LOST
from actors.leader.scheduling.view import View, spec_of
from actors.record_index import RecordIndex
from actors.stored_units import new_record
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    MOVES,
    PLACES,
    STATES,
    UNITS,
    Desired,
    MachineRecord,
    Move,
    dump_list,
    key_of,
)
from argosy_core.store.store import Item

PLAIN = "[Service]\nExecStart=/bin/serve\n"
RULES = "[Unit]\nAfter=db.service\n[X-Fleet]\nConflicts=db.service\n[X-Argosy]\nCpu=1m\nReschedule=3\n"
#: With so many units, the tables are as full as with 1,000,000 on 5,000 machines.
UNIT_COUNT, MACHINE_COUNT = 3_900, 20
#: The most that the indexes may take for an instance, without its name.
UNIT_BYTES_MAX = 350


class Voter:
    """The indexes of a voter that stands by: those of its scheduler, and those of the operators' commands."""

    def __init__(self) -> None:
        self.mirrors: dict[bytes, dict[bytes, Item]] = defaultdict(dict)
        for machine in map(str, range(MACHINE_COUNT)):
            for prefix in (MACHINES, ALIVE):
                self.mirrors[prefix][key_of(prefix, machine)] = _item(MachineRecord(machine, "", "", {}, "").dump())
        self.view = View(self.mirrors.__getitem__, spec_of, 0.0)
        self.indexes = {prefix: RecordIndex(prefix, {}) for prefix in (PLACES, STATES)}
        for index in self.indexes.values():
            index.read_more()

    def store(self, unit: str, number: int, text: str, has_moved: bool) -> list[tuple[bytes, bytes]]:
        """Store the records of a unit that runs; returns their prefixes and keys."""
        machine = str(number % MACHINE_COUNT)
        values = {
            (UNITS, key_of(UNITS, unit)): replace(new_record(text), desired=Desired.LAUNCHED).dump(),
            (PLACES, key_of(PLACES, machine, unit)): b"",
            (STATES, key_of(STATES, machine, unit)): b"",
        }
        if has_moved:
            values[MOVES, key_of(MOVES, unit)] = dump_list([Move(float(number), "gone", machine, LOST)])
        for (prefix, key), value in values.items():
            self.mirrors[prefix][key] = _item(value)
        return list(values)

    def tell(self, keys: list[tuple[bytes, bytes]]) -> None:
        for prefix, key in keys:
            self.view.update(key)
            if prefix in self.indexes:
                self.indexes[prefix].update(key, key in self.mirrors[prefix])
        self.view.begin(0.0)

    def wave(self, name: str) -> None:
        """Units of several kinds come and go."""
        files = {"u@{}.service": PLAIN, "r@{}.service": PLAIN + RULES, "{}.timer": "[Timer]\nOnActiveSec=1s\n"}
        units = [(form.format(f"{name}{number}"), number, text) for number in range(3) for form, text in files.items()]
        keys = [key for unit in units for key in self.store(*unit, True)]
        self.tell(keys)
        assert len(self.view.wanted(self.view.units)) == 6 and len(self.view.timers.counts) == 3
        for prefix, key in keys:
            del self.mirrors[prefix][key]
        self.tell(keys)


def _item(value: bytes) -> Item:
    return Item(value, 1, 1, 1, 0, 0)


def _tables(one: object, path: str) -> Iterator[tuple[str, int]]:
    """The length of each collection that an object of the product holds, directly or in its parts."""
    if type(one).__module__.startswith(("actors.", "argosy.control.", "argosy_core.rules.scheduling.")):
        names = [name for name in dir(one) if not isinstance(getattr(type(one), name, None), property)]
        for name in [name for name in names if not name.startswith("__") and hasattr(one, name)]:
            yield from _tables(getattr(one, name), f"{path}.{name}")
    elif isinstance(one, Sized):
        yield path, len(one)
        for key, part in one.items() if isinstance(one, dict) else ():
            yield from _tables(part, f"{path}[{key}]")


def test_an_instance_takes_a_few_hundred_bytes_beside_the_store() -> None:
    voter, units = Voter(), [intern(f"u@{number}.service") for number in range(UNIT_COUNT)]
    keys = [key for number, unit in enumerate(units) for key in voter.store(unit, number, PLAIN, False)]
    voter.tell(keys[:3])  # parses the template
    tracemalloc.start()
    try:
        voter.tell(keys)
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert voter.view.specs[units[-1]].name.instance == str(UNIT_COUNT - 1)
    assert len(voter.view.places.placed) == UNIT_COUNT and used / UNIT_COUNT < UNIT_BYTES_MAX


def test_no_table_keeps_an_entry_of_a_destroyed_unit() -> None:
    voter, sizes = Voter(), []
    for name in "ab":
        voter.wave(name)
        sizes.append(dict(_tables(voter.view, "view")) | dict(_tables(voter.indexes, "indexes")))
    assert sizes[0] == sizes[1] and sizes[0]["view.specs.shared"] == 0
