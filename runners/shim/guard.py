"""The shim's beginning, and its guard: a parent that does nothing, until the shim dies.

What a unit needs to go on is held by both: the pipe of its output, its notify socket, the door for the host process,
the lock of its folder, and output that was read and is not in the log yet.  Both are sub-reapers, so when the shim is
killed the unit's processes become the guard's own: it goes on as their shim, and hears how they end.  It has no guard
itself; what it starts dies with it, as the fence asks for.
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
    """``DIRECTORY LEASE_FILE|-``: returns in the first process once there is a shim."""
    directory, lease_path = sys.argv[1], sys.argv[2]
    os.chdir(directory)
    ready_write = daemonize({b".": 0, b"b": BUSY})
    lock = os.open("shim.lock", os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.write(ready_write, b"b")
        return
    doors = Descriptors(lock)
    shim = os.fork()
    child.libc.prctl(child.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    if shim == 0:
        made = Shim(lease_path, doors, guarded=True)
        os.write(ready_write, b".")
        os.close(ready_write)
        doors.spool.begun = True
        made.run()
        doors.close()
        return
    os.close(ready_write)
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    _, status = os.waitpid(shim, 0)
    if status == 0 or not doors.spool.begun:
        return
    heir = Shim(lease_path, doors, guarded=False)
    heir.inherit()
    heir.run()
    doors.close()
