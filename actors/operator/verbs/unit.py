"""Verbs about units: their files, states, logs and sessions."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from ..arguments import Arguments, FilesArguments, PageArguments, SentAgo, UnitArguments, UnitsArguments
from ..verb import Deferred, Verb, either
from .logs import Logs
lazy from .rows import FileRow, UnitRow
lazy from .unit_status import Explanation, UnitDetails, UnitPage, UnitStatus


class SubmitArguments(FilesArguments, frozen=True):
    """``replace``: also where another file is stored; ``unload``: units that are replaced stop until a new start."""

    replace: bool = False
    unload: bool = False


class ChangeArguments(UnitsArguments, frozen=True):
    """``within``: seconds to wait until the units are in the desired state; ``no_block``: do not wait.

    ``report``: ``unit.destroy`` answers with :class:`Destroyed` instead of True.
    ``awaits_starts``: a start or a restart waits for longer than ``within``, for as long as it makes progress.
    """

    within: float = 60.0
    no_block: bool = False
    report: bool = False
    awaits_starts: bool = False
    sent_s_ago: SentAgo = 0.0


class UnitPageArguments(PageArguments, frozen=True):
    """Only the units of an application, those on a machine, or one ``unit``; a template stands for its instances."""

    unit: str = ""
    app: str = ""
    machine: str = ""


class ExplainArguments(UnitArguments, frozen=True):
    """``brief``: for a unit on a live machine, omit what all machines say about it, which costs a look at the fleet."""

    brief: bool = False


class RecordsArguments(Arguments, frozen=True):
    """``units``: full names; None for all.  ``skip`` and ``limit`` select a part of the rows.

    With ``states_on``, a unit has one row for its state on the machine with that id, or for each state if it is empty.
    """

    units: list[str] | None = None
    states_on: str | None = None
    skip: int = 0
    limit: int | None = None

    def named_units(self) -> list[str]:
        """The units in the arguments."""
        return self.units or []


class LogsArguments(Arguments, frozen=True):
    """The last ``lines`` of the log of ``units`` (names and patterns), since a Unix time and on one machine.

    ``after``: positions by ``unit@machine`` from an earlier answer; a page of what came after them is shown.
    ``earlier``: also the logs on machines that the units have left.
    ``notices``: the caller shows the notices of a log; otherwise they are part of its ``error``.
    ``app``: the units are this application's, or were; without ``units``, all of them.
    ``until`` and ``grep``: only lines up to a Unix time, and those that match a regular expression.
    ``side``: with ``until``, only the last lines of one side of each unit.
    """

    units: list[str] = []
    machine: str = ""
    lines: int = 10
    since: float = 0.0
    after: dict[str, str] = {}
    earlier: bool = False
    notices: bool = False
    app: str = ""
    until: float = 0.0
    grep: str = ""
    ignore_case: bool = False
    side: int | None = None

    def named_application(self) -> str:
        """The application in the arguments; the command checks that the units belong to it."""
        return self.app

    def named_units(self) -> list[str]:
        """The units in the arguments."""
        return [source.rpartition("@")[0] for source in self.after] or self.units


class LogArguments(UnitArguments, frozen=True):
    """One log: the last ``lines`` since a Unix time, or a page of those after a position."""

    lines: int = 10
    after: str = ""
    since: float = 0.0
    until: float = 0.0
    grep: str = ""
    ignore_case: bool = False
    side: int | None = None


class EnterArguments(UnitArguments, frozen=True):
    """``argv``: the command and its arguments; ``size``: rows and columns of a terminal, None for pipes.

    ``machine``: for a unit that runs on several.
    """

    argv: list[str]
    size: tuple[int, int] | None = None
    machine: str = ""


class ExchangeArguments(UnitArguments, frozen=True):
    """Input for a session, and what changed; see :class:`Exchange`.  ``machine``: the id of the one that has it."""

    session: str
    data: bytes = b""
    is_over: bool = False
    size: tuple[int, int] | None = None
    wait: float | None = None
    machine: str = ""
    closes: bool = False


class Submitted(Struct):
    """``units``: each with its change: created, replaced, kept (another file is stored) or none (the same one is)."""

    units: list[dict[str, str]]
    warnings: list[str]


class OpenedSession(Struct):
    """A session in a unit, with the unit's full name and the id of its machine."""

    unit: str
    machine: str
    session: str


class SessionNews(Struct):
    """The new output of a session, by the name of its stream.  ``code`` is None until its command has ended."""

    output: list[tuple[str, bytes]]
    code: int | None
    error: str


@Deferred
def _rows() -> type[list[UnitRow]]:
    return list[UnitRow]


@Deferred
def _files() -> type[list[FileRow]]:
    return list[FileRow]


@Deferred
def _details() -> type[list[UnitDetails]]:
    return list[UnitDetails]


@Deferred
def _status() -> type[UnitStatus]:
    return UnitStatus


@Deferred
def _explanation() -> type[Explanation]:
    return Explanation


@Deferred
def _page() -> type[UnitPage]:
    return UnitPage


class Destroyed(Struct):
    """The units that were destroyed, and those that were stopped because they depend on them."""

    destroyed: list[str]
    stopped: list[str]


class VersionArguments(Arguments, frozen=True):
    """``argosy``: the version to which machines would be downgraded."""

    argosy: Annotated[str, Meta(pattern=r"^[0-9]{1,9}(\.[0-9]{1,9})*$")]


SUBMIT = Verb("unit.submit", SubmitArguments).answering(Submitted)
START = Verb("unit.start", ChangeArguments).answering(_rows)
STOP = Verb("unit.stop", ChangeArguments)
LOAD = Verb("unit.load", ChangeArguments)
UNLOAD = Verb("unit.unload", ChangeArguments)
RESTART = Verb("unit.restart", ChangeArguments).answering(_rows)
RESTART_ROLLING = Verb("unit.restart-rolling", ChangeArguments)
NEWER_SETTINGS = Verb("unit.newer-settings", VersionArguments).answering(list[str])
RELOAD = Verb("unit.reload", UnitsArguments)
DESTROY = Verb("unit.destroy", ChangeArguments).answering(either(Destroyed, bool))
RELOAD_HERE = Verb("host.reload", UnitArguments)
DISCARD_CONTAINER_HERE = Verb("host.discard-container", UnitArguments)
LIST = Verb("unit.list", Arguments).answering(_rows)
PAGE = Verb("unit.page", UnitPageArguments).answering(_page)
FILES = Verb("unit.files", Arguments).answering(_files)
HISTORY = Verb("unit.history", UnitArguments)
#: Why a unit is on no machine when every machine refuses it.
NOBODY = "no machine qualifies"
WHY = Verb("unit.why", ExplainArguments).answering(_explanation)
CAT = Verb("unit.cat", UnitArguments).answering(str)
RECORDS = Verb("unit.records", RecordsArguments).answering(_details)
STATUS = Verb("unit.status", ExplainArguments).answering(_status)
PROCESSES_HERE = Verb("host.processes", UnitArguments)
LOGS = Verb("unit.logs", LogsArguments).answering(Logs)
LOG_HERE = Verb("host.log", LogArguments)
FIND_LOGS_HERE = Verb("host.find-logs", UnitsArguments)
ENTER = Verb("unit.enter", EnterArguments).answering(OpenedSession)
#: Only a request with ``wait`` gets this answer.
EXCHANGE = Verb("unit.exchange", ExchangeArguments).answering(SessionNews)
ENTER_HERE = Verb("host.enter", EnterArguments)
EXCHANGE_HERE = Verb("host.exchange", ExchangeArguments)
