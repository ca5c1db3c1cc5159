"""Hypothesis strategies for each target: inputs of the expected structure, and mutations of valid examples."""

from __future__ import annotations

import json
from typing import Any

from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from argosy.gateway.v3.messages import MESSAGES
from argosy_core.rules.unitfile.container import keys as container_keys
from argosy_core.rules.unitfile.directives.keys import KEYS
from argosy_core.rules.unitfile.timers import timer
from argosy_core.rules.updates import release
from transport.codec import decode, encode
from transport.frames import frame

from . import apis, machines
from .apis import http2_frame, request_head
from .targets import TARGETS, records, stored, whole_snapshot

_SCALARS = st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | st.binary(max_size=20) | st.text(max_size=20)
_VALUES = st.recursive(
    _SCALARS,
    lambda inner: st.lists(inner, max_size=5) | st.dictionaries(st.text(max_size=5), inner, max_size=5),
    max_leaves=8,
)


def _json(names: list[str]) -> st.SearchStrategy[Any]:
    """Values whose objects have some of these names."""
    leaves = (
        st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20) | st.sampled_from(["YQ==", "1"])
    )
    keys = st.sampled_from(names) | st.text(max_size=8)
    return st.recursive(
        leaves, lambda inner: st.lists(inner, max_size=5) | st.dictionaries(keys, inner, max_size=5), max_leaves=8
    )


def _joined(parts: st.SearchStrategy[bytes], most: int = 12) -> st.SearchStrategy[bytes]:
    return st.lists(parts, max_size=most).map(b"".join)


_FIRST = st.binary(min_size=1, max_size=1)


def _numbered(contents: st.SearchStrategy[bytes]) -> st.SearchStrategy[bytes]:
    return st.builds(lambda number, content: number + content, _FIRST, contents)


@st.composite
def _edited(draw: st.DrawFn, name: str) -> bytes:
    """A valid example with a piece of it replaced, up to three times."""
    data = draw(st.sampled_from(TARGETS[name].examples()))
    for _ in range(draw(st.integers(1, 3))):
        start = draw(st.integers(0, len(data)))
        end = draw(st.integers(start, min(len(data), start + 8)))
        data = data[:start] + draw(st.binary(max_size=8)) + data[end:]
    return data


# -- structured inputs ---------------------------------------------------------------------------------

