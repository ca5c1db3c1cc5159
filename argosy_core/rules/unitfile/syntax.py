"""systemd's file syntax: sections, keys, continuations, durations, specifiers.

Every problem names its file, line and key (systemd.syntax(7)).  Pure.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
lazy import difflib

from kernel.errors import ArgosyError

from . import legacy
from .dialect import Dialect
from .quoting import WHITESPACE


@dataclass(frozen=True, slots=True)
class Problem:
    """An error in a unit file, and its position."""

    file: str
    line: int
    key: str
    text: str
    column: int = 0

    def __str__(self) -> str:
        where = ":".join([self.file, *(str(n) for n in (self.line, self.column) if n)])
        return f"{where}: {self.key}: {self.text}" if self.key else f"{where}: {self.text}"


class UnitFileError(ArgosyError, ValueError):
    """A unit file is invalid; the message lists every problem."""

    code = "unit_file"

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__("\n".join(str(p) for p in problems))
        self.problems = problems


@dataclass(frozen=True, slots=True)
class Setting:
    """One assignment."""

    section: str
    key: str
    value: str
    line: int
    column: int = 1  # of the value, or of the key when that is empty


@dataclass(slots=True)
class Parsed:
    """The assignments of a file in order, and its syntax errors."""

    settings: list[Setting] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    warnings: list[tuple[int, str]] = field(default_factory=list)  # with their lines


#: Longest file and line, in bytes.
FILE_BYTES_MAX = 256 * 1024
LINE_BYTES_MAX = 64 * 1024
#: After this many problems a file is not read further.
PROBLEMS_MAX = 50


#: The sections that make a file Quadlet's.
_QUADLET = re.compile(r"^[ \t]*\[(?:Container|Volume|Image)\]", re.MULTILINE)
_LINE_END = re.compile(r"\r\n|\n\r(?!\n)|[\r\n]")
_NOT_CONTINUED = "white space follows the backslash, so the line is not continued; remove the one or the other"


def read(file: str, text: str, dialect: Dialect = Dialect.CURRENT) -> Parsed:
    """Split a file into assignments."""
    out = Parsed()
    if len(text) > FILE_BYTES_MAX:
        out.problems.append(Problem(file, 0, "", f"larger than {FILE_BYTES_MAX} bytes"))
        return out
    is_legacy = dialect is Dialect.LEGACY
    if not is_legacy and "\0" in text:
        number = text.count("\n", 0, text.index("\0")) + 1
        out.problems.append(Problem(file, number, "", "has a NUL character; save the file as UTF-8"))
        return out
    blanks = None if is_legacy else WHITESPACE
    section = ""
    for number, indent, line in legacy.lines(text) if is_legacy else _lines(text):
        if len(out.problems) >= PROBLEMS_MAX:
            break
        section = _take(out, file, section, line.strip(blanks), number, indent, blanks)
        if not is_legacy and "\\" in line and _is_continued(line.rstrip(WHITESPACE)):
            out.warnings.append((number, _NOT_CONTINUED))
    return out


def _lines(text: str) -> Iterator[tuple[int, int, str]]:
    """(number, indentation, text) of each line with its continuations; without comments and empty lines.

    systemd keeps the white space at both ends of the lines that it joins, and adds a space.  Quadlet does neither, and
    continues a line after any backslash.
    """
    is_trimmed = _QUADLET.search(text.replace("\ufeff", "")) is not None
    pieces: list[str] = []
    start = indent = 0
    for number, raw in enumerate([*_LINE_END.split(text), ""], 1):
        line = raw.removeprefix("\ufeff")  # each drop-in may begin with a byte order mark
        content = line.lstrip(None if is_trimmed else WHITESPACE)  # to Quadlet, a no-break space is white space too
        if content.startswith(("#", ";")):
            continue
        if not pieces and "\\" not in content:
            if content:
                yield number, len(line) - len(content), content.rstrip() if is_trimmed else line
            continue
        if not pieces:
            start = number
            indent = len(line) - len(content)
        if is_trimmed:
            line = content.rstrip()
        if is_trimmed and line.endswith("\\"):
            pieces.append(line[:-1])
            continue
        if _is_continued(line):
            pieces.append(line[:-1] + " ")
            continue
        whole = "".join([*pieces, line])
        pieces = []
        if whole.strip(WHITESPACE):
            yield start, indent, whole


def _is_continued(line: str) -> bool:
    """Whether a line ends in a backslash that is not escaped."""
    return (len(line) - len(line.rstrip("\\"))) % 2 == 1


def _take(out: Parsed, file: str, section: str, line: str, number: int, indent: int, blanks: str | None) -> str:
    """Add a line's assignment or problem; returns the section of the next line."""

    def complain(key: str, text: str) -> None:
        out.problems.append(Problem(file, number, key, text, indent + 1))

    if len(line) > LINE_BYTES_MAX:
        complain("", f"a line longer than {LINE_BYTES_MAX} bytes")
        return section
    if line.startswith("["):
        if not line.endswith("]") or len(line) < 3:
            complain("", f"{line!r} is not a section header: expected [Name]")
            return section
        return line[1:-1]
    before, equals, after = line.partition("=")
    key, value = before.strip(blanks), after.strip(blanks)
    if not equals:
        complain("", f"{line[:60]!r} is not an assignment: expected Key=value")
    elif not section:
        complain(key, "is outside of any [Section]")
    elif key != key.strip():
        complain("", f"{key!r} has a space that systemd takes for a part of the key; replace it with a plain space")
    else:
        column = indent + (len(line) - len(value) if value else 0) + 1
        out.settings.append(Setting(section, key, value, number, column))
    return section


