"""Forwards the connections to a local port to a container, each in a session of its own."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from contextlib import closing, suppress

from actors.operator.verbs.apps import service as verbs
from actors.operator.verbs.apps.service import Replica

from ..session import ClientSession, warn
from ..units.relay import LOSSES, STOP_S, Relay
from .containers import exchange_with

#: Connections at a time; each takes two threads and five descriptors.
CONNECTIONS_MAX = 100
#: Finds the container anew for each connection, so that a deployment does not end the forwarding.
Locate = Callable[[ClientSession], Replica]


def serve(session: ClientSession, listener: socket.socket, locate: Locate, port: int) -> None:
    """Forward connections until this thread is interrupted."""
    carriers: dict[threading.Thread, socket.socket] = {}
    try:
        while True:
            connection, _ = listener.accept()
            carriers = {thread: one for thread, one in carriers.items() if thread.is_alive()}
            if len(carriers) >= CONNECTIONS_MAX:
                warn(f"connections_max: a connection was refused, because {CONNECTIONS_MAX} are open")
                connection.close()
                continue
            thread = threading.Thread(target=_carry, args=(session.twin(), connection, locate, port), daemon=True)
            thread.start()
            carriers[thread] = connection
    finally:
        for connection in carriers.values():
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        for thread in carriers:
            thread.join(STOP_S / len(carriers))


def _carry(session: ClientSession, connection: socket.socket, locate: Locate, port: int) -> None:
    """An exit, which has printed its reason, ends only this connection."""
    with closing(session), connection, suppress(SystemExit, ConnectionError):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        replica = locate(session)
        about = exchange_with(replica, session.fetch(verbs.FORWARD.query(replica.unit, replica.machine, port)))
        try:
            error = Relay(session, about, connection.fileno()).run(lambda _, data: connection.sendall(data)).error
        except LOSSES as loss:
            error = f"the connection was lost: {loss}"
        if error:
            warn(f"{replica.unit}: {error}")
