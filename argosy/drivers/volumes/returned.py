"""Finds the volumes of a lost machine that returns, and gives them other names.  Everything here blocks.

Data only moves by rename(2), so each function can be repeated after a crash.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.backups.volume_backups import STAGING_PREFIX
from argosy_core.rules.unitfile.volumes import STATE_ROOT
from argosy_core.rules.volumes.returned import Found, Return
from kernel.ports.protocols import VolumeError

from ..containers.engine.client import QUERY_S_MAX, Engine
from ..containers.mounts import anchors, engine_volumes
from .paths import NoVolume, VolumeDirectory, VolumeLocator, path_of
from .staging import Staging, entries, remove_all


class ReturnedVolumes:
    """Its methods raise :class:`VolumeError`, ``OSError`` and the engine's errors."""

    def __init__(self, engine: Engine, state_root: str = STATE_ROOT) -> None:
        self._engine = engine
        self._state_root = Path(state_root)
        self._locator = VolumeLocator(engine, state_root)

    def find(self, volume: str, is_unused: bool) -> Iterator[Found]:
        """Yield the data that restores have kept of a volume, and then its own.  This changes nothing."""
        if self._is_elsewhere(volume):
            yield Found(volume, is_unused=is_unused, is_fixed=True)
            return
        with suppress(NoVolume), self._locator.open(volume) as directory:
            for operation, staging in _stagings(directory):
                if staging.keeps_data and not directory.is_fixed:
                    with staging.kept() as folder:
                        yield Found(volume, operation, _changed_at(folder), is_unused=True)
            changed_at = time.time() if self._is_mounted(volume) else _changed_at(directory.folder)
            yield Found(volume, "", changed_at, is_unused, directory.is_fixed)

    def set_aside(self, claim: Return, found: Found) -> None:
        """Move data that no unit uses to its old copy.  What restores have kept of a volume must come before it."""
        name = claim.name_of(found)
        is_directory = found.volume.startswith("/")
        with suppress(NoVolume), self._locator.open(found.volume) as directory:
            self._locator.check_unused(found.volume)
            for operation, staging in _stagings(directory):
                if not staging.keeps_data:
                    staging.undo()  # An interrupted restore may have a part of the volume's data.
                elif operation == found.kept_by:
                    self._release(staging, name)
            if is_directory and not found.kept_by:
                self._rename_directory(found.volume, directory, name)
        if not is_directory and not found.kept_by:
            engine_volumes.rename(self._engine, found.volume, name)

    def protect(self, volume: str, machine: str, folder: Path) -> None:
        """Keep ``docker volume prune`` from deleting an old copy.  ``folder`` takes a note."""
        if not volume.startswith("/") and engine_volumes.exists(self._engine, volume):
            labels = {anchors.UNIT: volume, anchors.MACHINE: machine}
            anchors.Anchor(self._engine, f"argosy-{machine[:8]}-{volume}", labels, folder).create([volume])

    def _release(self, staging: Staging, name: str) -> None:
        if name.startswith("/"):
            staging.release_kept(os.path.basename(name), staging.directory.parent)
        else:
            with self._locator.open(name, create=True) as copy:
                staging.release_kept(copy.name, copy.parent)

    def _rename_directory(self, volume: str, directory: VolumeDirectory, name: str) -> None:
        remove_all(directory)
        public = self._state_root / Path(volume).relative_to(STATE_ROOT)
        if public.is_symlink():  # systemd's, for DynamicUser=
            public.unlink()
        os.rename(directory.name, os.path.basename(name), src_dir_fd=directory.parent, dst_dir_fd=directory.parent)
        os.fsync(directory.parent)

    def _is_elsewhere(self, volume: str) -> bool:
        if volume.startswith("/") or not engine_volumes.exists(self._engine, volume):
            return False
        info = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_volume(volume))
        return info["Driver"] != "local" or bool((info.get("Options") or {}).get("device"))

    def _is_mounted(self, volume: str) -> bool:
        """Whether a running container has it, and may write to it until it is stopped."""
        try:
            self._locator.check_unused(volume)
        except VolumeError:
            return True
        return False


def _stagings(directory: VolumeDirectory) -> Iterator[tuple[str, Staging]]:
    for name in sorted(os.listdir(directory.parent)) if not directory.is_fixed else ():
        if found := re.fullmatch(rf"{re.escape(STAGING_PREFIX)}([^\W_]+)-{re.escape(directory.name)}", name):
            with Staging.open(directory, found[1]) as staging:
                yield found[1], staging


def _changed_at(folder: int) -> float:
    """Return the newest modification time in a directory, or 0 if it is empty."""
    if not entries(folder):
        return 0.0
    newest = 1.0
    for _, _, files, at in os.fwalk(f"{path_of(folder)}/."):
        for name in (".", *files):
            with suppress(FileNotFoundError):
                newest = max(newest, os.lstat(name, dir_fd=at).st_mtime)
    return min(newest, time.time())
