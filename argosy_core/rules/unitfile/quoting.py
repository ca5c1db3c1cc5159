"""Splits a value into words by systemd's rules for quotes and escapes (systemd.syntax(7))."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

#: systemd's white space.  Other spaces of Unicode, such as the no-break space, are ordinary characters.
WHITESPACE = " \t\n\r"

_LETTERS = dict(zip("abfnrtv\\\"'s", "\a\b\f\n\r\t\v\\\"' ", strict=True))
_C_ESCAPE = r"\\(?:x[0-9a-fA-F]{2}|[0-3][0-7]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.?)"
_PLAIN_WORD = re.compile(r"[\w@%$+=:,./{}*-]+", re.ASCII)
_ESCAPES = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\t": "\\t", "\r": "\\r"}


class Backslash(Enum):
    """What a backslash means; it depends on the key."""

    #: it begins a C escape, as in ExecStart=
    ESCAPE = auto()
    #: it makes the next character an ordinary one, as in PassEnvironment=
    QUOTE = auto()
    #: it is an ordinary character, as in After=
    LITERAL = auto()


_TOKENS = {
    backslash: re.compile(rf"{pattern}|[^\\\"'{WHITESPACE}]+|.", re.DOTALL)
    for backslash, pattern in ((Backslash.ESCAPE, _C_ESCAPE), (Backslash.QUOTE, r"\\.?"), (Backslash.LITERAL, r"\\"))
}


@dataclass(frozen=True, slots=True)
class Word:
    """A word of a value."""

    text: str
    #: as it was written, with its quotes and escapes
    source: str
    #: the first backslash sequence in it that is not a C escape; such sequences stay as they are
    unknown_escape: str = ""


def quoted(word: str) -> str:
    """A word for a key that has quotes and C escapes."""
    return word if _PLAIN_WORD.fullmatch(word) else '"' + "".join(map(_escaped, word)) + '"'


def _escaped(char: str) -> str:
    if char in _ESCAPES or char.isprintable():
        return _ESCAPES.get(char, char)
    return f"\\u{ord(char):04x}" if ord(char) <= 0xFFFF else f"\\U{ord(char):08x}"


def split(value: str, backslash: Backslash = Backslash.ESCAPE, *, lenient: bool = False) -> list[str]:
    """The texts of :func:`scan`."""
    return [word.text for word in scan(value, backslash, lenient=lenient)]


def scan(value: str, backslash: Backslash = Backslash.ESCAPE, *, lenient: bool = False) -> Iterator[Word]:
    """The words of a value; raises ``ValueError``.  ``lenient``: the end of the value closes an open quote."""
    tokens: list[str] = []
    start = 0
    quote = ""
    for match in _TOKENS[backslash].finditer(value):
        token = match[0]
        if token == quote:
            quote = ""
        elif not quote and token in ("'", '"'):
            quote = token
        elif not quote and token in WHITESPACE:
            if start < match.start():
                yield _word(tokens, value[start : match.start()], backslash)
            tokens = []
            start = match.end()
        else:
            tokens.append(token)
    if quote and not lenient:
        raise ValueError(f"a {quote} is not closed")
    if start < len(value):
        yield _word(tokens, value[start:], backslash)


def _word(tokens: list[str], source: str, backslash: Backslash) -> Word:
    if backslash is Backslash.LITERAL or "\\" not in source:
        return Word("".join(tokens), source)
    if backslash is Backslash.QUOTE:
        return Word("".join(token.removeprefix("\\") for token in tokens), source)
    data = bytearray()
    unknown = ""
    for token in tokens:
        escaped = _unescape(token) if token[0] == "\\" else None
        if escaped is None and token[0] == "\\":
            unknown = unknown or token
        data += escaped or token.encode()
    try:
        return Word(data.decode(), source, unknown)
    except UnicodeDecodeError:
        raise ValueError(f"the escapes in {source} are not UTF-8; write the character itself, or \\uNNNN") from None


def _unescape(sequence: str) -> bytes | None:
    """The bytes for which a C escape stands; None if it is not one, or stands for NUL or for no character."""
    kind = sequence[1:2]
    if len(sequence) <= 2:
        return _LETTERS[kind].encode() if kind in _LETTERS else None
    number = int(sequence[1:], 8) if kind.isdigit() else int(sequence[2:], 16)
    if not number or (kind == "U" and not _is_character(number)):
        return None
    return chr(number).encode(errors="surrogatepass") if kind in "uU" else bytes([number])


def _is_character(code: int) -> bool:
    is_reserved = 0xD800 <= code <= 0xDFFF or 0xFDD0 <= code <= 0xFDEF or code & 0xFFFE == 0xFFFE
    return code <= 0x10FFFF and not is_reserved
