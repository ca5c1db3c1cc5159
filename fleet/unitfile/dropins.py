"""Drop-ins: additions to a unit's file from ``NAME.d/*.conf`` beside it (systemd.unit(5)).

Drop-ins are appended to the file in the order of their names, each under a comment with its name;
the cluster stores the merged text.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from .syntax import Problem, UnitFileError

#: The maximum number of drop-ins of one unit.
DROPINS_MAX = 100


@dataclass(slots=True)
class Origins:
    """Where the lines of a merged text came from."""

    first: list[int] = field(default_factory=list)  # the line at which each part begins
    paths: list[str] = field(default_factory=list)

    def of(self, line: int) -> tuple[str, int]:
        """(file, line) of a line of the merged text; counted from 1."""
        at = bisect_right(self.first, line) - 1
        return (self.paths[at], line - self.first[at] + 1) if at >= 0 else ("", line)

    def place(self, problem: Problem) -> Problem:
        """The same problem, with its position in the original file."""
        file, line = self.of(problem.line)
        return replace(problem, file=file, line=line) if file else problem


def merge(path: str, text: str, dropins: Iterable[tuple[str, str]]) -> tuple[str, Origins]:
    """Merge a unit's file with its drop-ins, given as (path, text).

    Raises :class:`UnitFileError` if a drop-in does not begin with a section.
    """
    found = sorted(dropins, key=lambda part: part[0].rsplit("/", 1)[-1])
    if len(found) > DROPINS_MAX:
        raise UnitFileError(
            [Problem(path, 0, "", f"dropins_max: at most {DROPINS_MAX} drop-ins, these are {len(found)}")]
        )
    origins = Origins()
    if not found:
        return text, origins
    origins.first.append(1)
    origins.paths.append(path)
    whole = text
    for name, part in found:
        lines = [line.strip() for line in part.splitlines()]
        begun = next((n for n, line in enumerate(lines, 1) if line and line[0] not in "#;"), 0)
        if begun and not lines[begun - 1].startswith("["):
            raise UnitFileError(
                [Problem(name, begun, "", "is before the first section; add a section header such as [Service]")]
            )
        whole += (
            "" if whole.endswith("\n") else "\n"
        ) + f"\n# {'/'.join(name.split('/')[-2:])}\n"  # an empty line ends a continuation
        origins.first.append(whole.count("\n") + 1)
        origins.paths.append(name)
        whole += part
    return whole, origins
