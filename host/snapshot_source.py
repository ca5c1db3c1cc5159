"""Reads what ``argosy cluster snapshot restore`` is given: a snapshot of Argosy or of etcd, or etcd's data directory.

Everything is checked here, before anything is written.
"""

from __future__ import annotations

import fcntl
import hashlib
import secrets
import time
from dataclasses import dataclass, field
from pathlib import Path

from actors.replica.state import PeerSettings
from brain import snapshot
from brain.store import Store
from brain.wal import DamagedLogError

from .etcd_data.bolt import DamagedError, is_bolt
from .etcd_data.database import Imported, read_database
from .etcd_data.directory import log_files, member_folder
from .etcd_data.log import missing_writes
from .membership import HostError

_SHA256_BYTES, _BLOCK_BYTES = 32, 512


@dataclass(frozen=True, slots=True)
class Source:
    """The state from which a new cluster starts."""

    store: Store
    #: the SHA-256 of the file
    digest: str
    is_of_etcd: bool = False
    #: etcd's ``member`` folder, if the state was read from one
    member: Path | None = None
    notes: list[str] = field(default_factory=list)


def read_source(path: Path, *, is_shared: bool = False, skip_hash_check: bool = False) -> Source:
    """``is_shared``: several members read it, and must get the same state.  Raises :class:`HostError`."""
    try:
        if path.is_dir():
            return _read_directory(path, is_shared)
        data = _read(path)
        if not is_bolt(data):
            return Source(snapshot.load(str(path), snapshot.unseal(data))[1], hashlib.sha256(data).hexdigest())
        if not skip_hash_check:
            _check_hash(data)
        imported, digest = _convert(data, is_shared)
    except DamagedLogError as error:
        raise HostError(str(error)) from None
    except DamagedError as error:
        raise HostError(f"{path} cannot be imported: {error}") from None
    except OSError as error:
        raise HostError(f"{error.filename or path}: {error.strerror}") from None
    return Source(imported.store, digest, True, notes=imported.notes)


def _read(path: Path) -> bytes:
    """A whole file.  A running etcd holds a lock on its database."""
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise HostError(f"{path} is in use; stop etcd, or import a file of 'etcdctl snapshot save'") from None
        except OSError:
            pass  # a file system without locks
        head = file.read(_BLOCK_BYTES)
        if not is_bolt(head) and not head.startswith(snapshot.MAGIC.rstrip(b"0123456789\n")):
            raise HostError(f"{path} is not a snapshot of Argosy or of etcd; a compressed one must be unpacked first")
        return head + file.read()


def _check_hash(data: bytes) -> None:
    if len(data) % _BLOCK_BYTES != _SHA256_BYTES:
        raise DamagedError(
            "it does not end with a checksum, so it is truncated, or is a copy of member/snap/db; "
            "name etcd's data directory instead, or accept such a copy with --skip-hash-check"
        )
    if hashlib.sha256(memoryview(data)[:-_SHA256_BYTES]).digest() != data[-_SHA256_BYTES:]:
        raise DamagedError("it does not match its checksum, so it is damaged; save or copy it again")


def _convert(data: bytes, is_shared: bool) -> tuple[Imported, str]:
    """The state, and the file's digest.  Members that cannot ask each other derive the tokens' secret from the file."""
    digest = hashlib.sha256(data)
    secret = digest.copy()
    secret.update(b"tokens" if is_shared else secrets.token_bytes(32))
    now_ms = 0 if is_shared else int(time.time() * 1000)
    imported = read_database(data, secret.hexdigest(), now_ms)
    if imported.members > 1 and not is_shared:
        imported.notes.append(
            f"etcd had {imported.members} members, and the new cluster has one: let the others join it with empty "
            "directories; if they imported their own data, each would be a cluster of its own"
        )
    if imported.store.size > PeerSettings().quota_bytes:
        imported.notes.append(
            f"the store has {imported.store.size} bytes, and refuses writes until its history is compacted or "
            "--quota-backend-bytes is above that"
        )
    imported.notes.append("keys of etcd's v2 API are not in its database, and were not imported")
    return imported, digest.hexdigest()


def _read_directory(path: Path, is_shared: bool) -> Source:
    member = member_folder(path)
    if member is None:
        raise HostError(f"{path} is neither a snapshot nor a data directory of etcd, which has member/snap/db")
    if is_shared:
        raise HostError(f"{path}: members must start alike; let all import one file of 'etcdctl snapshot save'")
    database = member / "snap" / "db"
    imported, digest = _convert(_read(database), is_shared)
    segments = log_files(member / "wal")
    remedy = (
        f"start etcd again and import a file of 'etcdctl snapshot save', or import {database} alone with "
        "--skip-hash-check"
    )
    if not segments:
        raise HostError(f"{member} has no log that shows whether its database is complete; {remedy}")
    if count := missing_writes(segments, imported.index, imported.store):
        raise HostError(f"{member}: the database may lack the last {count} writes of etcd's log; {remedy}")
    return Source(imported.store, digest, True, member, imported.notes)
