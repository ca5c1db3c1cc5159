"""Verbs that find the data which a reboot would erase."""

from __future__ import annotations

from argosy_core.rules.troubles.data.volatile_paths import VolatilePaths

from ..arguments import Arguments
from ..verb import Verb


class MachinesArguments(Arguments, frozen=True):
    """``machines`` has the names of those to search.  By default, all are searched."""

    machines: list[str] = []


class PathsArguments(Arguments, frozen=True):
    """Absolute paths, which need not exist."""

    paths: list[str]


LIST = Verb("machine.volatile-paths", MachinesArguments).answering(VolatilePaths)
EXAMINE_HERE = Verb("host.volatile-paths", PathsArguments).answering(list[str])
