"""Detaches a shim or a guard from the host process that started it.  Standard library only."""

import os
import sys


def daemonize(statuses: dict[bytes, int]) -> int:
    """Continue in a child with its own session and without inherited descriptors; returns a pipe to the parent.

    The parent waits for one byte on that pipe and exits with the status that ``statuses`` has for it, otherwise with 1.
    """
    ready_read, ready_write = os.pipe()
    if os.fork():
        os.close(ready_write)
        sys.exit(statuses.get(os.read(ready_read, 1), 1))
    os.close(ready_read)
    os.setsid()
    null = os.open("/dev/null", os.O_RDWR)
    for fd in (0, 1, 2):
        os.dup2(null, fd)
    os.closerange(3, ready_write)
    return ready_write
