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
from argosy_core.store import snapshot
from argosy_core.store.store import Store
from argosy_core.store.wal import DamagedLogError

from .etcd_data.bolt import DamagedError, is_bolt
from .etcd_data.database import Imported, read_database
from .etcd_data.directory import log_files, member_folder
from .etcd_data.log import missing_writes
from .etcd_data.v2_keys import some_v2_key
from .membership import HostError

_SHA256_BYTES = 32
_BLOCK_BYTES = 512
_NO_V2_KEYS = "keys of etcd's v2 API are not in its database, and were not imported"


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """How etcd's files are read."""

    skip_hash_check: bool = False
    #: whether a data directory is accepted although it has keys of the v2 API
    skip_v2_keys: bool = False
    #: where etcd kept its log, if not in its data directory
    wal_dir: Path | None = None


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


def read_source(path: Path, options: ImportOptions = ImportOptions(), *, is_shared: bool = False) -> Source:
    """``is_shared``: several members read it, and must get the same state.  Raises :class:`HostError`."""
    try:
        if path.is_dir():
            return _read_directory(path, options, is_shared)
        data = _read(path)
        if not is_bolt(data):
            return Source(snapshot.load(str(path), snapshot.unseal(data))[1], hashlib.sha256(data).hexdigest())
        if not options.skip_hash_check:
            _check_hash(data)
        imported, digest = _convert(data, is_shared)
    except DamagedLogError as error:
        raise HostError(str(error)) from None
    except DamagedError as error:
        raise HostError(f"{path} cannot be imported: {error}") from None
    except OSError as error:
        raise HostError(f"{error.filename or path}: {error.strerror}") from None
    return Source(imported.store, digest, True, notes=[*imported.notes, _NO_V2_KEYS])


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
        if not head:
            raise HostError(f"{path} is empty; save or copy it again")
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
    return imported, digest.hexdigest()


def _read_directory(path: Path, options: ImportOptions, is_shared: bool) -> Source:
    member = member_folder(path)
    if member is None:
        raise HostError(f"{path} is neither a snapshot nor a data directory of etcd, which has member/snap/db")
    if is_shared:
        raise HostError(
            f"{path}: all members must start from the same data; import one file of 'etcdctl snapshot save' on each"
        )
    database = member / "snap" / "db"
    imported, digest = _convert(_read(database), is_shared)
    segments = log_files(options.wal_dir or member / "wal")
    remedy = (
        f"start etcd again and import a file of 'etcdctl snapshot save', or import {database} alone with "
        "--skip-hash-check"
    )
    if not segments:
        raise HostError(
            f"{options.wal_dir or member} has no log that shows whether the database is complete; "
            f"name etcd's --wal-dir, or {remedy}"
        )
    if count := missing_writes(segments, imported.index, imported.store):
        raise HostError(f"{member}: the database may lack the last {count} writes of etcd's log; {remedy}")
    if options.skip_v2_keys:
        imported.notes.append(_NO_V2_KEYS)
    elif key := some_v2_key(member, segments):
        raise HostError(
            f"{member}: clients have set keys with etcd's v2 API, such as {key[:100]!r}, and those cannot be imported; "
            "read them from etcd with a client of v2, import the rest with --skip-v2-keys, and set them again"
        )
    return Source(imported.store, digest, True, member, imported.notes)
