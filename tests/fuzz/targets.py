"""Everything that reads untrusted input, each as a function of bytes, with valid examples.

A target accepts any bytes, and raises only if the outcome is an error other than a documented refusal.
"""

from __future__ import annotations

import argparse
import json
import unicodedata
from collections.abc import Callable
from contextlib import redirect_stderr
from dataclasses import dataclass
from functools import cache
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from argosy.cli.output import terminal
from argosy.cli.session import ClientSession
from argosy_core.rules.records import TimerRecord
from argosy_core.rules.unitfile import parser as unitfile
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.unitfile.timers import calendar, timer
from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import ReleaseError
from argosy_core.store import snapshot
from argosy_core.store.codec import encode as encode_record
from argosy_core.store.raft import Config
from argosy_core.store.store import Store
from argosy_core.store.wal import DamagedLogError
from transport.codec import FrameError, decode, encode, unpack
from transport.frames import FrameReader, frame
from transport.handshake import Handshake, Hello

from . import apis, machines
from .apis import http2_frame, request_head

Read = Callable[[bytes], object]


@dataclass(frozen=True)
class Target:
    """``read`` raises for a defect; ``examples`` are valid inputs."""

    read: Read
    examples: Callable[[], list[bytes]]


# -- HTTP and gRPC -----------------------------------------------------------------------------------


def _http1() -> list[bytes]:
    head = b"Host: localhost\r\n"
    return [
        b"\0GET /v2/keys/a?wait=true HTTP/1.1\r\n" + head + b"\r\nGET /health HTTP/1.1\r\n" + head + b"\r\n",
        b"\x09PUT /v2/keys/a HTTP/1.1\r\n" + head + b"Content-Length: 7\r\nExpect: 100-continue\r\n\r\nvalue=1",
        b"\0POST /v3/watch HTTP/1.1\r\n"
        + head
        + b'Transfer-Encoding: chunked\r\n\r\n22\r\n{"create_request":{"key":"YQ=="}}\n\r\n0\r\nTrailer: a\r\n\r\n',
        b"\0GET / HTTP/1.0\r\nConnection: upgrade\r\nUpgrade: h2c\r\nOrigin: http://b\r\n\r\n",
    ]


def _http2() -> list[bytes]:
    asked = http2_frame(1, 4, 1, request_head("/etcdserverpb.KV/Range")) + http2_frame(0, 1, 1, b"\0\0\0\0\3\x0a\1a")
    watch = http2_frame(1, 4, 3, request_head("/etcdserverpb.Watch/Watch"))
    others = [(8, 0, 0, b"\0\0\0\1"), (3, 0, 3, b"\0\0\0\x08"), (6, 0, 0, bytes(8)), (4, 0, 0, b"\0\4\0\0\0\0")]
    return [b"\0" + asked, b"\x20" + watch + asked, b"\0" + watch + b"".join(http2_frame(*one) for one in others)]


def _numbered(names: tuple[str, ...] | list[str], contents: dict[str, bytes]) -> list[bytes]:
    return [bytes([names.index(name)]) + content for name, content in contents.items()]


def _v2() -> list[bytes]:
    return [b"\0a/b?recursive=true&sorted=true", b"\1a%20b?prevExist=false\nvalue=1&ttl=5", b"\3a?prevValue=1&dir=true"]


def _v3() -> list[bytes]:
    put = b'{"key":"YQ==","value":"YQ==","prevKv":true}'
    get = b'{"key":"YQ==","range_end":"AA==","limit":"5","sort_order":"DESCEND","sort_target":"MOD"}'
    compare = b'{"key":"YQ==","target":"VERSION","result":"GREATER","version":"0"}'
    txn = b'{"compare":[%b],"success":[{"request_put":%b}],"failure":[{"request_range":%b}]}' % (compare, put, get)
    watch = b'{"create_request":{"key":"YQ==","filters":["NOPUT"]}}{"cancel_request":{"watch_id":"1"}}'
    contents = {"/kv/put": put, "/kv/range": get, "/kv/txn": txn, "/watch": watch, "/lease/grant": b'{"TTL":"5"}'}
    return _numbered(apis.V3_PATHS, contents)


