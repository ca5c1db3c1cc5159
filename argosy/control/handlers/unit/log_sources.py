"""Finds the machines that have logs of units."""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from itertools import islice

from msgspec import Struct

from actors.operator.command import Command
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import LogsArguments
from actors.pace import TURN_RECORDS, Pace
from actors.replica.window import scan
from argosy_core.rules.apps.project import NAME_CHARS_MAX
from argosy_core.rules.apps.records import APPS, AppRecord, Change, owner_of
from argosy_core.rules.records import MOVES, STATES, UNITS, Move, key_of, load_moves
from argosy_core.rules.unitfile import names
from argosy_core.rules.wording import first_of
from kernel.errors import BadRequest, Missing

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents, find_app, refuse_unknown_preview

#: Logs (of a unit on a machine) that one command may show, and with those on earlier machines.
LOG_SOURCES_MAX = 200
ALL_SOURCES_MAX = 1000
_SELECT_FEWER = "name fewer services, or some instances, as in: argosy unit logs 'NAME@1?'"
#: Seconds that a machine has to answer, and one that has lost its lease.
ANSWER_S = 15.0
LOST_ANSWER_S = 1.0
#: Machines that a notice names.
NAMES_MAX = 10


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


async def find_sources(call: Call, args: LogsArguments) -> Sources:
    """The logs of units (names and patterns, or an application's): on one machine, or where they are.

    With ``earlier``, and for a unit that is nowhere, also those on machines that they have left.  Only the machines
    know the units that were destroyed.
    """
    fleet = call.fleet
    only = fleet.find_machine(args.machine) if args.machine else ""
    if args.app:
        check_application(fleet, args.app, [fleet.unit_name(text) for text in args.units])
    texts = args.units or (_units_of(fleet, args.app, args.earlier) if args.app else [])
    patterns = {text: _pattern(fleet, text) for text in texts}
    matches = {
        text: await _known(call, pattern) or _matching(_undone(fleet, text), pattern)
        for text, pattern in patterns.items()
    }
    units = dict.fromkeys(unit for found in matches.values() for unit in found)
    homes = {unit: {only} if only else {*(fleet.states_of(unit) or fleet.placements_of(unit))} for unit in units}
    found = Sources({f"{unit}@{machine}" for unit in units for machine in homes[unit]})
    if (count := sum(len(machines) or 1 for machines in homes.values())) > LOG_SOURCES_MAX:
        raise BadRequest(
            f"log_sources_max: at most {LOG_SOURCES_MAX} logs can be read at a time, but {count} were selected; "
            f"{_SELECT_FEWER}"
        )
    searched = [unit for unit in units if not homes[unit] or (args.earlier and not only)]
    sought = [one for text, one in patterns.items() if one not in units and (args.earlier or not matches[text])]
    if searched or sought:
        await _search(call, found, searched, sought, only)
    if args.app:
        found.names = {source for source in found.names if _belongs(fleet, args.app, source.rpartition("@")[0])}
    if len(found.names) > ALL_SOURCES_MAX:
        raise BadRequest(
            f"log_sources_max: at most {ALL_SOURCES_MAX} logs can be read at a time, but there are "
            f"{len(found.names)} with those on earlier machines; name fewer units, or a machine"
        )
    answered = {source.rpartition("@")[0] for source in found.names}
    for text in args.units if not args.app else ():
        if not matches[text] and not _matching(answered, patterns[text]) and not _is_template(fleet, text):
            raise Missing("; ".join([f"unknown unit {text}", *found.notices]))
    found.names |= {f"{unit}@{call.host.machine}" for unit in units if unit not in answered}
    return found


