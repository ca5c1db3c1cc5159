"""Commands that show the usage of a unit, an application or a machine over time.

Each machine keeps its own series, so those of a unit are added up from the machines on which it has run.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice

import msgspec
from msgspec import Struct

from actors.operator.verbs.monitoring import figures as figure_verbs
from actors.operator.verbs.monitoring.figures import PartArguments, SeriesArguments
from argosy_core.rules.figures import requests as request_figures
from argosy_core.rules.figures import series
from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.series import (
    DISK_COLUMNS,
    MACHINE_COLUMNS,
    RECENT_S,
    REQUEST_COLUMNS,
    STEP_S_MIN,
    UNIT_COLUMNS,
    Column,
    Grid,
    Part,
    Subject,
)
from argosy_core.rules.figures.values import DISKS_MAX, PATH_CHARS_MAX, RequestFigures
from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.records import MACHINES, MOVES, key_of, load_moves, name_in
from argosy_core.rules.unitfile import names
from argosy_core.rules.wording import first_of
from kernel.errors import BadRequest, Missing

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents, find_app
from ...state.clones import read_horizon

#: The period of a series by default, in seconds.
PERIOD_S = 3600
#: In a fleet of up to this many machines, all are asked; otherwise those that have the units, or that they have left.
ASK_ALL_MAX = 32
#: The most machines that are asked for one series, and the most instances whose machines are looked up.
MACHINES_MAX = 200
INSTANCES_MAX = 2000
#: Seconds that a machine has to answer.
ANSWER_S = 3.0
#: The same for a status, which must stay quick while a machine fails.
_STATUS_ANSWER_S = 1.0
#: Machines that a notice names.
NAMES_MAX = 5


class DiskSeries(Struct):
    """A disk over time; ``free_bytes`` is the least of each step."""

    path: str
    free_bytes: Column
    size_bytes: Column


class Series(Struct):
    """Columns with a value or None for each step, which begins at the Unix time in ``times``."""

    step_s: int
    times: list[int]
    series: dict[str, Column]
    disks: list[DiskSeries] = []
    machines: list[str] = []  # those that had values
    notices: list[str] = []  # about what may be missing
    requests: dict[str, Column] = {}  # of an application, by the fields of ``RequestFigures``
    average_requests: RequestFigures | None = None  # over all steps


def current(call: Call) -> Board:
    """The current figures of all machines and their units."""
    return call.fleet.figures


async def show_series(call: Call, args: SeriesArguments) -> Series:
    """The series of a unit, an application or a machine."""
    if sum(map(bool, (args.unit, args.app, args.machine))) != 1:
        raise BadRequest("usage is shown for a unit, an application or a machine: name exactly one")
    fleet = call.fleet
    now = call.wall()
    until = args.until or now
    since = args.since or until - PERIOD_S
    if args.until and since >= until:
        raise BadRequest("'since' must be before 'until'")
    await fleet.wait_until_ready()
    units = [] if args.machine else _units(fleet, args)
    grid = await _grid(call, units, since, until, args.points)
    if args.app and args.only_requests:
        units = []
    columns = MACHINE_COLUMNS if args.machine else UNIT_COLUMNS
    found = Series(grid.step_s, grid.times, {name: [None] * grid.points for name in columns})
    machines = [fleet.find_machine(args.machine)] if args.machine else _machines(fleet, units, grid, found.notices)
    ingresses = _ingresses(fleet, found.notices) if args.app else []
    machines = list(dict.fromkeys([*machines, *ingresses]))
    parts = await _ask(call, machines, Subject(tuple(units), args.app), grid, found.notices)
    for machine, part in parts if units or args.machine else ():
        series.add(found.series, part.series, columns)
        found.machines += [fleet.machine_name(machine)] if part.series else []
        found.disks += _disks(part, grid) if args.machine else []
        await call.actor.sleep(0)
    if args.app:
        requests = await _sum_of_requests(call, parts, grid)
        found.requests = series.rounded(request_figures.by_step(requests))
        found.average_requests = request_figures.average(requests)
    found.series = series.rounded(found.series)
    found.machines.sort()
    return found


async def recent_requests(call: Call, app: str, notices: list[str]) -> RequestFigures | None:
    """Return the requests of an application in the last minutes, or None if no ingress has told."""
    now = call.wall()
    grid = await _grid(call, _units(call.fleet, SeriesArguments(app=app)), now - RECENT_S, now, RECENT_S // STEP_S_MIN)
    ingresses = _ingresses(call.fleet, notices)
    parts = await _ask(call, ingresses, Subject(app=app), grid, notices, _STATUS_ANSWER_S)
    return request_figures.average(await _sum_of_requests(call, parts, grid))


async def _grid(call: Call, units: list[str], since: float, until: float, points: int) -> Grid:
    """Return the steps of a period, without those in which the units' names may have been another's."""
    start = 0.0 if call.is_administrator else max(map(await read_horizon(call), units), default=0.0)
    grid = series.grid_of(max(since, start), until, points, call.wall())
    if grid.points and grid.start < start:  # the first step would include earlier samples
        return Grid(grid.start + grid.step_s, grid.step_s, grid.points - 1)
    return grid


def _ingresses(fleet: FleetMirror, notices: list[str]) -> list[str]:
    machines = sorted(fleet.machines_of(INGRESS_UNIT))
    if len(machines) > MACHINES_MAX:
        notices.append(
            f"figure_machines_max: only the requests of {MACHINES_MAX} ingresses are included; "
            "use Prometheus for the sum of all"
        )
    return machines[:MACHINES_MAX]


async def _sum_of_requests(call: Call, parts: list[tuple[str, Part]], grid: Grid) -> dict[str, Column]:
    total: dict[str, Column] = {name: [None] * grid.points for name in REQUEST_COLUMNS}
    for _, part in parts:
        series.add(total, part.requests, REQUEST_COLUMNS)
        await call.actor.sleep(0)
    return total


def _units(fleet: FleetMirror, args: SeriesArguments) -> list[str]:
    if args.unit:
        unit = fleet.unit_name(args.unit)
        # an instance that was scaled away still has a past
        return [unit if fleet.unit(names.parse(unit).template or unit) else fleet.known_unit(unit)]
    record = find_app(fleet, args.app)
    numbers = {record.current, record.releases[-1].number}
    if not (units := sorted({unit for number in numbers for unit in contents(fleet, args.app, number).parts})):
        raise Missing(f"the application {args.app} has no units")
    return units


def _machines(fleet: FleetMirror, units: list[str], grid: Grid, notices: list[str]) -> list[str]:
    """The machines that are known to have had the units; in a small fleet also all others that are alive."""
    named = (one for unit in units for one in _instances(fleet, unit) or [unit])
    instances = list(islice(named, INSTANCES_MAX + 1))
    homes = (machine for unit in instances[:INSTANCES_MAX] for machine in _homes(fleet, unit, grid.start))
    found = dict.fromkeys(machine for machine in homes if key_of(MACHINES, machine) in fleet.items(MACHINES))
    if len(fleet.items(MACHINES)) <= ASK_ALL_MAX:
        everyone = (name_in(MACHINES, key) for key in fleet.items(MACHINES))
        return list(found | dict.fromkeys(filter(fleet.is_alive, everyone)))
    if len(found) > MACHINES_MAX or len(instances) > INSTANCES_MAX:
        notices.append(
            f"figure_machines_max: only {MACHINES_MAX} machines with {INSTANCES_MAX} instances are included; "
            "use Prometheus for the sum of all"
        )
    return list(found)[:MACHINES_MAX]


def _instances(fleet: FleetMirror, unit: str) -> list[str]:
    return list(islice(fleet.instances(unit), INSTANCES_MAX + 1)) if names.parse(unit).is_template else []


def _homes(fleet: FleetMirror, unit: str, since: float) -> Iterator[str]:
    yield from fleet.homes_of(unit)
    if (item := fleet.items(MOVES).get(key_of(MOVES, unit))) is not None:
        yield from (move.source for move in load_moves(item.value) if move.time >= since)


async def _ask(
    call: Call, machines: list[str], subject: Subject, grid: Grid, notices: list[str], seconds: float = ANSWER_S
) -> list[tuple[str, Part]]:
    """The parts of the machines that answer; a notice names the others."""
    fleet = call.fleet
    parts = []
    asked = [machine for machine in machines if fleet.is_alive(machine) or machine == fleet.here]
    command = figure_verbs.SERIES_HERE(grid.start, grid.step_s, grid.points, list(subject.units), subject.app)
    for machine, answer in zip(asked, await call.on_all([(m, command) for m in asked], seconds), strict=True):
        try:
            parts.append((machine, msgspec.msgpack.decode(answer, type=Part)))
        except TypeError, ValueError, msgspec.DecodeError, RecursionError:
            continue  # an error in place of the answer, or an agent's nonsense
        await call.actor.sleep(0)
    if missing := sorted(map(fleet.machine_name, set(machines) - {machine for machine, _ in parts})):
        notices.append(f"no usage data from {first_of(missing, NAMES_MAX)}: lost or silent")
    return parts


def _disks(part: Part, grid: Grid) -> Iterator[DiskSeries]:
    for path, columns in islice(part.disks.items(), 2 * DISKS_MAX):
        total: dict[str, Column] = {name: [None] * grid.points for name in DISK_COLUMNS}
        series.add(total, columns, DISK_COLUMNS)
        yield DiskSeries(path[:PATH_CHARS_MAX], **series.rounded(total))


async def read_here(call: Call, args: PartArguments) -> bytes:
    """This machine's part of a series, encoded: the transport would check each of its numbers."""
    meter = call.host.ports.meter
    if meter is None:
        raise Missing("this host keeps no usage data")
    grid = Grid(args.start, args.step_s, args.points)
    subject = Subject(tuple(args.units), args.app)
    return msgspec.msgpack.encode(await call.actor.outcome(partial(meter.read, subject, grid)))
