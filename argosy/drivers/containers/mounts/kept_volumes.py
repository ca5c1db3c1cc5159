"""Hands volumes without a name from one container of a unit to the next, as Compose does.  Everything here blocks.

A deployment gives such volumes names.  This is for those that it has not: the release is older than that feature, or
its image could not be examined.  When a later release names the volume, the data moves into that.
"""

from __future__ import annotations

import logging
import posixpath
import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.volumes import of_images
from kernel.util import presence
from kernel.util.atomic_file import write_atomically

from ..engine.client import QUERY_S_MAX, Engine, Missing, Refused
from . import engine_volumes
from .anchors import Anchor

logger = logging.getLogger("argosy.containers")

#: In the unit's folder: the volumes by mount point.
FILE = "volumes.json"
#: Also there: the paths of the volumes that the unit's last container has declared.
_DECLARED_FILE = "volumes.declared"
_UNNAMED = re.compile(r"[0-9a-f]{64}")


def declared_paths(folder: Path) -> tuple[str, ...]:
    """What :meth:`KeptVolumes.note_declared` has left in a unit's folder."""
    try:
        return msgspec.json.decode((folder / _DECLARED_FILE).read_bytes(), type=tuple[str, ...])
    except OSError, msgspec.DecodeError:
        return ()


class KeptVolumes:
    """The volumes of one unit."""

    def __init__(self, engine: Engine, unit: str, folder: Path, anchor: Anchor | None = None) -> None:
        self._anchor = anchor
        self._engine = engine
        self._unit = unit
        self._path = folder / FILE
        self._is_enabled = presence.exists(self._path)

    def enable(self) -> None:
        """Keep the volumes from now on, also if the next host process finds the container without its unit."""
        if not self._is_enabled:
            self._is_enabled = True
            with suppress(OSError):
                self._path.touch(0o600)

    def note_declared(self, paths: tuple[str, ...]) -> None:
        """Remember the volumes of a new container, so that they are known while the engine does not answer."""
        folder = self._path.parent
        if self._is_enabled and paths != declared_paths(folder):
            with suppress(OSError):
                write_atomically(folder / _DECLARED_FILE, msgspec.json.encode(paths), mode=0o600)

    def remove_container(self, container: str, force: bool, is_leaving: bool = False) -> None:
        """Remove a container, and those of its volumes that have neither a name nor data to keep.

        The others get an anchor, unless the unit ``is_leaving`` the machine.
        """
        named, unnamed = self._volumes_of(container)
        unnamed = unnamed if self._is_enabled else {}
        kept = self._note_data(unnamed)
        if not is_leaving and (named or kept):
            self._protect({*named, *kept.values()})
        self._engine.remove(container, force, keeps_volumes=bool(kept))
        for target in unnamed.keys() - kept.keys():
            with suppress(Refused):
                engine_volumes.remove(self._engine, unnamed[target])

    def note_stopped(self, container: str) -> None:
        """Remember the volumes of a container that stays, so that its successor finds them whoever removes it."""
        if self._is_enabled:
            _, unnamed = self._volumes_of(container)
            self._note_data(unnamed)

    def _note_data(self, unnamed: dict[str, str]) -> dict[str, str]:
        """Remember and return those of these volumes that have data to keep."""
        kept = {target: volume for target, volume in unnamed.items() if self._is_worth_keeping(target, volume)}
        if kept and not kept.items() <= (known := self._read()).items():
            logger.info("%s: the engine keeps its volumes %s", self._unit, kept)
            with suppress(OSError):  # a full disk must not prevent a stop
                self._write(known | kept)
        return kept

    def _protect(self, volumes: Collection[str]) -> None:
        try:
            if self._anchor is not None:
                self._anchor.create(volumes)
        except (Refused, OSError) as error:  # a full disk must not prevent a stop
            logger.warning("%s: its volumes are not protected from 'docker volume prune': %s", self._unit, error)

    def _volumes_of(self, container: str) -> tuple[set[str], dict[str, str]]:
        """A container's local volumes with a name, and by mount point those that the engine would delete with it."""
        try:
            found = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
        except Missing:
            return set(), {}
        given = mount_sources(found["HostConfig"]).values()
        mounted = {mount["Destination"]: mount.get("Name", "") for mount in found["Mounts"]}
        named = {
            mount["Name"] for mount in found["Mounts"] if mount.get("Driver") == "local" and mount["Name"] in given
        }
        return named, {
            target: name for target, name in mounted.items() if _UNNAMED.fullmatch(name) and name not in given
        }

    def _is_worth_keeping(self, target: str, volume: str) -> bool:
        try:
            return not of_images.is_scratch(target) and engine_volumes.has_data(self._engine, volume)
        except OSError:
            return True

    def mounts(self, create: dict[str, Any], movable: Collection[str]) -> list[dict[str, str]]:
        """Give the kept data to the container of this request; returns the mounts that must be added for that."""
        kept = self._read()
        sources = mount_sources(create["HostConfig"])
        added = []
        fresh = {posixpath.normpath(target) for target in create.get("Volumes", ())}
        for target, volume in kept.items():
            if not engine_volumes.exists(self._engine, volume):
                continue
            if target in fresh or sources.get(target) == "":  # the file asks for a new one at each start
                if _UNNAMED.fullmatch(volume):
                    engine_volumes.remove(self._engine, volume)
            elif target not in sources and target in self._declared(create["Image"]):
                added.append({"Type": "volume", "Source": volume, "Target": target})
            elif sources.get(target) in movable and _UNNAMED.fullmatch(volume):
                self._name(target, volume, sources[target])
        return added

    def warning(self, create: dict[str, Any]) -> str:
        """For the unit's log: which volumes of its image the container of this request will not pass on."""
        if self._is_enabled:
            return ""
        given = {*mount_sources(create["HostConfig"]), *map(posixpath.normpath, create.get("Volumes", ()))}
        declared = sorted(self._declared(create["Image"]) - given)
        lost = [path for path in declared if of_images.can_name(path) and not of_images.is_scratch(path)]
        return "\n".join(
            f"the image's VOLUME {path} is deleted when this container ends; Volume=NAME:{path} would keep its data"
            for path in lost[: of_images.PATHS_MAX]
        )

    def _name(self, target: str, volume: str, name: str) -> None:
        """The file keeps the new name, so that a rollback to a release without it finds the data."""
        try:
            engine_volumes.rename(self._engine, volume, name)
        except OSError as error:
            raise OSError(
                f"the data of {target} cannot be moved from the volume {volume} into {name} ({error.strerror}); "
                "keep one of the two, and remove the other with 'docker volume rm'"
            ) from None
        self._write(self._read() | {target: name})

    def _declared(self, image: str) -> set[str]:
        config = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_image(image)).get("Config") or {}
        return {posixpath.normpath(path) for path in config.get("Volumes") or ()}

    def _read(self) -> dict[str, str]:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=dict[str, str])
        except FileNotFoundError, msgspec.DecodeError:
            return {}

    def _write(self, volumes: dict[str, str]) -> None:
        write_atomically(self._path, msgspec.json.encode(volumes), mode=0o600, sync=True)


def mount_sources(options: dict[str, Any]) -> dict[str, str]:
    """What the ``HostConfig`` of a container mounts, by mount point; empty for a volume without a name."""
    found = {bind.split(":")[1]: bind.split(":")[0] for bind in options.get("Binds") or ()}
    found |= {mount["Target"]: mount.get("Source", "") for mount in options.get("Mounts") or ()}
    found |= dict.fromkeys(options.get("Tmpfs") or (), "tmpfs")
    return {posixpath.normpath(target): source for target, source in found.items()}
