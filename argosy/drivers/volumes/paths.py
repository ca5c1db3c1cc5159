"""Where the data of a volume is on this machine.

Directories are opened one by one and no link is followed: a unit's user may have put it there.  The exception is
systemd's own link from ``/var/lib/NAME`` to ``/var/lib/private/NAME``, which it makes for DynamicUser=.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from argosy_core.rules.unitfile.volumes import STATE_ROOT
from argosy_core.rules.volumes.usage import check_name
from kernel.ports.protocols import VolumeError

from ..containers.engine.client import QUERY_S_MAX, Engine, Missing
from ..containers.mounts import engine_volumes

_PRIVATE = "private"


@dataclass(frozen=True, slots=True)
class VolumeDirectory:
    """Descriptors of a volume's directory and of its parent, and its name in the parent."""

    folder: int
    parent: int
    name: str
    is_new: bool  # it was created by this call

    @property
    def is_fixed(self) -> bool:
        """Whether it cannot be renamed: it is a mount point or a subvolume, or its parent is not writable."""
        return _mount(self.folder) != _mount(self.parent) or not os.access(path_of(self.parent), os.W_OK)

    @property
    def identity(self) -> str:
        """An identifier of this directory that is unique across machines."""
        info = os.fstat(self.folder)
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return f"{boot}:{info.st_dev}:{info.st_ino}"


class NoVolume(VolumeError):
    """The machine does not have the volume."""


class VolumeLocator:
    """Finds, creates and removes state directories and the engine's volumes."""

    def __init__(self, engine: Engine, state_root: str) -> None:
        self._engine = engine
        self._state_root = Path(state_root)

    def path(self, volume: str) -> str:
        """The path of a volume, as its units know it."""
        return volume if volume.startswith("/") else self._directory(volume)[0]

    @contextmanager
    def open(self, volume: str, create: bool = False, is_private: bool = False) -> Iterator[VolumeDirectory]:
        """A volume's directory; raises :class:`NoVolume`.  ``is_private``: create it in private/."""
        check_name(volume)
        is_new = False
        try:
            root, parts = self._locate(volume)
            parent, folder = _open_both(root, parts, create=False)
        except FileNotFoundError, NoVolume:
            if not create:
                raise NoVolume(f"volume {volume}: No such file or directory") from None
            if not volume.startswith("/"):
                self._engine.patiently(lambda: self._engine.volume(volume, create=True))
            root, parts = self._locate(volume, is_private)
            parent, folder = _open_both(root, parts, create=True)
            is_new = True
        try:
            yield VolumeDirectory(folder, parent, parts[-1], is_new)
        finally:
            os.close(folder)
            os.close(parent)

    def remove(self, volume: str, directory: VolumeDirectory) -> None:
        """Remove a volume that is empty, or the engine's with its data; a mount point stays."""
        if not volume.startswith("/"):
            engine_volumes.remove(self._engine, volume)
        elif not directory.is_fixed:
            public = self._state_root / Path(volume).relative_to(STATE_ROOT)
            if public.is_symlink():  # systemd's: no other would have been opened
                public.unlink()
            os.rmdir(directory.name, dir_fd=directory.parent)

    def surroundings(self, volume: str) -> Path:
        """Return a trusted directory on the file system where a new volume of this name would be."""
        check_name(volume)
        if volume.startswith("/"):
            return self._state_root.resolve()
        return Path(self._query(lambda client: client.info())["DockerRootDir"]).resolve()

    def check_unused(self, volume: str) -> None:
        """Raises :class:`VolumeError` if a container has the volume mounted, even one that is not a unit."""
        if not volume.startswith("/"):
            found = self._query(lambda client: client.containers(filters={"volume": volume}))
            if found:
                raise VolumeError(f"volume {volume} is used by the container {found[0]['Names'][0].lstrip('/')}")

    def _query(self, query: Callable[[Any], Any]) -> Any:
        """Ask the engine, and outwait a short silence: a copy makes its machine busy, and would have to begin again."""
        return self._engine.patiently(lambda: self._engine.call(QUERY_S_MAX, query))

    def _locate(self, volume: str, is_private: bool = False) -> tuple[Path, tuple[str, ...]]:
        """A trusted directory, and the path components from there to a volume."""
        if not volume.startswith("/"):
            directory, is_local = self._directory(volume)
            if not is_local:
                raise VolumeError(
                    f"volume {volume} is mounted from elsewhere by its driver, and only while a container runs; "
                    "if all machines can mount it, name it in SharedVolumes="
                )
            path = Path(directory).resolve()
            return path.parent, (path.name,)
        root = self._state_root.resolve()
        inner = Path(volume).relative_to(STATE_ROOT)
        public = root / inner
        private = root / _PRIVATE / inner
        if os.path.lexists(public):
            is_private = os.path.realpath(public) == str(private)
        else:
            is_private = is_private or os.path.lexists(private)
        return root, ((_PRIVATE, *inner.parts) if is_private else inner.parts)

    def _directory(self, volume: str) -> tuple[str, bool]:
        """Where the engine has a volume's data, and whether that is there while no container runs."""
        try:
            info = self._query(lambda client: client.inspect_volume(volume))
        except Missing:
            raise NoVolume(f"the engine has no volume {volume}") from None
        options = info.get("Options") or {}
        if info["Driver"] == "local" and {"bind", "rbind"} & set(options.get("o", "").split(",")):
            return str(options["device"]), True
        return str(info["Mountpoint"]), info["Driver"] == "local" and not options.get("device")


