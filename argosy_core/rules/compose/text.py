"""Writes a unit file whose values are read back exactly as they were given."""

from __future__ import annotations

import json
from collections.abc import Iterable

from ..unitfile.quoting import quoted
from .report import Place, Report

_SECTIONS = (
    "Unit",
    "Container",
    "Pod",
    "Volume",
    "Network",
    "Image",
    "Build",
    "Service",
    "Timer",
    "X-Fleet",
    "X-Argosy",
)
#: The sections in which ``${NAME}`` is replaced.
_WITH_VARIABLES = ("Container", "Pod", "Volume", "Network", "Image")


class UnitText:
    """The assignments of one file, each with the key of the Compose file that it comes from.

    A key is written as ``Section.Key``, or alone if it is in the file's main section.
    """

    def __init__(self, section: str, place: Place, report: Report) -> None:
        self.place = place
        #: what stands for each of Swarm's templates in variables and host names
        self.specifiers: dict[str, str] = {}
        self._main = section
        self._report = report
        self._lines: dict[str, dict[str, str]] = {section: {}}

    def add(self, origin: str, key: str, *values: str | int) -> None:
        """Add a line for each value that is neither empty nor 0, to be taken as it is written."""
        for value in map(str, filter(None, values)):
            if not value.isprintable() or value != value.strip() or value.endswith("\\") or value[0] == '"':
                self.refuse(
                    origin,
                    f"{value[:80]!r} has a control character, or a leading or trailing space, quote or backslash",
                )
            else:
                self._append(origin, key, value)

    def add_switch(self, origin: str, key: str, is_on: bool) -> None:
        """Add ``Key=yes`` if it is on."""
        self.add(origin, key, "yes" if is_on else "")

    def add_words(self, origin: str, key: str, words: Iterable[str]) -> None:
        """Add a line of quoted words, if there are any."""
        if line := " ".join(map(quoted, words)):
            self._append(origin, key, line)

    def replace_word(self, key: str, old: str, new: str) -> None:
        """Change in its place a line of one word that :meth:`add_words` has written for ``Section.Key``."""
        section, _, name = key.rpartition(".")
        old_line, new_line = (f"{name}={quoted(word)}".replace("%", "%%") for word in (old, new))
        lines = self._lines[section].items()
        self._lines[section] = {new_line if line == old_line else line: origin for line, origin in lines}

    def add_list(self, origin: str, key: str, words: list[str]) -> None:
        """Add a list in JSON."""
        self._append(origin, key, json.dumps(words, ensure_ascii=not "".join(words).isprintable()))

    def add_verbatim(self, origin: str, key: str, value: str) -> None:
        """Add a value without escaping its specifiers."""
        section, _, name = key.rpartition(".")
        self._lines.setdefault(section or self._main, {}).setdefault(f"{name}={value}", origin)

    def _append(self, origin: str, key: str, value: str) -> None:
        has_variables = (key.rpartition(".")[0] or self._main) in _WITH_VARIABLES
        value = (value.replace("$", "$$") if has_variables else value).replace("%", "%%")
        for template, specifiers in self.specifiers.items() if key in ("Environment", "HostName") else ():
            value = value.replace(template, specifiers)
        self.add_verbatim(origin, key, value)

    def note(self, origin: str, text: str, premise: str = "") -> None:
        """Explain a choice about a key of the Compose file.  ``premise`` is a fact that the cluster may change."""
        self._report.note(self._place_of(origin), text, premise=premise)

    def warn(self, origin: str, text: str) -> None:
        """Warn about a key of the Compose file."""
        self._report.warn(self._place_of(origin), text)

    def refuse(self, origin: str, text: str) -> None:
        """Refuse a key of the Compose file."""
        self._report.refuse(self._place_of(origin), text)

    def _place_of(self, origin: str) -> Place:
        return (*self.place, origin) if origin else self.place

    def lines(self) -> list[tuple[str, str]]:
        """The lines of the file, each with its origin."""
        found: list[tuple[str, str]] = []
        for section in sorted(self._lines, key=_SECTIONS.index):
            found += [("", ""), (f"[{section}]", ""), *self._lines[section].items()]
        return found[1:]

    def __str__(self) -> str:
        return "".join(f"{line}\n" for line, _ in self.lines())
