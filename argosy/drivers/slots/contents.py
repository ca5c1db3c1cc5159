"""Reads what a system contains, without running any of it. Everything here blocks."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy_core.rules.updates.release import Shipped
from kernel.ports.slot_contents import Programs, SlotComparison

from .. import boot
from ..os_image import persistence
from . import verity

_HOME = "usr/lib/argosy"
#: The output of ``dpkg-query --show``. A release that contains only Argosy lacks it.
_PACKAGES = f"{_HOME}/packages"
#: The module that states the version in a tree of Argosy's packages.
VERSION_MODULE = "argosy_core/rules/version.py"
_VERSION_FILES = (boot.VERSION_FILE, f"{_HOME}/lib/python3*/site-packages/fleet/version.py")
#: The files that logins, cloud-init and containerd create by themselves.
_INCIDENTAL = re.compile(
    r"opt/containerd/.*|(root|home/[^/]+)/\."
    r"(ssh/(authorized_keys|known_hosts.*)|cache/.*|bash\w+|\w+_history|profile|lesshst|sudo_\w+|cloud-[\w.-]+)"
)


@contextmanager
def mounted(source: str) -> Iterator[Path]:
    """Mount the file system of a slot for reading. Raise ``OSError`` if that fails."""
    with tempfile.TemporaryDirectory(prefix="argosy-") as name:
        boot.run("mount", "-o", f"{boot.MOUNT_OPTIONS},noexec", source, name)
        try:
            yield Path(name)
        finally:
            boot.run("umount", name)


def compare(running: Path, other: Path) -> SlotComparison:
    """Compare the systems below two folders."""
    hidden: tuple[str, ...] = ()
    if (running / persistence.SHIPPED).exists() and not (other / persistence.SHIPPED).exists():
        hidden = tuple(_users_files(running))
    return SlotComparison(_programs(running), _programs(other), hidden)


def ceph_of(system: Path) -> int | None:
    """Return the major version of Ceph in a tree or a system's file: 0 if it has none, None if that is not known."""
    if system.is_dir():
        return _programs(system).ceph
    try:
        verity.read(system)
    except OSError:  # No machine boots from it.
        return 0
    packages = text_of(system, _PACKAGES)
    return _major(packages, "ceph-osd") if packages is not None else None


def argosy_of(system: Path) -> Shipped:
    """Return the Argosy in a tree or in a file system, as far as that can be read."""
    for name in (VERSION_MODULE, boot.VERSION_FILE):
        if version := boot.version_in(text_of(system, name) or ""):
            return Shipped(version, is_alone=True)
    if system.is_dir():
        return Shipped(_programs(system).argosy)
    return Shipped(_packaged(text_of(system, _PACKAGES) or ""))


def text_of(system: Path, path: str) -> str | None:
    """Return the text of a file in a tree or in a file system, or None if it cannot be read."""
    try:
        if system.is_dir():
            return (system / path).read_text(errors="replace")
        done = subprocess.run(["unsquashfs", "-cat", system.absolute(), path], capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return None
    return done.stdout.decode(errors="replace")


def _programs(root: Path) -> Programs:
    packages = (root / _PACKAGES).read_text() if (root / _PACKAGES).exists() else ""
    return Programs(_argosy(root, packages), ceph=_major(packages, "ceph-osd"), docker=_major(packages, "docker.io"))


def _argosy(root: Path, packages: str) -> str:
    """The image of 0.7.0 did not install Argosy as a package."""
    paths = (path for pattern in _VERSION_FILES for path in root.glob(pattern))
    return _packaged(packages) or next((boot.version_in(path.read_text()) for path in paths), "")


def _packaged(packages: str) -> str:
    found = re.search(r"^argosy\t(\d+\.\d+\.\d+)", packages, re.MULTILINE)
    return found[1] if found else ""


def _major(packages: str, name: str) -> int:
    """A package's name may end with an architecture, and its version may begin with an epoch."""
    found = re.search(rf"^{re.escape(name)}(?::\w+)?\t(?:\d+:)?(\d+)", packages, re.MULTILINE)
    return int(found[1]) if found else 0


def _users_files(root: Path) -> Iterator[str]:
    """Yield one file that no image has brought for each persistent folder that has any."""
    for folder in persistence.FOLDERS:
        for path in persistence.own_files(root, folder):
            if not _INCIDENTAL.fullmatch(path):
                yield "/" + os.fsencode(path).decode(errors="replace")
                break
