"""Lets a browser on this machine reach an address among the namespaces, to which there is no route."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from typing import NoReturn

_PIECE_BYTES = 65536


def forward(listener: socket.socket, target: tuple[str, int]) -> NoReturn:
    """Relay each connection to ``target``, in the network namespace of the calling thread."""
    while True:
        near, _ = listener.accept()
        threading.Thread(target=_relay, args=(near, target), daemon=True).start()


def _relay(near: socket.socket, target: tuple[str, int]) -> None:
    with suppress(OSError), near, socket.create_connection(target) as far:
        back = threading.Thread(target=_copy, args=(far, near), daemon=True)
        back.start()
        _copy(near, far)
        back.join()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(_PIECE_BYTES):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
