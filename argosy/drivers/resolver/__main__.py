"""``python -m argosy.drivers.resolver DIRECTORY SETTINGS FD...``, with a UDP and a TCP socket for each listener.

This process is the resolver's guard.  It holds the sockets and replaces the child that serves them, so that queries
wait for the next one instead of being lost.  Neither keeps any privilege.
"""

from __future__ import annotations

import ctypes
import gc
import os
import signal
import socket
import sys
import time
from functools import partial

import uvloop
from dns import _features as dns_features
lazy import dns.rdata

from ..machine import descriptors, lean_imports, priority
from ..shim.child import PR_SET_NO_NEW_PRIVS, PR_SET_PDEATHSIG
from .protocol import SOCKET_FILE, Settings
lazy from .server import Server

#: The id of its user and group, which Debian reserves and systemd leaves unused.  Units that run as ``nobody``, or with
#: DynamicUser=, cannot signal it.
OWN_ID = 65529
#: The least time between two starts of the child, in seconds.
RESTART_S = 0.2
#: The buffer for unread queries.  The kernel doubles it, and counts about 1 KiB for each query.
RECEIVE_BYTES = 4 * 1024 * 1024
_SO_RCVBUFFORCE = 33


def main() -> None:
    """Detach; the caller's child exits with 0 once the control socket listens."""
    folder = sys.argv[1]
    settings = Settings.load(sys.argv[2].encode())
    sockets = [socket.socket(fileno=int(number)) for number in sys.argv[3:]]
    directory = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    control = _listen(directory)
    descriptors.raise_limit()
    for udp in sockets[::2]:
        _enlarge_buffer(udp)
    _load_dns()
    new_server = partial(Server, settings, directory)  # This imports it: without privileges, it may be out of reach.
    priority.reset()  # that of the host process: any container can keep the resolver busy
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    if os.getuid() == 0:
        os.setgroups([])
        os.setgid(OWN_ID)
        os.setuid(OWN_ID)
    if os.fork():
        os._exit(0)
    null = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):
        os.dup2(null, stream)
    gc.freeze()  # A collection in the child would copy the memory that it shares with this process.
    while True:
        began = time.monotonic()
        guard = os.getpid()
        if not (child := os.fork()):
            libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # the host process then replaces both
            os._exit(_serve(new_server(), control, sockets) if os.getppid() == guard else 1)
        if os.waitpid(child, 0)[1] == 0:
            return
        time.sleep(max(began + RESTART_S - time.monotonic(), 0.0))


def _load_dns() -> None:
    """Import all of dnspython that a query can need. Names arrive encoded, so its 3 MiB for Unicode are left out."""
    lean_imports.drop_annotations()
    dns_features.force("idna", False)
    dns.rdata.load_all_types()  # type: ignore[no-untyped-call]


def _enlarge_buffer(udp: socket.socket) -> None:
    """The default buffer drops all but about 250 queries of a burst.  Only root may exceed ``net.core.rmem_max``."""
    try:
        udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, RECEIVE_BYTES)
    except PermissionError:
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BYTES)


def _listen(directory: int) -> socket.socket:
    """The socket for the host process, which no other user can open."""
    path = f"/proc/self/fd/{directory}/{SOCKET_FILE}"  # the path of a socket is limited to 107 bytes
    if os.path.exists(path):
        os.unlink(path)
    control = socket.socket(socket.AF_UNIX)
    os.umask(0o077)
    control.bind(path)
    control.listen()
    return control


def _serve(server: Server, control: socket.socket, sockets: list[socket.socket]) -> int:
    """Returns the child's exit status."""
    try:
        uvloop.new_event_loop().run_until_complete(server.run(control, sockets))
    except BaseException:  # the child must never return into the guard's loop
        return 1
    return 0


if __name__ == "__main__":
    main()
