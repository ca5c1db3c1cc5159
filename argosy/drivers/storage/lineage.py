"""A host's copy of its cluster's lineage.  Backup jobs and stopped hosts cannot read the one in the store."""

from __future__ import annotations

import logging
from pathlib import Path

import msgspec

from argosy_core.rules.cluster.lineage import Lineage
from kernel.util.atomic_file import write_atomically

logger = logging.getLogger("argosy.host")

_FILE = "lineage.json"


def read_lineage(folder: Path | None, cluster: str) -> Lineage:
    """Return the lineage in a data directory.  It is empty unless the cluster was recovered."""
    if folder is None:
        return Lineage()
    try:
        return Lineage.load((folder / _FILE).read_bytes()).of(cluster)
    except FileNotFoundError:
        return Lineage()
    except (OSError, msgspec.DecodeError) as error:  # The host restores the file from the store.
        logger.warning("%s cannot be read: %s", folder / _FILE, error)
        return Lineage()


def write_lineage(folder: Path, lineage: Lineage) -> None:
    """Replace the copy in a data directory."""
    write_atomically(folder / _FILE, lineage.dump(), mode=0o600, sync=True)