async def _known(call: Call, pattern: str) -> list[str]:
    """The units that match, and are stored or still have a state."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found = set[str]()
    if not _is_pattern(pattern):
        return [pattern] if fleet.unit(pattern) is not None or fleet.has_state(pattern) else []
    begins = re.split(r"[*?\[]", pattern, maxsplit=1)[0].encode()
    for keys in (scan(fleet.items(UNITS), UNITS + begins), scan(fleet.items(STATES))):
        while some := [key.rpartition(b"/")[2].decode() for key in islice(keys, TURN_RECORDS)]:
            found.update(fnmatch.filter(some, pattern))
            if len(found) > ALL_SOURCES_MAX:
                raise BadRequest(
                    f"log_sources_max: at most {LOG_SOURCES_MAX} logs can be read at a time, but more than "
                    f"{ALL_SOURCES_MAX} were selected; {_SELECT_FEWER}"
                )
            await pace.count(len(some))
    return sorted(found)


async def _search(call: Call, found: Sources, units: list[str], patterns: list[str], only: str) -> None:
    """Ask all machines, or ``only`` one, for logs of units and of patterns; the store knows only their last moves."""
    fleet = call.fleet
    machines = [machine for machine in fleet.machines() if only in ("", machine)]
    answers = await ask_machines(call, [(machine, unit_verbs.FIND_LOGS_HERE(units + patterns)) for machine in machines])
    logged = {m: _names_in(answer) for m, answer in zip(machines, answers, strict=True) if isinstance(answer, list)}
    for machine, there in logged.items():
        matched = [unit for pattern in patterns for unit in _matching(there, pattern)]
        found.names |= {f"{unit}@{machine}" for unit in (*there.intersection(units), *matched)}
    for unit in units:
        for machine in sorted({move.source for move in _moves(fleet, unit)}):
            if machine not in logged:
                found.names.add(f"{unit}@{machine}")
            elif f"{unit}@{machine}" not in found.names:
                found.notices.append(f"{unit} on {fleet.machine_name(machine)}: the machine has not kept its log")
    unsearched = [
        machine
        for machine in machines
        if machine not in logged and any(f"{unit}@{machine}" not in found.names for unit in units or patterns)
    ]
    if unsearched:
        listed = first_of(sorted(map(fleet.machine_name, unsearched)), NAMES_MAX)
        found.notices.append(f"not searched for earlier lines, because lost or silent: {listed}")


def _names_in(answer: list[object]) -> set[str]:
    """The names of units in the answer of a machine, which may be an agent."""
    found = set()
    for name in answer[: ALL_SOURCES_MAX + 1]:
        with suppress(names.NameError_):
            if isinstance(name, str) and names.parse_name(name).full == name:
                found.add(name)
    return found


def _moves(fleet: FleetMirror, unit: str) -> list[Move]:
    item = fleet.items(MOVES).get(key_of(MOVES, unit))
    return load_moves(item.value) if item is not None else []


# -- names ----------------------------------------------------------------------------------------------


def _is_pattern(text: str) -> bool:
    return any(char in text for char in "*?[")


def _pattern(fleet: FleetMirror, text: str) -> str:
    """The full name of a unit, or a pattern of such names; a template stands for its instances."""
    if _is_pattern(text):
        return text if text.endswith(names.SUFFIXES) else text + ".service"
    name = names.parse(fleet.unit_name(text))
    return f"{name.prefix}@?*{name.suffix}" if name.is_template else name.full


def _is_template(fleet: FleetMirror, text: str) -> bool:
    """Whether a text names a stored template, which may have no instances."""
    return not _is_pattern(text) and fleet.unit(fleet.unit_name(text)) is not None


def _matching(units: AbstractSet[str], pattern: str) -> list[str]:
    return sorted(fnmatch.filter(units, pattern) if _is_pattern(pattern) else units & {pattern})


# -- applications -------------------------------------------------------------------------------------


def check_application(fleet: FleetMirror, app: str, units: list[str]) -> None:
    """Raise unless these units are, or were, the application's: its operators may read no other logs."""
    if fleet.find(AppRecord, APPS, app) is None:
        refuse_unknown_preview(fleet, app)
        name = app[:80]
        raise Missing(
            f"unknown application {name}; 'argosy app list' shows them. "
            f"For a service, use 'argosy app logs APP {name}'; "
            f"for a removed application, 'argosy unit logs \"{name}-*\"'"
        )
    if foreign := [unit for unit in units if not _belongs(fleet, app, unit)]:
        raise Missing(f"{foreign[0][:80]} is not a unit of the application {app}")


def _belongs(fleet: FleetMirror, app: str, unit: str) -> bool:
    """Whether a unit is an application's, or is destroyed and was a part of one of its releases."""
    name = names.parse_name(unit)
    stored = fleet.unit(name.template or name.full) or fleet.unit(name.full)
    if stored is not None:
        return owner_of(stored) == app
    return any((name.template or name.full) in release.changes for release in find_app(fleet, app).releases)


def _undone(fleet: FleetMirror, text: str) -> set[str]:
    """The units that a failed release has created and destroyed; they are known even if they have printed nothing."""
    prefixes = (text[:at] for at, char in enumerate(text[: NAME_CHARS_MAX + 1]) if char == "-")
    records = (fleet.find(AppRecord, APPS, name) for name in prefixes)
    return {unit for record in records if record is not None for unit in record.releases[-1].undone}


def _units_of(fleet: FleetMirror, app: str, earlier: bool) -> list[str]:
    """The services of the live release and the newest one; ``earlier``: also those of all that are listed."""
    record = find_app(fleet, app)
    units = {*contents(fleet, app, record.current).parts}
    for release in record.releases if earlier else record.releases[-1:]:
        units |= {unit for unit, change in release.changes.items() if earlier or change is not Change.DESTROY}
    return sorted(unit for unit in units if not unit.endswith(".timer") and _belongs(fleet, app, unit))
