"""Differential testing: Debian's etcd and ours get the same requests, and must give the same answers.

Hypothesis generates the requests, deterministically.  An example is a sequence of v2 or v3 requests
to keys of its own.  The answers are compared one by one, with indexes and revisions counted from
the start of the example (see ``compare.py``).  ``ACCEPTED`` lists the intended differences and their reasons.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st

from .compare import Difference
from .requests import V2, V3, Fields, Key, World, both_v2, both_v3, clear_v2, clear_v3, worlds_v2, worlds_v3
from .servers import Pair


@dataclass(frozen=True)
class Accepted:
    """An intended difference: where in the answer, for which requests, and why."""

    reason: str
    where: str  # a regular expression over :attr:`Difference.where`, from its start
    requests: str  # a regular expression over the request as text
    example: tuple[V2 | V3, ...]  # the last request shows it; empty if a watch test does
    theirs: str = ""  # a regular expression over what etcd says, from its start
    ours: str = ""  # the same for what we say

    def covers(self, request: object, difference: Difference) -> bool:
        """Whether this rule accepts the difference."""
        return bool(
            re.match(self.where, difference.where)
            and re.search(self.requests, str(request))
            and re.match(self.theirs, str(difference.theirs))
            and re.match(self.ours, str(difference.ours))
        )


def put_v2(path: str, query: Fields = (), **fields: str) -> V2:
    """A PUT with these fields in its body."""
    return V2("PUT", path, query, tuple(fields.items()))


def outside(method: str, target: str, **fields: str) -> V2:
    """A request to a target outside of the example's folder."""
    return V2(method, target, (), tuple(fields.items()), whole=True)


def put_v3(suffix: bytes, value: str = "MQ==", **more: Any) -> V3:
    return V3("kv/put", {"key": Key(suffix), "value": value, **more})


PUT_A, PUT_B = put_v3(b"a"), put_v3(b"b")
#: The range of all keys of the example.
ALL_KEYS = {"key": Key(b""), "range_end": Key(b"", plus=True)}
#: Every intended difference. Nothing else may differ, and each of these must.
ACCEPTED: tuple[Accepted, ...] = (
    Accepted(
        "a path with empty elements or dots is cleaned and answered; etcd sends the client to the clean one first",
        "redirected$",
        r"^(?!POST /v3).*(//|/\.)",
        (V2("GET", "//a"),),
    ),
    Accepted(
        "watching from the past, etcd forgets to leave hidden keys out, as it does while it watches",
        "hidden in history$",
        "wait=true",
        (
            put_v2("/d/_z", value="one"),
            V2("GET", "/d", (("wait", "true"), ("recursive", "true"), ("waitIndex", "@+1"))),
        ),
    ),
    Accepted(
        "a byte that is not UTF-8 is the replacement character in both; Go writes an escape, and means the same",
        'spelled."[^"]*(\ufffd|\\\\ufffd)',
        "",
        (V2("PUT", "/a", raw_query="value=%FF"),),
    ),
    Accepted(
        "a key of the tree is text: a path that is not UTF-8 is refused", "", "%FF", (put_v2("/%FF", value="one"),)
    ),
    Accepted("a method in lower case is no HTTP; etcd says that it does not allow it", "", "^get ", (V2("get", "/a"),)),
    Accepted(
        "what is not a message is refused with a sentence of ours, not with one of Go's decoder",
        r"body\.message$",
        "^POST /v3/",
        (V3("kv/range", raw=b"{"),),
        "proto:|invalid character |unexpected |EOF$",
    ),
    Accepted(
        "an error repeats its message in the field that 3.4 has", r"body\.error$", " /v3/", (V3("kv/range"),), "<"
    ),
    Accepted(
        "a failed precondition keeps the status that it has in 3.4",
        "status$",
        "^POST /v3/",
        (V3("auth/user/get", {"name": "none"}),),
        "400$",
        "412$",
    ),
    Accepted(
        "an unknown path or method is refused in plain text, as in 3.4",
        "",
        "^(GET|PUT|DELETE) /v3/|^POST /v3/(kv/none|kv/range/|/v3/?) ",
        (V3("kv/none"),),
    ),
    Accepted(
        "null is an empty message, and the last of two equal fields counts, as in 3.4",
        "",
        '^POST /v3/\\S+ (null|{"key":"YQ==","key":"Yg=="})$',
        (V3("kv/txn", raw=b"null"),),
    ),
    Accepted(
        "an unknown name in an enumeration is refused, and so is a number with an exponent",
        "",
        '"sort_order":"UP"|"target":"NONE"|:1e0',
        (V3("kv/range", raw=b'{"key":"YQ==","sort_order":"UP"}'),),
    ),
    Accepted("lease ids are positive", "", 'lease/grant {"ID":-5}', (V3("lease/grant", raw=b'{"ID":-5}'),)),
    Accepted("etcd tells the streams of a key twice when it goes", r"told twice\[", "stream=true", ()),
    Accepted(
        "in a transaction, a key may not be put when all keys from a lower one on are deleted; etcd overlooks that",
        "",
        "range_end: 'AA=='",
        (
            PUT_A,
            PUT_B,
            V3(
                "kv/txn",
                {
                    "success": [
                        {"request_delete_range": {"key": Key(b"a"), "range_end": "AA=="}},
                        {"request_put": {"key": Key(b"b")}},
                    ]
                },
            ),
        ),
    ),
)

