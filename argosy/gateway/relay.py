"""Relays HTTP requests of agents over the transport to a voter's gateway.

A request travels whole, with its head; the answer comes back as the bytes that the gateway
wrote, piece by piece as the agent asks for them.  Such a request never has an
administrator's rights here: at an agent's socket one administers that machine only.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from kernel.actor import Actor, Timer, handles
from kernel.errors import ArgosyError
from kernel.mailbox import Promise
from transport.codec import wire
from transport.router import FromAgent

from .http.budget import GATEWAY_BYTES_MAX, Bytes
from .http.caller import Caller, Origin, PlacedUnit, relayed_peer
from .http.connection import (
    BODY_BYTES_MAX,
    HEAD_BYTES_MAX,
    STREAM_BYTES_FULL,
    STREAM_BYTES_MAX,
    TOO_SLOW,
    UNREAD_BYTES_MAX,
)
from .http.http2 import HEADERS_MAX
from .http.request import Request
from .http.server import HttpServer

#: Requests of agents that may be under way on one voter, and of one agent.
RELAYED_MAX = 20_000
RELAYED_EACH_MAX = 2_000
#: Requests that the containers of one service may have under way on one voter, from all agents.
RELAYED_SERVICE_MAX = 5_000
#: Bytes of an answer that are handed over at once.
PIECE_BYTES_MAX = 4 * 1024 * 1024
#: Longest wait for the next piece, and after how many seconds without a poll a request is canceled.
WAIT_S_MAX = 20.0
ABANDONED_S = 40.0
#: The header of a request that has reached the agent with TLS.  It selects URLs in answers, and gives no rights.
FORWARDED_TLS = (b"x-forwarded-proto", b"https")
#: The header in which an agent names the unit that has connected to its listener. It is empty for all other clients.
FORWARDED_UNIT = b"x-argosy-unit"


class RelayError(ArgosyError):
    """A request of an agent is refused; ``code`` is stable."""

    code = "relay"


@wire(45)
@dataclass(frozen=True, slots=True)
class RelayOpen:
    """Ask: answer an HTTP request.  Answer: ``[number, bytes, whether that is all]``.

    ``headers``: pairs of bytes, names in lower case; ``is_open``: more of the body follows.

    If a unit calls from its container, ``method`` begins with its name and a space. No client can send such a method.
    """

    method: str
    path: str
    query: str
    headers: list[Any]
    body: bytes
    is_open: bool
    keep_alive: bool


@wire(46)
@dataclass(frozen=True, slots=True)
class RelayMore:
    """Ask: the next piece of an answer, which may take ``wait_ms``.  Answer as of :class:`RelayOpen`."""

    number: int
    wait_ms: int


@wire(47)
@dataclass(frozen=True, slots=True)
class RelayBody:
    """Ask: take the next piece of a request's body; ``more``: others follow."""

    number: int
    data: bytes
    more: bool


@wire(48)
@dataclass(frozen=True, slots=True)
class RelayClose:
    """Ask: cancel a request whose client is gone."""

    number: int


def _origin(agent: str, unit: bytes | None) -> Origin:
    """An agent of 0.11.0 identifies nobody. Its clients keep all keys, so that none of its units is locked out."""
    if unit is None:
        return Origin(has_all_keys=True)
    return Origin(unit=PlacedUnit(agent, unit.decode(errors="replace")) if unit else None)


