"""Commands that show logs of units."""

from __future__ import annotations

import fnmatch
from typing import NamedTuple

import msgspec
from msgspec import Struct

from fleet import names
from kernel.errors import BadRequest, Missing

from ..arguments import Arguments, UnitArguments, UnitsArguments
from ..call import Call
from ..fleet_mirror import FleetMirror

#: Logs (of a unit on a machine) that one command may show.
LOG_SOURCES_MAX = 200
#: Lines of one log.
LINES_MAX = 100_000


class LogsArguments(Arguments, frozen=True):
    """The last ``lines`` of the log of ``units`` (names and patterns), since a Unix time and on one machine.

    ``after``: positions by ``unit@machine`` from an earlier answer; only what came after them is shown.
    """

    units: list[str] = []
    machine: str = ""
    lines: int = 10
    since: float = 0.0
    after: dict[str, str] = {}

    def named_units(self) -> list[str]:
        """See the base class."""
        return [source.rpartition("@")[0] for source in self.after] or self.units


class LogArguments(UnitArguments, frozen=True):
    """One log: the last ``lines`` since a Unix time, or all lines after a position."""

    lines: int = 10
    after: str = ""
    since: float = 0.0


class LogLine(NamedTuple):
    """A line; ``invocation``: the start of the unit that wrote it."""

    time: float
    text: str
    invocation: str = ""


class LogPage(Struct):
    """Lines, and the position after them."""

    position: str
    lines: list[LogLine]


class LogStream(Struct, omit_defaults=True):
    """The lines of a unit on a machine; ``source`` names both for the next question."""

    unit: str
    machine: str
    source: str
    position: str
    lines: list[LogLine]
    error: str = ""


async def show_logs(call: Call, args: LogsArguments) -> dict[str, list[LogStream]]:
    """Lines of units from the machines that run them."""
    sources = sorted(args.after) or sorted(f"{unit}@{machine}" for unit, machine in _sources(call, args))
    targets = []
    for source in sources:
        unit, _, machine = source.rpartition("@")
        targets.append((machine, "host.log", LogArguments(unit, args.lines, args.after.get(source, ""), args.since)))
    streams = []
    for source, answer in zip(sources, await call.on_all(targets), strict=True):
        unit, _, machine = source.rpartition("@")
        stream = LogStream(unit, call.fleet.machine_name(machine), source, args.after.get(source, ""), [])
        if isinstance(answer, Exception):
            stream.error = str(answer)
        else:
            page = msgspec.convert(answer, LogPage)
            stream.position, stream.lines = page.position, page.lines
        streams.append(stream)
    return {"streams": streams}


def _sources(call: Call, args: LogsArguments) -> list[tuple[str, str]]:
    """The (unit, machine) of every log that the command names."""
    fleet = call.fleet
    only = fleet.find_machine(args.machine) if args.machine else ""
    found: list[tuple[str, str]] = []
    for unit in (unit for text in args.units for unit in _matching(fleet, text)):
        machines = fleet.states_of(unit).keys() or fleet.places_of(unit).keys() or {call.host.machine}
        found += [(unit, machine) for machine in ({only} if only else machines)]
    if len(found) > LOG_SOURCES_MAX:
        raise BadRequest(f"log_sources_max: {LOG_SOURCES_MAX} logs at a time, these are {len(found)}")
    return found


def _matching(fleet: FleetMirror, text: str) -> list[str]:
    """The units of a name, of a template (all its instances) or of a pattern."""
    known = fleet.units().keys() | {unit for unit, _ in fleet.states()}
    if any(char in text for char in "*?["):
        pattern = text if text.endswith(names.SUFFIXES) else text + ".service"
        units = sorted(unit for unit in known if fnmatch.fnmatchcase(unit, pattern))
    else:
        parsed = names.parse(fleet.unit_name(text))
        instances = sorted(unit for unit in known if names.parse(unit).template == parsed.full)
        units = instances if parsed.is_template and instances else [parsed.full] if parsed.full in known else []
    if not units:
        raise Missing(f"no unit is called {text}")
    return units


async def read_log(call: Call, args: LogArguments) -> LogPage:
    """The log of a unit on this machine."""
    if not 0 <= args.lines <= LINES_MAX:
        raise BadRequest(f"--lines: 0 to {LINES_MAX}, not {args.lines}")
    unit = names.parse(args.unit).full  # a name, and no path to another directory
    read = call.host.ports.processes.read_log
    page = await call.actor.outcome(
        lambda done: read(unit, args.lines, args.after, args.since, lambda found: done(found, None))
    )
    return LogPage(page.position, [LogLine(line.time, line.text, line.invocation) for line in page.lines])


async def find_logs(call: Call, args: UnitsArguments) -> list[str]:
    """Those of the units that have a log on this machine."""
    units = [names.parse(unit).full for unit in args.units]
    find = call.host.ports.processes.find_logs  # type: ignore[attr-defined]
    found: list[str] = await call.actor.outcome(lambda done: find(units, lambda logged: done(logged, None)))
    return found
