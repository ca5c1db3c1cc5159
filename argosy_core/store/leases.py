"""Deadlines of leases and the log's time.  Pure: times are arguments.

Keepalives stay in the leader's memory and never enter the log; only revocations do.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection, Iterable
from typing import Final

#: How much faster or slower than real time the log's time may pass, to meet the leader's wall clock.
SLEW: Final = 0.001
#: Seconds without a chance to renew from which leases are extended.
PAUSE_S: Final = 0.5
#: Pauses that still extend a lease after its TTL has passed.  A renewal that has waited is read between two of them.
LATE_PAUSES_MAX: Final = 3


class LeaseKeeper:
    """Deadlines of leases in monotonic seconds, for one term of a leader; empty on everybody else."""

    def __init__(self, term: int = 0) -> None:
        self.term = term
        self._deadlines: dict[int, float] = {}
        self._promised: dict[int, float] = {}  # deadlines that another thread has set
        self._earliest = math.inf  # no deadline is before it
        self._renewed: set[int] = set()  # by their holders, in this term
        self._ending: set[int] = set()
        self._proposed: set[int] = set()  # of those, the ones whose revocation has no outcome yet
        self._unextended: dict[int, float] = {}  # deadlines as they were before pauses extended them
        self._pauses: deque[float] = deque(maxlen=LATE_PAUSES_MAX + 1)  # when the last ones began
        self._covered_at = -math.inf
        self._covered_s = self._counted_s = 0.0  # in which another thread renewed leases: in all, and at the last tick

    def lead(self, leases: Iterable[tuple[int, int]], now: float) -> None:
        """Start leading: every ``(lease, ttl_ms)`` gets its full TTL again."""
        for lease, ttl_ms in leases:
            self.arm(lease, ttl_ms, now)

    def arm(self, lease: int, ttl_ms: int, now: float) -> None:
        """Note that a lease was granted or renewed."""
        self._ending.discard(lease)
        self._unextended.pop(lease, None)
        self._set(lease, now + ttl_ms / 1000)

    def note_renewal(self, lease: int) -> None:
        """Note that the holder of an armed lease has asked for more time."""
        self._renewed.add(lease)

    def was_renewed(self, lease: int) -> bool:
        """Return whether a lease's holder has asked for more time in this term."""
        return lease in self._renewed or lease in self._promised

    def _set(self, lease: int, deadline: float) -> None:
        self._deadlines[lease] = deadline
        self._earliest = min(self._earliest, deadline)

    def promise(self, lease: int, ttl_ms: int, now: float) -> bool:
        """Renew a lease from another thread; False if it is too late for that.

        This writes the promise, then reads whether the lease is ending; :meth:`due` does the opposite.  So at least
        one of them sees the other, however they interleave.
        """
        self._promised[lease] = max(self._promised.get(lease, 0.0), now + ttl_ms / 1000)
        return lease not in self._ending

    def left_ms(self, lease: int, now: float) -> int:
        """Milliseconds until a lease expires; 0 if it is overdue."""
        deadline = max(self._deadlines.get(lease, now), self._promised.get(lease, now))
        return max(0, int((deadline - now) * 1000))

    def deadline(self, lease: int) -> float:
        """When a lease expires, or has expired; infinitely long ago for an unknown one."""
        return max(self._deadlines.get(lease, -math.inf), self._promised.get(lease, -math.inf))

    @property
    def earliest(self) -> float:
        """A time before which no lease expires."""
        return self._earliest

    def is_ending(self, lease: int) -> bool:
        """Whether a lease's revocation has been proposed, so that it can no longer be renewed."""
        return lease in self._ending

    def cover(self, now: float) -> None:
        """Note, from another thread, that it has answered the renewals that it serves."""
        if now - self._covered_at <= PAUSE_S:
            self._covered_s += now - self._covered_at
        self._covered_at = now

    def take_covered_s(self) -> float:
        """Seconds since the last call in which another thread answered renewals."""
        before = self._counted_s
        self._counted_s = self._covered_s
        return self._counted_s - before

    def forgive(
        self, seconds: float, now: float = 0.0, served: Collection[int] = frozenset(), covered_s: float = 0.0
    ) -> None:
        """Extend deadlines by a pause of this process that ends now; no series of pauses keeps a lease for ever.

        The leases in ``served`` could be renewed for ``covered_s`` of that time.
        """
        self._pauses.append(now - seconds)
        for lease, deadline in self._deadlines.items():
            lost_s = seconds - covered_s if lease in served else seconds
            if lease in self._ending or (lease in served and lost_s <= PAUSE_S):
                continue
            promised = self._promised.get(lease, -math.inf)
            if max(self._unextended.setdefault(lease, deadline), promised) > self._pauses[0]:
                self._deadlines[lease] = max(deadline, promised) + lost_s

    def due(self, now: float, spares: Callable[[int], bool] | None = None) -> list[int]:
        """Leases to revoke now; each is returned once until :meth:`settled`.  ``spares`` may keep one for now."""
        if now < self._earliest:
            return []
        self._earliest = min(self._deadlines.values(), default=math.inf)
        overdue = [lease for lease, until in self._deadlines.items() if until <= now and lease not in self._proposed]
        if spares is not None:
            overdue = [one for one in overdue if one in self._ending or self.deadline(one) > now or not spares(one)]
        found = [lease for lease in overdue if lease in self._ending or self._end(lease, now)]
        self._proposed.update(found)
        return sorted(found)

    def _end(self, lease: int, now: float) -> bool:
        """Refuse further renewals of a lease, unless it was promised more time."""
        if self._promised.get(lease, now) <= now:
            self._ending.add(lease)
        promised = self._promised.get(lease, now)  # again: another thread may have missed that
        if promised > now:
            self._ending.discard(lease)
            self._set(lease, promised)
        return promised <= now

    def settled(self, leases: Iterable[int], alive: Iterable[int]) -> None:
        """Note that the proposal to revoke ``leases`` has finished; ``alive`` are the leases that still exist.

        Those keep ending: a proposal that has timed out may still be committed.
        """
        for lease in leases:
            self._proposed.discard(lease)
            if lease not in alive:
                self._ending.discard(lease)
                self._deadlines.pop(lease, None)
                self._promised.pop(lease, None)
                self._renewed.discard(lease)
                self._unextended.pop(lease, None)


class LogClock:
    """The log's time, which TTLs are measured against.  It passes like real time, also across leader changes.

    A peer learns the log's time from the leader, or from its own entries as leader, and continues it
    with its monotonic clock.  Its wall clock, which may be wrong, only pulls slowly, as adjtime(3) does.
    Timestamps in the log cannot set it: a restarted peer does not know how old its entries are.
    """

    def __init__(self) -> None:
        self._log_ms = 0.0
        self._at = 0.0
        self.is_known = False

    def learn(self, log_ms: float, now: float) -> None:
        """Set the log's time as of ``now``."""
        self._log_ms = log_ms
        self._at = now
        self.is_known = True

    def now_ms(self, floor_ms: int, wall_ms: int, now: float) -> int:
        """The log's time; at least ``floor_ms``, what the store has seen."""
        if not self.is_known:
            return max(wall_ms, floor_ms)
        passed_ms = (now - self._at) * 1000
        estimate = self._log_ms + passed_ms
        pull = passed_ms * SLEW
        self.learn(max(estimate + min(max(wall_ms - estimate, -pull), pull), floor_ms), now)
        return int(self._log_ms)
