"""A watch stream as its client sees it: the answers to its requests, and what progress notifications promise."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.replica.messages import NO_LEADER, ReplicaError
from argosy.gateway import subscriptions
from argosy.gateway.http.caller import Caller
from argosy.gateway.settings import ApiSettings
from argosy.gateway.v3.encoding import b64, read
from argosy.gateway.v3.stream import Messages
from argosy.gateway.v3.watch import WatchStream

from ..test_subscriptions import FakeBackend

PERIOD_S = 5.0


@dataclass(eq=False)
class Alarm:
    at: float
    action: Callable[[], None]

    def cancel(self) -> None:
        self.action = lambda: None


class Member(FakeBackend):
    """A member with one watch stream, and a clock that the test advances."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.alarms: list[Alarm] = []
        #: The stream's messages: (watch id, revision, the other fields, the revisions of its events).
        self.sent: list[tuple[int, int, dict[str, Any], list[int]]] = []
        self.full = False
        self.room = 10**9  # messages until the client is behind
        self.link, self.streaming = "connection", True
        self.caller = Caller()
        self._requests = Messages()
        parts = {name: getattr(self, name) for name in ("store", "turns", "subscriptions", "ask_peer", "quarantine")}
        backend = SimpleNamespace(
            **parts, after=self._after, settings=ApiSettings(progress_s=PERIOD_S), watches=Counter()
        )
        call: Any = SimpleNamespace(
            backend=backend,
            exchange=self,
            header=int,
            identify=lambda: None,
            need=lambda *_: None,
            watch_check=lambda *_: None,
        )
        WatchStream(call, self._requests).start()

    def _after(self, seconds: float, action: Callable[[], None]) -> Alarm:
        self.alarms.append(Alarm(self.now + seconds, action))
        return self.alarms[-1]

    def wait(self, seconds: float) -> None:
        until = self.now + seconds
        self.settle()
        while due := [alarm for alarm in self.alarms if alarm.at <= until]:
            self.ring(min(due, key=lambda alarm: alarm.at))
            self.settle()
        self.now = until

    def ring(self, alarm: Alarm) -> None:
        self.alarms.remove(alarm)
        self.now = max(self.now, alarm.at)
        alarm.action()

    # -- the exchange --------------------------------------------------------------------------

    def begin(self) -> None: ...

    def hold(self, waits: bool) -> None: ...

    def on_close(self, action: Callable[[], None]) -> None:
        self.hang_up = action

    def on_drain(self, action: Callable[[], None]) -> None:
        self._drained = action

    def encode_items(self, field: str, items: list[dict[str, Any]]) -> bytes:
        return json.dumps(items[0]).encode()

    def send(self, document: dict[str, Any], events: list[bytes] | None = None) -> None:
        revisions = [int(json.loads(event)["kv"]["mod_revision"]) for event in events or ()]
        self.sent.append((int(document.pop("watch_id", 0)), document.pop("header"), document, revisions))
        self.room -= 1
        self.full = self.room <= 0

    # -- the client ----------------------------------------------------------------------------

    def request(self, **request: dict[str, Any]) -> None:
        self._requests.given.append(read("WatchRequest", request))
        self._requests.wake()

    def create(self, key: bytes = b"a", **more: Any) -> None:
        self.request(create_request={"key": b64(key), **more})

    def drain(self, room: int = 10**9) -> None:
        self.room, self.full = room, False
        self._drained()

    def notifications(self) -> list[tuple[int, int]]:
        return [(ident, revision) for ident, revision, fields, events in self.sent if not fields and not events]


def written(count: int, key: bytes = b"a") -> Member:
    member = Member()
    for _ in range(count):
        member.write(key)
    return member


def test_requested_progress_waits_for_a_watch_that_is_catching_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """The client asks once, as etcdctl does."""
    monkeypatch.setattr(subscriptions, "EVENTS_SEARCHED_MAX", 1)
    member = written(5)
    member.write(b"other")
    member.room = 3
    member.create(start_revision=2)
    member.request(progress_request={})
    member.wait(60)
    assert member.notifications() == []
    member.drain()
    member.wait(1)
    assert [events for *_, events in member.sent] == [[], [2], [3], [4], [5], [6], []]
    assert member.notifications() == [(-1, 7)]


def test_requested_progress_covers_a_write_that_is_still_being_matched() -> None:
    """Kubernetes reads the revision, requests progress, and waits until its cache has reached it."""
    member = Member()
    member.create()
    member.settle()
    for _ in range(500):
        member.write(b"other")
    member.request(progress_request={})
    member.wait(1)
    assert member.notifications() == [(-1, 501)]


def test_a_flow_of_requests_and_writes_does_not_starve_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscriptions, "STEPS_PER_TURN", 2)
    member = Member()
    member.create()
    member.settle()
    for _ in range(20):
        member.write(b"other")
        member.write(b"other")
        member.request(progress_request={})
        member.turn()
    assert len(member.notifications()) > 1


def test_progress_never_names_a_revision_of_the_future() -> None:
    """Nor one before the start of a watch, from which the client would resume it."""
    member = Member()
    member.create(start_revision=4, progress_notify=True)
    member.request(progress_request={})
    member.write(b"a")
    member.wait(3 * PERIOD_S)
    assert member.notifications() == []
    member.write(b"a")
    member.wait(1)
    assert sorted(member.notifications()) == [(-1, 3), (0, 3)]


def test_periodic_progress_is_on_time_while_watches_are_added() -> None:
    member = Member()
    for _ in range(21):
        member.create(progress_notify=True)
        member.wait(PERIOD_S / 4)
    assert member.notifications().count((0, 1)) == 5


