"""How long a stalled machine keeps its lease.  Pure.

A kernel that answers shows that a machine is there, not that its services work. So two kinds of evidence end the grace
period. A container that is down counts only with a witness, or an outage of the storage would cost a stalled machine
all its units. The container guard waits for no disk or other process, so its silence means that the whole machine is
stuck. No lease ends before its TTL, so wrong evidence causes at worst an ordinary failover.
"""

from __future__ import annotations

from ..records import Record
from .leases import LEASE_S
from .stalls import STALL_S_MAX

GRACE = b"/_argosy/stall-grace"  # GracePeriod; without the key, it is STALL_S_MAX
PAST_STALLS = b"/_argosy/past-stalls/"  # PastStalls by machine
#: The longest grace period, in seconds.  A stalled machine's queue of connections must hold the knocks of that time.
GRACE_S_MAX = 300.0
#: Seconds for which a guard may be silent as well as its host, before the whole machine counts as stuck.
STUCK_S = 10.0
#: Seconds for which a stall has lasted when it is recorded.
_UNRECORDED_S = 3.0


class GracePeriod(Record, frozen=True):
    """The administrator's setting."""

    seconds: float = STALL_S_MAX


class PastStalls(Record, frozen=True):
    """What a machine's earlier stalls have used of its grace period.  Each second without a stall gives one back."""

    used_ms: int = 0
    at_ms: int = 0  # when the last stall ended, in the log's time
    #: by how much that stall was cut short of STALL_S_MAX; units wait so much longer before they start without data
    early_ms: int = 0
    #: the units that had volumes without names then; their states, which say so, end with the lease
    units: tuple[str, ...] = ()

    def used_s(self, since_ms: int) -> float:
        """Seconds that are missing from the grace period of a stall that is recorded at this time."""
        calm_s = max(0.0, (since_ms - self.at_ms) / 1000 - _UNRECORDED_S)
        return max(0.0, self.used_ms / 1000 - calm_s)

    def with_stall(self, since_ms: int, now_ms: int, grace_s: float, ends_lease: bool) -> PastStalls:
        """The record after one more stall, which ends now."""
        stalled_s = max(0, now_ms - since_ms) / 1000
        used_s = min(self.used_s(since_ms) + _UNRECORDED_S + stalled_s, grace_s)
        early_s = max(0.0, STALL_S_MAX + LEASE_S - _UNRECORDED_S - stalled_s) if ends_lease else 0.0
        return PastStalls(int(used_s * 1000), now_ms, int(early_s * 1000))
