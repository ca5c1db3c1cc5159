"""Finds the devices and addresses that this machine can give to containers.  Everything here blocks."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.records.machines import Devices
from argosy_core.rules.unitfile.container.devices import CDI, REPORTED

from ..machine.interfaces import bindable_addresses
from .engine.client import Engine
from .engine.settings import PID_FILE

#: The folders with the devices that are reported.
_FOLDERS = ("dev", "dev/dri", "dev/net", "dev/serial/by-id")
#: What the drivers of NVIDIA, AMD, Jetson and WSL create.
_SIGNS_OF_GPU = ("proc/driver/nvidia", "dev/nvidiactl", "dev/kfd", "dev/nvmap", "dev/dxg")
#: The most names of one kind in a machine's record; with more, they count as unknown.
_NAMES_MAX = 200
#: The first version of the engine that lists its CDI devices.
_LISTS_CDI = (28, 3)


class DeviceSurvey:
    """Asks the engine again only after it has restarted or a CDI specification has changed, since that is slow."""

    def __init__(self, engine: Engine, root: Path = Path("/")) -> None:
        self._engine = engine
        self._root = root
        self._watched = [engine.base_url.removeprefix("unix://"), str(PID_FILE)]
        self._state: list[tuple[str, int]] | None = None
        self._cdi: tuple[str, ...] | None = None
        self._sees_devices = _has_kernel_devices(root)

    def find(self) -> Devices:
        """The devices now; raises the engine's errors."""
        if not self._engine.base_url.startswith("unix://"):
            return Devices()
        if (state := _modification_times(self._watched)) != self._state:
            self._ask_engine()
            self._state = state
        if not self._sees_devices:
            return Devices(cdi=self._cdi, addresses=bindable_addresses())
        found = (f"/{folder}/{name}" for folder in _FOLDERS for name in _names_in(self._root / folder))
        paths = tuple(sorted(filter(REPORTED.fullmatch, found)))
        has_gpu = any((self._root / sign).exists() for sign in _SIGNS_OF_GPU)
        return Devices(paths if len(paths) <= _NAMES_MAX else None, has_gpu, self._cdi, bindable_addresses())

    def _ask_engine(self) -> None:
        info = self._engine.info()
        folders = info.get("CDISpecDirs") or []
        self._watched[2:] = folders
        names = sorted(device["ID"] for device in info.get("DiscoveredDevices") or () if device["Source"] == CDI)
        version = tuple(int(part) for part in info["ServerVersion"].split(".")[:2] if part.isdecimal())
        is_known = not folders or bool(names) or version >= _LISTS_CDI  # without folders, CDI is switched off
        self._cdi = tuple(names) if is_known and len(names) <= _NAMES_MAX else None


def _has_kernel_devices(root: Path) -> bool:
    """A host in a container has a /dev of its own, which says nothing about the engine's."""
    with suppress(OSError):
        mounts = [line.split(" ") for line in (root / "proc/self/mounts").read_text(errors="replace").splitlines()]
        return [kind for _, point, kind, *_ in mounts if point == "/dev"][-1:] == ["devtmpfs"]
    return False


def _names_in(folder: Path | str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []


def _modification_times(paths: list[str]) -> list[tuple[str, int]]:
    """Those of the paths that exist, and of their entries."""
    found = []
    for path in (*paths, *(f"{folder}/{name}" for folder in paths for name in sorted(_names_in(folder)))):
        with suppress(OSError):
            found.append((path, os.stat(path).st_mtime_ns))
    return found
