"""Loads Ceph's clients at their first use, so that a cluster without replicated storage pays nothing for them."""

from __future__ import annotations

import hashlib
import threading
from pathlib import Path
from typing import cast

from kernel.ports.replicated import Connection, Replicated

lazy from .clients.volumes import CephVolumes

#: Not in the data directory: whoever deletes that must not delete every copy of the volumes with it.
MOUNTS = Path("/run/argosy-mounts")


def folder_of_mounts(folder: Path) -> Path:
    """Where the host mounts volumes that has given this folder to :class:`LazyVolumes`."""
    return MOUNTS / hashlib.sha256(bytes(folder.resolve())).hexdigest()[:12]


class LazyVolumes:
    """Stands for :class:`argosy.drivers.ceph.clients.volumes.CephVolumes`."""

    def __init__(self, folder: Path) -> None:
        """``folder``, of the data directory, only tells the hosts of one machine apart."""
        self._folder = folder_of_mounts(folder)
        self._lock = threading.Lock()
        self._volumes: CephVolumes | None = None

    @property
    def port(self) -> Replicated:
        """This object, as actors know it."""
        return cast("Replicated", self)

    def configure(self, connection: Connection | None) -> None:
        """The absence of storage loads nothing."""
        if connection is not None or self._volumes is not None:
            self._load().configure(connection)

    def close(self) -> None:
        """End the helper process; volumes stay mounted."""
        self.configure(None)

    def __getattr__(self, name: str) -> object:
        return getattr(self._load(), name)

    def _load(self) -> CephVolumes:
        with self._lock:
            if self._volumes is None:
                self._volumes = CephVolumes(self._folder)
            return self._volumes
