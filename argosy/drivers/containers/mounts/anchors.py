"""Keeps ``docker volume prune`` from deleting the volumes of a unit that is not running.  Everything here blocks.

The engine deletes every volume that no container refers to.  A Compose service keeps its stopped container.  A unit
whose container is removed leaves an anchor: a container of an empty image that mounts its volumes, and never starts.
It is removed when the unit runs again, or leaves the machine.
"""

from __future__ import annotations

import io
import tarfile
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from kernel.util import presence

from ..engine.client import CHANGE_S_MAX, QUERY_S_MAX, STEP, Engine, Missing, Refused

#: The labels with an anchor's unit and machine.  With those of a unit's container it would be taken for one.
UNIT = "argosy.anchor.unit"
MACHINE = "argosy.anchor.machine"
IMAGE = "localhost/argosy-anchor"


class Anchor:
    """The anchor of one unit; ``name``: that of the unit's container; ``folder``: the unit's on the machine."""

    def __init__(self, engine: Engine, name: str, labels: Mapping[str, str], folder: Path) -> None:
        self._engine = engine
        self._name = f"{name}.argosy-anchor"
        self._labels = dict(labels)
        self._mark = folder / "anchor"  # saves the other units a request

    @property
    def may_exist(self) -> bool:
        """False if there is nothing to remove."""
        return presence.exists(self._mark)

    def create(self, volumes: Collection[str]) -> None:
        """Refer to volumes that a container of the unit still has; raises the engine's errors."""
        self.remove()
        self._mark.touch(0o600)
        mounts = [
            {"Type": "volume", "Source": volume, "Target": f"/{volume}", "VolumeOptions": {"NoCopy": True}}
            for volume in sorted(volumes)
        ]
        options = {"Mounts": mounts, "NetworkMode": "none"}
        body = {"Image": IMAGE, "Cmd": ["none"], "Labels": self._labels, "HostConfig": options}
        try:
            self._engine.create(body, self._name)
        except Missing:
            _import_image(self._engine)
            self._engine.create(body, self._name)

    def remove(self) -> None:
        """Let the volumes go."""
        if self.may_exist:
            with suppress(Refused):
                for container in _find(self._engine, {"label": [f"{k}={v}" for k, v in self._labels.items()]}):
                    self._engine.remove(container, force=True, keeps_volumes=True)
                self._mark.unlink(missing_ok=True)


def release(engine: Engine, volume: str) -> None:
    """Remove the anchors and the stopped containers of units that would keep a volume from being removed."""
    for container in _find(engine, {"label": UNIT, "volume": volume}):
        with suppress(Refused):
            engine.remove(container, force=True, keeps_volumes=True)
    for container in _find(engine, {"label": STEP, "volume": volume, "status": "exited"}):
        with suppress(Refused):
            engine.remove(container, force=False, keeps_volumes=True)


def _find(engine: Engine, filters: dict[str, object]) -> set[str]:
    found = engine.call(QUERY_S_MAX, lambda client: client.containers(all=True, filters=filters))
    return {one["Id"] for one in found}


def _import_image(engine: Engine) -> None:
    archive = io.BytesIO()
    tarfile.open(fileobj=archive, mode="w").close()
    engine.call(CHANGE_S_MAX, lambda client: client.import_image_from_data(archive.getvalue(), IMAGE, "latest"))
