"""Collects what a translation explains and what it refuses, so that the author sees all of it at once."""

from __future__ import annotations

from collections.abc import Sequence

from ..apps.project import Note, ProjectError
from ..unitfile.syntax import PROBLEMS_MAX
from ..wording import first_lines

#: The keys that lead to a value: ``("services", "db", "ports")``.
Place = tuple[str, ...]
#: The sections, keys and options that have no effect in a clone, or another one than their notes describe.
_VOID_IN_CLONE = frozenset(
    """
    networks ports labels deploy.labels --route --close-port
    x-argosy.route x-argosy.keys x-argosy.schedule x-argosy.dump x-argosy.priority
    """.split()
)


class Report:
    """The notes and refusals of one Compose file; each is said once."""

    def __init__(self, file: str, warnings: Sequence[str]) -> None:
        """``warnings``: those of Compose.  They follow refusals too, whose cause is often an unset variable."""
        self._file = file
        self._warnings = warnings
        self._notes = {Note("", warning, is_warning=True): None for warning in warnings}
        self._refusals: dict[str, None] = {}

    def note(
        self, place: Place, text: str, is_warning: bool = False, premise: str = "", is_void_in_clone: bool = False
    ) -> None:
        """Explain a choice."""
        subject, keys = (place[1], place[2:]) if place[:1] == ("services",) else ("", place)
        is_void = is_void_in_clone or (bool(keys) and keys[0] in _VOID_IN_CLONE)
        line = f"{'.'.join(keys)}: {text}" if keys else text
        self._notes[Note(subject, line, is_warning, premise, is_void_in_clone=is_void)] = None

    def warn(self, place: Place, text: str) -> None:
        """Explain a difference from Compose that may keep the application from working."""
        self.note(place, text, is_warning=True)

    def refuse(self, place: Place, text: str) -> None:
        """Name what cannot work."""
        self._refusals[f"{self._file}: {'.'.join(place)}: {text}"] = None

    def notes(self) -> list[Note]:
        """The notes, by service."""
        return sorted(self._notes, key=lambda note: note.subject)

    def check(self) -> None:
        """Raise :class:`ProjectError` if anything was refused."""
        lines = first_lines(list(self._refusals), PROBLEMS_MAX)
        if lines:
            raise ProjectError("\n".join([*lines, *(f"warning: {text}" for text in self._warnings[:PROBLEMS_MAX])]))
