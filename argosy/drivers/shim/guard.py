"""Starts the shim and its guard, a parent process that takes over if the shim dies.

Both hold what the unit needs: its output pipe, its notify socket, the listener for the host process, the lock of its
directory, and output that was read but not yet logged.  Both are subreapers, so when the shim is killed the unit's
processes become children of the guard, which continues as their shim and gets their exit statuses.  It has no guard
itself, so the processes that it starts die with it: nothing else would enforce the fence for them.
"""

import fcntl
import os
import signal
import sys

from ..machine.daemon import daemonize
from . import child
from .descriptors import Descriptors
from .link import BUSY
from .shim import Shim


def main() -> None:
    """``DIRECTORY LEASE_FILE|-``: the first process exits once the shim is running."""
    directory = sys.argv[1]
    lease_path = sys.argv[2]
    os.chdir(directory)
    ready_write = daemonize({b".": 0, b"b": BUSY})
    lock = os.open("shim.lock", os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.write(ready_write, b"b")
        return
    descriptors = Descriptors(lock)
    shim = os.fork()
    child.libc.prctl(child.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    if shim == 0:
        worker = Shim(lease_path, descriptors, guarded=True)
        os.write(ready_write, b".")
        os.close(ready_write)
        descriptors.spool.has_shim_started = True
        worker.run()
        descriptors.close()
        return
    os.close(ready_write)
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    _, status = os.waitpid(shim, 0)
    if status == 0 or not descriptors.spool.has_shim_started:
        return
    successor = Shim(lease_path, descriptors, guarded=False)
    successor.take_over()
    successor.run()
    descriptors.close()
