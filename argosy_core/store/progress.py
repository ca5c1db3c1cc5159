"""The leader's view of one follower, with the states of etcd-io/raft's progress tracker."""

from __future__ import annotations

from collections import deque


class Progress:
    """The acknowledged part of the log, and entries that are on their way.

    ``probe``: where its log agrees with the leader's is not known yet, so one append at a time finds out.
    ``replicate``: several appends are in flight.  ``snapshot``: it lacks entries that the leader no longer has.

    Only the leader's ``Raft`` changes the fields.  These invariants hold between its calls:

    - ``match < next <= last_index + 1``, where ``last_index`` is the end of the leader's log.  Entries are committed by
      ``match``, so it never names one that the leader lacks, and no append goes back before it.
    - In ``replicate``, ``inflight`` lies between ``match`` and ``next - 1``, and is no longer than its limit.
    - ``commit_sent`` is at most the leader's commit index, so no follower applies an uncommitted entry.
    - A leader has a ``Progress`` for exactly the other members of its configuration.  Other peers have none, so an
      acknowledgement never counts in a later term.
    """

    __slots__ = (
        "active",
        "commit_sent",
        "counted",
        "durable",
        "inflight",
        "inflight_at_heartbeat",
        "is_idle",
        "match",
        "next",
        "probe_sent",
        "short_replies",
        "state",
        "was_active",
    )

    def __init__(self, next_index: int) -> None:
        self.match = 0  # the highest index that it has acknowledged
        self.next = next_index  # the first entry of the next append
        self.state = "probe"
        self.probe_sent = False
        self.inflight: deque[int] = deque()  # last indexes of appends that are not acknowledged
        self.inflight_at_heartbeat = 0
        self.durable = 0  # the last index that it reports to be on disk; not an acknowledgement
        self.commit_sent = 0  # the latest commit index that was sent to it
        self.short_replies = 0  # replies to heartbeats, in a row, in which its log has ended before ``match``
        self.is_idle = False  # it serves no clients
        self.active = True  # it has answered since the last check of the quorum
        self.was_active = False  # it had answered at that check

    def probe(self, next_index: int) -> None:
        """Find out with the next append whether its log agrees before ``next_index``."""
        self.state = "probe"
        self.next = next_index
        self.probe_sent = False
        self.inflight.clear()

    def replicate(self, next_index: int) -> None:
        """Its log agrees before ``next_index``: send appends without waiting for answers."""
        self.state = "replicate"
        self.next = next_index
        self.probe_sent = False
        self.inflight.clear()

    def acknowledge(self, index: int) -> bool:
        """Record that it has entries up to ``index`` on disk; returns whether that is new."""
        is_new = index > self.match
        self.match = max(self.match, index)
        self.next = max(self.next, index + 1)
        while self.inflight and self.inflight[0] <= index:
            self.inflight.popleft()
        return is_new

    def broken_invariant(self, last_index: int, commit: int, inflight_max: int) -> str:
        """Describe an invariant that the fields break, given the leader's log, or return an empty string."""
        if not self.match < self.next <= last_index + 1:
            return f"match {self.match} < next {self.next} <= last index {last_index} + 1 does not hold"
        inflight = self.inflight
        if inflight and self.state == "replicate":
            if not self.match <= inflight[0] <= inflight[-1] < self.next:
                return f"the appends in flight, {list(inflight)}, are not from match {self.match} to next {self.next}"
            if len(inflight) > inflight_max:
                return f"more than {inflight_max} appends are in flight"
        if self.commit_sent > commit:
            return f"it was sent the commit index {self.commit_sent}, but only {commit} is committed"
        return ""
