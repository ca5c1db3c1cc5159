"""A host's HTTP and gRPC APIs without a host: real requests to a real store, and no sockets, threads or time."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import h2.settings
import hpack

from actors.replica.messages import (
    KeepAlive,
    MemberInfo,
    Propose,
    Query,
    Range,
    ReplicaError,
    ReplicaStatus,
    Status,
    TimeToLive,
    Watch,
    Watching,
)
from actors.replica.state import PeerSettings, Replica
from argosy.gateway.grpc.server import _METHODS
from argosy.gateway.http.caller import Caller
from argosy.gateway.http.connection import Connection
from argosy.gateway.http.frames import PREFACE
from argosy.gateway.http.request import Request
from argosy.gateway.policy import FleetAccess
from argosy.gateway.server import Gateway
from argosy.gateway.v3.request import PATHS
from argosy_core.store.codec import decode, encode
from argosy_core.store.store import Store
from kernel.actor import Actor
from kernel.address import Address
from kernel.mailbox import Mailbox
from kernel.problems import Problems
from metrics.exporter import Exporter

NOW_MS = 1_000


STATUS = ReplicaStatus(
    id="m1",
    role="leader",
    leader="m1",
    term=1,
    commit_index=1,
    applied_index=1,
    revision=1,
    bytes=0,
    bytes_live=0,
    quota_bytes=2**30,
    disk_full="",
    quarantine="",
    hash=0,
    voters=["m1"],
    learners=[],
    info={"m1": MemberInfo("one", "a:1", "http://a")},
    active=[],
    match={},
)


class Loop:
    """The part of an event loop that the gateway uses. Time does not pass, and exceptions reach the caller."""

    def __init__(self) -> None:
        self._soon: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self._later: list[Alarm] = []

    def time(self) -> float:
        return 0.0

    def call_soon(self, action: Callable[..., None], *args: Any) -> None:
        self._soon.append((action, args))

    def call_later(self, seconds: float, action: Callable[..., None], *args: Any) -> Alarm:
        self._later.append(Alarm(action, args))
        return self._later[-1]

    def turn(self) -> None:
        """Run callbacks until none is ready."""
        while self._soon:
            action, args = self._soon.popleft()
            action(*args)

    def elapse(self) -> None:
        """Fire all pending timers now."""
        later, self._later = self._later, []
        for alarm in later:
            if not alarm.is_cancelled:
                alarm.action(*alarm.args)
            self.turn()
        self._later.clear()


class Alarm:
    def __init__(self, action: Callable[..., None], args: tuple[Any, ...]) -> None:
        self.action, self.args, self.is_cancelled = action, args, False

    def cancel(self) -> None:
        self.is_cancelled = True


class Peer(Address):
    """The Raft peer of a single-member cluster; it answers at once."""

    def __init__(self) -> None:
        ports: Any = SimpleNamespace(disk=None, net=None, clock=SimpleNamespace(wall=lambda: NOW_MS / 1000))
        mailbox = Mailbox(Actor, 0)
        mailbox.view = Replica("m1", PeerSettings(), ports, lambda: 0.0)
        super().__init__(mailbox)

    @property
    def store(self) -> Store:
        return self.view.store

    @store.setter
    def store(self, store: Store) -> None:
        self.view.store = store

    def ask_back(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        try:
            value = self._answer(message)
        except Exception as error:
            then(None, error)
        else:
            then(value, None)

    def offer(self, message: Any) -> None: ...

    def _answer(self, message: Any) -> Any:
        match message:
            case Propose():
                result, _ = self.store.apply(NOW_MS, decode(encode(message.command)))
                if isinstance(result, Exception):
                    raise result
                return result
            case Query():
                return message.function(self.store)
            case Range():
                return self.store.revision, list(self.store.range(message.key, message.end, message.revision))
            case Watch():
                return Watching(1, self.store.revision)
            case KeepAlive():
                return dict.fromkeys(message.leases, 0)
            case TimeToLive():
                return [-1, -1]
            case Status():
                return STATUS
        raise ReplicaError("no_leader", "there is no leader")


class Control:
    """Refuses all commands except those whose answers the gateway needs first."""

    def ask_back(self, command: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        command = getattr(command, "command", command)  # what an administrator or a token's holder gives
        if command.verb in ("machine.list", "unit.list", "unit.states"):
            then([], None)
        else:
            then(None, ReplicaError("missing", "it is not there"))


class Faults(logging.Handler):
    """Collects logged errors: each is a defect, whatever the client was told."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.found: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.found.append(self.format(record))


