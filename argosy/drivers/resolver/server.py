"""Serves the resolver's sockets."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from functools import partial

from .answering import Answering
from .clients import LocalSources
from .forwarding import GUARANTEED_QUERIES, framed, read_message
from .messages import BadQuery, Query
from .protocol import CHANGE_BYTES_MAX, TABLE_FILE, Address, Listener, Report, Settings, load_table
from .quota import Asker, Quota

#: Bytes of a query, and the queries that are read before other sockets get their turn.
QUERY_BYTES_MAX = 1_232
BURST_MAX = 64
#: Queries over UDP that wait for an answer, and TCP connections, for the machine and for one application.  Further
#: ones are dropped.
WAITING_MAX = 12_288
WAITING_PER_CLIENT_MAX = 4_096
CONNECTIONS_MAX = 512
CONNECTIONS_PER_CLIENT_MAX = 128
#: The TCP connections that each container may have, whatever the others do.
GUARANTEED_CONNECTIONS = 4
#: Seconds that a TCP connection may take for one query, including the wait for it.
CONNECTION_S = 10.0
#: Seconds between two reports of the number of queries, and after one that had no new queries.
REPORT_S = 1.0
IDLE_REPORT_S = 3.0


class Server:
    """One life of the resolver; ``directory`` is a descriptor."""

    def __init__(self, settings: Settings, directory: int) -> None:
        self._settings = settings
        self._directory = directory
        self._answering = Answering(settings, load_table(TABLE_FILE, directory))
        self._local = LocalSources()
        self._waiting: dict[asyncio.Task[None], Asker] = {}
        self._queries = Quota(WAITING_MAX, WAITING_PER_CLIENT_MAX, GUARANTEED_QUERIES)
        self._connections = Quota(CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX, GUARANTEED_CONNECTIONS)

    async def run(self, control: socket.socket, sockets: list[socket.socket]) -> None:
        """Serve until the host process says to exit, or its directory is removed."""
        loop = asyncio.get_running_loop()
        host = self._answering.host
        servers = [
            await asyncio.start_unix_server(host.serve, sock=control, limit=CHANGE_BYTES_MAX, cleanup_socket=False)
        ]
        for listener, udp, tcp in zip(self._settings.listeners, sockets[::2], sockets[1::2], strict=True):
            udp.setblocking(False)
            loop.add_reader(udp, self._read, listener, udp)
            servers.append(await asyncio.start_server(partial(self._converse, listener), sock=tcp))
        pause_s = REPORT_S
        while not host.quit.is_set() and os.fstat(self._directory).st_nlink:
            before = dict(self._answering.queries)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(host.quit.wait(), pause_s)
            host.report(Report(queries=self._answering.queries))
            pause_s = IDLE_REPORT_S if self._answering.queries == before else REPORT_S

    def _read(self, listener: Listener, udp: socket.socket) -> None:
        """The hot path: two system calls and two lookups for a cached answer."""
        cached = self._answering.cache.by_client
        receive = udp.recvfrom
        send = udp.sendto
        hits = 0
        try:
            for _ in range(BURST_MAX):
                data, sender = receive(QUERY_BYTES_MAX)
                try:
                    send(data[:2] + cached[sender[0]][data[2:]], sender)
                    hits += 1
                except KeyError:
                    self._on_datagram(listener, udp, data, sender)
        except OSError:
            pass  # no query is left, or an answer could not be sent; the client asks again
        self._answering.queries["answered"] += hits

    def _may_ask(self, source: str) -> bool:
        if self._local.contains(source, self._answering.host.table.scope.subnet_of(source)):
            return True
        self._answering.queries["refused"] += 1
        return False

    def _on_datagram(self, listener: Listener, udp: socket.socket, data: bytes, sender: Address) -> None:
        source = sender[0]
        if not self._may_ask(source):
            return  # without an answer: the address may be forged
        try:
            query = Query(data, is_tcp=False)
        except BadQuery as error:
            self._answering.queries["refused"] += 1
            if error.reply:
                udp.sendto(error.reply, sender)
            return
        asker = self._answering.asker(source)
        if reply := self._answering.at_once(source, query):
            udp.sendto(reply, sender)
        elif self._queries.try_take(asker):
            task = asyncio.create_task(self._answer_later(listener, udp, query, sender))
            self._waiting[task] = asker
            task.add_done_callback(self._on_answered)
        else:
            self._answering.queries["failed"] += 1

    async def _answer_later(self, listener: Listener, udp: socket.socket, query: Query, sender: Address) -> None:
        reply = await self._answering.later(listener, sender[0], query)
        with contextlib.suppress(OSError):
            udp.sendto(reply, sender)

    def _on_answered(self, task: asyncio.Task[None]) -> None:
        self._queries.give_back(self._waiting.pop(task))

    async def _converse(self, listener: Listener, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        source = (writer.get_extra_info("peername") or [""])[0]
        asker = self._answering.asker(source)
        if not source or not self._may_ask(source) or not self._connections.try_take(asker):
            writer.close()
            return
        try:
            while True:
                async with asyncio.timeout(CONNECTION_S):
                    query = Query(await read_message(reader), is_tcp=True)
                    writer.write(framed(await self._answering.later(listener, source, query)))
                    await writer.drain()
        except BadQuery as error:
            writer.write(framed(error.reply) if error.reply else b"")
        except OSError, EOFError:
            writer.transport.abort()
        finally:
            self._connections.give_back(asker)
            writer.close()
