"""Passes queries for other names to the machine's own resolvers, unchanged and without a cache."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import suppress

from dns.rcode import Rcode

from .messages import HEADER_BYTES, TCP_BYTES_MAX, Query, code_of
from .protocol import Address, machine_conf
from .quota import Asker, Quota

#: Seconds after which the next server is asked as well.
NEXT_SERVER_S = 0.4
#: Seconds for which the machine's resolv.conf is not read again.
REREAD_S = 1.0
#: Seconds after which a query over UDP is sent again: a server drops a part of a large burst.
RESEND_S = 1.0
#: Queries that are forwarded at once, for the machine and for one application; each has a socket for every server.
FORWARDS_MAX = 2_048
FORWARDS_PER_CLIENT_MAX = 512
#: Queries that each container may have under way, whatever the others do.
GUARANTEED_QUERIES = 16


async def read_message(reader: asyncio.StreamReader) -> bytes:
    """A message from a TCP connection, where its length precedes it."""
    return await reader.readexactly(int.from_bytes(await reader.readexactly(2)))


def framed(message: bytes) -> bytes:
    """A message as it is sent over TCP."""
    return len(message).to_bytes(2) + message


async def exchange(server: Address, query: bytes, is_tcp: bool) -> bytes:
    """The answer of one server, from a new port; empty if it cannot be reached.  The caller limits the time."""
    try:
        reply = await (_over_tcp if is_tcp else _over_udp)(server, query)
    except OSError, EOFError:
        return b""
    return reply if len(reply) >= HEADER_BYTES and reply[:2] == query[:2] else b""


async def _over_udp(server: Address, query: bytes) -> bytes:
    family, kind, _, _, address = socket.getaddrinfo(
        server[0].encode(), server[1], type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST
    )[0]
    with socket.socket(family, kind | socket.SOCK_NONBLOCK) as link:
        link.connect(address)
        loop = asyncio.get_running_loop()
        link.send(query)
        resends = [loop.call_later(RESEND_S * number, _resend, link, query) for number in (1, 2)]
        try:
            while (reply := await loop.sock_recv(link, TCP_BYTES_MAX))[:2] != query[:2]:
                pass  # a stray or forged packet
        finally:
            for timer in resends:
                timer.cancel()
        return reply


def _resend(link: socket.socket, query: bytes) -> None:
    with suppress(OSError):
        link.send(query)


async def _over_tcp(server: Address, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(*server)
    try:
        writer.write(framed(query))
        return await read_message(reader)
    finally:
        writer.close()


class Forwarder:
    """The queries that are on their way; ``own``: the resolver's addresses, to which it never forwards."""

    def __init__(self, own: Collection[Address]) -> None:
        self._own = own
        self._open = Quota(FORWARDS_MAX, FORWARDS_PER_CLIENT_MAX, GUARANTEED_QUERIES)
        self._machine: tuple[Address, ...] = ()
        self._read_at = -REREAD_S

    def machine_servers(self) -> tuple[Address, ...]:
        """The servers in the machine's resolv.conf, which DHCP may change at any time."""
        if time.monotonic() - self._read_at >= REREAD_S:
            self._read_at = time.monotonic()
            self._machine = tuple((server, 53) for server in machine_conf().servers or ("127.0.0.1",))
        return self._machine

    async def ask(
        self, client: str, servers: Sequence[Address], query: Query, seconds: float, application: str = ""
    ) -> bytes:
        """The first useful answer, or else the last error; empty if no server answers in time.

        A query beyond the limits first waits for its turn, also for up to ``seconds``.
        """
        asker = Asker(client, application or client)
        waiting = [server for server in servers if server not in self._own]
        if not waiting or not await self._open.take(asker, seconds):
            return b""
        asked: set[asyncio.Task[bytes]] = set()
        reply = b""
        deadline = time.monotonic() + seconds
        try:
            while (waiting or asked) and (left := deadline - time.monotonic()) > 0:
                if waiting:
                    asked.add(asyncio.create_task(exchange(waiting.pop(0), query.data, query.is_tcp)))
                timeout = min(NEXT_SERVER_S, left) if waiting else left
                ended, asked = await asyncio.wait(asked, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                for task in ended:
                    reply = task.result() or reply
                    if reply and code_of(reply) not in (Rcode.SERVFAIL, Rcode.REFUSED):
                        return reply
            return reply
        finally:
            self._open.give_back(asker)
            for task in asked:
                task.cancel()
