"""An excuse keeps a trouble from raising an alarm, and always has an end.

The limits are promises to users: see docs/reference/diagnostics.md#planned-work.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from msgspec.structs import replace

from .trouble import Trouble

#: Seconds after the beginning of a drain in which a site may be down because its units move.
MOVE_S = 600.0
#: Seconds for which a release, a job, a reboot or an operation on a volume may keep an application down.
WORK_S = 900.0
#: Seconds for which the storage may lack a drained machine's copies, and for which it may then repair them.
DEGRADED_S = 3600.0
#: Seconds for which writes may wait while the storage regroups, because a member leaves or returns as planned.
REGROUP_S = 60.0
#: Seconds for which a drained machine may be off. No excuse is longer.
SERVICE_S = 86_400.0


@dataclass(frozen=True, slots=True)
class Excuse:
    """Work that began at ``since``, in seconds since 1970, explains a trouble for ``limit_s`` seconds."""

    since: float
    limit_s: float

    def __post_init__(self) -> None:
        if not 0 < self.limit_s <= SERVICE_S:
            raise ValueError(f"an excuse needs a limit of at most {SERVICE_S:g} s, not {self.limit_s:g} s")

    @property
    def until(self) -> float:
        """The time at which the excuse ends."""
        return self.since + self.limit_s


def excused(trouble: Trouble, excuses: Iterable[Excuse], now: float) -> Trouble:
    """Return the trouble, marked as planned if one of the excuses has not ended."""
    until = max((excuse.until for excuse in excuses), default=now)
    if until <= now:
        return trouble
    return replace(trouble, is_planned=True, excused_until=until)
