"""The dialects of unit files, and the marker by which a stored text names its own.

Hosts parse stored units again, so a correction of the parser would change units that are running.  Whatever changes the
meaning of a text that 0.2.0 accepted, or refuses one, therefore depends on the dialect.

A difference must show in the spec, even if it has its effect only when the unit runs: a file whose two specs are equal
is stored without the marker, and is read in the legacy dialect from then on.
See docs/decisions/units.md#a-stored-file-names-its-dialect.

A text is current if it ends in the marker, which has a digest of the text before it, or if the legacy dialect refuses
it. The marker is part of the text, so hashes, versions and rollbacks carry it. An instance has the dialect of its
template.
"""

from __future__ import annotations

import hashlib
import re
from enum import Enum


class Dialect(Enum):
    """The rules by which a unit file is read."""

    #: as Argosy 0.2.0 read it
    LEGACY = "0.2"
    #: as systemd and Quadlet read it
    CURRENT = "0.3"


#: Ends a stored text of the current dialect, followed by the digest of what precedes it.  The empty line ends a
#: continuation.
_START = f"\n\n[X-Argosy-Dialect]\nVersion={Dialect.CURRENT.value}\nDigest="
_MARKER = re.compile(re.escape(_START) + r"[0-9a-f]{64}\n")
_MARKER_CHARS = len(_START) + 65
#: Precedes the marker of a unit that may outlast the lease (``argosy_core/rules/volumes/partitions.py``).
_STAMP = "\n\n# Argosy: it keeps running without the lease where its storage allows that.\n"


def dialect_of(stored: str) -> Dialect:
    """The dialect of a stored text.  A marker does not count if a host of 0.2.0 has accepted a change of the text."""
    is_marked = _ends_in_marker(stored, len(stored)) and stored.endswith(_marker(stored[:-_MARKER_CHARS]))
    return Dialect.CURRENT if is_marked else Dialect.LEGACY


def marked(text: str, like: str = "") -> str:
    """The stored text of a file that is to be read in the current dialect; with the stamp if ``like`` has it."""
    text = unmarked(text)
    if is_stamped(like):
        text += _STAMP
    return text + _marker(text)


def stamped(text: str) -> str:
    """As :func:`marked`, with the stamp."""
    text = unmarked(text) + _STAMP
    return text + _marker(text)


def is_stamped(stored: str) -> bool:
    """Whether a stored text has the stamp."""
    return _ends_in_marker(stored, len(stored)) and stored.endswith(_STAMP, 0, len(stored) - _MARKER_CHARS)


def unmarked(stored: str) -> str:
    """The file as its author wrote it; never ends in a marker."""
    end = len(stored)
    while _ends_in_marker(stored, end):
        end -= _MARKER_CHARS
        if stored.endswith(_STAMP, 0, end):
            end -= len(_STAMP)
    return stored[:end]


def _ends_in_marker(text: str, end: int) -> bool:
    return _MARKER.fullmatch(text, max(end - _MARKER_CHARS, 0), end) is not None


def _marker(text: str) -> str:
    return f"{_START}{hashlib.sha256(text.encode()).hexdigest()}\n"
