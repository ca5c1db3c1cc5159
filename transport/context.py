"""The context file: the endpoints of a cluster, and the certificate and key of whoever uses it.

Everything is in the one file, so a copy of it works on any machine.  Files of earlier versions
name other files instead; they are read, and written in this form when something in them changes.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path

from kernel.util.documents import Value, dump_toml, load_toml
from kernel.util.text import TextError
from kernel.util.text_file import read_text
lazy from kernel.util.atomic_file import write_atomically

from . import tls
from .ssh_tunnel import Tunnel

#: Keys of the file, in the order of the fields of ``tls.Identity``.
IDENTITY_KEYS = ("ca", "certificate", "key")
#: The largest context file, and the largest file that it names.
FILE_BYTES_MAX = 1024 * 1024


class ContextError(Exception):
    """A context file cannot be used; the text says why."""


@dataclass(frozen=True, slots=True)
class Context:
    """What a context file says; ``identity`` is None for a cluster without TLS."""

    path: Path
    endpoints: tuple[str, ...]
    identity: tls.Identity | None
    #: by the address that a host advertises, the one at which this client reaches it
    reached_at: dict[str, str] = field(default_factory=dict, hash=False)
    #: by the address that a host advertises, the way to it through ssh
    ssh: dict[str, Tunnel] = field(default_factory=dict, hash=False)

    @property
    def tunnels(self) -> dict[str, Tunnel]:
        """The ways through ssh, by each address that may be an endpoint."""
        return self.ssh | {self.reached_at.get(address, address): tunnel for address, tunnel in self.ssh.items()}

    @classmethod
    def load(cls, path: Path) -> Context:
        """Read a file; raises :class:`ContextError`."""
        try:
            values = load_toml(read_text(path, FILE_BYTES_MAX))
        except (ValueError, RecursionError) as error:  # not readable, not text, or not TOML
            raise ContextError(str(error)) from None
        endpoints = values.get("endpoints", [])
        if not isinstance(endpoints, list) or not all(isinstance(endpoint, str) for endpoint in endpoints):
            raise ContextError('endpoints: a list like ["10.0.0.1:7001"]')
        reached_at = values.get("reached-at", {})
        if not isinstance(reached_at, dict) or not all(isinstance(address, str) for address in reached_at.values()):
            raise ContextError('reached-at: a table like {"10.0.0.1:7001" = "203.0.113.1:7001"}')
        parts = [_pem(name, str(values[name])) for name in IDENTITY_KEYS if name in values]
        missing = [name for name in IDENTITY_KEYS if name not in values]
        if parts and missing:
            raise ContextError(f"{missing[0]} is missing")
        return cls(
            path, tuple(endpoints), tls.Identity(*parts) if parts else None, reached_at, _tunnels(values.get("ssh", {}))
        )

    def save(self) -> None:
        """Write the file, for its owner only.  Several commands may do so at once: each has a draft of its own."""
        values: dict[str, Value] = {"endpoints": self.endpoints}
        if self.identity is not None:
            parts = (self.identity.authority, self.identity.certificate, self.identity.key)
            values |= {name: pem.decode() for name, pem in zip(IDENTITY_KEYS, parts, strict=True)}
        if self.reached_at:
            values["reached-at"] = self.reached_at
        if self.ssh:
            values["ssh"] = {
                address: {"destination": tunnel.destination, "address": tunnel.address}
                for address, tunnel in self.ssh.items()
            }
        target = self.path.resolve()  # a user's default context may be a link to a cluster's
        draft = target.with_name(f"{target.name}.{os.getpid()}")
        write_atomically(target, dump_toml(values).encode(), mode=0o600, sync=True, temporary=draft)


def _tunnels(table: object) -> dict[str, Tunnel]:
    try:
        if isinstance(table, dict):
            return {address: Tunnel(**{"address": address, **entry}) for address, entry in table.items()}
    except TypeError:  # an entry is not a table, or has other keys or types
        pass
    except ValueError as error:
        raise ContextError(f"ssh: {error}") from None
    raise ContextError('ssh: a table like {"10.0.0.1:7001" = {destination = "root@203.0.113.1"}}')


def _pem(name: str, value: str) -> bytes:
    """A certificate or key: the value itself, or in a context of an earlier version the file that it names."""
    if value.startswith("-----BEGIN"):
        return value.encode()
    if not os.path.exists(value):
        raise ContextError(f"{name} = {value[:100]} does not exist")
    try:
        return read_text(value, FILE_BYTES_MAX).encode()
    except TextError as error:
        raise ContextError(f"{name} = {value[:100]!r} cannot be read: {error}") from None
