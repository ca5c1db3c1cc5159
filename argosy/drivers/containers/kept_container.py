"""Remembers which container a unit keeps between its runs, and finds out whether that fits a new run.

The rules are in ``argosy_core/rules/container/kept.py``. The container is named in a file of its own, because the
unit's record describes one run, and is discarded after a power cut.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

import msgspec

from argosy_core.rules.container import kept
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.kept import Kept
from kernel.util.atomic_file import write_atomically

from ..storage_watch import STORAGE_LABEL
from .engine.client import QUERY_S_MAX, ContainerState, Engine
from .record import FENCED, SEAL, ContainerRecord

_FILE = "container.kept"


class KeptContainer:
    """The kept container of the unit that has this folder."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / _FILE
        #: The container, whether it runs or not. It is None if the unit keeps none.
        self.known: Kept | None = None
        with suppress(OSError, msgspec.DecodeError):
            self.known = msgspec.json.decode(self._path.read_bytes(), type=Kept)

    def has_id(self, container: str) -> bool:
        """Return whether this is the id of the kept container."""
        return self.known is not None and self.known.id == container

    def keep(self, container: ContainerState, record: ContainerRecord, secrets: str | None) -> None:
        """Keep the container of the record's run. A full disk does not stop the unit."""
        began = float(record.notes.get("began", 0.0))
        if self.known is not None and self.known.id == container.id:
            began = self.known.began
        known = Kept(container.id, record.content_hash, record.fence, container.address, secrets, began)
        if known != self.known:
            self.known = known
            with suppress(OSError):
                write_atomically(self._path, msgspec.json.encode(known), mode=0o600)

    def forget(self) -> None:
        """Keep no container any more."""
        if self.known is not None:
            self.known = None
            with suppress(OSError):
                self._path.unlink()


def difference(engine: Engine, container: ContainerState, run: ContainerRun, is_fenced: bool, pod: str) -> str:
    """Return how a stopped container differs from one that would be created now, or an empty string.  This blocks.

    Only what can change without the unit file is compared. ``pod`` is the id of the pod that the run must join, if any.
    """
    assert run.keeping is not None
    found = engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container.id))
    image = engine.call(QUERY_S_MAX, lambda client: client.inspect_image(run.create["Image"]))
    labels = container.labels
    if found["Image"] != image["Id"] and not run.networking.is_pod:  # That of pods may have been made more than once.
        return "its image has changed"
    if variable := kept.changed_variable(found["Config"].get("Env") or (), run.create["Env"], run.keeping):
        return f"its variable {variable} has changed"
    if pod and found["HostConfig"]["NetworkMode"] != f"container:{pod}":
        return "its pod was replaced"
    if not pod and container.address != run.networking.address:
        return "its address is no longer available"
    if bool(labels.get(SEAL)) != (run.networking.holder is not None):
        return "its way to the store has changed"
    follows_other_storage = is_fenced and labels.get(STORAGE_LABEL) != json.dumps(run.follows)
    if (labels.get(FENCED) == "true") != is_fenced or follows_other_storage:
        return "its rule for partitions has changed"
    return ""
