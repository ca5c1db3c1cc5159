"""The messages between Raft's peers."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from .raftlog import Entry


class Kind:
    """Message kinds; the numbers are on the wire: add new ones, never change one.

    Not an enumeration: its members are slower to look up and to encode.
    """

    APPEND: Final = 1
    APPEND_REPLY: Final = 2
    HEARTBEAT: Final = 3
    HEARTBEAT_REPLY: Final = 4
    VOTE: Final = 5
    VOTE_REPLY: Final = 6
    PRE_VOTE: Final = 7
    PRE_VOTE_REPLY: Final = 8
    SNAPSHOT_DONE: Final = 9
    TIMEOUT_NOW: Final = 10
    RECEIVED: Final = 11


#: The kinds, as metrics name them.
KIND_NAMES = {number: name.lower() for name, number in vars(Kind).items() if name.isupper()}


class Message(Struct, frozen=True, gc=False):
    """One message between peers; unused fields are zero."""

    kind: int
    frm: str
    to: str
    term: int
    index: int = 0
    log_term: int = 0
    commit: int = 0
    entries: tuple[Entry, ...] = ()
    reject: bool = False
    hint: int = 0
    context: int = 0
