"""Shares the listing of a repository among the steps of a command, each of which asks for it."""

from __future__ import annotations

import threading
import time
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from argosy_core.rules.backups.volume_backups import with_dates_checked
from kernel.ports.backups import ListingProgress, Repository, Snapshot
from kernel.ports.protocols import VolumeError

from ..volumes import restic

#: Seconds for which the latest listing stays in memory.
_KEPT_S = 300.0


class _Listing(NamedTuple):
    ids: frozenset[str]
    snapshots: list[Snapshot]


class _Download:
    """The threads that list one repository take turns, and share their progress."""

    def __init__(self) -> None:
        self.turn = threading.Lock()
        self.progress = ListingProgress()


class Repositories:
    """Lists repositories for a host.  Any thread may call it."""

    def __init__(self, base: Path | None, cluster: str) -> None:
        """``base`` is the host's directory, and ``cluster`` the id of its cluster."""
        self._base = base
        self._cluster = cluster
        self._downloads: WeakValueDictionary[str, _Download] = WeakValueDictionary()
        self._latest: _Listing | None = None
        self._expiry: threading.Timer | None = None
        self._is_closed = False

    def snapshots(self, repository: Repository, create: bool = False) -> list[Snapshot]:
        """Return the backups in a repository, the newest last.

        An id is the hash of its snapshot, so an earlier listing is still right if the repository has the same ids.
        """
        ids = restic.snapshot_ids(repository, create)
        download = self._downloads.setdefault(repository.address, _Download())

        def report(count: int) -> None:
            if self._is_closed:
                raise VolumeError("the host is stopping")
            download.progress = ListingProgress(count, len(ids))

        with download.turn:
            listing = self._latest
            if listing is None or listing.ids != ids:
                snapshots = restic.read_snapshots(repository, ids, self._cluster, self._base, report)
                listing = _Listing(frozenset(snapshot.id for snapshot in snapshots), snapshots)
                self._keep(listing)
        return with_dates_checked(restic.without_notes(listing.snapshots), time.time())

    def recall(self, snapshot_id: str) -> Snapshot | None:
        """Return a snapshot of the latest listing by its whole id, without what notes say.  This does not block."""
        listing = self._latest
        snapshots = listing.snapshots if listing is not None else ()
        return next((snapshot for snapshot in snapshots if snapshot.id == snapshot_id), None)

    def progress(self, repository: Repository) -> ListingProgress:
        """Return how far :meth:`snapshots` has come.  This does not block."""
        download = self._downloads.get(repository.address)
        return download.progress if download is not None else ListingProgress()

    def close(self) -> None:
        """Interrupt the listings in progress, which would keep the host process from ending."""
        self._is_closed = True
        self._forget()

    def _forget(self) -> None:
        """Free the memory of the latest listing."""
        self._latest = None
        if self._expiry is not None:
            self._expiry.cancel()

    def _keep(self, listing: _Listing) -> None:
        self._forget()
        self._latest = listing
        expiry = threading.Timer(_KEPT_S, self._forget)
        expiry.daemon = True
        expiry.start()
        self._expiry = expiry
