"""TLS on a client's connection: completes the handshake, then is the transport of a :class:`Connection`.

The event loop's own TLS would defeat the server's limits: it hides handshakes, and bytes that wait in the socket's
transport, cannot close half a connection, and sends no alert to a refused client.  Here everything is encrypted and
decrypted at once, so the only buffer is that of the socket's transport, as without TLS.
"""
# ruff: noqa: D102 - the methods of asyncio's protocols and transports

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from transport.subjects import subject_of
from transport.tls import IdentityError
from transport.user_tls import UserTls, describe

from .caller import Caller, client_of, peer_of
from .clients import LEAVE_S_MAX, Clients
from .connection import Connection

logger = logging.getLogger("argosy.http")

#: For ALPN.  HTTP/2 serves only gRPC here, whose clients offer nothing else; curl and browsers offer both.
PROTOCOLS: Final = ("http/1.1", "h2")
#: Bytes that pass through OpenSSL at a time: its buffers never shrink.
PIECE_BYTES: Final = 32 * 1024
#: Bytes of TLS's own replies after the handshake, such as refusals to renegotiate: no other limit counts them.
REPLIES_BYTES_MAX: Final = 16 * 1024
#: Seconds between two lines in the log about refused clients.
LOG_S: Final = 1.0
_PLAIN_REQUEST: Final = (
    b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"
    b"this port serves TLS: use https://\n"
)


@dataclass(slots=True)
class ClientTls:
    """The TLS of a server's addresses."""

    files: UserTls
    #: whether the common name of a client's certificate is its user
    names_users: bool = False
    #: when a refusal may be logged again, by the loop's clock
    quiet_until: float = 0.0


#: The addresses that have TLS.
TlsAddresses = Mapping[tuple[str, int], ClientTls]


