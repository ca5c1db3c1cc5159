"""What a part of a retirement answers while it is not finished."""

from __future__ import annotations

import math
from dataclasses import dataclass

from argosy_core.rules.retirement.records import Blocker

#: Seconds for which a retirement waits for a blocker to pass by itself, as after the restart of a host.
BLOCKED_S = 120.0


@dataclass(frozen=True, slots=True)
class Pending:
    """Work that remains. The retirement fails if the activity stays the same for ``limit_s`` seconds."""

    activity: str
    limit_s: float = math.inf
    #: When the work last advanced, if that does not show in the activity.
    advanced: float = 0.0
    #: The ID of a volume operation that has just been begun.
    operation: str = ""


def blocked(blocker: Blocker) -> Pending:
    """Wait briefly for a blocker that has appeared since the plan was made."""
    return Pending(blocker.reason, BLOCKED_S)
