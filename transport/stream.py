"""A TCP connection, with or without TLS, that another thread can serve while the event loop is busy.

The loop's own transports may be used only on its thread.  Here a lock guards the socket and the TLS session, and is
never held while the receiver handles what has arrived.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from contextlib import AbstractContextManager
from typing import Final, Protocol

from .tls_thread import TlsThread, advance

#: Bytes that pass through the socket and OpenSSL at a time: the buffers of OpenSSL never shrink.
PIECE_BYTES: Final = 64 * 1024
#: Pieces that are read before other connections have their turn.
PIECES_PER_TURN: Final = 4
#: Seconds after a read at which the socket is read again.  Libuv reports a reset only once, even if bytes precede it;
#: looking for one at once would double the system calls of a busy link.  A quiet one does: a timer would cost more.
RECHECK_S: Final = 0.05
#: The most plaintext in one TLS record.
_RECORD_BYTES: Final = 16 * 1024


class Receiver(Protocol):
    """Gets the bytes of a stream."""

    def take(self, data: bytes) -> None:
        """Keep the next bytes.  Called with the lock held, on any thread; must not raise."""

    def deliver(self) -> None:
        """Handle what was kept.  Called on the loop."""

    def connection_lost(self) -> None:
        """The stream has ended.  Called once, on the loop."""


async def accept(loop: asyncio.AbstractEventLoop, listener: socket.socket) -> socket.socket:
    """The next connection; raises ``OSError``.  Unlike ``sock_accept``, it loses none when it is canceled."""
    while True:
        try:
            return listener.accept()[0]
        except BlockingIOError:
            pass
        is_readable = asyncio.Event()
        descriptor = listener.fileno()
        loop.add_reader(descriptor, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(descriptor)


async def connect(loop: asyncio.AbstractEventLoop, host: str, port: int) -> socket.socket:
    """A socket to the first address of a host that accepts it; raises ``OSError``."""
    failure = OSError(f"{host} has no address")
    for family, kind, protocol, _, address in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        try:
            return await _connect_to(loop, socket.socket(family, kind, protocol), address)
        except OSError as error:
            failure = OSError(error.errno, os.strerror(error.errno)) if error.errno else error
    try:
        raise failure
    finally:
        del failure  # its traceback refers to this frame


async def _connect_to(
    loop: asyncio.AbstractEventLoop, connection: socket.socket, address: tuple[object, ...]
) -> socket.socket:
    try:
        connection.setblocking(False)
        await loop.sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection


class Stream:
    """Owns a connected socket.  Methods run on the loop, unless they say otherwise."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, connection: socket.socket, lock: AbstractContextManager[object]
    ) -> None:
        """``lock`` is reentrant: the receiver may write while it takes bytes."""
        self.socket = connection
        self._loop = loop
        self._lock = lock
        self.descriptor = connection.fileno()
        self.session: ssl.SSLObject | None = None
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._receiver: Receiver | None = None
        self._unsent = bytearray()
        self._is_reading = self._is_writing = False  # whether the loop watches the socket for that
        self._is_loop_called = self._is_recheck_due = False
        self._read_at = 0.0
        self.is_closed = False
        #: whether the peer has closed the connection, or it has failed
        self.is_over = False

    @property
    def unsent_bytes(self) -> int:
        """Bytes that the socket has not taken yet."""
        return len(self._unsent)

    async def begin(
        self, receiver: Receiver, tls: ssl.SSLContext | None, dialed: str = "", thread: TlsThread | None = None
    ) -> None:
        """Complete the TLS handshake, as the client if a host was ``dialed``; nothing is read yet.

        Raises ``OSError``.  If it fails or is canceled, the socket is closed.
        """
        try:
            self.socket.setblocking(False)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls is not None:
                if not dialed:  # a peer that says nothing gets no session
                    await self._receive(thread)
                self.session = tls.wrap_bio(self._incoming, self._outgoing, not dialed, dialed or None)
                await self._shake_hands(self.session, None if dialed else thread)
        except BaseException:
            self.socket.close()
            raise
        self._receiver = receiver

    async def _shake_hands(self, session: ssl.SSLObject, thread: TlsThread | None) -> None:
        while True:
            is_done = advance(session) if thread is None else await thread.advance(session)
            if self._outgoing.pending:
                await self._loop.sock_sendall(self.socket, self._outgoing.read())
            if is_done:
                return
            await self._receive(thread)

    async def _receive(self, thread: TlsThread | None) -> None:
        data = await self._loop.sock_recv(self.socket, _RECORD_BYTES)
        if not data:
            if thread is not None:  # a crowd may leave at once
                await thread.take_turn()
            raise ConnectionResetError("the connection was closed during the TLS handshake")
        self._incoming.write(data)

    # -- reading -----------------------------------------------------------------------------------

    def resume_reading(self) -> None:
        """Begin or continue to pass bytes to the receiver."""
        if not (self._is_reading or self.is_closed):
            self._is_reading = True
            self._loop.add_reader(self.descriptor, self._on_readable)
            self._loop.call_soon(self._on_readable)  # what arrived with the end of the handshake

    def pause_reading(self) -> None:
        """Leave further bytes in the socket."""
        if self._is_reading:
            self._is_reading = False
            self._loop.remove_reader(self.descriptor)

    def _on_readable(self) -> None:
        if not self._is_reading:
            return
        before = self._read_at
        self._read_at = self._loop.time()
        with self._lock:
            is_drained = self._read(self._read_at - before > RECHECK_S)
        self._deliver()
        if not (is_drained or self._is_recheck_due):
            self._is_recheck_due = True
            self._loop.call_later(RECHECK_S, self._recheck)

    def _recheck(self) -> None:
        self._is_recheck_due = False
        self._on_readable()

    def _read(self, was_quiet: bool = False) -> bool:
        """Read a turn's share; whether the socket has said that it has no more."""
        assert self._receiver is not None
        session = self.session
        pieces = 0
        try:
            if session is not None and self._incoming.pending:
                self._decrypt(session, b"")
            while pieces < PIECES_PER_TURN and not self.is_over:
                data = self.socket.recv(PIECE_BYTES)
                if not data:
                    self.is_over = True
                elif session is None:
                    self._receiver.take(data)
                else:
                    self._decrypt(session, data)
                if len(data) < PIECE_BYTES and not was_quiet:
                    break
                pieces += 1
        except BlockingIOError:
            return True
        except OSError:  # ssl.SSLError is one, too
            self.is_over = True
        return self.is_over

    def _decrypt(self, session: ssl.SSLObject, data: bytes) -> None:
        assert self._receiver is not None
        self._incoming.write(data)
        try:
            while self._incoming.pending and not self.is_over:  # each read takes a whole record
                plain = session.read(_RECORD_BYTES)
                self.is_over = not plain
                self._receiver.take(plain)
        except ssl.SSLWantReadError:
            pass
        if self._outgoing.pending > _RECORD_BYTES:  # replies of TLS itself, such as refusals to renegotiate
            self.is_over = True

    def _deliver(self) -> None:
        if self._receiver is None:  # closed
            return
        try:
            self._receiver.deliver()
        except BaseException:
            self.abort()
            raise
        if self.is_over:
            self.abort()

    # -- writing -----------------------------------------------------------------------------------

    def write(self, data: bytes) -> None:
        """Send bytes, or keep them until the socket has room.  Any thread may call."""
        with self._lock:
            if self.is_over or not data:
                return
            if self.session is not None:
                data = self._encrypted(self.session, data)
            if self._unsent:  # the loop watches the socket, or has been called to
                self._unsent += data
            elif (sent := self._send(data)) < len(data):
                self._unsent += memoryview(data)[sent:]
            if self.is_over or (self._unsent and not self._is_writing):
                self._call_loop()

    def _encrypted(self, session: ssl.SSLObject, data: bytes) -> bytes:
        try:
            if len(data) <= _RECORD_BYTES:
                session.write(data)
                return self._outgoing.read()
            rest = memoryview(data)
            records: list[bytes] = []
            while rest:
                rest = rest[session.write(rest[:PIECE_BYTES]) :]
                records.append(self._outgoing.read())
            return b"".join(records)
        except ssl.SSLError:
            self.is_over = True
            return b""

    def _send(self, data: bytes | bytearray) -> int:
        """How many bytes the socket has taken."""
        try:
            return self.socket.send(data)
        except BlockingIOError:
            pass
        except OSError:
            self.is_over = True
        return 0

    def _send_unsent(self) -> None:
        if self._unsent and not self.is_over:
            del self._unsent[: self._send(self._unsent)]

    def _on_writable(self) -> None:
        with self._lock:
            self._send_unsent()
            self._watch_writes()
        if self.is_over:
            self._deliver()

    def _watch_writes(self) -> None:
        is_wanted = bool(self._unsent) and not self.is_over
        if is_wanted and not self._is_writing:
            self._loop.add_writer(self.descriptor, self._on_writable)
        elif self._is_writing and not is_wanted:
            self._loop.remove_writer(self.descriptor)
        self._is_writing = is_wanted

    # -- another thread ----------------------------------------------------------------------------

    def serve(self) -> bool:
        """Read and write what the socket allows now; False if there is nothing to serve.  Any thread may call."""
        with self._lock:
            if self.is_over or not self._is_reading:
                return False
            self._send_unsent()
            self._read()
            self._call_loop()
            return True

    def _call_loop(self) -> None:
        if not self._is_loop_called:
            self._is_loop_called = True
            self._loop.call_soon_threadsafe(self._catch_up)

    def _catch_up(self) -> None:
        """Do what only the loop may: watch the socket, deliver, and close."""
        with self._lock:
            self._is_loop_called = False
            self._send_unsent()  # notices a reset, after which libuv refuses to watch the socket
            self._watch_writes()
        self._deliver()

    # -- ending ------------------------------------------------------------------------------------

    def abort(self) -> None:
        """Close the connection at once; unsent bytes are lost."""
        with self._lock:
            if self.is_closed:
                return
            self.is_closed = self.is_over = True
            self.pause_reading()
            self._unsent = bytearray()
            self._watch_writes()
            self.socket.close()
            # a cycle with it might never be collected
            receiver = self._receiver
            self._receiver = None
        if receiver is not None:
            self._loop.call_soon(receiver.connection_lost)