_WORDS = [
    *(b"GET ", b"POST ", b"/ ", b"/metrics ", b"/v3/watch ", b"/v2/keys?a=%zz ", b"HTTP/1.1", b"HTTP/1.0", b"\r\n"),
    *(b"\r\n\r\n", b"Host: a\r\n", b"Content-Length: 3\r\n", b"Transfer-Encoding: chunked\r\n"),
    *(b"Expect: 100-continue\r\n", b"Connection: close\r\n", b"Connection: upgrade\r\n", b"Upgrade: h2c\r\n"),
    *(b"3\r\n", b"abc", b"0\r\n", b":", b" ", b"GET /v2/keys/a?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n",
]
_HEADS = st.sampled_from([request_head(path) for path in apis.GRPC_METHODS])
_PAYLOADS = (
    st.binary(max_size=40)
    | _HEADS
    | st.binary(max_size=40).map(lambda message: b"\0" + len(message).to_bytes(4) + message)
    | st.builds(
        lambda code, n: code.to_bytes(2) + n.to_bytes(4), st.sampled_from(apis.SETTINGS), st.integers(0, 2**32 - 1)
    )
)
_STREAMS = st.sampled_from([0, 1, 1, 3, 5, 2, 2**31 - 1])
_REQUESTS = st.builds(lambda stream, head: http2_frame(1, 4, stream, head), st.sampled_from([1, 3, 5]), _HEADS)
_FRAMES = _REQUESTS | st.builds(http2_frame, st.integers(0, 11), st.integers(0, 255), _STREAMS, _PAYLOADS)
_FORM = ["value", "ttl", "dir", "prevExist", "prevValue", "prevIndex", "wait", "recursive", "refresh", "waitIndex"]
_PAIRS = st.builds(
    lambda name, value: b"%b=%b&" % (name.encode(), value),
    st.sampled_from(_FORM),
    st.sampled_from([b"1", b"true", b"false", b"", b"-1", b"%2f", b"99999999999999999999"]) | st.binary(max_size=6),
)
_FIELDS = sorted({field for fields in MESSAGES.values() for field in fields})


@st.composite
def _messages(draw: st.DrawFn, examples: list[bytes]) -> bytes:
    """A valid message with one value in it replaced, at any depth."""
    message = decode(draw(st.sampled_from(examples)))
    part, inner = message, message
    while isinstance(inner, (list, dict)) and inner and draw(st.booleans()):
        part = inner
        key = draw(st.sampled_from(list(part) if isinstance(part, dict) else range(len(part))))
        inner = part[key]
    if inner is not message:
        part[key] = draw(_VALUES)
    return encode(message)


def _lines(keys: dict[str, Any]) -> st.SearchStrategy[bytes]:
    """Lines of a unit file that has these keys."""
    settings_ = [f"{key}=" for section in keys.values() for key in section]
    values = st.text(max_size=12) | st.sampled_from(
        ["1", "-1", "yes", "10s", "%i", "%", "'", "\\x", "a b", "infinity", "*:0/5", "a:b", "1-9:1-9", "/a:/b:z", "a=b"]
    )
    line = st.sampled_from([f"[{section}]" for section in keys] + ["ExecStart=/bin/true", "\\"]) | st.builds(
        lambda key, value: key + value, st.sampled_from(settings_), values
    )
    return st.lists(line | st.text(max_size=12), max_size=12).map(
        lambda lines: "\n".join(lines).encode("utf-8", "replace")
    )


_ROWS = st.lists(st.sampled_from(["file", "dir", "link", "a", "a/b", "..", "/"]) | _json(["a"]), max_size=5)
_RELEASES = (
    _json(["signed", "signatures", "format", "version", "threshold", "keys"])
    | st.fixed_dictionaries(
        {"signed": _json(["format"]), "signatures": st.dictionaries(st.text(max_size=3), _json(["a"]))}
    )
    | st.fixed_dictionaries(
        {"format": st.just(1), "version": _json(["a"]), "threshold": _json(["a"]), "keys": _json(["a"])}
    )
    | st.fixed_dictionaries(
        {"format": st.just(1), "chunk": st.just(release.CHUNK_BYTES), "entries": st.lists(_ROWS, max_size=4)}
    )
)


@st.composite
def _snapshots(draw: st.DrawFn) -> bytes:
    """Records of a real store, with one field of some of them replaced."""
    found = [list(record) for record in stored()]
    for number in draw(st.lists(st.integers(0, len(found) - 1), max_size=3)):
        record = found[number]
        record[draw(st.integers(0, len(record) - 1))] = draw(_VALUES)
    return whole_snapshot(draw(st.permutations(found)) if draw(st.booleans()) else found)


_FORMED: dict[str, st.SearchStrategy[bytes]] = {
    "http1": _numbered(_joined(st.sampled_from(_WORDS) | st.binary(max_size=8), 30)),
    "http2": _numbered(_joined(_FRAMES | st.binary(max_size=20))),
    "v2": _numbered(_joined(_PAIRS | st.sampled_from([b"/", b"a", b"?", b"\n", b"..", b"%2F"]))),
    "v3": _numbered(_json(_FIELDS).map(lambda value: json.dumps(value).encode())),
    "fleet": _numbered(
        _json(["options", "desiredState", "name", "op", "path", "value"]).map(lambda v: json.dumps(v).encode())
    ),
    "frames": _joined(
        (_VALUES.map(encode) | _messages(machines.agent_messages()) | st.binary(max_size=60)).map(frame)
        | st.binary(max_size=8),
        5,
    ),
    "agents": _messages(machines.agent_messages()),
    "guests": _messages(machines.guest_messages()),
    "services": _lines(KEYS),
    "containers": _lines({**KEYS, "Container": container_keys.KEYS}),
    "timers": _lines(timer.KEYS),
    "releases": _RELEASES.map(lambda record: json.dumps(record).encode()),
    "snapshots": _snapshots() | st.lists(st.binary(max_size=20), max_size=4).map(records),
}


def strategy(name: str) -> st.SearchStrategy[bytes]:
    """Inputs for one target."""
    edited = _edited(name) | st.binary(max_size=100)
    return _FORMED[name] | edited if name in _FORMED else edited


def run(name: str, inputs: int) -> None:
    """Fuzz one target; a defect is raised with the smallest input that causes it."""
    few = settings(
        max_examples=inputs,
        deadline=None,
        database=None,
        phases=[Phase.generate, Phase.shrink],
        suppress_health_check=list(HealthCheck),
    )
    few(given(strategy(name))(TARGETS[name].read))()
