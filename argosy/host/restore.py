"""Fills the data directory of a new cluster's member from a snapshot: of a host, or of the executable ``etcd``.

A failure leaves the directory as it was.  After a crash it is marked, so that nothing starts on half of it.
"""

from __future__ import annotations

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.images.records import IMAGES
from argosy_core.rules.records import ACCESS, SECRETS, TOKENS, UNITS, VOLUMES, Access, name_in
from argosy_core.rules.troubles.data.losses import voided
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.secrets import secret_of
from argosy_core.store import auth, commands, retention, snapshot
from argosy_core.store.image import Image
from argosy_core.store.restore import JUMP, founding_meta, jump
from argosy_core.store.store import Store, prefix_end
from kernel.util import presence
from kernel.util.atomic_file import AtomicFile, sync_directory
from transport import tls

from .config import HostConfig
from .data_directory import RESTORING
from .etcd_data.directory import IMPORTED, fingerprint, member_folder
from .membership import HostError, Membership, found_cluster, keyring_path, lock_directory
from .recovery.store import forget_machines
from .snapshot_source import ImportOptions, Source, read_source

#: What a restore writes into the directory.
_WRITTEN = ("host.json", "raft", "identity", "context.toml", "network", IMPORTED)


@dataclass(frozen=True, slots=True)
class Restored:
    """A member of a new cluster, with the state of a snapshot."""

    revision: int
    keys: int
    context: str  # an administrator's context file; empty for the executable ``etcd``
    locked: dict[str, list[str]]  # secrets whose keys are missing, each with the units that need it
    cluster: str = ""
    notes: list[str] = field(default_factory=list)


def restore(
    file: Path,
    config: HostConfig,
    recovery_key: Path | None = None,
    *,
    options: ImportOptions = ImportOptions(),
    bump: int = 0,
) -> Restored:
    """Found a new cluster of one host with the state of a snapshot; raises :class:`HostError`.

    Without the keys of its secrets (``recovery_key``) it starts only units that need none.
    """
    folder = Path(config.data_dir).absolute()
    source = read_source(file, options)
    store = source.store
    try:
        keyring = Keyring(recovery_key.read_text(errors="replace") if recovery_key is not None else "")
    except ValueError as error:
        raise HostError(f"--recovery-key {recovery_key}: {error}") from None
    with _filling(folder, source):
        membership = found_cluster(config, folder)
        tls.PrivateFile(keyring_path(folder)).write(keyring.text().encode())
        store.apply(store.log_time_ms, commands.delete_range(TOKENS, prefix_end(TOKENS)))
        _void_grants(store)
        forget_machines(store, membership.machine)
        _install(folder, source, bump)
    context = str(folder / "context.toml")
    locked = _locked(store, keyring)
    return Restored(store.revision, _count(source), context, locked, membership.cluster, source.notes + _missing(store))


def _void_grants(store: Store) -> None:
    """Grants belong to the old authority.  Those that had not ended stay as a reminder, and admit nobody."""
    for key, item in store.range(ACCESS, prefix_end(ACCESS)):
        access = Access.load(item.value)
        step = commands.put(key, voided(access).dump()) if access.ends > time.time() else commands.delete(key)
        store.apply(store.log_time_ms, step)


def _missing(store: Store) -> list[str]:
    """A note about what a snapshot names, and does not hold."""
    kinds = {VOLUMES: "the data of volumes", IMAGES: "pushed images", ACCESS: "valid grants"}
    lacking = ", ".join(what for prefix, what in kinds.items() if store.range(prefix, prefix_end(prefix), 0, 1))
    return [f"not in a snapshot: {lacking}; add the machines, then 'argosy doctor' names each step"] if lacking else []


def restore_member(source: Source, folder: Path, found: Callable[[str], Membership], bump: int = 0) -> Restored:
    """Make a founding member of the executable ``etcd``; raises :class:`HostError`.

    ``found(state)`` founds it with an empty store.  The cluster's id must depend on ``state``, so that members with
    different data refuse each other.
    """
    source.store.apply(source.store.log_time_ms, commands.set_history(*retention.NONE))
    with _filling(folder, source):
        membership = found(f"{source.digest}+{bump}")
        _install(folder, source, bump)
    return Restored(source.store.revision, _count(source), "", {}, membership.cluster, source.notes)


