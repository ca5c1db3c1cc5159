"""Receives the messages of sd_notify(3) of all units, also while there is no host process.

systemd holds their socket, so they wait there while this process is replaced.  They go to the host process,
which decides what they mean.  systemd gets a copy of the fields that it needs: another main process,
and the status that ``systemctl status`` shows.
"""

import os
import socket
from collections import deque
from typing import Any

from ..shim.link import Link
from ..shim.notify import CREDENTIALS, receive

#: Messages that wait for a host process; the oldest are dropped.
WAITING_MAX = 10_000
#: Messages handled in one turn, so that they do not delay the fence.
TURN_MAX = 100
SYSTEMD = "/run/systemd/notify"
#: The first socket that systemd hands over (sd_listen_fds(3)).
_LISTEN_FDS_START = 3
_COPIED = ("MAINPID", "STATUS")


def listen(path: str) -> socket.socket:
    """Listen on a Unix socket that only root may connect to."""
    try:
        os.unlink(path)
    except FileNotFoundError:
        pass
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    old = os.umask(0o177)
    listener.bind(path)
    os.umask(old)
    listener.listen(4)
    return listener


def service_of(pid: int) -> str:
    """The service that a process belongs to; empty if that is unknown."""
    try:
        with open(f"/proc/{pid}/cgroup") as file:
            paths = [line.rstrip("\n").split(":", 2) for line in file]
    except OSError:
        return ""
    for number, controllers, path in paths:
        if controllers == "name=systemd" or number == "0":
            found = [part for part in path.split("/") if part.endswith(".service")]
            if found:
                return found[0].removeprefix("_")
    return ""


class Relay:
    """Forwards notifications to the host process.  ``folder`` gets the socket ``host``, to which that connects."""

    def __init__(self, folder: str) -> None:
        self.notify = socket.socket(fileno=_LISTEN_FDS_START)
        self.notify.setblocking(False)
        self.link = Link(listen(f"{folder}/host"))
        self.waiting: deque[dict[str, Any]] = deque(maxlen=WAITING_MAX)
        self._systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)

    def readers(self) -> list[socket.socket]:
        """The sockets that :meth:`serve` reads."""
        return [self.notify, self.link.server, *([self.link.client] if self.link.client is not None else [])]

    def writers(self) -> list[socket.socket]:
        """The sockets with unsent output."""
        return [self.link.client] if self.link.client is not None and self.link.waiting else []

    def serve(self, ready: list[socket.socket]) -> None:
        """Serve the sockets that are ready."""
        if self.link.client in ready:
            self.link.receive()  # nothing, or the end of the connection
        if self.link.server in ready:
            self.link.accept()
            while self.waiting and self.link.client is not None:
                self.link.push(self.waiting.popleft())
        if self.notify in ready:
            for _ in range(TURN_MAX):
                if not receive(self.notify, self._relay):
                    break
        self.link.send()

    def _relay(self, sender: tuple[int, ...], fields: dict[str, str]) -> None:
        service = service_of(sender[0])
        if not fields or not service:
            return
        event = {"service": service, "pid": sender[0], "said": fields}
        if self.link.client is not None:
            self.link.push(event)
        elif set(fields) != {"WATCHDOG"}:  # frequent, and useless later
            self.waiting.append(event)
        copy = "\n".join(f"{key}={fields[key]}" for key in _COPIED if key in fields)
        if copy:
            credentials = [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, CREDENTIALS.pack(*sender))]
            try:
                self._systemd.sendmsg([copy.encode()], credentials, 0, SYSTEMD)
            except OSError:
                pass  # the process has ended
