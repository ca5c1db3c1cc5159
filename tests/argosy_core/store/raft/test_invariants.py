"""The check of a leader's ``Progress`` notices each broken invariant."""

from __future__ import annotations

from collections import deque

import pytest

from argosy_core.store.raft import Kind, Message, Progress, Raft

from .cores import SETTINGS, drive, follower, leader, raft


def replicating() -> Raft:
    """Return a leader whose follower 2 has acknowledged entry 3, while entry 4 is on its way."""
    core = leader(raft(terms=[1, 1]))
    core.step(Message(Kind.APPEND_REPLY, "2", "1", core.term, index=3))
    core.propose([b"a"])
    drive(core)
    assert core.broken_invariant() == ""
    return core


@pytest.mark.parametrize(
    ("field", "value", "complaint"),
    [
        ("match", 5, "match 5 < next 5"),
        ("next", 3, "match 3 < next 3"),
        ("next", 6, "next 6 <= last index 4"),
        ("inflight", deque([2, 4]), "appends in flight"),
        ("inflight", deque([4, 5]), "appends in flight"),
        ("inflight", deque([4] * (SETTINGS.inflight_appends_max + 1)), "more than"),
        ("commit_sent", 4, "only 3 is committed"),
    ],
)
def test_a_wrong_field_is_noticed(field: str, value: object, complaint: str) -> None:
    core = replicating()
    setattr(core.progress["2"], field, value)
    assert complaint in core.broken_invariant()


def test_a_leader_tracks_exactly_the_other_members() -> None:
    core = replicating()
    core.progress["4"] = core.progress.pop("3")
    assert "not the other members" in core.broken_invariant()


def test_a_follower_tracks_nobody() -> None:
    core = follower()
    core.progress["2"] = Progress(1)
    assert "does not lead" in core.broken_invariant()
