"""Host paths that have disappeared from their machine: the port that notices it, and what the machine reports.

The engine creates a missing path anew.  If its disk is only late, a database would start empty on the root disk.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from typing import Protocol
from urllib.parse import quote, unquote

from ..unitfile.spec import UnitSpec
from . import host_paths
from .usage import contains

#: The summary of a machine's problem, which the paths follow.
PROBLEM = "host path missing"
#: The characters that the paths may take in a problem.  Further ones are named once those are dealt with.
_PATHS_CHARS_MAX = 450
#: Directories whose contents the system may delete at any time, or makes anew at each boot.
_TEMPORARY = "/dev /proc /run /sys /tmp /var/cache /var/lock /var/run /var/tmp".split()


class PathMemory(Protocol):
    """Remembers on the disk which host paths have held data.  Each method calls ``done`` on the event loop."""

    def look(self, path: str, done: Callable[[bool | None, BaseException | None], None]) -> None:
        """Remember a path if it has data.  The result is whether it had some, and is missing now."""

    def forget(self, path: str, done: Callable[[bool | None, BaseException | None], None]) -> None:
        """Let a missing path start empty.  The result is whether it was missing."""

    def find_volatile(self, paths: list[str], done: Callable[[list[str] | None, BaseException | None], None]) -> None:
        """Examine the file systems of some paths.  The result has those that a reboot would erase."""

    def knows(self, path: str) -> bool:
        """Return whether a path has held data.  This does not block."""


def guarded(spec: UnitSpec) -> list[str]:
    """Return the host paths of a unit's container, except for temporary ones and those that Argosy manages."""
    if spec.container is None:
        return []
    exempt = [*_TEMPORARY, *spec.volumes, *(path for path, _ in spec.container.directories)]
    return [path for path in host_paths.mounted_by(spec) if not any(contains(folder, path) for folder in exempt)]


def problem(paths: Iterable[str]) -> str:
    """Return what a machine reports, which is nothing without paths."""
    words = ""
    for word in map(quote, sorted(paths)):
        if not words or len(words) + len(word) < _PATHS_CHARS_MAX:
            words += f" {word}"
    return f"{PROBLEM}:{words}" if words else ""


def named_in(problems: Iterable[str]) -> list[str]:
    """Return the paths that a machine's problems name."""
    own = (text.removeprefix(f"{PROBLEM}:") for text in problems if text.startswith(f"{PROBLEM}:"))
    return [unquote(word) for words in own for word in words.split()]


def remedy(path: str, machine: str) -> str:
    """Return the two ways out."""
    return f"mount its disk, or start it empty with '{shlex.join(['argosy', 'volume', 'forget', path, machine])}'"
