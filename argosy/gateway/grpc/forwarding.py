"""Forwards a gRPC call from an agent to a voter.

The relay carries HTTP/1.1 only, also to voters of the previous release.  So an agent is a client of the voter's JSON
gateway: it sends the call's messages as JSON, and turns the response into messages and a status.  It passes
on a large answer as it arrives, if the voter's version can send that as protobuf.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

import httptools

from kernel.errors import Grpc
from transport.router import Router

from ..forwarding import Forwarding
from ..relay import RelayOpen
from ..status import EXCLUDE_MACHINE
from ..v3.convert import V3Error
from ..v3.exchange import GRPC_TYPE
from ..v3.json_gateway import HAS_LEADER
from ..v3.messages import STREAMED
from .call import HEALTH, GrpcCall

#: Bytes after which no further message is added to a piece of an open body; the voter buffers 1 MiB.
PIECE_BYTES: Final = 256 * 1024
#: Starts a watch stream before its first watch, so that a refused watch is canceled, as gRPC clients expect, and the
#: stream stays open.
_OPEN_WATCH_STREAM: Final = b'{"cancel_request":{"watch_id":-1}}'
#: gRPC codes of responses that name none, by their HTTP status.
_CODES_OF_STATUS: Final = {
    403: Grpc.PERMISSION_DENIED,
    404: Grpc.UNIMPLEMENTED,
    413: Grpc.RESOURCE_EXHAUSTED,
    503: Grpc.UNAVAILABLE,
}


class ForwardedCall(Forwarding):
    """One call at an agent."""

    def __init__(self, router: Router, voters: list[str], call: GrpcCall, unit: str = "") -> None:
        super().__init__(router, voters, call.caller, unit)
        self._call = call
        self._parser = httptools.HttpResponseParser(self)
        self._status = 0
        self._body = bytearray()  # of the response; of a stream, its unfinished line
        self._is_protobuf = False  # a large answer, which needs no conversion
        self._is_complete = False  # the response

    def start(self) -> None:
        """Send the call to a voter."""
        call = self._call
        call.on_close(self._close)
        headers = [[b"authorization", call.authorization.encode("latin-1")]] if call.authorization else []
        if call.needs_leader:
            headers.append([HAS_LEADER.encode(), b"true"])
        if call.method is HEALTH:  # the voter's own disk says nothing about this machine
            self._open(RelayOpen("GET", HEALTH.path, EXCLUDE_MACHINE, headers, b"", False, True))
        elif call.client_streams:
            call.on_message(self._send_messages)
            call.hold(True)  # until the voter has the request
            self._open(RelayOpen("POST", call.path, "", headers, b"", True, True))
        else:
            body = self._take_messages()
            if not call.done:
                headers.append([b"accept", GRPC_TYPE.encode()])
                self._open(RelayOpen("POST", call.path, "", headers, body, False, True))

    # -- to the voter --------------------------------------------------------------------------

    def _take_messages(self) -> bytes:
        """Messages of the client as JSON; an invalid one cancels the call."""
        piece = bytearray()
        try:
            while len(piece) < PIECE_BYTES and (document := self._call.next_document()) is not None:
                piece += json.dumps(document, separators=(",", ":")).encode()
        except V3Error as error:
            self._call.cancel(error.grpc, str(error))
        return bytes(piece)

    def _accepted(self) -> None:
        if self._call.client_streams:
            self._send_messages(_OPEN_WATCH_STREAM if self._call.method.path == "/watch" else b"")

    def _send_messages(self, first: bytes = b"") -> None:
        """One piece is in flight at a time; meanwhile the client's window stays closed."""
        call = self._call
        piece = first + self._take_messages()
        has_news = bool(piece) or call.exhausted
        call.hold(has_news)
        if has_news and not call.done:
            self._send_body(piece, not call.exhausted, self._send_messages)

    # -- from the voter ------------------------------------------------------------------------

    def _deliver(self, data: bytes, is_all: bool) -> None:
        self._parser.feed_data(data)
        if not is_all:
            return
        if not self._is_complete:
            self._broke_off()
        elif self._call.method is HEALTH:
            self._call.answer_health(self._status == 200)
        elif self._status != 200:
            self._call.refuse(self._error())
        elif self._is_protobuf or self._call.method.path in STREAMED:
            self._call.end()
        else:
            self._call.answer_document(json.loads(self._body))

    def on_header(self, name: bytes, value: bytes) -> None:
        """Called by the parser."""
        if name.lower() == b"content-type":
            self._is_protobuf = value == GRPC_TYPE.encode()

    def on_headers_complete(self) -> None:
        """Called by the parser."""
        self._status = self._parser.get_status_code()

    def on_body(self, body: bytes) -> None:
        """Called by the parser; a stream has one line for each message."""
        if self._is_protobuf:
            self._call.write(body)
            return
        self._body += body
        if self._status != 200 or self._call.method.path not in STREAMED:
            return
        *lines, self._body = self._body.split(b"\n")
        for line in filter(None, lines):
            message = json.loads(line)
            if "error" in message:
                self._call.cancel(int(message["error"]["grpc_code"]), str(message["error"]["message"]))
            else:
                self._call.send(message["result"])

    def on_message_complete(self) -> None:
        """Called by the parser."""
        self._is_complete = True

    def _error(self) -> V3Error:
        try:
            error = json.loads(self._body)
            return V3Error(int(error["code"]), str(error["message"]))
        except ValueError, TypeError, KeyError:
            code = _CODES_OF_STATUS.get(self._status, Grpc.INTERNAL)
            text = self._body.decode(errors="replace").strip()
            return V3Error(code, f"HTTP status {self._status}: {text[:500]}")

    def _is_done(self) -> bool:
        return self._call.done

    def _when_drained(self, action: Callable[[], None]) -> None:
        def drained() -> None:
            self._call.on_drain(None)
            action()

        if self._call.full:
            self._call.on_drain(drained)
        else:
            action()

    def _unavailable(self, reason: str) -> None:
        if self._call.method is HEALTH:
            self._call.answer_health(False)
        else:
            self._call.refuse(V3Error(Grpc.UNAVAILABLE, reason))

    def _broke_off(self) -> None:
        self._call.refuse(V3Error(Grpc.UNAVAILABLE, "etcdserver: the answer broke off; ask again"))