class FuzzedGateway(Gateway):
    """A gateway that serves any connection that it is given."""

    def __init__(self) -> None:
        self.turns_of_loop = Loop()
        self.peer = Peer()
        fleet = FleetAccess(Control(), (Path("/run/argosy.sock"),), frozenset())
        super().__init__(
            self.turns_of_loop,  # type: ignore[arg-type]
            [],
            "c" * 32,
            False,
            self.peer,
            Exporter(),
            lambda error: None,
            fleet,
        )
        self.system = SimpleNamespace(problems=Problems(lambda message: None))
        self.faults = Faults()

    def ask(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        self.turns_of_loop.call_soon(super().ask, message, then)  # a peer answers in a turn of its own

    def after(self, seconds: float, action: Callable[[], None]) -> Any:
        return self.turns_of_loop.call_later(seconds, action)

    def serve(self, client: Callable[[FuzzedGateway], None]) -> None:
        """Serve one client: no exception may be raised, and no state may remain."""
        if self.peer.store.log_time_ms:  # somebody wrote
            self.peer.store = Store()
        outer = asyncio._get_running_loop()
        asyncio._set_running_loop(self.turns_of_loop)  # type: ignore[arg-type]
        logger = logging.getLogger("argosy")  # other tests of this process log errors on purpose
        propagates, logger.propagate = logger.propagate, False
        logger.addHandler(self.faults)
        try:
            client(self)
            self.turns_of_loop.turn()
            self.turns_of_loop.elapse()
        finally:
            logger.removeHandler(self.faults)
            logger.propagate = propagates
            asyncio._set_running_loop(outer)
        server = self.server
        left = [server.heads, server.bodies, server.unfinished, server.idle, server.paused, server.leaving]
        left += [server.connections, self.backend.subscriptions, +self.backend.watches]
        assert (server.bytes.kept, list(map(len, left))) == (0, [0] * len(left))
        assert not self.faults.found, self.faults.found[0]


@cache
def _gateway() -> FuzzedGateway:
    return FuzzedGateway()


def serve(client: Callable[[FuzzedGateway], None]) -> None:
    """Serve a client with a gateway that is reused, and replaced after a failure."""
    try:
        _gateway().serve(client)
    except BaseException:
        _gateway.cache_clear()
        raise


# -- connections -------------------------------------------------------------------------------------


class Wire:
    """A transport whose other end reads everything at once."""

    def __init__(self) -> None:
        self.protocol: Any = None
        self.is_closed = False

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    abort = close

    def write(self, data: bytes) -> None: ...

    def write_eof(self) -> None: ...

    def pause_reading(self) -> None: ...

    def resume_reading(self) -> None: ...

    def set_write_buffer_limits(self, high: int, low: int) -> None: ...

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, name: str) -> Any:
        return ("127.0.0.1", 1) if name in ("peername", "sockname") else None


def _connect(gateway: FuzzedGateway, pieces: list[bytes]) -> None:
    wire = Wire()
    made = Connection(gateway.server)
    wire.set_protocol(made)
    made.connection_made(wire)
    for piece in pieces:
        if not wire.is_closed:
            wire.protocol.data_received(piece)
            gateway.turns_of_loop.turn()
    wire.is_closed = True
    wire.protocol.connection_lost(None)


def _pieces(data: bytes) -> list[bytes]:
    """Split the data: the first byte is the length of each piece of the rest; 0 means one piece."""
    size = (data[0] if data else 0) or len(data) or 1
    return [data[at : at + size] for at in range(1, len(data), size)]


