"""How Argosy 0.2.0 read lines, words, variables and environment files, for the units that it stored.

Nothing here may be corrected: the faults are what those units mean
(docs/decisions/units.md#a-stored-file-names-its-dialect).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from .variables import NAME


def lines(text: str) -> Iterator[tuple[int, int, str]]:
    """(number, indentation, text) of each line with its continuations; without comments and empty lines."""
    pieces: list[str] = []
    start = indent = 0
    for number, raw in enumerate(text.split("\n"), 1):
        line = raw.rstrip("\r")
        if pieces:
            if line.lstrip().startswith(("#", ";")):
                continue
            line = line.lstrip()
        else:
            start = number
            indent = len(line) - len(line.lstrip())
            line = line.strip()
            if not line or line[0] in "#;":
                continue
        if (len(line) - len(line.rstrip("\\"))) % 2:
            pieces.append(line[:-1] + " ")
            continue
        yield start, indent, "".join([*pieces, line])
        pieces = []
    if pieces:
        yield start, indent, "".join(pieces)


def split_words(value: str) -> list[str]:
    """The words of a value, with quotes and C escapes; raises ``ValueError``."""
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
            word = ""
            inside = False
        else:
            word += char
            inside = True
        at += 1
    if quote:
        raise ValueError(f"a {quote} is not closed")
    if inside or word:
        words.append(word)
    return words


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


def command_lines(value: str) -> list[list[str]]:
    """The words of each command in an Exec value; raises ``ValueError``."""
    found: list[list[str]] = [[]]
    for word in split_words(value):
        if word == ";":
            found.append([])
        else:
            found[-1].append(word.replace("\\;", ";"))
    return [line for line in found if line]


def check_percent_signs(value: str) -> None:
    """Raise ``ValueError`` for a percent sign that does not begin a specifier."""
    if re.search(r"%[^A-Za-z0-9\n]", value.replace("%%", "_")) or (value.endswith("%") and not value.endswith("%%")):
        raise ValueError("a % must be followed by a letter; %% is a percent sign")


def expand(words: Iterable[str], environment: Mapping[str, str]) -> list[str]:
    """Arguments with their variables replaced; raises ``ValueError``."""
    out: list[str] = []
    for word in words:
        if word.startswith("$") and NAME.fullmatch(word, 1):
            out += split_words(environment.get(word[1:], ""))
        else:
            out.append(_REFERENCE.sub(lambda match: environment.get(match[1], "") if match[1] else "$", word))
    return out


_REFERENCE = re.compile(rf"\$\$|\$\{{({NAME.pattern})\}}")


def environment_file(text: str) -> dict[str, str]:
    """The variables of an environment file; lines that assign nothing, or to an invalid name, are ignored."""
    found: dict[str, str] = {}
    at = 0
    while at < len(text):
        line_end = text.find("\n", at)
        line_end = len(text) if line_end < 0 else line_end
        equals = text.find("=", at, line_end)
        name = text[at:equals].strip() if equals >= 0 else ""
        if not name or name[0] in "#;":
            at = _next_line(text, at)
            continue
        value, at = _value(text, equals + 1)
        if NAME.fullmatch(name):
            found[name] = value
    return found


def _next_line(text: str, at: int) -> int:
    """Where the next line begins; a backslash at the end continues a line, also a comment."""
    while at < len(text) and text[at] != "\n":
        at += 2 if text[at] == "\\" else 1
    return at + 1


def _value(text: str, at: int) -> tuple[str, int]:
    """A value, and where the next line begins."""
    while at < len(text) and text[at] in " \t\r":
        at += 1
    out: list[str] = []
    kept = 0  # pieces up to the last one that is quoted or not blank: trailing blanks are cut
    quote = ""
    bare = False  # unquoted text has begun: from here on, quotes are ordinary characters
    while at < len(text):
        char = text[at]
        at += 1
        if quote == "'":
            if char == "'":
                quote = ""
            else:
                out.append(char)
                kept = len(out)
        elif char == "\\" and at < len(text):
            following = text[at]
            at += 1
            if following != "\n":
                if quote and following not in '"\\`$':
                    out.append("\\")
                out.append(following)
                kept = len(out)
                bare = bare or not quote
        elif quote:
            if char == quote:
                quote = ""
            else:
                out.append(char)
                kept = len(out)
        elif char in "\"'" and not bare:
            quote = char
            kept = len(out)
        elif char == "\n":
            break
        else:
            out.append(char)
            if char not in " \t\r":
                kept = len(out)
                bare = True
    return "".join(out[:kept]), at
