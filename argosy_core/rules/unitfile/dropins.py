"""Drop-ins: additions to a unit's file from folders beside it (systemd.unit(5), podman-systemd.unit(5)).

Drop-ins are appended to the file in the order of their names, each under a comment with its name;
the cluster stores the merged text.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from . import instances, names
from .syntax import FILE_BYTES_MAX, Problem, UnitFileError

#: The maximum number of drop-ins of one unit.
DROPINS_MAX = 100
#: The maximum number of instances of one template that have drop-ins of their own.
INSTANCES_MAX = 100
#: The path and the text of a drop-in.
Part = tuple[str, str]


@dataclass(slots=True)
class Origins:
    """Where the lines of a merged text came from."""

    first: list[int] = field(default_factory=list)  # the line at which each part begins
    paths: list[str] = field(default_factory=list)
    instances: dict[str, Origins] = field(default_factory=dict)  # of the texts of instances that have their own

    def of(self, line: int) -> tuple[str, int]:
        """(file, line) of a line of the merged text; counted from 1."""
        at = bisect_right(self.first, line) - 1
        return (self.paths[at], line - self.first[at] + 1) if at >= 0 else ("", line)

    def place(self, problem: Problem) -> Problem:
        """The same problem, with its position in the original file."""
        file, line = self.of(problem.line)
        return replace(problem, file=file, line=line) if file else problem


def folders(name: names.UnitName, file_suffix: str, aliases: Iterable[names.UnitName] = ()) -> list[list[str]]:
    """The folders with drop-ins of a unit: Quadlet's if it reads the file, then systemd's.

    Within each group, a file hides those of the same name in later folders.
    """
    systemd = [stem for one in (name, *aliases) for stem in _systemd_stems(one.prefix, _tail(one))]
    groups = [] if file_suffix == name.suffix else [(_quadlet_stems(name), file_suffix)]
    return [
        [*(f"{stem}{suffix}.d" for stem in dict.fromkeys(stems)), f"{suffix[1:]}.d"]
        for stems, suffix in (*groups, (systemd, name.suffix))
    ]


def _tail(name: names.UnitName) -> str:
    """``@INSTANCE``, ``@`` for a template, or nothing."""
    return name.stem.removeprefix(name.prefix)


def _shortened(prefix: str) -> list[str]:
    """``a-b-`` and ``a-`` for ``a-b-c``."""
    return [prefix[: at + 1] for at in range(len(prefix) - 2, 0, -1) if prefix[at] == "-"]


def _systemd_stems(prefix: str, tail: str) -> list[str]:
    shorter = _shortened(prefix)
    if tail in ("", "@"):
        return [prefix + tail, *shorter] + [one + tail for one in shorter]
    return [prefix + tail, f"{prefix}@", *shorter] + [one + end for one in shorter for end in (tail, "@")]


def _quadlet_stems(name: names.UnitName) -> list[str]:
    ends = ("@", "") if _tail(name) else ("",)
    return [name.stem, name.prefix + ends[0], *(one + end for one in _shortened(name.prefix) for end in ends)]


def merge(
    path: str, text: str, dropins: Sequence[Part], of_instances: Mapping[str, Sequence[Part]] | None = None
) -> tuple[str, Origins]:
    """Merge a unit's file with its drop-ins.  ``of_instances``: all drop-ins of instances that have their own.

    Raises :class:`UnitFileError` if a drop-in does not begin with a section, or if they are too many or too large.
    """
    if len(of_instances or ()) > INSTANCES_MAX:
        raise too_many_instances(path)
    whole, origins = _append(path, text, dropins)
    for instance, parts in sorted((of_instances or {}).items()):
        own, origins.instances[instance] = _append(path, text, parts)
        whole += instances.section(instance, own)
        check_size(path, len(parts), len(whole))
    return whole, origins


def check_size(path: str, dropins: int, size: int) -> None:
    """Raise :class:`UnitFileError` if a unit has too many drop-ins, or is too large with them."""
    if dropins > DROPINS_MAX:
        raise UnitFileError([Problem(path, 0, "", f"dropins_max: a unit has at most {DROPINS_MAX} drop-ins")])
    if size > FILE_BYTES_MAX:
        text = f"file_bytes_max: with its drop-ins it is larger than {FILE_BYTES_MAX} bytes"
        raise UnitFileError([Problem(path, 0, "", text)])


def too_many_instances(path: str) -> UnitFileError:
    """The error for a template with more than :data:`INSTANCES_MAX` instances that have their own drop-ins."""
    text = f"instance_dropins_max: at most {INSTANCES_MAX} instances have drop-ins of their own; use %i in the template"
    return UnitFileError([Problem(path, 0, "", text)])


def _append(path: str, text: str, parts: Sequence[Part]) -> tuple[str, Origins]:
    if not parts:
        return text, Origins()
    check_size(path, len(parts), len(text) + sum(len(part) for _, part in parts))
    whole = text
    origins = Origins([1], [path])
    for name, part in sorted(parts, key=_order):
        lines = [line.strip() for line in part.split("\n")]
        begun = next((n for n, line in enumerate(lines, 1) if line and line[0] not in "#;"), 0)
        if begun and not lines[begun - 1].startswith("["):
            raise UnitFileError(
                [Problem(name, begun, "", "is before the first section; add a section header such as [Service]")]
            )
        whole += "" if whole.endswith("\n") else "\n"
        whole += f"\n# {'/'.join(name.split('/')[-2:])}\n"  # an empty line ends a continuation
        origins.first.append(whole.count("\n") + 1)
        origins.paths.append(name)
        whole += part
    return whole, origins


def _order(part: Part) -> tuple[bool, str]:
    """By name, whatever the folder; systemd applies its drop-ins to what Quadlet has made of its own."""
    folder, _, name = part[0].rpartition("/")
    return folder.lower().endswith("service.d"), name
