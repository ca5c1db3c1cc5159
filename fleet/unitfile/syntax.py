"""systemd's file syntax: sections, keys, continuations, quoting, durations, specifiers.

Every problem names its file, line and key (systemd.syntax(7)).  Pure.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable
from dataclasses import dataclass, field

from kernel.errors import ArgosyError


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


#: Longest file and line, in bytes.
FILE_BYTES_MAX = 256 * 1024
LINE_BYTES_MAX = 64 * 1024
#: After this many problems a file is not read further.
PROBLEMS_MAX = 50


def read(file: str, text: str) -> Parsed:
    """Split a file into assignments."""
    out = Parsed()
    if len(text) > FILE_BYTES_MAX:
        out.problems.append(Problem(file, 0, "", f"larger than {FILE_BYTES_MAX} bytes"))
        return out
    section = ""
    pieces: list[str] = []  # of a continued line
    start = indent = 0
    for number, raw in enumerate(text.split("\n"), 1):
        if len(out.problems) >= PROBLEMS_MAX:
            return out
        line = raw.rstrip("\r")
        if pieces:
            if line.lstrip().startswith(("#", ";")):
                continue  # comments inside a continuation are ignored
            line = line.lstrip()
        else:
            start, indent = number, len(line) - len(line.lstrip())
            line = line.strip()
            if not line or line[0] in "#;":
                continue
        if (len(line) - len(line.rstrip("\\"))) % 2:  # an escaped backslash does not continue the line
            pieces.append(line[:-1] + " ")
            continue
        section = _take(out, file, section, "".join([*pieces, line]).strip(), start, indent)
        pieces = []
    if pieces:
        _take(out, file, section, "".join(pieces).strip(), start, indent)
    return out


def _take(out: Parsed, file: str, section: str, line: str, number: int, indent: int) -> str:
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
    key, equals, value = line.partition("=")
    if not equals:
        complain("", f"{line[:60]!r} is not an assignment: expected Key=value")
    elif not section:
        complain(key.strip(), "is outside of any [Section]")
    else:
        spaces = len(value) - len(value.lstrip())
        column = indent + (len(key) + 1 + spaces if value.strip() else 0) + 1
        out.settings.append(Setting(section, key.strip(), value.strip(), number, column))
    return section


def nearest(word: str, known: list[str] | set[str] | tuple[str, ...]) -> str:
    """A hint like ``(did you mean X?)``, or nothing if no known word is similar."""
    by_lower = {k.lower(): k for k in known}
    close = difflib.get_close_matches(word.lower(), list(by_lower), 1, 0.6)
    return f" (did you mean {by_lower[close[0]]}?)" if close else ""


def split_words(value: str) -> list[str]:
    """Words with systemd's quoting: '..', "..", and C escapes; raises ``ValueError``."""
    words: list[str] = []
    word = ""
    quote = ""
    inside = False
    at = 0
    while at < len(value):
        char = value[at]
        if char == "\\":
            piece, at = _escape(value, at)
            word += piece
            inside = True
            continue
        if quote:
            if char == quote:
                quote = ""
            else:
                word += char
        elif char in "\"'" and not word:
            quote = char
            inside = True
        elif char in "\"'":
            quote = char
        elif char.isspace():
            if inside or word:
                words.append(word)
            word, inside = "", False
        else:
            word += char
            inside = True
        at += 1
    if quote:
        raise ValueError(f"a {quote} is not closed")
    if inside or word:
        words.append(word)
    return words


#: The escape sequences of systemd.syntax(7).
_ESCAPES = dict(zip("abfnrtv\\\"'s", "\a\b\f\n\r\t\v\\\"' ", strict=True)) | {";": "\\;"}


def _escape(value: str, at: int) -> tuple[str, int]:
    if at + 1 >= len(value):
        raise ValueError("a backslash at the end")
    char = value[at + 1]
    if char in _ESCAPES:
        return _ESCAPES[char], at + 2
    if char == "x" and re.match(r"[0-9a-fA-F]{2}", value[at + 2 : at + 4]):
        return chr(int(value[at + 2 : at + 4], 16)), at + 4
    if re.match(r"[0-7]{3}", value[at + 1 : at + 4]):
        return chr(int(value[at + 1 : at + 4], 8)), at + 4
    return "\\" + char, at + 2


_UNIT_NAMES = {
    "us usec μs": 1e-6,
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
_SPAN = re.compile(r"(\d+(?:\.\d+)?)\s*([A-Za-zμ]*)")
INFINITY = float("inf")


def duration(value: str) -> float:
    """Seconds of ``5``, ``5s``, ``2min 200ms`` or ``infinity``; ``M`` is a month (systemd.time(7))."""
    text = value.strip()
    if text == "infinity":
        return INFINITY
    total, at = 0.0, 0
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


_SIZES = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3, "t": 1024**4}


def size(value: str) -> int:
    """Parse a size such as ``512M`` into bytes (base 1024)."""
    match = re.fullmatch(r"(\d+)\s*([kmgt]?)b?", value.strip().lower())
    if match is None:
        raise ValueError(f"{value!r} is not a size: a number with K, M, G or T")
    return int(match.group(1)) * _SIZES[match.group(2)]


def specifiers(value: str, table: Callable[[str], str | None]) -> str:
    """Replace ``%n`` and the like; raises ``ValueError`` on an unknown one."""

    def replace(match: re.Match[str]) -> str:
        letter = match.group(1)
        if letter == "%":
            return "%"
        found = table(letter)
        if found is None:
            raise ValueError(f"unknown specifier %{letter}; %% is a percent sign")
        return found

    if value.endswith("%") and not value.endswith("%%"):
        raise ValueError("a % at the end; %% is a percent sign")
    return re.sub(r"%(.)", replace, value)