def test_periodic_progress_is_for_quiet_watches_that_asked_and_ends_with_the_stream() -> None:
    member = Member()
    member.create(b"a", progress_notify=True)
    member.create(b"b", progress_notify=True)
    member.create(b"c")
    member.settle()
    member.write(b"a")
    member.wait(PERIOD_S)
    assert member.notifications() == [(1, 2)]
    member.wait(PERIOD_S)
    member.hang_up()
    member.wait(PERIOD_S)
    assert (sorted(member.notifications()), member.alarms) == ([(0, 2), (1, 2), (1, 2)], [])


def test_a_watch_from_now_gets_only_events_after_the_revision_of_its_creation() -> None:
    member = Member()
    member.create()
    member.answer()
    member.write(b"a")
    member.settle()
    assert member.sent == [(0, 1, {"created": True}, []), (0, 2, {}, [2])]


def test_a_watch_is_created_only_once_if_it_falls_behind_a_compaction() -> None:
    """etcd's client would take a second message for the answer to its next request."""
    member = Member()
    member.create()
    member.settle()
    member.watches.clear()
    for _ in range(3):
        member.write(b"a")
    member.store().apply(0, ["compact", 4])
    member.subscriptions.renew()
    member.settle()
    assert [fields for _, _, fields, _ in member.sent] == [
        {"created": True},
        {"canceled": True, "compact_revision": "4"},
    ]


def test_a_watch_from_a_negative_revision_begins_now() -> None:
    """As in version 0.2.0."""
    negative, zero = Member(), Member()
    for member, start in ((negative, -1), (zero, 0)):
        member.create(start_revision=start)
        member.settle()
    assert negative.sent == zero.sent and [fields for _, _, fields, _ in zero.sent] == [{"created": True}]


def test_every_refused_watch_is_answered_as_created_and_canceled() -> None:
    """etcd's client waits for that before it sends its next request."""
    member = Member()
    member.create()
    member.mailbox.pop()[1](None, ReplicaError(NO_LEADER, "no leader"))
    member.create(watch_id=7)
    member.create(watch_id=7)
    member.settle()
    assert [(ident, fields.pop("cancel_reason", "")) for ident, _, fields, _ in member.sent] == [
        (-1, "etcdserver: no leader"),
        (7, ""),
        (-1, "mvcc: duplicate watch ID provided on the WatchStream"),
    ]
    assert all(fields == {"created": True, "canceled": True} for ident, _, fields, _ in member.sent if ident == -1)


def test_a_watch_works_after_a_snapshot_that_arrived_while_nobody_watched() -> None:
    member = Member()
    member.create()
    member.settle()
    member.request(cancel_request={})
    member.watches.clear()
    member.subscriptions.renew()
    member.create()
    member.settle()
    member.write(b"a")
    member.settle()
    assert member.sent[-1] == (1, 2, {}, [2])


_STEPS = ("write", "write", "create", "request", "turn", "turn", "turn", "answer", "ring", "drain", "renew")


@given(st.lists(st.tuples(st.sampled_from(_STEPS), st.integers(0, 11)), min_size=20, max_size=60), st.integers(1, 4))
@settings(max_examples=60, deadline=None)
def test_a_client_can_resume_after_every_message(steps: list[tuple[str, int]], per_turn: int) -> None:
    """It misses no event and repeats none; and the last request for progress is answered."""
    with pytest.MonkeyPatch.context() as patch:
        for limit in ("STEPS_PER_TURN", "EVENTS_SEARCHED_MAX", "EVENTS_WAITING_MAX"):
            patch.setattr(subscriptions, limit, per_turn)
        member, keys, watches, requested = Member(), dict[int, bytes](), list[tuple[bytes, int]](), 0
        for step, number in steps:
            key, revision = b"%d" % (number % 2), member.store().revision
            if step == "write":
                member.write(key)
                keys[revision + 1] = key
            elif step == "create":
                watches.append((key, min(number, revision + 1)))
                member.create(key, start_revision=watches[-1][1], progress_notify=True)
            elif step == "request":
                member.request(progress_request={})
                requested = revision
            else:
                _disturb(member, step, number)
        member.drain()
        member.wait(1)
    _assert_resumable(member, keys, watches)
    assert max((revision for ident, revision in member.notifications() if ident == -1), default=0) >= requested


def _disturb(member: Member, step: str, number: int) -> None:
    if step == "turn" and member.actions:
        member.turn()
    elif step == "answer" and member.mailbox:
        member.answer()
    elif step == "ring" and member.alarms:
        member.ring(member.alarms[number % len(member.alarms)])
    elif step == "drain":
        member.drain(1 + number % 3)
    elif step == "renew":
        member.watches.clear()
        member.subscriptions.renew()


def _assert_resumable(member: Member, keys: dict[int, bytes], watches: list[tuple[bytes, int]]) -> None:
    """Follow the messages as etcd's client does; ``keys``: what each revision wrote."""
    positions: dict[int, int] = {}
    for ident, revision, fields, events in member.sent:
        if fields == {"created": True}:
            positions[ident] = watches[ident][1] - 1 if watches[ident][1] else revision
            continue
        for watch in list(positions) if ident == -1 else [ident]:
            assert positions[watch] <= revision <= member.store().revision
            assert events == [r for r in range(positions[watch] + 1, revision + 1) if keys.get(r) == watches[watch][0]]
            positions[watch] = revision
    assert not [r for watch, at in positions.items() for r in keys if r > at and keys[r] == watches[watch][0]]
    assert len(positions) == len(watches)