class TlsConnection(asyncio.Protocol, asyncio.Transport):
    """The protocol of a socket, and the transport of HTTP.  Until the handshake ends it counts as half a request."""

    def __init__(self, clients: Clients, tls: ClientTls) -> None:
        asyncio.Transport.__init__(self)
        self._clients = clients
        self._tls = tls
        self._socket: Any = None
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session: Any = None  # from the client's first bytes on: a probe of the port costs nothing
        self._protocol: Any = None  # after the handshake
        self._is_notified = False  # close_notify was sent
        self._replies_bytes = 0
        self._leaving: asyncio.TimerHandle | None = None
        self.caller = Caller()
        self.client = ""

    # -- towards the socket ------------------------------------------------------------------------

    def connection_made(self, transport: Any) -> None:
        self._socket = transport
        self.client = client_of(transport)
        if self._clients.admit(self):
            self._clients.heads.begin(self, asyncio.get_running_loop().time())
        else:
            transport.abort()

    def data_received(self, data: bytes) -> None:
        if self._is_notified or self._socket.is_closing():
            return
        if self._protocol is not None:
            self._decrypt(data)
            return
        self._incoming.write(data)
        if self._clients.handshakes.admits():
            self._shake_hands()
        else:
            self._socket.pause_reading()
            self._clients.handshakes.wait(self._resume_handshake)

    def _resume_handshake(self) -> None:
        if not self._socket.is_closing():
            self._socket.resume_reading()
            self._shake_hands()

    def _shake_hands(self) -> None:
        try:
            if self._session is None:
                self._session = self._tls.files.context().wrap_bio(self._incoming, self._outgoing, server_side=True)
            self._session.do_handshake()
        except ssl.SSLWantReadError:
            self._send_outgoing()
        except IdentityError as problem:
            self._refuse(str(problem))
        except ssl.SSLError as error:
            if error.reason == "HTTP_REQUEST":
                self._socket.write(_PLAIN_REQUEST)
            self._refuse(describe(error))
        else:
            self._send_outgoing()
            self._serve()

    def _serve(self) -> None:
        subject = subject_of(self._session.getpeercert())
        if subject is not None and (refusal := self._tls.files.refusal(subject)):
            self._refuse(refusal)
            return
        # machines and operators are not users, whichever authorities were configured
        user = subject.common_name if subject and self._tls.names_users and not subject.is_of_cluster else ""
        self.caller = Caller(has_tls=True, certified=user, peer=peer_of(self._socket))
        self._leave()
        self._protocol = Connection(self._clients)
        self._protocol.connection_made(self)
        if not self._socket.is_closing():
            self._decrypt(b"")

    def _refuse(self, reason: str) -> None:
        """Send the alert, and discard further input: closing now could reset the connection and lose the alert."""
        now = asyncio.get_running_loop().time()
        if now >= self._tls.quiet_until:
            self._tls.quiet_until = now + LOG_S
            logger.warning("TLS with %s failed: %s", (self._socket.get_extra_info("peername") or "?")[0], reason)
        self._send_outgoing()
        self._is_notified = True
        if not self._socket.is_closing():
            self._socket.write_eof()

    def _decrypt(self, data: bytes) -> None:
        incoming = self._incoming
        read = self._session.read
        pieces: list[bytes] = []
        is_over = False
        try:
            for start in range(0, len(data) or 1, PIECE_BYTES):
                incoming.write(data[start : start + PIECE_BYTES])
                try:
                    while incoming.pending and not is_over:  # each read takes a whole record
                        pieces.append(read(PIECE_BYTES))
                        is_over = not pieces[-1]
                except ssl.SSLWantReadError:
                    continue
        except ssl.SSLError:
            self._socket.abort()
            return
        if self._outgoing.pending:
            self._replies_bytes += self._outgoing.pending
            self._send_outgoing()
            if self._replies_bytes > REPLIES_BYTES_MAX:
                self._socket.abort()
                return
        if plain := b"".join(pieces):
            self._protocol.data_received(plain)
        if is_over:
            self._protocol.eof_received()
            self._protocol.close()

    def _send_outgoing(self) -> None:
        data = self._outgoing.read()
        if data and not self._socket.is_closing():
            self._socket.write(data)

    def eof_received(self) -> None:
        if self._protocol is not None:
            self._protocol.eof_received()

    def pause_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._leave()
        if self._leaving is not None:
            self._leaving.cancel()
            self._leaving = None
        protocol = self._protocol
        self._protocol = None
        if protocol is not None:
            protocol.connection_lost(exc)

    # -- as a client of the server, during the handshake -------------------------------------------

    def _leave(self) -> None:
        self._clients.heads.end(self)
        self._clients.left(self)

    def late(self) -> None:
        """The handshake took too long."""
        self._socket.abort()

    def expire(self) -> None:
        """Make room for another connection."""
        self._socket.abort()

    # -- towards HTTP ------------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._is_notified or self._socket.is_closing():
            return
        records = []
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self._session.write(rest[:PIECE_BYTES]) :]
                records.append(self._outgoing.read())
        except ssl.SSLError:
            self._socket.abort()
            return
        self._socket.write(b"".join(records))

    def _notify(self) -> None:
        """Send close_notify, without waiting for the client's."""
        if self._is_notified or self._protocol is None:
            return
        self._is_notified = True
        try:
            self._session.unwrap()
        except ssl.SSLError:
            pass
        self._send_outgoing()

    def write_eof(self) -> None:
        self._notify()
        if not self._socket.is_closing():
            self._socket.write_eof()

    def close(self) -> None:
        if self._socket.is_closing():
            return
        if not self._socket.get_write_buffer_size():  # the caller sets no time limit then, but the alert may wait
            self._leaving = asyncio.get_running_loop().call_later(LEAVE_S_MAX, self.abort)
        self._notify()
        self._socket.close()

    def abort(self) -> None:
        self._socket.abort()

    def is_closing(self) -> bool:
        return bool(self._socket.is_closing())

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self.caller if name == "caller" else self._socket.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return int(self._socket.get_write_buffer_size())

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    def pause_reading(self) -> None:
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._socket.resume_reading()
