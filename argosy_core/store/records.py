"""Immutable records: the contents of the store, and the results of its commands.

They are msgspec structs because each write creates seven of them on each peer: one takes a fifth of the time of a
named tuple, and the garbage collector does not track it.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct


class Item(Struct, frozen=True, gc=False):
    """One version of one key.  ``expires`` is log time in ms (v2 TTL), 0 for never."""

    value: bytes
    create: int
    mod: int
    version: int
    lease: int
    expires: int


class Change(Struct, frozen=True, gc=False):
    """What one revision did to one key; ``item`` is None for a deletion."""

    key: bytes
    item: Item | None
    prev: Item | None


class TreeNote(Struct, frozen=True, gc=False):
    """How etcd v2 describes a revision: its action, and the node when it is a directory."""

    action: str
    path: str
    is_dir: bool = False
    created: int = 0
    prev_dir: tuple[int, int, int] | None = None  # created, modified, expires
    expires: int = 0


class Event(Struct, frozen=True, gc=False):
    """One revision: its changes, and its v2 description if it has one."""

    revision: int
    changes: tuple[Change, ...]
    note: TreeNote | None
    #: the rolling hash of the store after this revision, and the log time (ms) of it
    digest: int = 0
    at_ms: int = 0


class Node(Struct, frozen=True, gc=False):
    """What v2 shows of a key or directory; ``value`` is None for a directory."""

    path: str
    value: bytes | None
    created: int
    modified: int
    expires: int
    nodes: tuple[Node, ...] | None = None


class Outcome(Struct, frozen=True, gc=False):
    """The answer of the v2 API: action, node and previous node."""

    action: str
    node: Node
    prev: Node | None
    index: int


def interpreted(changes: tuple[Change, ...]) -> Iterable[Change]:
    """The changes, from code that is never compiled: only such code passes the interpreter's lock to other threads."""
    return (change for change in changes)
