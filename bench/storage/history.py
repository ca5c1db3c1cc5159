"""What the acknowledged writes to one store prove.  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple


class Write(NamedTuple):
    """An entry, when it was sent and acknowledged, and when the server that took it had started."""

    batch: int
    number: int
    sent: float
    acknowledged: float
    server: float


def lost(writes: Sequence[Write], batch: int, found: Iterable[int]) -> set[int]:
    """The numbers that a later read of a batch lacks."""
    return {one.number for one in writes if one.batch == batch}.difference(found)


def of_second_writers(writes: Sequence[Write]) -> list[Write]:
    """The writes that a server took, although a successor had acknowledged one before they were sent."""
    first: dict[float, float] = {}
    for one in writes:
        first[one.server] = min(one.acknowledged, first.get(one.server, math.inf))
    replaced = {old: min((at for new, at in first.items() if new > old), default=math.inf) for old in first}
    return [one for one in writes if one.sent > replaced[one.server]]


def longest_pause(writes: Sequence[Write], since: float) -> float:
    """The most seconds without an acknowledgement, from a time until the last one."""
    times = sorted(one.acknowledged for one in writes if one.acknowledged > since)
    return max((later - earlier for earlier, later in pairwise([since, *times])), default=math.inf)
