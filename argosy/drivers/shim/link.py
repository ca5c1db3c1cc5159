"""The connection to the host process: commands from it and events to it, as lines of JSON."""

import json
import socket

#: Exit status of a shim whose directory has another one already.
BUSY = 75
#: Longest command from the host process, and most unsent output for it, in bytes.
LINE_BYTES_MAX = 4 * 1024 * 1024
WAITING_BYTES_MAX = 1024 * 1024


class Link:
    """At most one host process; a new connection replaces the previous one."""

    def __init__(self, server: socket.socket) -> None:
        self.server = server
        self.client: socket.socket | None = None
        self.buffer = b""
        self.waiting = b""  # for the host process to read

    def accept(self) -> None:
        connection, _ = self.server.accept()
        self.drop()
        connection.setblocking(False)
        self.client = connection
        self.buffer = b""

    def drop(self) -> None:
        if self.client is not None:
            self.client.close()
        self.client = None
        self.waiting = b""

    def receive(self) -> list[dict]:
        """The commands that have arrived completely."""
        try:
            data = self.client.recv(65536)
        except BlockingIOError:
            return []
        except OSError:
            data = b""
        if not data or len(self.buffer) > LINE_BYTES_MAX:
            self.drop()
            return []
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        return [json.loads(line) for line in lines]

    def push(self, event: dict) -> None:
        """Send an event to the host process, and disconnect it if it does not read."""
        self.waiting += json.dumps(event).encode() + b"\n"
        if len(self.waiting) > WAITING_BYTES_MAX:
            self.drop()
        else:
            self.send()

    def send(self) -> None:
        if self.client is None or not self.waiting:
            return
        try:
            self.waiting = self.waiting[self.client.send(self.waiting) :]
        except BlockingIOError:
            pass
        except OSError:
            self.drop()
