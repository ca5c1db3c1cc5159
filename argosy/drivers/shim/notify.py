"""Reads the messages of sd_notify(3), for shims and for the relay of units that systemd runs."""

import os
import socket
import struct
from collections.abc import Callable

#: Longest message, in bytes, and longest value that is kept from one, in characters.
MESSAGE_BYTES_MAX = 4096
VALUE_CHARS_MAX = 512
#: Fields that the next host process must know.
KEPT_FIELDS = ("READY", "STATUS", "WATCHDOG_USEC")
#: ``struct ucred``: pid, uid and gid of the sender.
CREDENTIALS = struct.Struct("3i")


def receive(source: socket.socket, handle: Callable[[tuple[int, ...], dict[str, str]], None]) -> bool:
    """Call ``handle`` with the credentials and the fields of the next message; returns whether there was one."""
    try:
        data, ancillary, _, _ = source.recvmsg(MESSAGE_BYTES_MAX, 4096, socket.MSG_CMSG_CLOEXEC)
    except OSError:
        return False
    sender: tuple[int, ...] = (0, 0, 0)
    descriptors = b""
    for level, kind, content in ancillary:
        if level == socket.SOL_SOCKET and kind == socket.SCM_CREDENTIALS:
            sender = CREDENTIALS.unpack(content[: CREDENTIALS.size])
        elif level == socket.SOL_SOCKET and kind == socket.SCM_RIGHTS:
            descriptors += content[: len(content) // 4 * 4]
    handle(sender, _fields(data))
    for (fd,) in struct.iter_unpack("i", descriptors):
        os.close(fd)  # BARRIER=1 waits for this; FDSTORE=1 is not supported
    return True


def _fields(data: bytes) -> dict[str, str]:
    fields = {}
    for line in data.decode("utf-8", "replace").split("\n"):
        key, equals, value = line.partition("=")
        if equals and key.isascii() and key.replace("_", "").isalnum():
            fields[key] = value[:VALUE_CHARS_MAX]
    return fields