FUZZ = settings(
    derandomize=True,
    database=None,
    deadline=None,
    print_blob=False,
    phases=(Phase.generate, Phase.shrink),
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.function_scoped_fixture, HealthCheck.data_too_large],
)
_NUMBERS = itertools.count(1)


def unaccepted(request: object, found: Iterable[Difference]) -> list[Difference]:
    """The differences that no rule accepts."""
    return [d for d in found if not any(rule.covers(request, d) for rule in ACCEPTED)]


@contextmanager
def example(pair: Pair, kind: type[V2 | V3]) -> Iterator[tuple[World, World]]:
    """Prepare both servers for one example, and remove its keys afterwards."""
    start, clear = (worlds_v2, clear_v2) if kind is V2 else (worlds_v3, clear_v3)
    worlds = start(pair, next(_NUMBERS))
    try:
        yield worlds
    finally:
        for world in worlds:
            clear(world)


def ask_both(worlds: tuple[World, World], step: V2 | V3) -> list[Difference]:
    return both_v2(*worlds, step) if isinstance(step, V2) else both_v3(*worlds, step)


def _play(pair: Pair, kind: type[V2 | V3], steps: Iterable[V2 | V3]) -> tuple[list[str], list[Difference]]:
    """Send each step to both servers until they differ; returns the requests and the differences."""
    asked: list[str] = []
    with example(pair, kind) as worlds:
        for step in steps:
            asked.append(str(step))
            left = unaccepted(step, ask_both(worlds, step))
            if left:
                return asked, left
    return asked, []


def play_v2(pair: Pair, steps: Iterable[V2]) -> tuple[list[str], list[Difference]]:
    """Run an example of v2 requests."""
    return _play(pair, V2, steps)


def play_v3(pair: Pair, steps: Iterable[V3]) -> tuple[list[str], list[Difference]]:
    """Run an example of v3 requests."""
    return _play(pair, V3, steps)


def same(asked: list[str], found: list[Difference]) -> None:
    """Fail with the requests that led to a difference, and the difference."""
    if found:
        pytest.fail("\n".join(["", *asked, *(f"    {d}" for d in found)]), pytrace=False)


def weighted(*strategies: tuple[int, st.SearchStrategy[Any]]) -> st.SearchStrategy[Any]:
    """Choose among strategies by weight (``one_of`` weighs them equally)."""
    return st.sampled_from([s for times, s in strategies for _ in range(times)]).flatmap(lambda chosen: chosen)
