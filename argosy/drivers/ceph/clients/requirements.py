"""Which clients this machine can run, and what it lacks."""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from functools import cache
from pathlib import Path

from kernel.ports.replicated import Kind, StorageError

from .. import releases
from ..helper import BINDINGS, SYSTEM_PYTHON
from .programs import ENVIRONMENT, Programs

#: The first kernel that speaks Ceph's protocol 2.
_KERNEL_MIN = (5, 11)
_KERNEL_WITH_AES256K = (7, 0)
#: The inode of the first PID namespace.
_INITIAL_NAMESPACE = 0xEFFFFFFC
_FIND_BINDINGS = "import importlib.util as u, sys; sys.exit(not all(map(u.find_spec, ('rados', 'rbd', 'cephfs'))))"


@cache
def has_kernel_client(kind: Kind) -> bool:
    """Whether to use the kernel's client.  Never in a container, which it would outlive without a network."""
    if _kernel() < _KERNEL_MIN or os.stat("/proc/self/ns/pid").st_ino != _INITIAL_NAMESPACE:
        return False
    module = "rbd" if kind == "block" else "ceph"
    with suppress(StorageError):
        Programs().run("modprobe", module)
    return Path("/sys/module", module).exists()


def _kernel() -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


def has_aes256k() -> bool:
    """Whether all clients that this machine would use can have keys of that type."""
    if not releases.knows_aes256k():
        return False
    return _kernel() >= _KERNEL_WITH_AES256K or not (has_kernel_client("block") or has_kernel_client("shared"))


def missing() -> str:
    """What this machine lacks to mount volumes, with the remedy; empty if nothing."""
    if os.geteuid() != 0:
        return "mounting replicated volumes needs root; run the host as root"
    programs = {"mkfs.ext4": "e2fsprogs", "mount": "mount", "rsync": "rsync"}
    devices = []
    if not has_kernel_client("block"):
        programs["qemu-storage-daemon"] = "qemu-system-common qemu-utils qemu-block-extra"
        devices += ["/dev/fuse", "/dev/loop-control"]
    if not has_kernel_client("shared"):
        programs["ceph-fuse"] = "ceph-fuse"
        devices.append("/dev/fuse")
    for device in devices:
        if not os.path.exists(device):
            return f"neither the kernel's modules rbd and ceph nor {device} can be used; boot a kernel that has them"
    packages = [package for name, package in programs.items() if not shutil.which(name, path=ENVIRONMENT["PATH"])]
    try:
        Programs().run(SYSTEM_PYTHON, "-I", "-c", _FIND_BINDINGS)
    except StorageError:
        packages.append(BINDINGS)
    return f"Ceph's clients are not installed; run: apt-get install {' '.join(packages)}" if packages else ""
