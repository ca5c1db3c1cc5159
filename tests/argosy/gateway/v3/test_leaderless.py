"""Streams that require a leader survive an election, and end when the member stays without one."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from argosy.gateway.v3.leaderless import CHECKS_MAX, LeaderlessStreams
from kernel.errors import Grpc


def test_open_streams_end_only_after_a_whole_period_without_a_leader() -> None:
    timers: list[Callable[[], None]] = []
    ended: list[tuple[int, str]] = []
    short, long = [False] * (CHECKS_MAX - 1), [False] * CHECKS_MAX
    leaders = [*short, True, *long]
    streams = LeaderlessStreams(lambda _, action: timers.append(action), lambda: leaders.pop(0))
    for is_done in (False, True):
        stream: Any = SimpleNamespace(done=is_done, cancel=lambda *status: ended.append(status))
        streams.add(stream)
    while leaders:
        assert (ended, len(timers)) == ([], 1)
        timers.pop()()
    assert (ended, timers) == ([(Grpc.UNAVAILABLE, "etcdserver: no leader")], [])


def test_no_timer_runs_without_streams() -> None:
    timers: list[Callable[[], None]] = []
    stream: Any = SimpleNamespace(done=True)
    LeaderlessStreams(lambda _, action: timers.append(action), lambda: True).add(stream)
    timers.pop()()
    assert timers == []
