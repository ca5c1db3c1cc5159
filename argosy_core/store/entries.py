"""Reads the log's entries that hold commands, and refuses to pass over one that a later version has written.

Such an entry has the log's time, and then the list ``[origin, number, name, argument, ...]``.

A command that this version cannot apply has one of two causes. Releases before 0.12.0 logged any proposal, and all
their peers refused a bad one alike. Or a later version knows the command, and its peers have applied it. The origin
tells them apart: it begins with :data:`CHECKED` if the proposer could apply the command.
"""

from __future__ import annotations

from typing import Any, Final

from .codec import decode_own
from .store import is_well_formed

#: Bytes before a command in its entry: the log's time.
STAMP_BYTES: Final = 8
#: Earlier releases make origins of hexadecimal digits, and only compare those of others with their own.
CHECKED: Final = "+"
_NAME_LENGTH_MAX: Final = 40


class UnknownEntryError(Exception):
    """The log has an entry that this version cannot apply. Without it, the store would differ from the others."""

    def __init__(self, index: int, what: str) -> None:
        super().__init__(
            f"entry {index} of the store's log {what}, so a later version of Argosy has written it. "
            "The data directory is intact: install the version that the cluster ran last, and start again"
        )


def read(index: int, data: bytes) -> list[Any]:
    """Return the origin, the number and the words of the command in an entry. Raises :class:`UnknownEntryError`."""
    try:
        fields = decode_own(data[STAMP_BYTES:])
    except MemoryError:
        raise
    except Exception as error:  # Invalid bytes can make the decoder raise anything.
        raise UnknownEntryError(index, "has an unknown encoding") from error
    return fields if type(fields) is list and len(fields) >= 2 else ["", 0]


def is_of_later_version(fields: Any) -> bool:
    """Return whether a decoded proposal has a command that its proposer could apply, and this version cannot."""
    if type(fields) is not list or not fields or type(fields[0]) is not str:
        return False
    return fields[0].startswith(CHECKED) and not is_well_formed(fields[2:])


def check_refusal(index: int, fields: list[Any]) -> None:
    """Raise :class:`UnknownEntryError` unless every version refuses this entry, which the store has just refused."""
    if is_of_later_version(fields):
        name = repr(fields[2])[:_NAME_LENGTH_MAX] if len(fields) > 2 else "without a name"
        raise UnknownEntryError(index, f"has a command {name} in a form that this version does not know")
