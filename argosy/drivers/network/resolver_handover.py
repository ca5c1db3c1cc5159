"""Ends a resolver but keeps its sockets open, so that queries wait for its successor instead of being refused.

The kernel copies the sockets, because the resolvers of earlier versions cannot send them.
"""

from __future__ import annotations

import logging
import os
import socket
import struct
from contextlib import ExitStack
from itertools import takewhile
from pathlib import Path

from ..machine import linux
from ..resolver.protocol import QUIT, REPORT_BYTES_MAX, Address

logger = logging.getLogger("argosy.names")

Sockets = dict[tuple[Address, socket.SocketKind], socket.socket]
_UCRED = struct.Struct("iII")


def retire(control_path: str, timeout_s: float) -> Sockets:
    """Make a resolver exit, and return the sockets on which it listened.  It blocks, and raises ``OSError``."""
    with socket.socket(socket.AF_UNIX) as control, ExitStack() as on_failure:
        control.settimeout(timeout_s)
        # SO_PEERCRED would name the process that began to listen, which has exited.
        control.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        control.connect(control_path)
        sockets: Sockets = {}
        for _, _, credentials in control.recvmsg(1, socket.CMSG_SPACE(_UCRED.size))[1]:
            try:
                for held in _copy_sockets(_UCRED.unpack(credentials)[0], on_failure):
                    sockets[held.getsockname()[:2], held.type] = held
            except OSError as error:
                logger.warning("lookups may fail for a moment: cannot keep the resolver's sockets: %s", error)
        control.sendall(QUIT)
        while control.recv(REPORT_BYTES_MAX):
            pass
        if sockets:
            on_failure.pop_all()
        return sockets


def _copy_sockets(pid: int, owner: ExitStack) -> list[socket.socket]:
    """Copy the sockets whose descriptors end a resolver's command line."""
    process = linux.pidfd_open(pid)
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").split(b"\0")
        return [
            owner.enter_context(socket.socket(fileno=linux.pidfd_getfd(process, int(number))))
            for number in takewhile(bytes.isdigit, reversed(arguments))
        ]
    finally:
        os.close(process)