def _grpc() -> list[bytes]:
    contents = {
        "KV/Txn": b"\x12\x06\x12\x04\x0a\1a\x12\0",
        "Watch/Watch": b"\x0a\3\x0a\1a",
        "Lease/LeaseGrant": b"\x08\5",
    }
    return _numbered(apis.GRPC_METHODS, {f"/etcdserverpb.{name}": data for name, data in contents.items()})


def _fleet() -> list[bytes]:
    options = b'[{"section":"Service","name":"ExecStart","value":"/bin/true"}]'
    return [
        b'\0{"desiredState":"launched","options":%b}' % options,
        b'\1[{"op":"add","path":"/m1/metadata/a","value":"b"}]',
        b'\2{"client_params":{"id":"a","group":"default"}}',
        b"\3nextPageToken=ZAACAA==&machineID=m1",
        b"\4" + machines.guest_messages()[0],
    ]


# -- the transport -----------------------------------------------------------------------------------


def read_frames(data: bytes) -> None:
    """A hello, then messages."""
    handshake = Handshake("c1", None, may_guest=True)
    try:
        first, *others = FrameReader(first_bytes_max=4096).feed(data) or [b""]
        for payload in others:
            unpack(decode(payload))
        handshake.receive(first)
    except FrameError:
        pass


def _frames() -> list[bytes]:
    hello = Hello("c1", "m1", "1", "machine", 0).encode()
    return [b"".join(map(frame, (hello, *machines.agent_messages()))), frame(encode([0, {"a": [1.5, None, b"b"]}]))]


# -- files -------------------------------------------------------------------------------------------


def _unit(name: str) -> Read:
    def read(data: bytes) -> None:
        text = data.decode("utf-8", "replace")
        try:
            unitfile.check(name, text)
            if name.endswith(".timer"):
                _elapse(text)
        except UnitFileError as error:
            assert str(error)

    return read


def _elapse(text: str) -> None:
    spec = unitfile.load_timer("a.timer", text)
    timer.next_elapse(spec, TimerRecord("", 0.0), timer.Target(), 1e9)


def read_calendar(data: bytes) -> None:
    """The normalized form of an expression must be equivalent to it."""
    try:
        found = calendar.parse(data.decode("utf-8", "replace"))
    except ValueError as error:
        assert str(error)
        return
    elapse = found.next_after(1e9, calendar.UTC)
    again = calendar.parse(found.normalized())
    assert again.next_after(1e9, calendar.UTC) == elapse, (found, again)


def read_release(data: bytes) -> None:
    """As a signed envelope, as trust and as a manifest."""
    try:
        record = json.loads(data)
    except ValueError, RecursionError:
        return
    for read in (
        lambda: release.verified(release.envelope(record), _trust()),
        lambda: release.statement(record),
        lambda: release.trust(record),
        lambda: release.manifest(data, release.digest(data)),
    ):
        try:
            read()
        except ReleaseError as error:
            assert str(error)


@cache
def _trust() -> release.Trust:
    return release.trust({"format": 1, "version": 1, "threshold": 1, "keys": [release.public_of(bytes(32))]})


def _releases() -> list[bytes]:
    entries = [release.Entry("d", "dir"), release.Entry("d/f", "file", 0o644, 1, ("0" * 64,))]
    made = release.Statement("argosy", "1.0", 1, 0, 0, 2**40, "0" * 64, 1)
    envelope = release.sign(release.unsigned(made), bytes(32))
    link = release.Entry("l", "link", target="d/../d/f")
    return [release.manifest_bytes([*entries, link]), envelope.dump(), made.dump(), _trust().dump()]


def read_snapshot(data: bytes) -> None:
    """Records, each after its length in two bytes; they get valid checksums whatever their content."""
    bodies, at = [], 0
    while at + 2 <= len(data):
        size = int.from_bytes(data[at : at + 2])
        bodies.append(data[at + 2 : at + 2 + size])
        at += 2 + size
    try:
        snapshot.load("snap", snapshot.MAGIC + b"".join(map(snapshot._record, bodies)))
    except DamagedLogError as error:
        assert str(error)


def records(bodies: list[bytes]) -> bytes:
    """Encode records for :func:`read_snapshot`."""
    return b"".join(len(body).to_bytes(2) + body for body in bodies)


@cache
def stored() -> list[Any]:
    """The records of a real store."""
    store = Store()
    for command in (["lease_grant", 7, 60_000], ["put", b"/a", b"1", 7], ["v2_set", "/d/f", b"2", 9_000, False]):
        store.apply(1_000, list(command))
    return [decode(record) for record in store.dump()]