def http1(data: bytes) -> None:
    """Bytes on a connection."""
    serve(lambda gateway: _connect(gateway, _pieces(data)))


def http2(data: bytes) -> None:
    """Frames on a connection of HTTP/2."""
    serve(lambda gateway: _connect(gateway, [PREFACE + http2_frame(4, 0, 0, b""), *_pieces(data)]))


def http2_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """One frame."""
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def request_head(path: str) -> bytes:
    """The headers of a gRPC request, encoded."""
    fields = {
        ":method": "POST",
        ":scheme": "http",
        ":authority": "a",
        ":path": path,
        "content-type": "application/grpc",
    }
    return bytes(hpack.Encoder().encode(list(fields.items())))


# -- well-formed requests ------------------------------------------------------------------------------


class Client:
    """The connection object that a request needs."""

    client, full = "127.0.0.1", False

    def __init__(self, is_administrator: bool) -> None:
        self.caller = Caller(is_administrator)
        self.link = self

    def write(self, request: Any, data: bytes = b"") -> bool:
        return True

    def finish(self, request: Any, data: bytes) -> None: ...

    def hold(self, request: Any, waits: bool) -> None:
        request.held = waits


def ask(method: str, path: str, query: str, body: bytes, content_type: bytes, is_administrator: bool = False) -> None:
    """Send one complete request, and disconnect."""

    def client(gateway: FuzzedGateway) -> None:
        headers = {b"host": b"localhost", b"content-type": content_type}
        request = Request(Client(is_administrator))  # type: ignore[arg-type]
        request.take_over(method, path, query, headers, body, False, True)
        gateway.server.take(request)
        gateway.turns_of_loop.turn()
        if not request.done and request.on_close is not None:
            request.on_close()

    serve(client)


V2_METHODS = ("GET", "PUT", "POST", "DELETE", "HEAD")


def v2(data: bytes) -> None:
    """A method by its number, a path with its query, and after a line feed the form."""
    number, target, form = data[:1], *data[1:].partition(b"\n")[::2]
    path, _, query = target.decode("latin-1").partition("?")
    method = V2_METHODS[(number or b"\0")[0] % len(V2_METHODS)]
    ask(method, f"/v2/keys/{path}", query, form, b"application/x-www-form-urlencoded")


V3_PATHS = sorted(PATHS)


def v3(data: bytes) -> None:
    """A path by its number, and a body."""
    ask("POST", "/v3" + V3_PATHS[(data or b"\0")[0] % len(V3_PATHS)], "", data[1:], b"application/json")


FLEET_REQUESTS = (
    ("PUT", "/fleet/v1/units/a.service"),
    ("PATCH", "/fleet/v1/machines"),
    ("POST", "/v1/pre-reboot"),
    ("GET", "/fleet/v1/state"),
    ("POST", "/argosy/v1/command"),
)


def fleet(data: bytes) -> None:
    """An administrator's request by its number, and its body, or its query if it has none."""
    method, path = FLEET_REQUESTS[(data or b"\0")[0] % len(FLEET_REQUESTS)]
    body, query = (b"", data[1:].decode("latin-1")) if method == "GET" else (data[1:], "")
    ask(method, path, query, body, b"application/cbor" if path.endswith("command") else b"application/json", True)


GRPC_METHODS = sorted(path.decode() for path in _METHODS)


def grpc(data: bytes) -> None:
    """A method by its number, and a message."""
    path = GRPC_METHODS[(data or b"\0")[0] % len(GRPC_METHODS)]
    message = b"\0" + (len(data) - 1).to_bytes(4) + data[1:] if data else b""
    body = [http2_frame(0, 0, 1, message[at : at + 16_384]) for at in range(0, len(message), 16_384)]
    http2(b"".join([b"\0", http2_frame(1, 4, 1, request_head(path)), *body, http2_frame(0, 1, 1, b"")]))


SETTINGS = [int(code) for code in h2.settings.SettingCodes]
