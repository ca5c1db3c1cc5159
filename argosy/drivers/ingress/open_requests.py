"""What a worker of HAProxy still has open to the servers of routes: requests, which end, and streams, which do not."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import NamedTuple

from argosy_core.rules.ingress.haproxy import config

from .control import SERVERS, Control

#: The backend and the name of a server.
ServerId = tuple[str, str]
#: Commands that are sent in one line.
COMMANDS_MAX = 100
_STREAM_COUNT = re.compile(r" key=(\S+) .* conn_cur=(\d+)")
_SESSION = re.compile(r"^(0x[0-9a-f]+): .*? be=(\S+) srv=(\S+) ", re.MULTILINE)


class Open(NamedTuple):
    """The servers that are in use."""

    busy: set[ServerId]  # by a request that is no stream
    streaming: set[ServerId]  # by nothing but WebSockets, event streams and the connections of TCP routes

    @property
    def servers(self) -> set[ServerId]:
        """Those of either kind."""
        return self.busy | self.streaming


def read(control: Control, backends: Iterable[str] = ("-1",), old_worker: int = 0) -> Open:
    """Ask about some backends, by default all.  Streams are counted last, so that one that ends hides no request."""
    counts = {
        (proxy, name): count
        for backend in backends
        for proxy, name, *figures in control.table(SERVERS, ("pxname", "svname", "qcur", "scur"), backend, old_worker)
        if proxy.startswith(config.ROUTE_PREFIX) and name != config.HOLD and (count := sum(map(int, figures)))
    }
    streams = dict(_STREAM_COUNT.findall(control.ask(f"show table {config.STREAMS}", old_worker))) if counts else {}
    busy = {server for server, count in counts.items() if count > int(streams.get(config.stream_key(*server), 0))}
    busy = {server for server in busy if not server[0].startswith(config.STREAM_PREFIXES)}
    return Open(busy, counts.keys() - busy)


def close(control: Control, servers: Collection[ServerId], old_worker: int = 0) -> None:
    """End all that is open to these servers.  A replaced worker accepts that command only for single sessions."""
    if servers and old_worker:
        sessions = _SESSION.findall(control.ask("show sess", old_worker))
        commands = [f"shutdown session {session}" for session, backend, name in sessions if (backend, name) in servers]
        for first in range(0, len(commands), COMMANDS_MAX):
            control.ask(f"; @!{old_worker} ".join(commands[first : first + COMMANDS_MAX]), old_worker)
    else:
        for backend, name in servers:
            control.run(f"shutdown sessions server {backend}/{name}")
