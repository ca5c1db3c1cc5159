"""How events reach readers: a few readers at a time, in order, and nothing is lost when they fall behind."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.replica.messages import Query, Unwatch
from actors.replica.state import PeerSettings, Replica
from actors.replica.watches import Watches
from argosy.gateway import subscriptions
from argosy.gateway.subscriptions import Batch, Turns, WatchSubscription, WatchSubscriptions
from argosy_core.store.store import Store, StoreError


class FakeBackend:
    """A gateway and a Raft peer, both of which act only when the test says so."""

    def __init__(self) -> None:
        self.actions: deque[Callable[[], None]] = deque()
        self.turns = Turns(lambda seconds, action: self.actions.append(action), lambda: 0.0)
        ports: Any = SimpleNamespace(disk=None, net=None)
        self.replica = Replica("m1", PeerSettings(), ports, lambda: 0.0)
        self.watches = Watches(self.replica, 0)
        self.mailbox: deque[tuple[Any, Callable[[Any, BaseException | None], None]]] = deque()
        self.asked = 0
        self.subscriptions = WatchSubscriptions(self)
        self.subscriptions.renew()

    def store(self) -> Store:
        return self.replica.store

    def quarantine(self) -> str:
        return ""

    def ask_peer(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        self.asked += 1
        self.mailbox.append((message, then))

    def tell(self, message: Any) -> None:
        self.mailbox.append((message, lambda value, error: None))

    def answer(self) -> None:
        """The store handles its next message."""
        message, then = self.mailbox.popleft()
        if isinstance(message, Unwatch):
            self.watches.remove(message.watch)
        elif isinstance(message, Query):
            then(message.function(self.store()), None)
        else:
            try:
                answer = self.watches.add(message)
            except StoreError as error:
                then(None, error)
            else:
                then(answer, None)

    def write(self, *keys: bytes) -> None:
        """One revision."""
        _, events = self.store().apply(0, ["txn", [], [["put", key, b""] for key in keys], []])
        self.watches.notify(events)

    def turn(self) -> None:
        self.actions.popleft()()

    def settle(self) -> None:
        """Run until nothing is left to do."""
        while self.actions or self.mailbox:
            if self.mailbox:
                self.answer()
            if self.actions:
                self.turn()


class Reader:
    """Records what it receives, and may stop reading."""

    def __init__(self) -> None:
        self.received: list[int] = []
        self.reads = True
        self.made = 0
        self.error: BaseException | None = None

    def watching(self, revision: int) -> None: ...

    def take(self, batch: Batch) -> bool:
        self.received += [event.revision for event in batch.events]
        batch.once("text", self._make)
        return self.reads

    def _make(self) -> str:
        self.made += 1
        return ""

    def lost(self, error: BaseException) -> None:
        self.error = error


def opened(
    backend: FakeBackend, key: bytes = b"a", end: bytes | None = None, start: int = 0
) -> tuple[WatchSubscription, Reader]:
    reader = Reader()
    made = WatchSubscription(backend, key, end, start, reader)
    made.open()
    return made, reader


def test_a_write_does_not_wait_for_its_watchers() -> None:
    """The store notifies the gateway once, which serves a limited number of readers in each turn, in order."""
    backend = FakeBackend()
    readers = [opened(backend)[1] for _ in range(3 * subscriptions.STEPS_PER_TURN)]
    backend.settle()
    assert len(backend.watches) == 1
    backend.write(b"a")
    assert not any(reader.received for reader in readers)
    told = 0
    while backend.actions:
        backend.turn()
        received = [bool(reader.received) for reader in readers]
        assert received == sorted(received, reverse=True)
        assert sum(received) - told <= subscriptions.STEPS_PER_TURN
        told = sum(received)
    assert told == len(readers)


@pytest.mark.parametrize(("others_ms", "steps"), [(0, 1), (3, 3), (50, 5)])
def test_jobs_get_as_much_time_as_other_work_took(others_ms: int, steps: int) -> None:
    """Within limits.  Each step takes a little more than a millisecond."""
    times, due = [0.0], []

    class Endless:
        def step(self) -> bool:
            times.append(times[-1] + 0.00101)
            return True

    Turns(lambda seconds, action: due.append(action), lambda: times[-1]).add(Endless())
    for turn in (1, 2):
        times[-1] += others_ms / 1000
        due.pop()()
        assert len(times) - 1 == turn * steps


def test_an_event_is_encoded_once_for_all_readers() -> None:
    """However many events have come meanwhile."""
    backend = FakeBackend()
    readers = [opened(backend)[1] for _ in range(100)]
    backend.settle()
    for _ in range(10):
        backend.write(b"a")
    backend.settle()
    assert all(reader.received == list(range(2, 12)) for reader in readers)
    assert sum(reader.made for reader in readers) <= 2


def test_many_readers_of_one_range_do_not_delay_another() -> None:
    """Ranges take turns: whoever watches another one waits for one step, not for all readers."""
    backend = FakeBackend()
    crowd = [opened(backend, b"a")[1] for _ in range(1000)]
    _, reader = opened(backend, b"b")
    backend.settle()
    backend.write(b"a")
    backend.write(b"b")
    backend.turn()
    assert reader.received == [3]
    assert sum(bool(one.received) for one in crowd) < subscriptions.STEPS_PER_TURN


def test_a_restart_of_the_replica_costs_one_watch() -> None:
    """Readers without new events are not visited."""
    backend = FakeBackend()
    readers = [opened(backend, b"%d" % n)[1] for n in range(100)]
    backend.settle()
    backend.watches.clear()
    asked = backend.asked
    backend.subscriptions.renew()
    backend.write(b"7")
    backend.settle()
    assert backend.asked == asked + 1
    assert [reader.received for reader in readers] == [[2] if n == 7 else [] for n in range(100)]


def test_a_reader_behind_the_compacted_revision_gets_an_error() -> None:
    """A reader that stayed away, and one that asks for what is gone; others go on."""
    backend = FakeBackend()
    slow, behind = opened(backend)
    _, other = opened(backend)
    backend.settle()
    behind.reads = False
    for _ in range(3):
        backend.write(b"a")
        backend.settle()
    backend.store().apply(0, ["compact", 4, True])
    slow.resume()
    _, late = opened(backend, start=2)
    backend.settle()
    assert [getattr(reader.error, "code", "") for reader in (behind, late, other)] == ["compacted", "compacted", ""]
    assert other.received == [2, 3, 4]
    assert len(backend.subscriptions) == 1


def test_the_watches_of_a_gateway_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever opens them; one that ends makes room."""
    monkeypatch.setattr(subscriptions, "GATEWAY_WATCHES_MAX", 2)
    backend = FakeBackend()
    first, _ = opened(backend)
    opened(backend)
    _, refused = opened(backend)
    assert getattr(refused.error, "code", "") == "watches_max"
    first.close()
    _, taken = opened(backend)
    assert taken.error is None


