"""Reads the logs of units from a cluster page by page, and merges them by time."""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterable, Iterator
from operator import attrgetter
from time import sleep
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from actors.operator.command import Command
from actors.operator.verb import Query
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import LogsArguments
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession, warn

#: The position before the first line of every log.
START = "0:0"
#: How often a page is asked for before its machine is given up, and the seconds in between: a host may be restarting.
TRIES = 15
AGAIN_S = 1.0
#: The last lines that are asked of a followed log which could not be read at the beginning.
LAST_LINES = 200


class Line(NamedTuple):
    """A line of a log, with the keys of ``--json``."""

    time: float
    unit: str
    machine: str
    invocation: str
    text: str


class Gap(NamedTuple):
    """Merged lines are complete only from ``time`` on; ``notice`` says so."""

    time: float
    notice: str


class _Page(msgspec.Struct):
    """A part of the log of a unit on a machine, as a host answers."""

    unit: str
    machine: str
    rows: list[tuple[float, str, str]] = msgspec.field(name="lines")
    source: str = ""
    position: str = ""
    error: str = ""
    notices: list[str] = []
    service: str = ""

    def lines(self, since: float = 0.0, until: float = 0.0) -> list[Line]:
        """The lines between two Unix times; 0 for no limit."""
        rows = [row for row in self.rows if row[0] >= since and not 0 < until < row[0]]
        return [Line(time, self.unit, self.machine, run, text) for time, text, run in rows]


class _Answer(msgspec.Struct):
    streams: list[_Page]
    notices: list[str] = []
    time: float = 0.0


