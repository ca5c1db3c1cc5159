"""Commands that show logs of units."""

from __future__ import annotations

import math
from bisect import bisect_right
from itertools import accumulate

import msgspec
from msgspec import Struct

from actors.operator.arguments import UnitsArguments
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.logs import LogRow, Logs, LogStream
from actors.operator.verbs.unit import LogArguments, LogsArguments
from argosy.drivers.units.logs import only_the_last
from argosy_core.rules.records import MACHINES, MachineRecord
from argosy_core.rules.unitfile import names
from argosy_core.rules.workloads import LogFilter
from kernel.errors import BadRequest, code_of

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_services import names_of
from ...state.clones import log_horizon
from .log_sources import ALL_SOURCES_MAX, Sources, ask_machines, check_application, find_sources

#: The most bytes of lines in one answer, which must fit into a frame of the transport.
ANSWER_BYTES_MAX = 12 * 1024 * 1024
#: The most lines of one log in an answer.
LINES_MAX = 100_000
#: The longest regular expression, in characters.
GREP_CHARS_MAX = 1_000


class LogReply(Struct, omit_defaults=True):
    """Lines, the position after them, and notices about lines that are missing."""

    position: str
    lines: list[LogRow]
    notices: list[str] = []
    is_filtered: bool = False  # by ``until`` and ``grep``; a host of 0.11.0 drops the lines of a search without it


async def show_logs(call: Call, args: LogsArguments) -> Logs:
    """Lines of units from the machines that run them, or ran them."""
    if len(args.after) > ALL_SOURCES_MAX:
        raise BadRequest(
            f"log_sources_max: at most {ALL_SOURCES_MAX} logs can be read at a time, but {len(args.after)} were "
            "selected"
        )
    _check_filter(args)
    began = call.wall()
    if args.after and args.app:
        check_application(call.fleet, args.app, [source.rpartition("@")[0] for source in args.after])
    found = Sources(set(args.after)) if args.after else await find_sources(call, args)
    sources = sorted(found.names)
    horizon = await log_horizon(call)
    targets = []
    for source in sources:
        unit, _, machine = source.rpartition("@")
        position = args.after.get(source, "")
        since = max(args.since, horizon(unit))
        request = LogArguments(
            unit=unit,
            lines=args.lines,
            after=position,
            since=since,
            until=args.until,
            grep=args.grep,
            ignore_case=args.ignore_case,
            side=args.side,
        )
        targets.append((machine, unit_verbs.LOG_HERE.of(request)))
    streams = []
    for source, answer in zip(sources, await ask_machines(call, targets), strict=True):
        unit, _, machine = source.rpartition("@")
        stream = LogStream(unit, call.fleet.machine_name(machine), source, args.after.get(source, ""), [])
        if not isinstance(answer, Exception):
            page = msgspec.convert(answer, LogReply)
            stream.position = page.position
            stream.lines = page.lines
            stream.notices = page.notices
        elif args.grep and code_of(answer) == BadRequest.code:
            raise BadRequest(str(answer))
        else:
            stream.error = _why_silent(call.fleet, machine, answer)
        streams.append(stream)
    if args.app:
        name_services(call.fleet, args.app, streams)
    if args.after:
        _defer_excess(streams, args.after)
    else:
        _cut_excess(streams)
    for stream in streams if not args.notices else ():
        stream.error = "; ".join(filter(None, [stream.error, *stream.notices]))
        stream.notices = []
    return Logs(streams, found.notices, began)


def name_services(fleet: FleetMirror, application: str, streams: list[LogStream]) -> None:
    """Give each of an application's logs the name of its service."""
    services = names_of(fleet, application)
    for stream in streams:
        stream.service = services.with_instance(stream.unit)


def _check_filter(args: LogsArguments | LogArguments) -> None:
    if not all(map(math.isfinite, (args.since, args.until))):
        raise BadRequest("since and until must be Unix timestamps in seconds")
    if len(args.grep) > GREP_CHARS_MAX or "\n" in args.grep or "\0" in args.grep:
        raise BadRequest(f"--grep: expected one line of at most {GREP_CHARS_MAX} characters; write alternatives as a|b")


def _why_silent(fleet: FleetMirror, machine: str, error: Exception) -> str:
    if machine == fleet.here or fleet.is_alive(machine):
        return str(error)
    if fleet.find(MachineRecord, MACHINES, machine) is None:
        return "the machine was removed, and its lines with it"
    return "the machine is lost; its lines are missing until it is back"


# -- the size of an answer ------------------------------------------------------------------------------


def _size(line: LogRow) -> int:
    """An upper bound of a line's size in an answer, in bytes."""
    return len(line.text.encode()) + len(line.invocation) + 20


def _defer_excess(streams: list[LogStream], after: dict[str, str]) -> None:
    """Leave the newest pages for the next request if not all fit into the answer."""
    budget = ANSWER_BYTES_MAX
    for number, stream in enumerate(sorted(filter(lambda s: s.lines, streams), key=lambda s: s.lines[0].time)):
        budget -= sum(map(_size, stream.lines))
        if budget < 0 and number:
            stream.position = after[stream.source]
            stream.lines = []
            stream.notices = []


def _cut_excess(streams: list[LogStream]) -> None:
    """Keep the last lines of the largest logs if not all fit into the answer."""
    budget = ANSWER_BYTES_MAX
    for done, stream in enumerate(sorted(streams, key=lambda s: sum(map(_size, s.lines)))):
        sizes = list(accumulate(map(_size, reversed(stream.lines)), initial=0))
        count = bisect_right(sizes, budget // (len(streams) - done)) - 1
        budget -= sizes[count]
        if count < len(stream.lines):
            stream.lines = stream.lines[len(stream.lines) - count :]
            stream.notices = [only_the_last(count)]


# -- on the machine ---------------------------------------------------------------------------------------


async def read_log(call: Call, args: LogArguments) -> LogReply:
    """The log of a unit on this machine."""
    if not 0 <= args.lines <= LINES_MAX:
        raise BadRequest(f"--lines: 0 to {LINES_MAX}, not {args.lines}")
    unit = names.parse(args.unit).full  # a name, and no path to another directory
    _check_filter(args)
    processes = call.host.ports.processes
    wanted = LogFilter(args.until, args.grep, args.ignore_case, args.side)
    part = (unit, args.lines, args.after, args.since)
    is_filtered = bool(args.until or args.grep)
    if is_filtered:
        page = await call.actor.outcome(lambda done: processes.search_log(*part, wanted, done))
    else:
        page = await call.actor.outcome(lambda done: processes.read_log(*part, lambda found: done(found, None)))
    return LogReply(page.position, [LogRow(*line) for line in page.lines], list(page.notices), is_filtered)


async def find_logs(call: Call, args: UnitsArguments) -> list[str]:
    """The units that have a log on this machine, of these full names and patterns."""
    units = args.units
    find = call.host.ports.processes.find_logs
    found: list[str] = await call.actor.outcome(lambda done: find(units, lambda logged: done(logged, None)))
    return found
