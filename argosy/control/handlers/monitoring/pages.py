"""Commands that list units and machines a page at a time, with filters and counts; what needs attention is first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import asdict

from actors.operator.arguments import PageArguments
from actors.operator.verbs.machine import MachineRow
from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.unit import UnitPageArguments
from actors.operator.verbs.unit_status import PageRow, UnitPage
from argosy_core.rules.apps.records import owner_of
from argosy_core.rules.records import MACHINES, MachineRecord, name_in
from argosy_core.rules.severity import unit_state
from argosy_core.rules.unitfile import names

from ...call import Call
from ...completion import Completion
from ...fleet_mirror import FleetMirror
from ...unit_index import PAGE_STATES, Entry, UnitIndex, shared_entry
from ..machine import machines
from ..unit import listings

#: The most rows of one unit on a page: a global unit has one for each machine.
COPIES_MAX = 10
#: The rows that are made in one turn, and the names that are searched.
TURN_ROWS = 250
TURN_NAMES = 50_000
#: Seconds for which one command brings the index up to date; the next one continues.
INDEXING_S = 1.0
#: The states of machines, the most urgent first.
MACHINE_STATES = ("lost", "unknown", "quarantined", "rebooting", "draining", "drained", "ready")


async def list_units(call: Call, args: UnitPageArguments) -> UnitPage:
    """A page of the units."""
    args.check(PAGE_STATES)
    fleet = call.fleet
    pending = 0
    machine = fleet.find_machine(args.machine) if args.machine else ""
    groups: Mapping[str, Sequence[str]]
    units: Sequence[str]
    if args.unit:
        unit = fleet.unit_name(args.unit)
        named = fleet.instances(unit) if names.parse(unit).is_template else [unit]
        groups = await _read_groups(_Reader(call, machine), named, args.app)
    elif machine:
        groups = await _read_groups(_Reader(call, machine), sorted(call.fleet.units_on(machine)), args.app)
    else:
        index = await _updated_index(call)
        groups = _groups_of(index, args.app) if args.app else index.by_state
        pending = index.pending
    if args.search:
        groups = {state: await _search(call, units, args.search.lower()) for state, units in groups.items()}
    counts: Counter[str] = Counter()
    chosen: list[str] = []
    total = 0
    for state in PAGE_STATES:
        units = groups.get(state, ())
        shown_as = "unknown" if fleet.is_outdated else state
        counts[shown_as] += len(units)
        if args.state in ("", shown_as):
            first = max(0, args.offset - total)
            chosen += units[first : first + args.limit - len(chosen)]
            total += len(units)
    reader = _Reader(call, machine)
    rows: list[PageRow] = []
    for unit in chosen:
        rows += reader.page_rows(unit)
        await reader.pause()
    return UnitPage(rows, total, dict(+counts), pending)


class _Reader:
    """Reads units, on one machine or on all, in short turns."""

    def __init__(self, call: Call, machine: str = "", timed: Container[str] | None = None) -> None:
        self._call = call
        self._machine = machine
        self._completion = Completion(call.fleet, timed)
        self._rows = 0  # made in this turn

    async def pause(self) -> bool:
        """Let the host do other work if this turn is used up; returns whether it was."""
        if self._rows < TURN_ROWS:
            return False
        self._rows = 0
        await self._call.actor.sleep(0)
        return True

    def entry(self, unit: str) -> Entry | None:
        """A unit's worst state and its application; None if it is not listed."""
        fleet = self._call.fleet
        self._rows += 1
        if fleet.unit(unit) is None or (names.parse(unit).is_template and not fleet.placements_of(unit)):
            return None
        worst = self._rows_of(unit)[0]
        return shared_entry(_state(worst), _app_of(fleet, unit)) if worst.machine or not self._machine else None

    def page_rows(self, unit: str) -> list[PageRow]:
        """The worst rows of a unit."""
        fleet = self._call.fleet
        rows = self._rows_of(unit)
        app = _app_of(fleet, unit)
        return [
            PageRow(**asdict(row), app=app, state="unknown" if fleet.is_outdated else _state(row), copies=len(rows))
            for row in listings.as_seen(fleet, rows[:COPIES_MAX])
        ]

    def _rows_of(self, unit: str) -> list[UnitRow]:
        rows = listings.rows_of(self._call.fleet, unit, self._completion, self._machine)
        self._rows += len(rows)
        return sorted(rows, key=lambda row: PAGE_STATES.index(_state(row)))


