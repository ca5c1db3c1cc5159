r"""Writes any bytes as visible text, and reads them back.

``\xNN`` stands for one byte.  Any other backslash stands for itself, so most text is its own escaped form.
"""

from __future__ import annotations

import re

_ESCAPE = re.compile(rb"\\x([0-9a-fA-F]{2})")
#: A backslash that would be read as an escape, a space at the end, and all but printable ASCII.
_DOUBTFUL = re.compile(r"\\(?=x[0-9a-fA-F]{2})| \Z|[^ -~]")
#: Fillers, joiners and variation selectors, which Python calls printable although they leave no trace.
_TRACELESS = re.compile("[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]")


def escape(data: bytes) -> str:
    """Return one line of text in which every byte can be seen."""
    return _DOUBTFUL.sub(_shown, data.decode(errors="surrogateescape"))


def _shown(found: re.Match[str]) -> str:
    character = found[0]
    if character.isprintable() and not character.isascii() and not _TRACELESS.match(character):
        return character
    return "".join(f"\\x{byte:02x}" for byte in character.encode(errors="surrogateescape"))


def unescape(text: str) -> bytes:
    """Return the bytes that an escaped text stands for."""
    return _ESCAPE.sub(lambda found: bytes([int(found[1], 16)]), text.encode())
