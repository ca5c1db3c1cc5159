"""The answers that describe units.  ``unit.py`` defers them, because the stored records are slow to import."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from argosy_core.rules.records import Desired

from .logs import LogRow
from .rows import UnitRow


class Explanation(Struct):
    """One sentence about a unit, and one for each machine that might run it."""

    unit: str
    reason: str
    machines: dict[str, str] = {}
    #: The criterion of the ranking that decided for its machine, and the same as a sentence. Both may be empty.
    criterion: str = ""
    choice: str = ""


class UnitStateRow(Struct):
    """The state of a unit on a machine; ``is_started``: whether the machine has executed the last start."""

    machine: str
    is_started: bool
    hash: str
    load: str
    active: str
    sub: str


class UnitDetails(Struct):
    """A unit with its file, its placements and its states."""

    unit: str
    content: str
    desired: Desired
    states: list[UnitStateRow]
    machines: list[str]
    is_global: bool


class StatusRow(UnitRow):
    """A row of ``unit status``."""

    endpoints: dict[str, str] = {}  # HOST:PORT by the name of the port, while the unit is up and not failing


class UnitEvent(Struct):
    """Something that happened to a unit."""

    time: float  # Unix time
    machine: str
    event: str
    detail: str = ""


class UnitStatus(Struct):
    """Everything about one unit; ``processes`` as the machines list them."""

    unit: str
    rows: list[StatusRow]
    why: Explanation
    history: list[UnitEvent]
    processes: list[dict[str, Any]]
    log: list[LogRow]


class PageRow(UnitRow):
    """A row of ``unit list``; ``state`` is one of ``UNIT_STATES``, and ``copies`` the number of its unit's rows."""

    app: str = ""
    state: str = ""
    copies: int = 1


class UnitPage(Struct):
    """``total``: the units that match; ``counts``: the same by state, before the filter of states.

    ``pending``: the units that these numbers do not cover yet; ask again.
    """

    rows: list[PageRow]
    total: int
    counts: dict[str, int]
    pending: int