def whole_snapshot(inner: list[Any]) -> bytes:
    """Records between a header and a trailer."""
    meta = ["meta", 1, 1, Config(frozenset({"m1"}), frozenset(), frozenset(), ()).dump()]
    return records([encode_record(record) for record in (meta, *inner, ["end", len(inner)])])


# -- the command line ----------------------------------------------------------------------------------


def read_text(data: bytes) -> None:
    """Text that is sent to a terminal must contain no control characters."""
    text = data.decode("utf-8", "replace")
    shown = terminal.visible_line(text)
    bad = [c for c in shown if unicodedata.category(c) == "Cc" or unicodedata.bidirectional(c) in _DIRECTIONS]
    assert not bad and terminal.visible(text).replace("\n", "").replace("\t", "").isascii() >= text.isascii()


_DIRECTIONS = ("LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI")


@cache
def _folder() -> TemporaryDirectory[str]:
    return TemporaryDirectory()


def read_context(data: bytes) -> None:
    """A context file: the command line either accepts it or exits with an error message."""
    path = Path(_folder().name) / "context.toml"
    path.write_bytes(data)
    try:
        with redirect_stderr(StringIO()):
            endpoints, _ = ClientSession(context=str(path))._where()
    except SystemExit:
        return
    assert endpoints and all(isinstance(endpoint, str) for endpoint in endpoints)


_CONTEXT = b'endpoints = ["127.0.0.1:7001", "127.0.0.1:7002"]\nca = "/dev/null"\ncertificate = "/dev/null"\n'
_SERVICE = (
    b"[Unit]\nDescription=%n\nAfter=b.service\n[Service]\nType=notify\nExecStart=-/bin/sh -c 'a \\\n b' ${A}\n"
    b'Environment=A=1 "B=2 3"\nRestartSec=1min 2s\nMemoryMax=5M\n[X-Argosy]\nPort=web\nHealthCheck=http://:PORT/\n'
)
_CONTAINER = (
    b"[Container]\nImage=docker.io/a/b:1@sha256:" + b"0" * 64 + b"\nPublishPort=127.0.0.1:80-81:90-91/tcp\n"
    b"Volume=/a:/b:ro\nMount=type=tmpfs,destination=/c\nUlimit=nofile=1:2\nHealthCmd=true\nAddHost=a:1.2.3.4\n"
)
_TIMER = b"[Timer]\nOnCalendar=Mon..Fri *-*-1..7 10:00/15 Europe/Berlin\nOnUnitActiveSec=1h\nRandomizedDelaySec=5\n"

TARGETS: dict[str, Target] = {
    "http1": Target(apis.http1, _http1),
    "http2": Target(apis.http2, _http2),
    "grpc": Target(apis.grpc, _grpc),
    "v2": Target(apis.v2, _v2),
    "v3": Target(apis.v3, _v3),
    "fleet": Target(apis.fleet, _fleet),
    "frames": Target(read_frames, _frames),
    "agents": Target(machines.agent, machines.agent_messages),
    "guests": Target(machines.guest, machines.guest_messages),
    "certificates": Target(machines.request, machines.requests),
    "services": Target(_unit("a@1.service"), lambda: [_SERVICE]),
    "containers": Target(_unit("a.container"), lambda: [_CONTAINER]),
    "timers": Target(_unit("a.timer"), lambda: [_TIMER]),
    "calendars": Target(read_calendar, lambda: [b"Mon,Wed *-2~3..5/2 1,3:0/5:1.5 UTC", b"weekly", b"@86400"]),
    "releases": Target(read_release, _releases),
    "snapshots": Target(read_snapshot, lambda: [whole_snapshot(stored())]),
    "terminal": Target(read_text, lambda: ["\x1b[31mé\u202e\u009b\r\n\tb".encode()]),
    "contexts": Target(read_context, lambda: [_CONTEXT]),
}
#: Inputs that once broke something, in a folder for each target.
REGRESSIONS = Path(__file__).parent / "regressions"


def chosen(description: str | None) -> tuple[list[str], int]:
    """The targets and the number of inputs that the command line selects."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--inputs", type=int, default=10_000, help="for each target")
    parser.add_argument("--target", choices=TARGETS, action="append", help="only these")
    options = parser.parse_args()
    return options.target or list(TARGETS), options.inputs
