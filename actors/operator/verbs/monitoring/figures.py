"""Verbs about the usage of units and machines over time."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from argosy_core.rules.figures.series import KEPT_S, POINTS_MAX, STEP_S_MIN

from ...arguments import Arguments
from ...verb import Verb

UnixTime = Annotated[float, Meta(ge=0, le=2**34)]


class SeriesArguments(Arguments, frozen=True):
    """One of ``unit`` (a template stands for its instances), ``app`` and ``machine``.

    ``until`` is now by default, and ``since`` an hour before it.  ``points``: the most values of each column.
    With ``only_requests``, the usage of an application's units is left out.
    """

    unit: str = ""
    app: str = ""
    machine: str = ""
    since: UnixTime = 0.0
    until: UnixTime = 0.0
    points: Annotated[int, Meta(ge=1, le=POINTS_MAX)] = 120
    only_requests: bool = False


class PartArguments(Arguments, frozen=True):
    """The steps of a series, its units, and the application whose requests it has; neither for the machine's own."""

    start: Annotated[int, Meta(ge=0, le=2**34)]
    step_s: Annotated[int, Meta(ge=STEP_S_MIN, le=2 * KEPT_S)]
    points: Annotated[int, Meta(ge=0, le=POINTS_MAX)]
    units: list[str] = []
    app: str = ""


SERIES = Verb("figures.series", SeriesArguments)
SERIES_HERE = Verb("host.figures", PartArguments)
