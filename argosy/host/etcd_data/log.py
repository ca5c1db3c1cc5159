"""Finds the requests in etcd's write-ahead log that its database may lack.

etcd acknowledges a write before it commits the database, so after a crash the newest ones are only in the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from argosy_core.store import auth
from argosy_core.store.store import Store

from .bolt import DamagedError
from .fields import Fields

_ENTRY_RECORD = 2
#: Fields of ``InternalRaftRequest``.
_HEADER = 100
_GRANT = 8
_REVOKE = 9
_ENABLE = 1000
_DISABLE = 1011
#: Those that change keys, users or roles.
_WRITES = frozenset({4, 5, 6, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204})


def missing_writes(segments: list[Path], index: int, store: Store) -> int:
    """How many writes a database may lack that says it has the entries up to ``index``; raises ``OSError``.

    etcd 3.4 does not advance that index for leases, or when authentication is switched: there the state tells.
    """
    is_enabled = should_be_enabled = auth.state_of(store).enabled
    should_exist: dict[int, bool] = {}
    count = 0
    try:
        for request in _requests_after(segments, index):
            fields = request.numbers()
            if _GRANT in fields:
                should_exist[Fields(request.data(_GRANT), "a request").integer(2)] = True
            elif _REVOKE in fields:
                should_exist[Fields(request.data(_REVOKE), "a request").integer(1)] = False
            elif _ENABLE in fields or _DISABLE in fields:
                should_be_enabled = _ENABLE in fields
            elif not _WRITES.isdisjoint(fields):
                count += 1
    except DamagedError:
        count += 1  # torn by a crash, or damaged
    count += sum((lease in store.leases) != exists for lease, exists in should_exist.items())
    return count + (is_enabled != should_be_enabled)


def _requests_after(segments: list[Path], index: int) -> Iterator[Fields]:
    """The requests of v3 in the entries after ``index``."""
    requests = (Fields(entry, "a request") for entry in entries_after(segments, index))
    return (request for request in requests if request.each(_HEADER))


def entries_after(segments: list[Path], index: int) -> Iterator[bytes]:
    """The data of the entries after ``index``.  The name of a segment ends with its first index."""
    earlier = [segment for segment in segments if segment.stem.partition("-")[2] <= f"{index:016x}"]
    for segment in segments[max(0, len(earlier) - 1) :]:
        for entry in _entries(segment.read_bytes()):
            if entry.integer(1) == 0 and entry.integer(3) > index:  # not a change of members
                yield entry.data(4)


def _entries(data: bytes) -> Iterator[Fields]:
    """A frame is 7 bytes of length, a byte with the length of the padding, a record, and the padding."""
    at = 0
    while length := int.from_bytes(data[at : at + 7], "little"):
        if at + 8 + length > len(data):
            raise DamagedError("a record is truncated")
        record = Fields(data[at + 8 : at + 8 + length], "a record")
        if record.integer(1) == _ENTRY_RECORD:
            yield Fields(record.data(3), "an entry")
        at += 8 + length + -length % 8