def nearest(word: str, known: list[str] | set[str] | tuple[str, ...]) -> str:
    """A hint like ``(did you mean X?)``, or nothing if no known word is similar."""
    by_lower = {k.lower(): k for k in known}
    close = difflib.get_close_matches(word.lower(), list(by_lower), 1, 0.6)
    return f" (did you mean {by_lower[close[0]]}?)" if close else ""


_UNIT_NAMES = {
    "us usec μs \N{MICRO SIGN}s": 1e-6,
    "ms msec": 1e-3,
    "s sec second seconds": 1.0,
    "m min minute minutes": 60.0,
    "h hr hour hours": 3600.0,
    "d day days": 86400.0,
    "w week weeks": 604800.0,
    "M month months": 2629800.0,
    "y year years": 31557600.0,
}
_UNITS = {name: seconds for names, seconds in _UNIT_NAMES.items() for name in names.split()}
_SPAN = re.compile(r"(\d+(?:\.\d+)?|(?<![\d.])\.\d+)\s*([A-Za-zμ\N{MICRO SIGN}]*)")
INFINITY = float("inf")


def duration(value: str) -> float:
    """Seconds of ``5``, ``5s``, ``2min 200ms`` or ``infinity``; ``M`` is a month (systemd.time(7))."""
    text = value.strip()
    if text == "infinity":
        return INFINITY
    total = 0.0
    at = 0
    for match in _SPAN.finditer(text):
        unit = match.group(2) or "s"
        if text[at : match.start()].strip() or unit not in _UNITS:
            raise ValueError(f"{value!r} is not a time span: expected 5, 5s, 2min 200ms or infinity")
        total += float(match.group(1)) * _UNITS[unit]
        at = match.end()
    if not text or text[at:].strip():
        raise ValueError(f"{value!r} is not a time span: expected 5, 5s, 2min 200ms or infinity")
    return total


#: systemd's values for false, in lower case.
FALSE = ("0", "no", "n", "false", "f", "off")


def boolean(value: str) -> bool:
    """Parse a boolean as systemd does."""
    text = value.strip().lower()
    if text in ("1", "yes", "y", "true", "t", "on"):
        return True
    if text in FALSE:
        return False
    raise ValueError(f"{value!r} is not a boolean: yes or no")


_SIZES = {letter: 1024**power for power, letter in enumerate(("", *"kmgtpe"))}
_SIZE = re.compile(r"(\d{1,20}(?:\.\d{0,20})?)\s*([kmgtpe]?)b?\s*")


def size(value: str) -> int:
    """Parse a size such as ``512M``, ``1.5G`` or ``1G 512M`` into bytes (base 1024)."""
    text = value.strip().lower()
    total = 0
    at = 0
    last = INFINITY
    while at < len(text) or not at:
        match = _SIZE.match(text, at)
        if match is None or _SIZES[match[2]] >= last:  # the units of its parts get smaller
            raise ValueError(f"{value!r} is not a size: a number with K, M, G or T")
        total += int(Decimal(match[1]) * _SIZES[match[2]])
        at = match.end()
        last = _SIZES[match[2]]
    return total


def specifiers(value: str, table: Callable[[str], str | None]) -> str:
    """Replace ``%n`` and the like; raises ``ValueError`` on an unknown one.

    A percent sign that no letter or digit follows is an ordinary character.
    """
    if "%" not in value:
        return value

    def replace(match: re.Match[str]) -> str:
        letter = match.group(1)
        if letter == "%":
            return "%"
        found = table(letter)
        if found is None:
            raise ValueError(f"unknown specifier %{letter}; %% is a percent sign")
        return found

    return re.sub(r"%([%A-Za-z0-9])", replace, value)
