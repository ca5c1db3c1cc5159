"""No input costs more than a bounded number of steps and bytes, however it is repeated.  Both are counted, not timed."""

from __future__ import annotations

import json
import sys
import tracemalloc
from typing import Any

import pytest

from argosy_core.rules.unitfile.names import NameError_, expand
from transport.codec import encode

from .fuzz import apis
from .fuzz.targets import TARGETS, Read

#: Lines of Python that one input may take: about a tenth of a second.
STEPS_MAX = 1_000_000
#: Bytes that may be built meanwhile, however soon they are dropped.
BUILT_BYTES_MAX = 200 * 1024 * 1024


class TooCostly(BaseException):
    """Which nothing on the way takes for an error of its own."""


def cost(read: Read, data: bytes, steps_max: int = STEPS_MAX) -> tuple[int, int]:
    """Steps, and bytes that were built; raises :class:`TooCostly` as soon as there are too many."""
    steps = built = before = 0

    def trace(frame: Any, event: str, argument: Any) -> Any:
        nonlocal steps, built, before
        steps += 1
        now, peak = tracemalloc.get_traced_memory()
        built += peak - before
        tracemalloc.reset_peak()
        before = now
        if steps > steps_max or built > BUILT_BYTES_MAX:
            raise TooCostly(f"{steps} steps, {built} bytes at {frame.f_code.co_filename}:{frame.f_lineno}")
        return trace

    outer = sys.gettrace()
    tracemalloc.start()
    sys.settrace(trace)
    try:
        read(data)
    finally:
        sys.settrace(outer)
        tracemalloc.stop()
    return steps, built


def _v3(path: str, document: bytes) -> bytes:
    return bytes([apis.V3_PATHS.index(path)]) + document


_TXN = bytes([apis.GRPC_METHODS.index("/etcdserverpb.KV/Txn")])
_ANNOUNCED = ["put", b"/services/web/u1", b"", 1]
#: What is repeated, where something once took time for each pair of its parts, or too much for each of them.
REPEATED: dict[str, tuple[str, bytes]] = {
    "fields of a form": ("v2", b"\1a\n" + b"a=%20&" * 100_000),
    "operations of a transaction in JSON": ("v3", _v3("/kv/txn", b'{"compare":[' + b"{}," * 50_000 + b"{}]}")),
    "nothing, as operations of a transaction": ("v3", _v3("/kv/txn", b'{"success":[' + b"null," * 50_000 + b"{}]}")),
    "operations of a transaction in protobuf": ("grpc", _TXN + b"\x0a\0" * 100_000),
    "headers with one name": ("http1", b"\0GET / HTTP/1.1\r\nHost: localhost\r\n" + b"a:\r\n" * 60_000 + b"\r\n"),
    "pieces of a body": (
        "http1",
        b"\0PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n" + b"2\r\na=\r\n" * 3_000,
    ),
    "operations of an agent": ("agents", encode([40, ["txn", [], [_ANNOUNCED] * 10_000, []], 1000])),
    "lines that go on": ("services", b"[Unit]\nDescription=\\\n" + b"a\\\n" * 20_000),
    "unknown keys": ("services", b"[Service]\n" + b"Exec=\n" * 10_000),
    "lines that are no settings": ("services", b"a\n" * 50_000),
    "units that exclude others": (
        "services",
        b"[Service]\nExecStart=/bin/true\n[X-Fleet]\n" + b"Conflicts=a*b*c\n" * 1_000 + b"MachineOf=ab\n" * 1_000,
    ),
    "calendars that never elapse": ("timers", b"[Timer]\n" + b"OnCalendar=*-2-30\n" * 2_000),
    "links of an image": (
        "releases",
        json.dumps(
            {"format": 1, "chunk": 65536, "entries": [["link", f"l{n}", "a/" * 9] for n in range(900)]}
        ).encode(),
    ),
}


@pytest.mark.parametrize("what", REPEATED)
@pytest.mark.thorough("It parses very large inputs.")
def test_repetition_costs_a_bounded_number_of_steps(what: str) -> None:
    """What strangers may repeat is limited in number, or cheap."""
    target, data = REPEATED[what]
    cost(TARGETS[target].read, data)


def test_a_range_of_ranges_is_refused_before_it_is_written_out() -> None:
    """A hundred million names were made first."""
    with pytest.raises(NameError_, match="at most"):
        cost(lambda _: expand("u{1..9999}{1..9999}"), b"")


def test_cost_is_counted() -> None:
    """Pairs of lines, and copies of copies, are found."""
    with pytest.raises(TooCostly, match=r"^10001 steps"):
        cost(lambda data: [a for a in data for _ in [b for b in data if b > 1] if a], bytes(200), 10_000)
    with pytest.raises(TooCostly):
        cost(_copy, bytes(40_000))


def _copy(data: bytes) -> None:
    text = b""
    for at in range(len(data)):
        text = data[:at] + b"a"
    assert text
