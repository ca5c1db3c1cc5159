"""Reaches the files and the ports of a container without a program inside it.  Everything here blocks."""

from __future__ import annotations

import base64
import io
import json
import posixpath
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.sessions import PIECE_BYTES, Copy, PathKind

from ...machine.linux import CLONE_NEWNET, libc
from ...machine.processes import is_in_container
from ..engine.client import ADDRESS, CHANGE_S_MAX, QUERY_S_MAX, Engine, Refused
from .uploads import received

#: Seconds that a port has to accept a connection.
CONNECT_S_MAX = 5.0
#: Go's ``fs.ModeDir``.
_FOLDER = 1 << 31


def copy(
    engine: Engine, container: str, request: Copy, hand_over: Callable[[socket.socket], None], spool: Path | None = None
) -> None:
    """Serve a request over a new socket.  The engine resolves all links within the container's root.

    ``spool``: the folder in which an upload waits until it is complete.
    """
    ours, theirs = socket.socketpair()
    for end in (ours, theirs):
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, PIECE_BYTES)
    hand_over(theirs)

    def work(client: Any) -> None:
        url = f"{client.base_url}/v{client.api_version}/containers/{container}/archive"
        path = request.path
        if request.follows_link:
            path = _stat(client, url, path).get("linkTarget") or path
        if request.action == "stat":
            found = _stat(client, url, path)
            mounts = engine.user_and_mounts(container)[1]
            is_mounted = any(f"{posixpath.normpath(path)}/".startswith(f"{one}/") for one in mounts if mounts[one])
            kind = PathKind(
                "missing" if not found else "folder" if found["mode"] & _FOLDER else "file", path, is_mounted
            )
            ours.sendall(msgspec.json.encode(kind))
        elif request.action == "read":
            headers = {"Accept-Encoding": "identity"}
            with client.get(url, params={"path": path}, headers=headers, stream=True, timeout=CHANGE_S_MAX) as response:
                _check(response, path)
                while piece := response.raw.read(PIECE_BYTES):
                    ours.sendall(piece)
        else:
            params = {"path": path, "noOverwriteDirNonDir": "true"}
            pieces = iter(partial(upload.read, PIECE_BYTES), b"")
            _check(client.put(url, params=params, data=pieces, timeout=CHANGE_S_MAX), path)

    with ours, received(ours, spool) if request.action == "write" else io.BytesIO() as upload:
        engine.call(CHANGE_S_MAX, work)


def _stat(client: Any, url: str, path: str) -> dict[str, Any]:
    response = client.head(url, params={"path": path}, timeout=CHANGE_S_MAX)
    if response.status_code == 404:
        return {}
    _check(response, path)
    return dict(json.loads(base64.b64decode(response.headers["X-Docker-Container-Path-Stat"])))


def _check(response: Any, path: str) -> None:
    if response.status_code == 404:
        raise Refused(f"{path}: no such file or folder in the container", 404)
    if not response.ok:
        reason = response.json().get("message") if response.content else "the engine cannot examine it"
        raise Refused(f"{path}: {reason}", response.status_code)


def connect(engine: Engine, container: str, port: int, hand_over: Callable[[socket.socket], None]) -> None:
    """Connect to a port.  The calling thread stays in the container's network, and must not be used again."""
    found = engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
    hand_over(first_connection(enter_container(found, container), port))


def enter_container(found: dict[str, Any], container: str) -> list[str]:
    """Move the calling thread into the network of an inspected container, and return the container's addresses.

    Loopback comes last: PostgreSQL's image, for one, asks for no password there.
    """
    if not is_in_container(found["State"]["Pid"], container):
        raise OSError("the container runs on a remote Docker engine, which this host cannot enter")
    addresses = [one["IPAddress"] for one in found["NetworkSettings"]["Networks"].values() if one["IPAddress"]]
    if not addresses and (shared := (found["Config"].get("Labels") or {}).get(ADDRESS)):  # of its pod or its seal
        addresses = [shared]
    if enter_network(found["State"]["Pid"], container):
        addresses += ["127.0.0.1", "::1"]
    return addresses


def first_connection(addresses: list[str], port: int) -> socket.socket:
    """Connect to a port at the first of a container's addresses that accepts it."""
    for address in addresses:
        with suppress(OSError):
            connected = socket.create_connection((address, port), CONNECT_S_MAX)
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connected
    raise OSError(f"nothing accepts connections at port {port} of the container")


def enter_network(pid: int, container: str) -> bool:
    """Move the calling thread into the network namespace of a container; False if this host is not root."""
    with suppress(PermissionError), open(f"/proc/{pid}/ns/net", "rb") as namespace:
        return is_in_container(pid, container) and libc.setns(namespace.fileno(), CLONE_NEWNET) == 0
    return False
