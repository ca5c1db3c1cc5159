"""A histogram of each route's response times, which HAProxy counts in a stick table.

HAProxy's own statistics have only a moving average, which hides slow requests and stands still on a quiet route.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field
from itertools import accumulate, pairwise

from ...unitfile.ingress.routes import ROUTES_MAX

#: The upper bounds of the buckets, in milliseconds.  One more bucket takes the rest.
BOUNDS_MS = (10, 25, 50, 100, 250, 500, 1000, 2500, 10_000)
TABLE = "response-times"
#: The map file that leads from milliseconds to the number of a bucket.  Its first matching entry counts.
MAP = "response-times.map"
MAP_TEXT = "".join(f":{bound} {bucket}\n" for bucket, bound in enumerate(BOUNDS_MS))
#: ``passes.py`` shares the table, and ends each key with the class of status of a response that was held.
_ENTRIES_MAX = ROUTES_MAX * (len(BOUNDS_MS) + 2) * 7
SECTION = f"""\
backend {TABLE}
  stick-table type string len 24 size {_ENTRIES_MAX} store conn_cur,http_req_cnt"""
_BUCKET = f"date(0,ms),sub(txn.began),map_int({MAP},{len(BOUNDS_MS)})"
_ENTRY = re.compile(r" key=(\d+):(\w+):?(\d?) .*http_req_cnt=(\d+)")
#: The milliseconds that a response counts for in the sum: the middle of its bucket, or the last bound.
_TYPICAL_MS = (*((low + high) / 2 for low, high in pairwise((0, *BOUNDS_MS))), BOUNDS_MS[-1])


def rules(route_prefix: str) -> str:
    """Return the lines of a frontend that count responses.  They skip streams, which have already taken ``sc0``."""
    key = f"{_BUCKET},concat(:,txn.timed),concat(:,txn.repeated)"
    return f"""\
  http-request set-var(txn.began) date(0,ms)
  http-response set-var(txn.timed) be_name,field(3,:) if {{ be_name -m beg {route_prefix} }}
  http-response track-sc0 {key} table {TABLE} if {{ var(txn.timed) -m found }}"""


@dataclass(slots=True)
class ResponseTimes:
    """The responses of one route.  HAProxy 2.6 can only count, so ``sum`` is an estimate, in seconds."""

    counts: Counter[int] = field(default_factory=Counter)  # by the number of the bucket
    sum: float = 0.0
    #: Those of ``counts`` whose requests the ingress has held.
    held: Counter[int] = field(default_factory=Counter)

    def cumulative(self) -> list[tuple[str, float]]:
        """Return each upper bound in seconds, with the number of responses that were at least as fast."""
        bounds = [*(str(bound / 1000) for bound in BOUNDS_MS), "+Inf"]
        return list(zip(bounds, accumulate(self.counts[bucket] for bucket in range(len(bounds))), strict=True))


def read(table: str) -> dict[str, ResponseTimes]:
    """Parse the answer to ``show table``, and return the histograms by the digests of their routes."""
    found: dict[str, ResponseTimes] = {}
    for bucket, digest, held, count in _ENTRY.findall(table):
        times = found.setdefault(digest, ResponseTimes())
        times.counts[int(bucket)] += int(count)
        if held:
            times.held[int(bucket)] += int(count)
        times.sum += int(count) * _TYPICAL_MS[int(bucket)] / 1000
    return found
