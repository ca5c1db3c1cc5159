"""Carries a client's connection to a host through the system's ssh, for machines whose transport port is closed.

ssh only forwards bytes.  TLS runs inside the tunnel, so the certificates of the context still identify both sides.
The user's configuration of ssh stays in force, including its check of host keys.

The first attempts run with ``BatchMode``, because the prompts of several endpoints would mix.
"""

from __future__ import annotations

import os
import re
import socket
import sys
import threading
from contextlib import suppress
from dataclasses import dataclass
lazy import subprocess
lazy import tempfile

#: Seconds that ssh has to connect, to log in and to open the tunnel, unless it may ask questions.
OPEN_S = 20.0
_OPTIONS = ("ConnectTimeout=5", "ServerAliveInterval=5", "ServerAliveCountMax=3", "ForwardAgent=no")
#: Context files are handed around, and ssh may pass a destination to a shell, as part of its ``ProxyCommand``.
_DESTINATION = re.compile(r"[\w\[][\w.@:/%+\[\]-]*", re.ASCII)
_ADDRESS = re.compile(r"[\w\[][\w.:%\[\]-]*:\d+", re.ASCII)
#: What ssh says if it would have needed a password, a passphrase, or the confirmation of a host key.
_NEEDS_ANSWER = re.compile("Permission denied|Host key verification failed")
_COMPLAINT_BYTES_MAX = 4096
_COMPLAINT_LINES = 2


@dataclass(frozen=True, slots=True)
class Tunnel:
    """The way to one host; raises ``ValueError``."""

    destination: str  # as ssh takes it
    address: str  # on which the host listens, as seen from that machine

    def __post_init__(self) -> None:
        if not _DESTINATION.fullmatch(self.destination):
            raise ValueError(f"{self.destination[:100]!r} is not a destination of ssh, such as root@203.0.113.1")
        if not _ADDRESS.fullmatch(self.address):
            raise ValueError(f"{self.address[:100]!r} is not an address, such as 10.0.0.1:7001")

    def for_user(self, user: str) -> Tunnel:
        """The same way for another user; without a name, ssh chooses one."""
        scheme, slashes, rest = self.destination.rpartition("://")
        return Tunnel(f"{scheme}{slashes}{user and f'{user}@'}{rest.rpartition('@')[2]}", self.address)


class SshProcess:
    """One ssh that forwards ``socket``; raises ``OSError`` if it cannot be started."""

    def __init__(self, tunnel: Tunnel, may_prompt: bool) -> None:
        options = _OPTIONS if may_prompt else (*_OPTIONS, "BatchMode=yes")
        self.socket, far = socket.socketpair()
        # not a pipe, which a persistent master would keep open
        self._complaints = tempfile.TemporaryFile()  # noqa: SIM115 - close() closes it
        try:
            self._process = subprocess.Popen(
                ["ssh", *(f"-o{option}" for option in options), "-W", tunnel.address, "--", tunnel.destination],
                stdin=far.fileno(),
                stdout=far.fileno(),
                stderr=self._complaints,
                # BatchMode does not reach the ssh of a ProxyJump, but without a terminal that cannot ask either.
                start_new_session=not may_prompt,
                env=None if may_prompt else os.environ | {"SSH_ASKPASS_REQUIRE": "never"},
            )
        except OSError:
            self.socket.close()
            self._complaints.close()
            raise
        finally:
            far.close()

    def complaint(self) -> str:
        """The last lines of ssh's error output."""
        descriptor = self._complaints.fileno()
        start = max(0, os.fstat(descriptor).st_size - _COMPLAINT_BYTES_MAX)
        lines = os.pread(descriptor, _COMPLAINT_BYTES_MAX, start).decode(errors="replace").splitlines()
        return " ".join(filter(str.isprintable, lines[-_COMPLAINT_LINES:]))

    def release(self) -> None:
        """Let ssh finish its login, after which the closed socket ends it.  OpenSSH penalizes an aborted login."""

        def reap() -> None:
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(OPEN_S)
            self.close()

        threading.Thread(target=reap, name="ssh", daemon=True).start()

    def close(self) -> None:
        """End ssh."""
        self._process.terminate()
        self._process.wait()
        self._complaints.close()


def could_ask_user(complaint: str) -> bool:
    """Whether an attempt that has failed with this text may succeed if ssh asks a question at the terminal."""
    has_terminal = all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stderr))
    return has_terminal and _NEEDS_ANSWER.search(complaint) is not None
