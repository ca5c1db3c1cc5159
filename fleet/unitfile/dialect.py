"""The dialects of unit files, and the marker by which a stored text names its own (docs/decisions/25-dialects.md).

Hosts parse stored units again, so a correction of the parser would change units that are running.  Whatever changes the
meaning of a text that 0.2.0 accepted, or refuses one, therefore depends on the dialect.

A difference must show in the spec, even if it has its effect only when the unit runs: a file whose two specs are equal
is stored without the marker, and is read in the legacy dialect from then on.
"""

from __future__ import annotations

from enum import Enum


class Dialect(Enum):
    """The rules by which a unit file is read."""

    #: as Argosy 0.2.0 read it
    LEGACY = "0.2"
    #: as systemd and Quadlet read it
    CURRENT = "0.3"


#: Ends a stored text of the current dialect.  To 0.2.0 it is a comment; the empty line ends a continuation.
_MARKER = f"\n\n# argosy-dialect: {Dialect.CURRENT.value}\n"


def dialect_of(stored: str) -> Dialect:
    """The dialect of a stored text."""
    return Dialect.CURRENT if stored.endswith(_MARKER) else Dialect.LEGACY


def marked(text: str) -> str:
    """The stored text of a file that is to be read in the current dialect."""
    return unmarked(text) + _MARKER


def unmarked(stored: str) -> str:
    """The file as its author wrote it; never ends in a marker."""
    end = len(stored)
    while stored.endswith(_MARKER, 0, end):
        end -= len(_MARKER)
    return stored[:end]
