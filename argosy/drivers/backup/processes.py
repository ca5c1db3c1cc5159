"""Finds the processes of units without their host process, and the files that processes write through mmap(2)."""

from __future__ import annotations

import glob
import json
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from itertools import chain
from pathlib import Path

from argosy_core.rules.backups.jobs import NotCaptured, Unsafe
from argosy_core.rules.records.sides import local_names

from ..container_guard import RECORD_FILE
from ..machine.processes import descendants, is_in_container, members
from ..processes.proc import shim_of
from ..systemd import paths
from ..units.labels import folder_name

#: The inode and the path of a shared mapping in /proc/PID/maps.  mprotect(2) can make one writable for a moment.
_SHARED = re.compile(rb"^\S+ ...s \S+ \S+ (\d+) +(.*)$", re.MULTILINE)
#: How the paths of shared memory begin.  Any other file that is shown as deleted may have a second name.
_MEMORY = (b"/dev/zero ", b"/dev/shm/", b"/SYSV", b"/memfd:", b"/anon_hugepage ", b"/[aio] ")


def all_processes() -> set[int]:
    """The processes of this machine."""
    return {int(name) for name in os.listdir("/proc") if name.isdigit()}


def of_units(base: Path, units: Iterable[str]) -> set[int]:
    """The processes of units, with their health checks in containers and operators' sessions."""
    found: set[int] = set()
    for unit in chain.from_iterable(map(local_names, units)):
        folder = base / "units" / folder_name(unit)
        if container := _container(unit, folder):
            found.update(pid for pid in all_processes() if is_in_container(pid, container))
        if (shim := shim_of(folder)) > 0:
            found.update(descendants(shim))
        if (folder / "systemd.json").exists():
            for slice_ in map(paths.slice_group, (True, False)):
                others = slice_.glob(f"{glob.escape(unit.removesuffix('.service'))}:*.service")
                found.update(*map(members, (paths.group_of(slice_, unit), *others)))
    return found


def _container(unit: str, folder: Path) -> str:
    with suppress(OSError, ValueError, LookupError, TypeError):
        running = json.loads((folder / RECORD_FILE).read_bytes())["running"]
        if running["pid"] and not running["start"]:
            raise NotCaptured(Unsafe.CANNOT_PAUSE, f"the host does not see the processes of {unit}")
        return str(running["id"])
    return ""


def mapped_inodes(pids: Iterable[int]) -> set[int]:
    """The files that these processes can change without changing their times.

    Devices are left out, because on btrfs and overlayfs they differ from those of stat(2).
    """
    found: set[int] = set()
    for pid in pids:
        with suppress(OSError):
            mappings = _SHARED.findall(Path(f"/proc/{pid}/maps").read_bytes())
            found.update(int(inode) for inode, path in mappings if not path.startswith(_MEMORY))
    return found
