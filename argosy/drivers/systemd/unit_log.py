"""The log of a unit on a machine with systemd: in the journal, in files, or in both.

Containers and the built-in supervisor write files, and a unit may change between them and systemd.  The position in a
log that has both is that in the journal, ``|``, and that in the files.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from argosy_core.rules.workloads import LogPage

from ..units import logs
from ..units.log_search import Search
from . import journal


@dataclass(frozen=True, slots=True)
class UnitLog:
    """``folder`` and ``kept``: see :mod:`argosy.drivers.units.logs`.  The methods block, and raise ``OSError``."""

    unit: str
    folder: Path
    kept: Path

    def note_journal(self) -> None:
        """Record that the unit writes to the journal, and since when."""
        with suppress(OSError):  # it exists already, or the disk is full
            self.folder.mkdir(parents=True, exist_ok=True)
            (self.folder / logs.JOURNAL_FILE).touch(exist_ok=False)

    def _began(self) -> float:
        """When the unit first wrote to the journal; 0 if that is not recorded."""
        for folder in (self.kept, self.folder):
            with suppress(FileNotFoundError):
                return (folder / logs.JOURNAL_FILE).stat().st_mtime
        return 0.0

    def _is_in_files_only(self) -> bool:
        return not self._began() and any((folder / "log").exists() for folder in (self.folder, self.kept))

    def last(self, lines: int, since: float, search: Search | None = None) -> LogPage:
        """The last ``lines`` since a Unix time."""
        from_files = logs.last(self.folder, lines, since, self.kept, search)
        if self._is_in_files_only():
            return from_files
        from_journal = journal.last(self.unit, lines, since, self._began(), search)
        both = (
            sorted([*from_files.lines, *from_journal.lines], key=lambda line: line.time)
            if from_files.lines
            else from_journal.lines
        )
        found, notices = logs.newest(reversed(both), lines)
        position = _joined(from_journal.position, from_files.position)
        return LogPage(position, found, (*from_files.notices, *from_journal.notices, *notices))

    def following(self, position: str, since: float) -> LogPage:
        """A page of what follows a position: from the files, and at their end from the journal."""
        in_journal, in_files = _split(position)
        from_files = logs.following(self.folder, in_files, since, self.kept)
        if from_files.position != in_files or self._is_in_files_only():
            return from_files._replace(position=_joined(in_journal, from_files.position))
        from_journal = journal.following(self.unit, in_journal, since, self._began())
        return from_journal._replace(position=_joined(from_journal.position, in_files))


def _joined(in_journal: str, in_files: str) -> str:
    return "|".join(position for position in (in_journal, in_files) if position != logs.START) or logs.START


def _split(position: str) -> tuple[str, str]:
    if not position.startswith(journal.PREFIX):
        return logs.START, position
    in_journal, _, in_files = position.partition("|")
    return in_journal, in_files or logs.START
