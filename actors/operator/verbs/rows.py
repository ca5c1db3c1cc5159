"""Rows that the answers of several verbs share."""

from __future__ import annotations

from msgspec import Struct

lazy from argosy_core.rules.records import Desired


class _UnitRowKeywords(Struct, kw_only=True):
    """Keyword-only fields, which leave the positions of the fields of subclasses as they were released."""

    #: The unit's machine is stalled, so its state is unknown.
    stalled: bool = False


class UnitRow(_UnitRowKeywords):
    """A unit on a machine; ``machine`` is empty where it is on none."""

    unit: str
    machine: str
    desired: Desired
    load: str = "loaded"
    active: str = "inactive"
    sub: str = "dead"
    health: str = "none"
    restarts: int = 0
    hash: str = ""
    pid_or_container: int | str | None = None
    since_s: float | None = None
    result: str = "success"
    ports: dict[str, int] = {}
    fence: int = 0
    waits: bool = False  # it is to run, and no machine runs it
    last_seen_s: float = 0.0
    completed: bool = False  # it has done its work, and is not expected to run
    # None where they were not seen; see :class:`UnitFigures`
    cpu: float | None = None
    memory_bytes: int | None = None
    memory_limit_bytes: int | None = None
    network_in_bytes_per_s: float | None = None
    network_out_bytes_per_s: float | None = None


class FileRow(Struct):
    """A unit's file."""

    unit: str
    hash: str
    desired: Desired
    machines: list[str]


class PlanRow(Struct):
    """One unit of a plan: ``create``, ``start``, ``update``, ``destroy`` or ``none``."""

    unit: str
    change: str
    machine: str = ""
    reason: str = ""
    diff: list[str] = []


class ScheduleRow(Struct):
    """A timer and its job.  ``last``: when the last run ended, or began if it is under way; in seconds since 1970."""

    timer: str
    unit: str
    schedule: str
    last: float | None
    result: str  # running, succeeded, waiting, stopped or unknown, or why it fails or is skipped; or empty
    next: float | None  # None while the timer is stopped