def _count(source: Source) -> int:
    """The number of keys, without the one that holds etcd's users."""
    return len(source.store.live) - (source.is_of_etcd and auth.KEY in source.store.live)


def _install(folder: Path, source: Source, bump: int) -> None:
    """Replace the empty founding snapshot.  The revision of etcd's state stays, unless it is bumped."""
    if bump or not source.is_of_etcd:
        jump(source.store, bump or JUMP)
    empty = folder / "raft" / snapshot.file_name(0)
    meta = founding_meta(snapshot.head(str(empty), empty.read_bytes()).config)
    with AtomicFile(folder / "raft" / snapshot.file_name(meta.index), mode=0o600, sync=True) as file:
        file.writelines(snapshot.pieces(meta, Image(source.store)))
    empty.unlink()
    sync_directory(folder / "raft")


@contextmanager
def _filling(folder: Path, source: Source) -> Iterator[None]:
    """Lock and mark a directory while it is filled, and remove what was written if that fails."""
    try:
        _check_is_free(folder, source)
        existed = presence.exists(folder)
        had_lock = presence.exists(folder / "lock")
        lock = lock_directory(folder)
        try:
            _check_is_free(folder, source)  # again, now that nobody else can change it
            with _marked(folder):
                yield
                if source.member is not None and member_folder(folder) is not None:
                    tls.write_private(folder / IMPORTED, fingerprint(source.member))
        except BaseException:
            with suppress(OSError):
                if not had_lock:
                    (folder / "lock").unlink()
                if not existed:
                    folder.rmdir()
            raise
        finally:
            os.close(lock)
    except OSError as error:
        raise HostError(f"{error.filename or folder}: {error.strerror}; nothing was restored") from None


@contextmanager
def _marked(folder: Path) -> Iterator[None]:
    mark = folder / RESTORING
    if presence.exists(mark):
        _remove(folder, ["host.json", "raft"])
    new = [name for name in _WRITTEN if name == "raft" or not presence.exists(folder / name)]
    mark.touch()
    try:
        sync_directory(folder)
        yield
        sync_directory(folder)
    except BaseException:
        _remove(folder, [*new, RESTORING])
        raise
    mark.unlink()
    sync_directory(folder)


def _remove(folder: Path, names: list[str]) -> None:
    for name in names:
        if presence.is_dir(folder / name):
            shutil.rmtree(folder / name)
        else:
            (folder / name).unlink(missing_ok=True)


def _check_is_free(folder: Path, source: Source) -> None:
    """Only etcd's own directory may be filled although it has data, and only with that data."""
    has_state = presence.exists(folder / "host.json") or any((folder / "raft").glob("*"))
    if has_state and not presence.exists(folder / RESTORING):
        raise HostError(f"{folder} belongs to a cluster already; restore makes a new one in an empty directory")
    member = member_folder(folder)
    if member is not None and (source.member is None or not member.samefile(source.member)):
        raise HostError(f"{member} has data of etcd; restore makes a new cluster in an empty directory")


def _locked(store: Store, keyring: Keyring) -> dict[str, list[str]]:
    """Secrets whose keys are missing, also for one of their versions, and the units that need each of them."""
    stored = store.range(SECRETS, prefix_end(SECRETS))
    locked = {name_in(SECRETS, key) for key, item in stored if keyring.lacks(item.value)}
    out: dict[str, list[str]] = {secret_of(name): [] for name in sorted(locked)}
    for key, item in store.range(UNITS, prefix_end(UNITS)) if out else ():
        unit = name_in(UNITS, key)
        try:
            needed = parser.secret_names(parser.load(unit, json.loads(item.value)["content"])[0])
        except ValueError:
            continue  # a timer, or nothing that could be started
        for name in needed:
            if name in locked:
                out[secret_of(name)].append(unit)
    return out
