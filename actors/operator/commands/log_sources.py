"""Finds the machines that have logs of units."""

from __future__ import annotations

import fnmatch
from collections.abc import Sequence

from msgspec import Struct

from fleet.apps.project import NAME_CHARS_MAX
from fleet.apps.records import APPS, AppRecord
from fleet.records import MOVES, Move, key_of, load_moves
from fleet.unitfile import names
from fleet.version import is_older
from kernel.errors import BadRequest, Missing

from ..call import Call
from ..command import Command
from ..fleet_mirror import FleetMirror
from ..verbs import unit as unit_verbs

#: Logs (of a unit on a machine) that one command may show, and with those on earlier machines.
LOG_SOURCES_MAX = 200
ALL_SOURCES_MAX = 1000
#: Seconds that a machine has to answer, and one that has lost its lease.
ANSWER_S, LOST_ANSWER_S = 15.0, 1.0
#: Machines that a notice names.
NAMES_MAX = 10
#: The first version that knows ``host.find-logs``.
FINDS_LOGS = "0.3.0"


async def ask_machines(call: Call, targets: Sequence[tuple[str, Command]]) -> list[object]:
    """The answers of machines.  One without a lease may still answer, but gets a short timeout."""
    answers: dict[int, object] = {}
    for is_alive, timeout in ((True, ANSWER_S), (False, LOST_ANSWER_S)):
        asked = [
            number
            for number, (machine, _) in enumerate(targets)
            if number not in answers and (not is_alive or machine == call.host.machine or call.fleet.is_alive(machine))
        ]
        if asked:
            answers.update(zip(asked, await call.on_all([targets[number] for number in asked], timeout), strict=True))
    return [answers[number] for number in range(len(targets))]


class Sources(Struct):
    """Logs as ``unit@machine``, and notices about those that may be missing."""

    names: set[str]
    notices: list[str] = []


async def find_sources(call: Call, texts: list[str], machine: str, earlier: bool) -> Sources:
    """The logs of units (names and patterns): on one ``machine``, or where they are.

    With ``earlier``, and for a unit that is nowhere, also those on machines that they have left.
    """
    fleet = call.fleet
    only = fleet.find_machine(machine) if machine else ""
    units = dict.fromkeys(unit for text in texts for unit in _matching(fleet, text))
    homes = {unit: {only} if only else {*(fleet.states_of(unit) or fleet.placements_of(unit))} for unit in units}
    current = {f"{unit}@{machine}" for unit in units for machine in homes[unit]}
    if (count := sum(len(machines) or 1 for machines in homes.values())) > LOG_SOURCES_MAX:
        raise BadRequest(f"log_sources_max: {LOG_SOURCES_MAX} logs at a time, these are {count}")
    searched = [unit for unit in units if not homes[unit] or (earlier and not only)]
    found = await _search(call, searched, current) if searched else Sources(current)
    if len(found.names) > ALL_SOURCES_MAX:
        raise BadRequest(
            f"log_sources_max: {ALL_SOURCES_MAX} logs at a time, and with earlier machines these are "
            f"{len(found.names)}; name fewer units, or a machine"
        )
    answered = {source.rpartition("@")[0] for source in found.names}
    found.names |= {f"{unit}@{call.host.machine}" for unit in units if unit not in answered}
    return found


async def _search(call: Call, units: list[str], current: set[str]) -> Sources:
    """Ask all machines for logs of the units; the store knows only their last moves."""
    fleet, found = call.fleet, Sources(set(current))
    machines = fleet.machines()
    left = {unit: {move.source for move in _moves(fleet, unit)} for unit in units}
    older = [machine for machine, record in machines.items() if is_older(record.argosy, FINDS_LOGS)]
    asked = [machine for machine in machines if machine not in older]
    answers = await ask_machines(call, [(machine, unit_verbs.FIND_LOGS_HERE(units)) for machine in asked])
    logged = {m: set(answer) for m, answer in zip(asked, answers, strict=True) if isinstance(answer, list)}
    for unit in units:
        found.names |= {f"{unit}@{machine}" for machine, there in logged.items() if unit in there}
        for machine in sorted(left[unit]):
            if machine not in logged:
                found.names.add(f"{unit}@{machine}")
            elif f"{unit}@{machine}" not in found.names:
                found.notices.append(f"{unit} on {fleet.machine_name(machine)}: the machine has not kept its log")
    guesses = {f"{unit}@{machine}" for unit in units for machine in older if fleet.is_alive(machine)}
    if len(found.names | guesses) <= LOG_SOURCES_MAX:  # machines that cannot search are asked for each log
        found.names |= guesses
    unsearched = [m for m in machines if m not in logged and any(f"{unit}@{m}" not in found.names for unit in units)]
    if unsearched:
        shown = sorted(map(fleet.machine_name, unsearched))
        listed = ", ".join(shown[:NAMES_MAX]) + (f" and {len(shown) - NAMES_MAX} more" if shown[NAMES_MAX:] else "")
        found.notices.append(f"not searched for earlier lines, because lost, silent or older than 0.3.0: {listed}")
    return found


def _moves(fleet: FleetMirror, unit: str) -> list[Move]:
    item = fleet.items(MOVES).get(key_of(MOVES, unit))
    return load_moves(item.value) if item is not None else []


def _undone(fleet: FleetMirror, text: str) -> set[str]:
    """The units that a failed release has created and destroyed: their machines still have the logs that say why."""
    prefixes = (text[:at] for at, char in enumerate(text[: NAME_CHARS_MAX + 1]) if char == "-")
    records = (fleet.find(AppRecord, APPS, name) for name in prefixes)
    return {unit for record in records if record is not None for unit in record.releases[-1].undone}


def _matching(fleet: FleetMirror, text: str) -> list[str]:
    """The units of a name, of a template (all its instances) or of a pattern."""
    known = fleet.units().keys() | {unit for unit, _ in fleet.states()} | _undone(fleet, text)
    if any(char in text for char in "*?["):
        pattern = text if text.endswith(names.SUFFIXES) else text + ".service"
        units = sorted(unit for unit in known if fnmatch.fnmatchcase(unit, pattern))
    else:
        parsed = names.parse(fleet.unit_name(text))
        instances = sorted(unit for unit in known if names.parse(unit).template == parsed.full)
        units = instances if parsed.is_template and instances else [parsed.full] if parsed.full in known else []
    if not units:
        raise Missing(f"unknown unit {text}")
    return units