KEYS = [b"a", b"b", b"c"]
RANGES: list[tuple[bytes, bytes | None]] = [(b"a", None), (b"b", None), (b"a", b"c"), (b"", b"")]


@given(st.data())
@settings(max_examples=150, deadline=None)
def test_every_reader_receives_every_event_once(data: st.DataObject) -> None:
    """In order, whatever happens in between: pauses, a full queue, restarts of the store."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subscriptions, "EVENTS_BYTES_MAX", data.draw(st.sampled_from([0, 500, 10**9])))
        patch.setattr(subscriptions, "PIECE_BYTES", data.draw(st.sampled_from([1, 500, 10**9])))
        patch.setattr(subscriptions, "EVENTS_WAITING_MAX", data.draw(st.sampled_from([1, 10**9])))
        patch.setattr(subscriptions, "STEPS_PER_TURN", data.draw(st.integers(1, 5)))
        patch.setattr(subscriptions, "EVENTS_SEARCHED_MAX", data.draw(st.integers(1, 5)))
        backend = FakeBackend()
        readers: list[tuple[WatchSubscription, Reader, int, tuple[bytes, bytes | None]]] = []
        changed: dict[int, list[bytes]] = {}
        steps = st.sampled_from(["write", "write", "open", "pause", "resume", "close", "turn", "answer", "renew"])
        for step in data.draw(st.lists(steps, max_size=40)):
            if step == "write":
                keys = data.draw(st.lists(st.sampled_from(KEYS), min_size=1, max_size=2, unique=True))
                backend.write(*keys)
                changed[backend.store().revision] = keys
            elif step == "open":
                start, where = (
                    data.draw(st.integers(1, backend.store().revision + 2)),
                    data.draw(st.sampled_from(RANGES)),
                )
                readers.append((*opened(backend, *where, start), start, where))
            elif step == "turn" and backend.actions:
                backend.turn()
            elif step == "answer" and backend.mailbox:
                backend.answer()
            elif step == "renew":
                backend.watches.clear()
                backend.subscriptions.renew()
            elif readers and step in ("pause", "resume", "close"):
                one, reader, *_ = data.draw(st.sampled_from(readers))
                reader.reads = step != "pause"
                if step == "resume":
                    one.resume()
                elif step == "close":
                    one.close()
        for one, reader, *_ in readers:
            reader.reads = True
            one.resume()
        backend.settle()
        for one, reader, start, (key, end) in readers:
            wanted = [
                revision
                for revision, keys in changed.items()
                if revision >= start
                and any(k == key if end is None else key <= k and (not end or k < end) for k in keys)
            ]
            assert reader.error is None
            assert reader.received == (wanted[: len(reader.received)] if one.closed else wanted)
            assert one.closed or one.delivered_up_to >= max(changed, default=1)
        assert backend.subscriptions.waiting == 0
