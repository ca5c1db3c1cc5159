"""Reads which ports a container has opened, and requests pages from it.  Everything here blocks."""

from __future__ import annotations

import http.client
import socket
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http import HTTPStatus

import msgspec

from fleet.sessions import Observation, Observe, PageRequest

from ..machine.processes import descendants, is_in_container
from ..units import listeners
from . import channels
from .engine import QUERY_S_MAX, Engine, Refused

#: Seconds that a service has for the head of its answer.
_ANSWER_S = 10.0
#: Seconds after which no further request is sent.
_TOTAL_S = 90.0


def observe(engine: Engine, container: str, request: Observe, hand_over: Callable[[socket.socket], None]) -> None:
    """Write an :class:`Observation` to a new socket.  The calling thread must not be used again."""
    try:
        seen = _observation(engine, container, request)
    except Refused as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        seen = Observation()
    ours, theirs = socket.socketpair()
    hand_over(theirs)
    with ours:
        ours.sendall(msgspec.json.encode(seen))


def _observation(engine: Engine, container: str, request: Observe) -> Observation:
    found = engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
    if not (pid := found["State"]["Pid"]):
        return Observation()
    if not is_in_container(pid, container):
        if engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))["State"]["Pid"] != pid:
            return Observation()
        raise OSError("the container runs on a remote Docker engine, which this host cannot enter")
    ports = listeners.open_ports(pid, descendants(pid))
    statuses, deadline = {}, time.monotonic() + _TOTAL_S
    addresses = channels.enter_container(found, container) if request.requests else []
    for page in request.requests:
        if time.monotonic() < deadline:
            with suppress(OSError, http.client.HTTPException):
                statuses[page.route] = _status(channels.first_connection(addresses, page.port), page)
    return Observation(is_running=True, ports=ports, statuses=statuses)


def _status(connected: socket.socket, page: PageRequest) -> int:
    """Send the request over this connection.  No name is resolved, and no redirect is followed."""
    connected.settimeout(_ANSWER_S)
    headers = {"Host": page.host, "X-Forwarded-Proto": page.scheme, "User-Agent": "Argosy", "Accept": "*/*"}
    with closing(http.client.HTTPConnection("container")) as connection:
        connection.auto_open = 0
        connection.sock = connected
        connection.request("GET", page.path, headers=headers)
        with connection.getresponse() as response:
            return response.status
