"""Decodes text as editors save it, whatever the locale: byte order marks, UTF-16 and the line ends of other systems."""

from __future__ import annotations

import json

_REMEDY = "save the file as UTF-8"


class TextError(ValueError):
    """A file cannot be read as text; the message gives the cause and the remedy, but not the file's name."""


def encoding_of(data: bytes) -> str:
    """The encoding that the first bytes indicate: a form of UTF-16 or UTF-32, or else ``UTF-8``."""
    encoding = json.detect_encoding(data).upper().removesuffix("-SIG").replace("-LE", "LE").replace("-BE", "BE")
    if encoding in ("UTF-16", "UTF-32"):  # The name leaves the byte order to the mark; messages tell it.
        return encoding + ("LE" if data[0] == 0xFF else "BE")
    return encoding


def decode(data: bytes) -> str:
    """The text of a file in UTF-8, UTF-16 or UTF-32, without a byte order mark, with ``\\n`` for CR LF and for CR.

    Raises :class:`TextError`.  Other encodings are not guessed: the same bytes are different letters in each.
    """
    return _with_newlines(_decode(data, encoding_of(data)))


def decode_utf8(data: bytes) -> str:
    """As :func:`decode`, for files that other programs read too: only UTF-8 is accepted, and line ends are kept."""
    encoding = encoding_of(data)
    if encoding != "UTF-8":
        raise TextError(f"is encoded in {encoding}; {_REMEDY}")
    return _decode(data, encoding)


def _decode(data: bytes, encoding: str) -> str:
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = _last_line(data[: error.start].decode(encoding))
        guess = ", perhaps Latin-1 or Windows-1252" if encoding == "UTF-8" else ""
        raise TextError(f"line {line} is not {encoding} (byte 0x{data[error.start]:02x}{guess}); {_REMEDY}") from None
    if "\0" in text:
        line = _last_line(text.partition("\0")[0])
        raise TextError(f"line {line} has a NUL byte, so this is not plain text; {_REMEDY}")
    return text.lstrip("\ufeff")


def _with_newlines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _last_line(text: str) -> int:
    return _with_newlines(text).count("\n") + 1