class _RelayedConnection:
    """Stands in for a connection: buffers the answer until the agent fetches it."""

    def __init__(self, relay: Relay, held: Bytes, agent: str, number: int) -> None:
        """``held``: the gateway's budget of bytes."""
        self._relay = relay
        self.caller = Caller()
        self.bytes = held
        self.counted = 0
        self.agent = agent
        self.client = f"agent {agent}"
        self.number = number
        self.request = Request(self)
        self.waiting = bytearray()
        self.is_over = False
        self.asker: Promise | None = None
        self.poll_timer: Timer | None = None
        self.used = 0.0

    @property
    def link(self) -> object:
        """The agent stands for one connection."""
        return self.agent

    @property
    def full(self) -> bool:
        return len(self.waiting) > STREAM_BYTES_FULL

    def write(self, request: Request, data: bytes) -> bool:
        """A part of the answer."""
        if self.is_over:
            return False
        if len(self.waiting) > STREAM_BYTES_MAX:
            self.bytes.cut_off(self.client, TOO_SLOW)
            self._relay.drop(self)
            return False
        self.waiting += data
        self.answer()
        return self._relay.count(self)

    def finish(self, request: Request, data: bytes) -> None:
        """The last part."""
        if not self.is_over:
            self.waiting += data
            self.is_over = True
            request.release()
            self.answer()
            self._relay.count(self)

    def hold(self, request: Request, waits: bool) -> None:
        """Whether parts of the body are buffered."""
        request.held = waits
        if not waits:
            self._relay.hand(self)
        self._relay.count(self)

    def answer(self) -> None:
        """Reply to the agent's pending poll with what is buffered."""
        asker = self.asker
        self.asker = None
        if self.poll_timer is not None:
            self.poll_timer.cancel()
            self.poll_timer = None
        if asker is None:
            return
        piece = bytes(self.waiting[:PIECE_BYTES_MAX])
        del self.waiting[:PIECE_BYTES_MAX]
        is_all = self.is_over and not self.waiting
        asker.reply([self.number, piece, is_all])
        if is_all:
            self._relay.forget(self)

    def resume(self) -> None:
        """Let the handler write more if there is room. Handlers do not expect this call during their own write."""
        if self.request.on_drain is not None and not (self.full or self.is_over):
            self.request.on_drain()


