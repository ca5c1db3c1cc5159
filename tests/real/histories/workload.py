"""Readers, writers and watchers on every member, and compactions beside them."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager

from ...histories.records import Call, Get, History, Keys, Watch
from ...waiting import wait_until
from ..members import Members
from .callers import Reader, Writer, all_keys
from .threads import Threads
from .watchers import JumpingWatcher, Watcher

#: Writes that :meth:`Workload.await_writes` waits for.
WRITES = 80
#: Seconds between two calls of a client, and between two compactions.
_REST_S, _COMPACTION_S = 0.02, 0.3
#: Revisions that a compaction keeps before the slowest watcher that resumes.
_KEPT = 10


class _Compactor:
    def __init__(self, writer: Writer, watchers: list[Watcher]) -> None:
        self._writer = writer
        self._watchers = watchers

    def step(self) -> None:
        self._writer.compact(_position(self._watchers) - _KEPT)

    def close(self) -> None:
        self._writer.close()


def _position(watchers: list[Watcher]) -> int:
    return min(start for watcher in watchers for start in watcher.starts)


class Workload:
    """The clients of one history, on keys of their own."""

    def __init__(self, members: Members) -> None:
        self.history = History()
        self._members = members
        self._prefix = f"/{secrets.token_hex(4)}/".encode()
        self._threads = Threads()

    def await_writes(self, count: int = WRITES) -> None:
        goal = self._writes() + count
        self._threads.wait_until(f"{count} more writes", lambda: self._writes() >= goal)

    def _writes(self) -> int:
        return sum(call.has_written for call in self.history.calls)

    @contextmanager
    def running(self) -> Iterator[Workload]:
        """Afterwards every member is read, and the watchers catch up."""
        members, history = self._members, self.history
        start = history.compaction = self._read_all(0) + 1  # an earlier history may have compacted up to here
        everything, first = all_keys(self._prefix), Keys(self._prefix + b"0")
        watches = [
            Watch("everything", everything, start, has_previous=True),
            Watch("one key", first, start),
            Watch("deletions", everything, start, has_previous=True, has_puts=False),
            Watch("puts", Keys(first.start, self._prefix + b"3"), start, has_deletes=False),
        ]
        watchers = [Watcher(members, history, watches), Watcher(members, history, watches[:1])]
        jumping = [JumpingWatcher(members, history, watches[:1]), JumpingWatcher(members, history, watches[:2])]
        callers = [
            self._caller(kind, f"{name}{number}", number)
            for number in members.numbers
            for kind, name in ((Writer, "a"), (Writer, "b"), (Reader, "r"))
        ]
        compactor = _Compactor(Writer("compactor", members, 0, history, self._prefix), watchers)
        with self._threads.running([*watchers, *jumping]):
            with self._threads.running(callers, _REST_S), self._threads.running([compactor], _COMPACTION_S):
                yield self
            last = max(map(self._read_all, members.numbers))
            self._threads.wait_until(f"the watchers to reach revision {last}", lambda: _position(watchers) > last)

    def _caller(self, kind: type[Reader], name: str, number: int) -> Reader:
        return kind(name, self._members, number, self.history, self._prefix)

    def _read_all(self, number: int) -> int:
        """Read all keys from a member; returns the revision."""
        with closing(self._caller(Reader, "last", number)) as reader:
            operations = (Get(all_keys(self._prefix)),)
            return wait_until(f"a read of member {number}", lambda: reader.perform(Call("last", operations)).revision)