def open_folder(name: str, parent: int) -> int:
    """Open a directory without following a symbolic link."""
    return os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)


def remove_entry(name: str, parent: int) -> None:
    """Delete a file, or a directory with all that is in it, also if its owner has made it read-only."""
    try:
        os.unlink(name, dir_fd=parent)
    except IsADirectoryError:
        if os.geteuid() != 0:
            for _, _, _, folder in os.fwalk(name, dir_fd=parent):
                os.fchmod(folder, 0o700)
        shutil.rmtree(name, dir_fd=parent)


def path_of(folder: int) -> str:
    """An open directory as a path, also for the programs that this process starts."""
    return f"/proc/{os.getpid()}/fd/{folder}"


def size_of(folder: int) -> int:
    """The bytes that the files in a directory take on the disk; they may be written meanwhile."""
    size = 0
    linked = set[int]()
    for _, _, files, at in os.fwalk(".", dir_fd=folder):
        for file in files:
            try:
                info = os.lstat(file, dir_fd=at)
            except FileNotFoundError:
                continue
            if info.st_ino not in linked:
                size += info.st_blocks * 512
            if info.st_nlink > 1:
                linked.add(info.st_ino)
    return size


def _open_both(root: Path, parts: tuple[str, ...], create: bool) -> tuple[int, int]:
    """Open the last two directories of a path."""
    folder = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    for number, part in enumerate(parts, 1):
        parent = folder
        try:
            if create and part not in os.listdir(parent):
                os.mkdir(part, 0o700 if (number, part) == (1, _PRIVATE) else 0o755, dir_fd=parent)
            folder = open_folder(part, parent)
        except OSError:
            os.close(parent)
            raise
        if number < len(parts):
            os.close(parent)
    return parent, folder


def is_on_same_mount(one: Path, other: Path) -> bool:
    """Return whether hard links can be made from one directory to another."""
    with ExitStack() as stack:
        mounts = []
        for path in (one, other):
            stack.callback(os.close, folder := os.open(path, os.O_PATH))
            mounts.append(_mount(folder))
    return mounts[0] == mounts[1]


def _mount(folder: int) -> tuple[int, list[str]]:
    info = Path(f"/proc/self/fdinfo/{folder}").read_text()
    return os.fstat(folder).st_dev, re.findall(r"mnt_id:\s*(\d+)", info)
