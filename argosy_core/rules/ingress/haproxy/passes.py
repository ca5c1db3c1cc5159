"""Makes true figures of a route from those of its backend, which a held request passes twice.  Pure.

HAProxy counts a backend's response when it ends, but a server's when it begins, and with each ``100 Continue``. No
difference of those counters is right. So each response is tracked in a stick table, which also knows the open ones.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from . import response_times, waiting_room

#: The header by which the waiting room says that a request has not reached its backend again. No client sees it.
REFUSED_HEADER = "x-forwarded-held-in-vain"
#: A key has the bucket of a timed response, the route's digest, and for a repeated response its class of status.
_ENTRY = re.compile(r" key=(?:\d+:)?(\w{16}):(\d?) .* conn_cur=(\d+) http_req_cnt=(\d+)")
_STREAM_ENTRY = re.compile(r" key=(\S+) .* gpc0=(\d+) conn_cur=(\d+)")


def rules(route_prefix: str, streams_table: str, is_room: bool = False) -> str:
    """Return the lines of a frontend that track each response of a route's server. The first match takes ``sc0``.

    An event stream that answers a POST is the result of that request, and ends by itself, so it is no stream here.
    """
    untimed = f"http-response track-sc0 be_name,field(3,:),concat(:,txn.repeated) table {response_times.TABLE}"
    is_route = f"{{ be_name -m beg {route_prefix} }}"
    rest = f"  {untimed} if {is_route}" if is_room else response_times.rules(route_prefix)
    return f"""\
  acl is_upgrade status 101
  acl has_events res.hdr(content-type) -i -m beg text/event-stream
  acl was_held srv_name -m str {waiting_room.SERVER}
  http-response set-var(txn.repeated) status,div(100) if was_held
  http-response set-var(txn.repeated) int(0) if was_held {{ res.hdr({REFUSED_HEADER}) -m found }}
  http-response del-header {REFUSED_HEADER} if was_held
  http-response set-var(txn.route) be_name,field(3,:) if is_upgrade || METH_GET has_events
  {untimed} if {{ var(txn.route) -m found }} was_held
  http-response track-sc0 srv_name,concat(:,txn.route) table {streams_table} if {{ var(txn.route) -m found }}
  http-response sc-inc-gpc0(0) if is_upgrade !was_held
{rest}"""


class Streams(NamedTuple):
    """The WebSockets that a server has accepted, and its open WebSockets and event streams."""

    upgrades: int = 0
    open: int = 0


def read_streams(table: str) -> dict[str, Streams]:
    """Parse the table of streams, and return its entries by ``haproxy.stream_key``."""
    return {key: Streams(int(upgrades), int(count)) for key, upgrades, count in _STREAM_ENTRY.findall(table)}


@dataclass(slots=True)
class Passes:
    """What the tables know about the responses of one route."""

    #: The responses of instances that have begun and not ended.
    open: int = 0
    #: By class of status, the ended responses that the backend has counted twice.
    repeated: Counter[int] = field(default_factory=Counter)

    def responses(self, counted: Sequence[int], earlier: Sequence[int]) -> tuple[int, ...]:
        """Correct the backend's counters. ``earlier`` is the last result for the same worker.

        The tables are read after the counters, so a response that ends in between is missed until the next reading.
        """
        pairs = enumerate(zip(counted, earlier, strict=True), 1)
        return tuple(max(last, count - self.repeated[digit]) for digit, (count, last) in pairs)

    def waiting(self, open_requests: int, held: int) -> int:
        """Return how many of a backend's open requests await the beginning of an instance's response."""
        return max(0, open_requests - held - self.open)


def read(times_table: str, streams_table: str) -> dict[str, Passes]:
    """Parse the answers to ``show table``, and return their figures by the digests of the routes."""
    found: dict[str, Passes] = {}
    for digest, repeated, still_open, begun in _ENTRY.findall(times_table):
        passes = found.setdefault(digest, Passes())
        if repeated:
            passes.repeated[int(repeated)] += int(begun) - int(still_open)
        else:
            passes.open += int(still_open)
    for key, streams in read_streams(streams_table).items():
        found.setdefault(key.rpartition(":")[2], Passes()).open += streams.open
    return found
