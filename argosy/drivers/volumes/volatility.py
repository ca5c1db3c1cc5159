"""Finds out whether the files at a path of this machine are kept in memory.  It blocks, and writes nothing."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from ..ceph.clients.mount_table import Mount, mounts_by_id

#: File systems that are empty after every boot.
IN_MEMORY = ("tmpfs", "ramfs", "devtmpfs", "rootfs")
_UPPER = "upperdir="


def volatile_among(paths: Iterable[str]) -> list[str]:
    """Return the paths whose files a reboot would erase.  A missing path is judged by where it would be created."""
    mounts = mounts_by_id()
    return [path for path in paths if _is_volatile(_nearest_existing(path), mounts)]


def _nearest_existing(path: str) -> str:
    resolved = os.path.realpath(path)
    while not os.path.exists(resolved):
        resolved = os.path.dirname(resolved)
    return resolved


def _is_volatile(path: str, mounts: Mapping[int, Mount]) -> bool:
    holds_data = stat.S_IFMT(os.stat(path).st_mode) in (stat.S_IFDIR, stat.S_IFREG)
    mount = mounts.get(_mount_id(path))
    if mount is None or not holds_data:
        return False
    if mount.kind != "overlay":
        return mount.kind in IN_MEMORY
    upper = next((option.removeprefix(_UPPER) for option in mount.options if option.startswith(_UPPER)), "")
    return bool(upper) and _is_layer_volatile(upper, os.statvfs(path), mounts)


def _is_layer_volatile(upper: str, space: os.statvfs_result, mounts: Mapping[int, Mount]) -> bool:
    """Judge an overlay's upper layer, whose ``space`` the overlay reports as its own.

    After switch_root, or in a container, the layer's path leads nowhere, or to another file system.  Then the figures
    decide: a tmpfs fits into the machine's memory, and unlike ext4 it reserves no blocks.
    """
    with suppress(OSError):
        holder = mounts.get(_mount_id(upper))
        if holder is not None and holder.kind != "overlay" and os.statvfs(upper).f_blocks == space.f_blocks:
            return holder.kind in IN_MEMORY
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return space.f_bfree == space.f_bavail and space.f_blocks * space.f_frsize <= memory_bytes


def _mount_id(path: str) -> int:
    """Ask the kernel, because the longest matching mount point may be hidden under a later mount."""
    descriptor = os.open(path, os.O_PATH)
    try:
        words = Path(f"/proc/self/fdinfo/{descriptor}").read_text().split()
    finally:
        os.close(descriptor)
    return int(words[words.index("mnt_id:") + 1])
