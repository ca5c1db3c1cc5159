"""A sequential model of the store, on which the writes of a history are executed in the order of their revisions.

The revision of an acknowledged write is in its answer.  Any other revision that a watch has seen must be the work of
a write without an answer, or of the revocation of a lease.  Revisions that nobody saw belong to other keys.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from .records import Call, Delete, Event, Get, Guarantee, History, Keys, Pair, Put, Result, Revoke, Violation

State = dict[bytes, Pair]


class Outcome(NamedTuple):
    """What a call does in a given state."""

    succeeded: bool
    results: list[Result]
    events: list[Event]
    state: State


class Replay:
    """The state and the events of each revision."""

    def __init__(self, history: History) -> None:
        self._has_versions = history.has_versions
        self._revisions = [0]
        self._states: list[State] = [{}]
        #: all events, in order
        self.events: list[Event] = []
        #: the call that made each revision
        self.writers: dict[int, Call] = {}
        self.violations = list(self._run(history))

    def state_at(self, revision: int) -> State:
        return self._states[bisect_right(self._revisions, revision) - 1]

    def execute(self, call: Call, before: int, revision: int) -> Outcome:
        """Execute a call on the state at revision ``before``; its changes get ``revision``."""
        state = dict(self.state_at(before))
        succeeded = call.guard is None or _mod_revision(state, call.guard[0]) == call.guard[1]
        results: list[Result] = []
        events: list[Event] = []
        for operation in call.branch(succeeded):
            match operation:
                case Get(keys, past):
                    found = _select(self.state_at(past) if past else state, keys)
                case Put(key):
                    found = _select(state, Keys(key))
                    previous = state.get(key)
                    state[key] = self._pair(operation, previous, revision)
                    events.append(Event(revision, key, state[key], previous))
                case Delete(keys):
                    found = _select(state, keys)
                case Revoke(lease):
                    found = tuple(pair for pair in state.values() if pair.lease == lease)
            if isinstance(operation, Delete | Revoke):
                events += [Event(revision, pair.key, None, state.pop(pair.key)) for pair in found]
            results.append(found)
        return Outcome(succeeded, results, events, state)

    def _pair(self, put: Put, previous: Pair | None, revision: int) -> Pair:
        if not self._has_versions:
            return Pair(put.key, put.value, revision)
        created, version = (previous.create_revision, previous.version + 1) if previous else (revision, 1)
        return Pair(put.key, put.value, revision, created, version, put.lease)

    def _run(self, history: History) -> Iterator[Violation]:
        acknowledged: dict[int, Call] = {}
        for call in history.calls:
            if call.has_written and acknowledged.setdefault(call.revision, call) is not call:
                yield Violation(Guarantee.SERIALIZABLE, f"{call} has the revision of {acknowledged[call.revision]}")
        watched: defaultdict[int, set[tuple[bytes, bytes | None]]] = defaultdict(set)
        for watch in history.watches:
            for response in watch.responses:
                for event in response.events:
                    watched[event.revision].add(_change(event))
        unplaced = sorted(filter(_may_have_written, history.calls), key=lambda call: call.called)
        for revision in sorted(acknowledged.keys() | watched.keys()):
            writer = acknowledged.get(revision) or self._explain(revision, watched[revision], unplaced)
            if writer is None:
                yield Violation(Guarantee.ACCURATE, f"no call explains revision {revision}: {watched[revision]}")
                continue
            outcome = self.execute(writer, revision - 1, revision)
            self._revisions.append(revision)
            self._states.append(outcome.state)
            self.events += outcome.events
            self.writers[revision] = writer

    def _explain(self, revision: int, changes: set[tuple[bytes, bytes | None]], unplaced: list[Call]) -> Call | None:
        """The earliest call that makes these changes.  A put is used up; deletions cannot be told apart."""
        for call in unplaced:
            if set(map(_change, self.execute(call, revision - 1, revision).events)) == changes:
                if any(value is not None for _, value in changes):
                    unplaced.remove(call)
                return call
        return None


def _may_have_written(call: Call) -> bool:
    kinds = Revoke if call.is_answered else Put | Delete | Revoke
    return any(isinstance(operation, kinds) for operation in call.operations)


def _change(event: Event) -> tuple[bytes, bytes | None]:
    return event.key, event.pair.value if event.pair else None


def _mod_revision(state: State, key: bytes) -> int:
    return state[key].mod_revision if key in state else 0


def _select(state: State, keys: Keys) -> tuple[Pair, ...]:
    return tuple(sorted(pair for key, pair in state.items() if key in keys))
