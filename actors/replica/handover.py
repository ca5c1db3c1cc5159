"""Decides when a leader that stays behind hands leadership to a voter that keeps up.  A part of the Raft peer."""

from __future__ import annotations

import math
from typing import Final

from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Message, Raft

#: ``index`` of a stand-in's reply to a heartbeat: all appends before it have arrived, and need not be repeated.
ALL_RECEIVED: Final = 2**62
#: Seconds between two runs of the peer's main loop from which it is late.
LATE_S: Final = 0.25
#: Seconds by which the time in late runs must exceed the time in punctual ones.  Only then does the leader count
#: as busy, so that a short burst of work causes no election.
SUSTAINED_S: Final = 10.0
#: Seconds that one run counts at most: a single large entry holds up all voters alike.
RUN_S_MAX: Final = 2.5
#: Seconds for which a follower counts as busy after its stand-in has answered for it.
BUSY_S: Final = 5.0
#: Seconds for which a follower's disk counts as slow after it lacked a committed entry for a whole late run.
SLOW_DISK_S: Final = 60.0
#: Seconds between two attempts of one host: the cause may be work that moves with the leadership.
AGAIN_S: Final = 300.0


class Handover:
    """Measures how late the leader is, and knows which followers are."""

    def __init__(self) -> None:
        self._behind_s = 0.0
        self._pumped_at = self._pumped_before = 0.0  # as seen at the last two ticks
        self._commit = self._commit_before = 0  # likewise
        self._tried_at = -math.inf
        self._busy_at: dict[str, float] = {}  # by follower
        self._answered_at: dict[str, float] = {}
        self._lagged_at: dict[str, float] = {}

    def note_run(self, pumped_at: float, leads: bool, commit: int) -> None:
        """Note, at each tick, when the peer's main loop last ran, and the commit index."""
        self._commit_before = self._commit
        self._commit = commit
        self._pumped_before = self._pumped_at
        self._pumped_at = pumped_at
        gap = pumped_at - self._pumped_before
        behind_s = self._behind_s + (min(gap, RUN_S_MAX) if gap > LATE_S else -gap)
        self._behind_s = min(max(behind_s, 0.0), SUSTAINED_S) if leads else 0.0

    def note_reply(self, reply: Message, now: float) -> None:
        """A follower, or its stand-in, has answered a heartbeat."""
        (self._busy_at if reply.index == ALL_RECEIVED else self._answered_at)[reply.frm] = now

    def successor(self, raft: Raft, now: float) -> str:
        """The voter to hand over to now, if any; it is asked at each tick.

        Those that keep up must be a quorum: an election that waits for a late vote times out, again and again.
        A vote is also late if it waits for a disk.
        """
        if self._pumped_at - self._pumped_before > LATE_S:
            for peer, progress in raft.progress.items():
                if progress.match < self._commit_before:
                    self._lagged_at[peer] = now
        if self._behind_s < SUSTAINED_S or now - self._tried_at < AGAIN_S or EXTERNAL in raft.config.voters:
            return ""
        writing = [peer for peer in raft.progress if now - self._lagged_at.get(peer, -math.inf) > SLOW_DISK_S]
        prompt = [peer for peer in writing if peer in raft.config.voters and self._keeps_up(peer)]
        return max(prompt, key=lambda peer: raft.progress[peer].match) if raft.config.has_quorum(prompt) else ""

    def _keeps_up(self, follower: str) -> bool:
        answered_at = self._answered_at.get(follower, -math.inf)
        busy_at = self._busy_at.get(follower, -math.inf)
        return answered_at > self._pumped_before and answered_at - busy_at > BUSY_S

    def note_attempt(self, now: float) -> None:
        """The transfer begins."""
        self._tried_at = now
