"""Finds out whether a local engine answers, without making it start programs. Everything here blocks.

To report its version, the engine calls containerd, and also executes ``runc`` and ``docker-init``. A ping does none of
that. So between two requests for the version, the engine gets a ping, and containerd is asked directly.
"""

from __future__ import annotations

import math
import socket
import time
from collections.abc import Callable
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException

from argosy_core.rules.workloads import ENGINE_HUNG_S
from kernel.util.unix_http import UnixConnection

from .settings import engine_run

#: Seconds after which an engine that has kept answering is asked for its version again.
VERSION_VALID_S = 60.0
#: Seconds that a ping and a greeting may each take. After that, the request for the version decides.
_PATIENCE_S = 0.5
#: What a client of HTTP/2 sends first: the preface, and an empty SETTINGS frame (RFC 9113, section 3.4).
_GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
#: Room for the server's own first frames.
_REPLY_BYTES = 256
_UNKNOWN = ("", None, -math.inf)


class EnginePulse:
    """Knows the version of the engine that listens at ``path``."""

    def __init__(self, path: str) -> None:
        self._path = path
        #: The last version that was reported, the run of the engine that did so, and until when it is valid.
        self._known: tuple[str, object, float] = _UNKNOWN

    def doubt(self) -> None:
        """Let the next check ask for the version, because a container is about to depend on ``runc``."""
        self._known = _UNKNOWN

    def version(self, containerd: str, ask: Callable[[float], str]) -> str:
        """Return the version if the engine answers now, or raise what ``ask(seconds)`` raises.

        ``containerd`` is the socket of the engine's containerd, or empty if that is unknown.
        """
        began = time.monotonic()
        run = engine_run(self._path)
        version, known_run, valid_until = self._known
        if containerd and run == known_run and began < valid_until and _both_answer(self._path, containerd):
            return version
        self.doubt()
        version = ask(max(_PATIENCE_S, began + ENGINE_HUNG_S - time.monotonic()))
        self._known = (version, run, began + VERSION_VALID_S)
        return version


def _both_answer(engine: str, containerd: str) -> bool:
    try:
        return _answers_ping(engine) and _answers_greeting(containerd)
    except OSError, HTTPException:
        return False


def _answers_ping(path: str) -> bool:
    with closing(UnixConnection(path, _PATIENCE_S)) as connection:
        connection.request("HEAD", "/_ping")
        return connection.getresponse().status == HTTPStatus.OK


def _answers_greeting(path: str) -> bool:
    """The kernel accepts connections for a process that hangs, but only a working gRPC server sends anything."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(_PATIENCE_S)
        connection.connect(path)
        connection.sendall(_GREETING)
        return bool(connection.recv(_REPLY_BYTES))
