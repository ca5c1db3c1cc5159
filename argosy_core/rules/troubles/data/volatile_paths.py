"""Host paths and backup repositories that a reboot would erase, because they are in memory.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from msgspec import Struct

from ...backups import volume_backups as backups
from ...volumes import writes
from ...volumes.host_paths import holder_of, normalized
from ..report import Check, Problem, some
from ..trouble import argosy

#: Nobody expects a host path in these directories to last.
_TEMPORARY = ("/tmp", "/run", "/dev", "/var/run", "/var/lock")  # noqa: S108 - they are only compared
#: A file without such a line mounts no host path, and need not be parsed.
_MAY_BIND = re.compile(r"(?:Volume|Device)\s*=\W*/|(?:Mount|PodmanArgs)\s*=")


class Use(NamedTuple):
    """A path of a machine in which a unit keeps data."""

    path: str
    is_repository: bool = False


class VolatilePath(Struct, frozen=True):
    """A path that is in memory on the named machines."""

    path: str
    is_repository: bool
    units: list[str]
    machines: list[str]

    @property
    def summary(self) -> str:
        """What would be lost."""
        kind = "backup repository" if self.is_repository else "host path"
        return f"a reboot erases the {kind} {self.path} of {some(self.units)}"

    @property
    def reason(self) -> str:
        """Why it would be lost."""
        return f"it is in memory on {some(self.machines)}"

    @property
    def remedy(self) -> str:
        """How to save the data."""
        if self.is_repository:
            return "Copy it to a share or a disk, such as /var/backups, and repeat the backup command with that path"
        return (
            "Stop the service, copy the data to a disk, such as below /var/lib, and mount it from there; "
            f"'{argosy('app', 'deploy', '--adopt-path', self.path)}' moves an application's directory into a volume"
        )

    @property
    def warning(self) -> str:
        """What a command says about it."""
        return f"{self.summary}: {self.reason}. {self.remedy}"

    def problem(self) -> Problem:
        """Return the finding of ``doctor``."""
        check = Check.BACKUPS if self.is_repository else Check.UNITS
        return Problem(
            check=check,
            id=f"in-memory/{check}{self.path}",
            summary=self.summary,
            reason=self.reason,
            remedy=f"{self.remedy}. To see where it is used",
            fix=argosy("unit", "cat", self.units[0]),
        )


class VolatilePaths(Struct, frozen=True):
    """The result of a search.  ``gaps`` has a sentence for each part that could not be searched."""

    found: list[VolatilePath] = []
    gaps: list[str] = []


def may_have_uses(content: str) -> bool:
    """Return whether a unit file can name such a path.  This is much cheaper than parsing it."""
    return "RESTIC_REPOSITORY=/" in content or (writes.may_write(content) and _MAY_BIND.search(content) is not None)


def uses_of(unit: str, content: str) -> list[Use]:
    """Return the repository of a backup's service, or the writable host paths of a container."""
    if not may_have_uses(content):
        return []
    repository = backups.repository_in(content)
    if unit.startswith(("backup.", "backup-")) and repository.startswith("/"):
        return [Use(normalized(repository), is_repository=True)]
    # The address of an SMB share begins with two slashes.
    paths = (path for path in writes.written_by(unit, content) if path.startswith("/") and not path.startswith("//"))
    return [Use(path) for path in paths if not holder_of(path, _TEMPORARY)]


class Users:
    """Collects which units use which paths on which machines."""

    def __init__(self) -> None:
        self._units: dict[Use, dict[frozenset[str], set[str]]] = {}

    def add(self, unit: str, uses: Iterable[Use], machines: Iterable[str]) -> None:
        """Note the paths of a unit, and the ids of the machines on which it may use them."""
        homes = frozenset(machines)
        for use in uses:
            self._units.setdefault(use, {}).setdefault(homes, set()).add(unit)

    def __len__(self) -> int:
        return len(self._units)

    def paths(self) -> dict[str, list[str]]:
        """Return the paths to examine, by machine."""
        paths: dict[str, list[str]] = {}
        for use, units in self._units.items():
            for machine in frozenset[str]().union(*units):
                paths.setdefault(machine, []).append(use.path)
        return paths

    def volatile(self, answers: Iterable[Answer]) -> list[VolatilePath]:
        """Return the paths that are in memory on a machine where they are used."""
        by_machine = {answer.machine: answer for answer in answers if answer.paths}
        found = []
        for use, units in sorted(self._units.items()):
            asked = frozenset[str]().union(*units).intersection(by_machine)
            losing = {machine for machine in asked if use.path in by_machine[machine].paths}
            if losing:
                found.append(
                    VolatilePath(
                        path=use.path,
                        is_repository=use.is_repository,
                        units=sorted(unit for homes, names in units.items() if homes & losing for unit in names),
                        machines=sorted(by_machine[machine].name for machine in losing),
                    )
                )
        return found


class Answer(NamedTuple):
    """The paths that are in memory on one machine."""

    machine: str
    name: str
    paths: frozenset[str]