class LogReader:
    """The logs of ``units`` or of an ``app``, on one ``machine`` or on all; what is missing is named on standard error.

    :meth:`last` or :meth:`everything` comes first; :meth:`news` continues where they ended.
    """

    def __init__(
        self,
        session: ClientSession,
        units: list[str],
        machine: str,
        app: str = "",
        search: LogsArguments = LogsArguments(),
    ) -> None:
        self._session = session
        self._sources = LogsArguments(units, machine, notices=True, app=app)
        self._search = replace(search, notices=True, app=app)
        self._positions: dict[str, str] = {}  # by source; empty: it has not been read yet
        self._failing: set[str] = set()
        self._given_up: set[str] = set()  # machines
        self._reported: dict[str, list[str]] = {}  # of the last page of each source
        self._began = 0.0  # by the cluster's clock
        self._since = 0.0
        self._joined: set[str] = set()  # sources that were found while following
        self._services: dict[str, str] = {}  # by unit
        self.has_several = False  # logs
        self.gap: Gap | None = None  # in the lines of `last`

    def service_of(self, unit: str) -> str:
        """The name of the service of a unit whose lines were read.  Hosts before 0.12.0 tell only the unit."""
        return self._services.get(unit) or unit

    def last(self, count: int) -> Iterator[Line]:
        """The last lines of each log; a search includes the machines that the units have left."""
        search = self._search
        sources = self._sources
        command = replace(
            search, units=sources.units, machine=sources.machine, earlier=bool(search.until or search.grep)
        )
        answer = self._begin(unit_verbs.LOGS.of(replace(command, lines=count or 1)))
        pages = answer.streams
        for page in pages:
            self._report(page if count else replace(page, notices=[]))
        self.gap = _gap_in(pages, count)
        return _merged(page.lines(0.0, search.until) for page in pages if count)

    def everything(self, since: float, is_followed: bool = False) -> Iterator[Line]:
        """All lines since a Unix time that are kept now, also on machines that the units have left."""
        self._since = since
        answer = self._begin(unit_verbs.LOGS.of(replace(self._sources, lines=1, earlier=True)))
        return _merged(self._whole(end, is_followed) for end in answer.streams)

    def news(self, retry: bool) -> Iterator[Line]:
        """A page of what is new in each log; ``retry``: also in those that could not be read."""
        asked = {source: at for source, at in self._positions.items() if retry or source not in self._failing}
        pages = [self._last_of(source) for source, at in asked.items() if not at]
        for sources, since in ((asked.keys() - self._joined, self._since), (self._joined, self._began)):
            if after := {source: asked[source] for source in sources if asked.get(source)}:
                pages += self._ask(unit_verbs.LOGS.of(replace(self._search, after=after, since=since))).streams
        found = []
        for page in pages:
            self._report(page)
            found.append(page.lines(self._began if page.source in self._joined else self._since))
            self._positions[page.source] = page.position
        return _merged(found)

    def discover_sources(self) -> None:
        """Let :meth:`news` include machines and instances that have come since the beginning."""
        answer = self._try(self._tail(0))
        for page in answer.streams if answer is not None else ():  # also a unit that was destroyed is followed
            if page.source not in self._positions and not page.error:
                self._positions[page.source] = START if page.position else ""
                self._joined.add(page.source)
                self.has_several |= len({source.rpartition("@")[0] for source in self._positions}) > 1

    def _tail(self, lines: int) -> Command:
        return unit_verbs.LOGS.of(replace(self._sources, lines=lines))

    def _ask(self, command: Command) -> _Answer:
        answer = self._session.fetch(Query(command, _Answer))
        self._services.update((page.unit, page.service) for page in answer.streams)
        return answer

    def _try(self, command: Command) -> _Answer | None:
        try:
            return self._session.try_fetch(Query(command, _Answer))
        except RemoteError, ClientTimeout, UnreachableError:
            return None

    def _begin(self, command: Command) -> _Answer:
        answer = self._ask(command)
        for notice in answer.notices:
            warn(notice)
        self._began = answer.time
        self._positions = {page.source: page.position for page in answer.streams}
        self.has_several = len(answer.streams) > 1
        return answer

    def _report(self, page: _Page) -> None:
        """Warn about what a page lacks; a lasting problem is reported once."""
        (self._failing.add if page.error else self._failing.discard)(page.source)
        messages = [page.error] if page.error else page.notices
        if page.rows or messages != self._reported.get(page.source):
            for message in messages:
                warn(f"{page.service or page.unit} on {page.machine}: {message}")
        self._reported[page.source] = messages

    def _whole(self, end: _Page, is_followed: bool) -> Iterator[Line]:
        """A log from its start to its last line, which is in ``end``, however fast it grows meanwhile."""
        if end.error:
            self._report(end)
            return
        position = START
        may_end = False
        until = self._search.until
        if self._search.grep and end.rows and not is_followed:  # the last line may not be among those that match
            until = min(until or math.inf, end.rows[-1][0])
        while True:
            page = self._page_after(end.source, position, until)
            self._report(page)
            self._positions[end.source] = page.position if page.position != START else end.position
            yield from page.lines(self._since, until)
            if page.error or page.position == position:
                return
            # a notice after the first page may mean that the last line was rotated away
            may_end = may_end or any(row in page.rows for row in end.rows) or (bool(page.notices) and position != START)
            if may_end and page.rows and end.rows and page.rows[-1][0] > end.rows[-1][0]:
                return
            position = page.position

    def _page_after(self, source: str, position: str, until: float) -> _Page:
        command = unit_verbs.LOGS.of(replace(self._search, after={source: position}, since=self._since, until=until))
        machine = source.rpartition("@")[2]
        for attempt in range(1 if machine in self._given_up else TRIES):
            sleep(AGAIN_S if attempt else 0)
            (page,) = self._ask(command).streams
            if not page.error:
                return page
        self._given_up.add(machine)
        page.error = f"the rest of the log is missing: {page.error}"
        return page

    def _last_of(self, source: str) -> _Page:
        command = unit_verbs.LOGS.of(replace(self._search, after={source: ""}, since=self._since, lines=LAST_LINES))
        (page,) = self._ask(command).streams
        if len(page.rows) == LAST_LINES:
            page.notices = [f"lines before the last {LAST_LINES} may be missing"]
        return page


def _gap_in(pages: list[_Page], count: int) -> Gap | None:
    """Where the last ``count`` lines of a busy log begin, if lines of other logs come before them."""
    full = [page for page in pages if len(page.rows) == count]
    if not count or not full:
        return None
    busiest = max(full, key=lambda page: page.rows[0][0])
    begins = busiest.rows[0][0]
    if all(page.rows[0][0] >= begins for page in pages if page.rows):
        return None
    name = busiest.service or busiest.unit
    return Gap(begins, f"only the last {count} lines of {name} are shown, so lines may be missing above; use --since")


def _merged(logs: Iterable[Iterable[Line]]) -> Iterator[Line]:
    return heapq.merge(*logs, key=attrgetter("time"))
