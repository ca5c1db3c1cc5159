"""Directories of this machine that are copied into volumes.  They are only read."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from pathlib import Path

from argosy_core.rules.volumes import host_paths
from kernel.ports.protocols import VolumeError
from kernel.util import presence
from kernel.util.atomic_file import write_atomically

from ..containers.engine.client import QUERY_S_MAX, Engine
from .paths import size_of
from .stamps import stamp_of

#: File systems whose data other machines may use too.
_NETWORK_TYPES = re.compile(r"nfs4?|cifs|smb3|ceph|9p|virtiofs|lustre|ocfs2|gfs2|fuse\.(?!mergerfs$|fuse-overlayfs$).+")
#: The folder in the host's directory that has the stamp of each directory at the time of its copy.
_STAMPS = "copied-paths"
#: The most copies that are remembered of one source.
_COPIES_MAX = 20


def obstacle(path: str, base: Path | None) -> str:
    """Why an existing path cannot be copied into a volume; empty if it can.  ``base``: the host's directory."""
    real = os.path.realpath(path)
    if not os.path.isdir(real):
        return "it is not a directory; mount the directory that contains it instead"
    if host_paths.is_of_system(real):
        return f"it leads to the system directory {real}"
    if base is not None and host_paths.overlap(real, os.path.realpath(base)):
        return f"it overlaps with Argosy's own directory {base}"
    if share := network_share(real, Path("/proc/self/mounts").read_text(errors="surrogateescape")):
        return f"{share} is a network share, which other machines may use"
    if shutil.which("rsync") is None:
        return "copying it needs rsync; run 'apt install rsync' on that machine"
    return ""


def network_share(path: str, mount_table: str) -> str:
    """The mount point of a network file system that holds a directory or a part of it; empty if there is none."""
    types = _mount_types(mount_table)
    holder, _ = mount_of(path, mount_table)
    points = [point for point in types if point == holder or point.startswith(f"{path}/")]
    return next((point for point in points if _NETWORK_TYPES.fullmatch(types[point])), "")


def mount_of(path: str, mount_table: str) -> tuple[str, str]:
    """Return the mount point and the type of the file system that holds a resolved path."""
    types = _mount_types(mount_table)
    holder = max((point for point in types if f"{path}/".startswith(f"{point.rstrip('/')}/")), key=len, default="")
    return holder, types.get(holder, "")


def _mount_types(mount_table: str) -> dict[str, str]:
    types = {}
    for line in mount_table.splitlines():
        _, point, kind, *_ = line.split(" ")
        types[re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), point)] = kind
    return types


def measure(path: str, base: Path | None) -> int:
    """The bytes in a directory; raises :class:`VolumeError` if it cannot be copied."""
    if why := obstacle(path, base) if os.path.exists(path) else "it does not exist":
        raise VolumeError(f"{path} cannot become a volume: {why}")
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        return size_of(folder)
    finally:
        os.close(folder)


def check_unused(engine: Engine, path: str) -> None:
    """Raise :class:`VolumeError` if a running container mounts the directory, a part of it, or one that contains it."""
    real = os.path.realpath(path)
    for container in engine.call(QUERY_S_MAX, lambda client: client.containers()):
        sources = (mount["Source"] for mount in container.get("Mounts") or () if mount["Type"] == "bind")
        if any(host_paths.overlap(real, os.path.realpath(source)) for source in sources):
            raise VolumeError(f"{path} is used by the container {container['Names'][0].lstrip('/')}")


def note_copy(base: Path, path: str, stamp: str) -> None:
    """Remember the state in which a directory was copied."""
    (base / _STAMPS).mkdir(exist_ok=True)
    write_atomically(_stamp_file(base, path), stamp.encode(), sync=True)


def note_target(base: Path, source: str, volume: str) -> None:
    """Remember the volume that a directory or another volume was copied into."""
    volumes = list(dict.fromkeys([volume, *copies_of(base, source)]))[:_COPIES_MAX]
    (base / _STAMPS).mkdir(exist_ok=True)
    write_atomically(_targets_file(base, source), "\n".join(volumes).encode(), sync=True)


def copies_of(base: Path, source: str) -> tuple[str, ...]:
    """Return the volumes that a directory or a volume was copied into on this machine, the latest first."""
    file = _targets_file(base, source)
    return tuple(file.read_text().splitlines()) if presence.exists(file) else ()


def _targets_file(base: Path, source: str) -> Path:
    return _stamp_file(base, source).with_suffix(".of-path" if source.startswith("/") else ".of-volume")


def was_copied(base: Path, path: str) -> bool:
    """Whether a directory was ever copied into a volume on this machine."""
    return presence.exists(_stamp_file(base, path))


def copied_with(base: Path, path: str) -> list[str]:
    """Return the copied directories that are a path or contain it, the innermost first."""
    return [directory for directory in (path, *map(str, Path(path).parents)) if was_copied(base, directory)]


def has_changed(base: Path, path: str) -> bool:
    """Whether a directory was copied on this machine, and has changed since."""
    return was_copied(base, path) and _stamp_file(base, path).read_text() != stamp_of(path)


def _stamp_file(base: Path, path: str) -> Path:
    return base / _STAMPS / hashlib.sha256(os.fsencode(host_paths.normalized(path))).hexdigest()
