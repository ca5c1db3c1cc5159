"""Reads a container's open ports and memory settings, and requests pages from it.  Everything here blocks."""

from __future__ import annotations

import http.client
import socket
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http import HTTPStatus
from pathlib import Path

import msgspec

from argosy_core.rules import memory_settings
from argosy_core.rules.memory_settings import MemorySettings
from argosy_core.rules.sessions import Observation, Observe, PageRequest

from ...machine.processes import descendants, is_in_container
from ...units import listeners
from ..engine.client import QUERY_S_MAX, Engine, Refused
from . import channels

#: Seconds that a service has for the head of its answer.
_ANSWER_S = 10.0
#: Seconds after which no further request is sent.
_TOTAL_S = 90.0
#: The most processes whose settings are read.
_PROCESSES_MAX = 200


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
    memory = memory_of(pid) if request.reads_memory else None
    statuses = {}
    deadline = time.monotonic() + _TOTAL_S
    addresses = channels.enter_container(found, container) if request.requests else []
    for page in request.requests:
        if time.monotonic() < deadline:
            with suppress(OSError, http.client.HTTPException):
                statuses[page.route] = _status(channels.first_connection(addresses, page.port), page)
    return Observation(is_running=True, ports=ports, statuses=statuses, memory=memory)


def memory_of(pid: int) -> MemorySettings | None:
    """Return the settings of a process and its descendants, which include those of the image and its scripts."""
    parts = []
    for process in [pid, *sorted(descendants(pid))][:_PROCESSES_MAX]:
        command = _strings(process, "cmdline")
        assignments = (text.partition("=") for text in _strings(process, "environ"))
        if command:
            parts.append(memory_settings.read(command, {name: value for name, _, value in assignments}))
    return memory_settings.combined(parts) if parts else None


def _strings(pid: int, file: str) -> list[str]:
    try:
        return list(filter(None, Path(f"/proc/{pid}/{file}").read_text(errors="replace").split("\0")))
    except OSError:  # The process has ended, or this host is not root.
        return []


def _status(connected: socket.socket, page: PageRequest) -> int:
    """Send the request over this connection.  No name is resolved, and no redirect is followed."""
    connected.settimeout(_ANSWER_S)
    headers = page.headers | {"User-Agent": "Argosy", "Accept": "*/*"}
    with closing(http.client.HTTPConnection("container")) as connection:
        connection.auto_open = 0
        connection.sock = connected
        connection.request("GET", page.path, headers=headers)
        with connection.getresponse() as response:
            return response.status