class Relay(Actor):
    """Runs on voters: passes agents' requests to the gateway, and buffers the answers until they are fetched."""

    def __init__(self, server: Callable[[], HttpServer], is_agent: Callable[[str], bool]) -> None:
        """``server``: returns the gateway's; ``is_agent``: whether a machine still belongs to this cluster."""
        super().__init__()
        self._server = server
        self._is_agent = is_agent
        self._open: dict[int, _RelayedConnection] = {}
        self._number = 0

    def on_start(self) -> None:
        """Cancel requests that no agent asks for any more."""
        self._number = self.actor_inbox.incarnation << 32
        self.every(ABANDONED_S / 4, self._drop_abandoned)

    def on_stop(self) -> None:
        """Cancel all requests."""
        for relayed in list(self._open.values()):
            self.drop(relayed)

    def on_failure(self, *_: object) -> None:
        """Cancel all requests; the next incarnation does not know them."""
        self.on_stop()

    @handles(FromAgent)
    def _from_agent(self, envelope: FromAgent) -> Promise | None:
        message = envelope.message
        agent = envelope.agent
        if not self._is_agent(agent):
            raise RelayError(f"machine {agent} is not an agent of this cluster")
        if isinstance(message, RelayOpen):
            return self._begin(agent, message)
        relayed = self._open.get(message.number) if isinstance(message, RelayMore | RelayBody | RelayClose) else None
        if relayed is None or relayed.agent != agent:
            raise RelayError("no request of this agent has that number")
        relayed.used = self.now()
        if isinstance(message, RelayMore):
            return self._ask(relayed, message.wait_ms / 1000)
        if isinstance(message, RelayBody):
            self._take(relayed, message)
        else:
            self.drop(relayed)
        return None

    def _begin(self, agent: str, message: RelayOpen) -> Promise:
        if (
            len(self._open) >= RELAYED_MAX
            or sum(relayed.agent == agent for relayed in self._open.values()) >= RELAYED_EACH_MAX
        ):
            raise RelayError(f"relayed_max: {RELAYED_EACH_MAX} requests of one agent, {RELAYED_MAX} of all")
        strings = (message.method, message.path, message.query)
        pairs = [tuple(pair) for pair in message.headers]
        if not all(type(text) is str for text in strings) or type(message.body) is not bytes:
            raise RelayError("a request has a method, a path, a query and a body")
        if len(message.body) > BODY_BYTES_MAX or not all(
            len(p) == 2 and type(p[0]) is type(p[1]) is bytes for p in pairs
        ):
            raise RelayError(f"body_bytes_max: {BODY_BYTES_MAX}; headers are pairs of bytes")
        head_bytes = sum(len(name) + len(value) for name, value in pairs)
        if len(pairs) > HEADERS_MAX or head_bytes > HEAD_BYTES_MAX:
            raise RelayError(f"head_bytes_max: {HEAD_BYTES_MAX} bytes in {HEADERS_MAX} headers")
        # a Host header would name the agent, and not this host
        headers = {name: value for name, value in pairs if name != b"host"}
        unit, _, method = message.method.rpartition(" ")
        placed = PlacedUnit(agent, unit) if unit else None
        if placed and sum(relayed.client == placed.service for relayed in self._open.values()) >= RELAYED_SERVICE_MAX:
            raise RelayError(f"relayed_max: {RELAYED_SERVICE_MAX} requests of one service")
        self._number += 1
        relayed = self._open[self._number] = _RelayedConnection(self, self._server().bytes, agent, self._number)
        peer = relayed_peer(_origin(agent, headers.get(FORWARDED_UNIT)))
        relayed.caller = Caller(has_tls=FORWARDED_TLS in pairs, placed=placed, peer=peer)
        if placed is not None:
            relayed.client = placed.service
        relayed.used = self.now()
        request = relayed.request
        request.take_over(method, *strings[1:], headers, message.body, bool(message.is_open), bool(message.keep_alive))
        request.head_bytes = head_bytes
        if not self.count(relayed):
            raise RelayError(f"gateway_bytes_max: {GATEWAY_BYTES_MAX} bytes are buffered for clients")
        # reply at once for an open body: the agent needs the number to send its first piece
        promise = self._ask(relayed, 0.0 if message.is_open else WAIT_S_MAX)
        self._server().take(request)
        self.hand(relayed)
        return promise

    def _ask(self, relayed: _RelayedConnection, wait: float) -> Promise:
        relayed.answer()  # a new poll replaces the previous one
        promise = relayed.asker = Promise()
        if relayed.waiting or relayed.is_over:
            relayed.answer()
            relayed.resume()
            self.count(relayed)
        else:
            relayed.poll_timer = self.after(min(max(wait, 0.0), WAIT_S_MAX), relayed.answer)
        return promise

    def _take(self, relayed: _RelayedConnection, message: RelayBody) -> None:
        request = relayed.request
        if request.unread is None or not request.open or type(message.data) is not bytes:
            return
        request.unread += message.data
        request.open = bool(message.more)
        if len(request.unread) > UNREAD_BYTES_MAX:
            self.drop(relayed)
        else:
            self.hand(relayed)
            self.count(relayed)

    def hand(self, relayed: _RelayedConnection) -> None:
        """Pass new parts of an open body to the handler."""
        request = relayed.request
        if request.held or request.on_body is None or request.unread is None:
            return
        data = bytes(request.unread)
        more = request.open
        if data or not more:
            request.unread.clear()
            self._server().hand(request, data, more)

    def drop(self, relayed: _RelayedConnection) -> None:
        """Cancel a request."""
        relayed.is_over = True
        relayed.waiting.clear()
        self.forget(relayed)
        if relayed.asker is not None:
            relayed.asker.fail(RelayError("the answer was not fetched in time"))
        relayed.request.abandon()

    def forget(self, relayed: _RelayedConnection) -> None:
        """Release a finished request."""
        if self._open.pop(relayed.number, None) is not None:
            relayed.bytes.add(relayed.client, -relayed.counted)

    def count(self, relayed: _RelayedConnection) -> bool:
        """Report the buffered bytes of a request; False if it exceeds the limit and is canceled."""
        if relayed.number not in self._open:
            return False
        request = relayed.request
        kept = request.head_bytes + len(request.body) + request.open_bytes + len(relayed.waiting)
        relayed.bytes.add(relayed.client, kept - relayed.counted)
        relayed.counted = kept
        if relayed.bytes.is_spent(relayed.client, kept):
            relayed.bytes.cut_off(relayed.client)
            self.drop(relayed)
            return False
        return True

    def _drop_abandoned(self) -> None:
        for relayed in list(self._open.values()):
            if relayed.asker is None and self.now() - relayed.used > ABANDONED_S:
                relayed.bytes.cut_off(relayed.client, f"abandoned_s: it has not asked for more in {ABANDONED_S:g} s")
                self.drop(relayed)
