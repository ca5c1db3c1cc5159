"""Tells the container guard where to send its reports, and with which token."""

from __future__ import annotations

import json
import secrets
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from kernel.ports.guard_reports import token_hash
from kernel.util.atomic_file import write_atomically
from kernel.util.host_port import split_host_port

from ..guard_reports import CONTACTS_FILE

#: Seconds after which host names are looked up again.
_LOOK_UP_S = 60.0
#: The most addresses that a guard reports to.
_ADDRESSES_MAX = 32


class GuardContacts:
    """The guard cannot look names up, because that reads files.  Each host process has a new token."""

    def __init__(self, base: Path) -> None:
        self._path = base / CONTACTS_FILE
        self._token = secrets.token_hex(16)
        self.token_hash = token_hash(self._token)
        self._resolved: dict[str, list[tuple[str, int]]] = {}
        self._voters: Sequence[str] = ()
        self._updated_at = 0.0
        self._written = b""

    def is_current(self, voters: Sequence[str]) -> bool:
        """Whether :meth:`update` would have nothing to do."""
        return voters == self._voters and time.monotonic() - self._updated_at < _LOOK_UP_S

    def update(self, voters: Sequence[str]) -> None:
        """Write the file if it has changed; ``voters`` are transport addresses.  It blocks, and raises ``OSError``."""
        self._resolved = {voter: _resolve(voter) or self._resolved.get(voter, []) for voter in voters}
        addresses = [address for found in self._resolved.values() for address in found][:_ADDRESSES_MAX]
        content = json.dumps({"token": self._token, "voters": addresses}).encode()
        if content != self._written:
            write_atomically(self._path, content, mode=0o600)
            self._written = content
        self._voters = voters
        self._updated_at = time.monotonic()


def _resolve(address: str) -> list[tuple[str, int]]:
    with suppress(OSError, ValueError):
        host, port = split_host_port(address)
        return sorted({(str(found[4][0]), port) for found in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)})
    return []