def _state(row: UnitRow) -> str:
    if row.stalled and not row.completed:
        return "unknown"
    return unit_state(row.active, row.health, row.waits, row.completed)


def _app_of(fleet: FleetMirror, unit: str) -> str:
    """Of an instance the template decides, as it does for rights."""
    template = names.parse(unit).template
    record = (fleet.unit(template) if template else None) or fleet.unit(unit)
    return owner_of(record) if record is not None else ""


async def _updated_index(call: Call) -> UnitIndex:
    index = call.fleet.index(UnitIndex)
    reader = _Reader(call, timed=index.timed)
    end = call.actor.now() + INDEXING_S
    index.use()
    while index.pending and call.actor.now() < end:
        index.read_next(reader.entry)
        if await reader.pause():
            index.use()  # a mirror may have been read again meanwhile
    return index


def _groups_of(index: UnitIndex, app: str) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for unit in sorted(index.by_app.get(app, ())):
        groups.setdefault(index.entries[unit].state, []).append(unit)
    return groups


async def _read_groups(reader: _Reader, units: Iterable[str], app: str) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for unit in units:
        if (entry := reader.entry(unit)) is not None and app in ("", entry.app):
            groups.setdefault(entry.state, []).append(unit)
        await reader.pause()
    return groups


async def _search(call: Call, units: Sequence[str], text: str) -> list[str]:
    # the index changes between turns
    everything = units[:]
    found = []
    for at in range(0, len(everything), TURN_NAMES):
        found += [unit for unit in everything[at : at + TURN_NAMES] if text in unit.lower()]
        await call.actor.sleep(0)
    return found


class MachinePage(Struct):
    """``total``: the machines that match; ``counts``: the same by state, before the filter of states."""

    rows: list[MachineRow]
    total: int
    counts: dict[str, int]


async def list_machines(call: Call, args: PageArguments) -> MachinePage:
    """A page of the machines; ``search`` is a part of a name, an address, an id or a ``key=value`` of metadata."""
    args.check(MACHINE_STATES)
    fleet = call.fleet
    matches = _matcher(call.fleet, args.search.lower())
    counts: Counter[str] = Counter()
    found = []
    for number, key in enumerate(list(fleet.items(MACHINES)), 1):
        machine = name_in(MACHINES, key)
        record = fleet.find(MachineRecord, MACHINES, machine)
        if record is not None and matches(machine, record):
            state = machines.state_of(fleet, machine)
            counts[state] += 1
            if args.state in ("", state):
                is_well = state == "ready" and not record.problems
                found.append((is_well, state != "lost", not record.problems, record.name, machine, record))
        if number % TURN_ROWS == 0:
            await call.actor.sleep(0)
    found.sort()
    chosen = {machine: record for *_, machine, record in found[args.offset : args.offset + args.limit]}
    return MachinePage(await machines.rows(call, chosen), len(found), dict(counts))


def _matcher(fleet: FleetMirror, text: str) -> Callable[[str, MachineRecord], bool]:
    def matches(machine: str, record: MachineRecord) -> bool:
        if text in record.name.lower() or text in record.address or (len(text) >= 8 and machine.startswith(text)):
            return True
        metadata = fleet.orders(machine).merged(record.metadata)
        return any(text in f"{key}={value}".lower() for key, value in metadata.items())

    return matches
