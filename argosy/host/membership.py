"""Which cluster a host belongs to, and as which member: kept in the host's data directory.

Founds clusters; :mod:`argosy.host.join` joins them.
"""

from __future__ import annotations

import fcntl
import json
import os
import secrets
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from argosy.drivers.network.founding import mark_founding
from argosy_core.store.protocol import EXTERNAL
from kernel.util import presence
from transport import tls
from transport.context import Context
lazy from transport import ca

from .config import HostConfig
from .network import network_address
from .store_actors import founding_snapshot


class HostError(Exception):
    """The host cannot run; the message says what to do."""

    #: The exit status of the host process.
    status = 1


@dataclass(slots=True)
class Membership:
    """A host's identity in its cluster; kept in ``host.json``, whose keys are the names of the fields."""

    machine: str
    cluster: str
    secure: bool
    wants_vote: bool = False
    #: transport addresses of other members, by id: where a host that has lost its state finds the cluster
    seeds: dict[str, str] = field(default_factory=dict)
    role: str = "voter"

    def save(self, folder: Path) -> None:
        """Write it to the data directory."""
        tls.write_private(folder / "host.json", json.dumps(asdict(self)).encode())

    @classmethod
    def load(cls, folder: Path) -> Membership | None:
        """Read it from the data directory; None for a host that has never been in a cluster."""
        path = folder / "host.json"
        if not presence.exists(path):
            return None
        try:
            return cls(**json.loads(path.read_text()))
        except (ValueError, TypeError) as error:
            raise HostError(f"{path} is damaged: {error}") from None


def keyring_path(folder: Path) -> Path:
    """The file of a data directory that holds the keys of the cluster's secrets."""
    return folder / "identity" / "keyring"


def lock_directory(folder: Path, remedy: str = "each host needs a directory of its own") -> int:
    """Make this process the only one that uses a data directory, or raise :class:`HostError` with the remedy."""
    try:
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        handle = os.open(folder / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise HostError(f"--data-dir: {error.filename}: {error.strerror}") from None
    for _ in range(20):  # a process that was just killed may need a moment to end
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            break
        except OSError:
            time.sleep(0.05)
    else:
        owner = os.pread(handle, 32, 0).decode() or "unknown"
        os.close(handle)
        raise HostError(f"{folder} is in use by process {owner.strip()}; {remedy}")
    try:
        os.ftruncate(handle, 0)
        os.pwrite(handle, f"{os.getpid()}\n".encode(), 0)
    except OSError as error:
        raise HostError(f"{folder / 'lock'} could not be written: {error.strerror}") from None
    return handle


def found_cluster(config: HostConfig, folder: Path) -> Membership:
    """Create a cluster with this host as its only voter (``--bootstrap``)."""
    machine = secrets.token_hex(16)
    cluster = secrets.token_hex(16)
    certificate, key = ca.make_authority(cluster)
    identity_dir = folder / "identity"
    tls.save(identity_dir, ca.issue(certificate, key, machine, "machine"))
    tls.write_private(identity_dir / "ca.key", key)
    write_founding(folder, {machine: config.member}, frozenset({EXTERNAL if config.store else machine}))
    if network_address(config):
        mark_founding(folder)
    membership = Membership(machine, cluster, secure=True)
    membership.save(folder)
    write_context(folder, [config.public_transport], certificate, key)
    return membership


def write_founding(folder: Path, members: dict[str, tuple[str, str, str]], voters: frozenset[str]) -> None:
    """Write the snapshot from which a founding member's replica starts."""
    name, data = founding_snapshot(members, voters)
    raft = folder / "raft"
    raft.mkdir(parents=True, exist_ok=True, mode=0o700)
    tls.write_private(raft / name, data)


def write_context(folder: Path, endpoints: list[str], authority: bytes, key: bytes) -> None:
    """Write a context file for an administrator."""
    Context(folder / "context.toml", tuple(endpoints), ca.issue(authority, key, "administrator", "client")).save()
