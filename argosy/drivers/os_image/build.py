"""Builds a bootable disk image of this version of Argosy, and the system in it as a file of its own for releases."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

from . import debian, disk, installer, mirrors
from .tools import DISK_TOOLS, FORMAT_TOOLS, SYSTEM_TOOLS, ImageError, require, run

#: The format of an image by the suffix of its name.
FORMATS = {".img": "raw", ".raw": "raw", ".qcow2": "qcow2", ".iso": "iso", ".pxe": "pxe"}
#: The time of all files, unless SOURCE_DATE_EPOCH sets another: the same input gives the same image.
EPOCH = 1767225600  # 2026-01-01


def format_of(out: Path) -> str:
    """The format that the name of an image stands for; raises :class:`ImageError` for an unknown one."""
    if out.suffix not in FORMATS:
        raise ImageError(f"{out}: the name does not end with {', '.join(FORMATS)}; choose a format with --format")
    return FORMATS[out.suffix]


def build(
    out: Path, kind: str, source: Path | debian.Additions, sizes: disk.Sizes, tell: Callable[[str], None]
) -> Path:
    """Write the image ``out`` in the format ``kind``; returns the file of its system.

    ``source`` is a system that was built before, or the additions to a new one, which is written beside the image.
    Raises :class:`ImageError`, and ``OSError`` if a file cannot be written.
    """
    require(DISK_TOOLS | FORMAT_TOOLS.get(kind, {}) | ({} if isinstance(source, Path) else SYSTEM_TOOLS))
    system = source if isinstance(source, Path) else out.with_suffix(".squashfs")
    if out.resolve() == system.resolve():
        raise ImageError(f"{out} is also where the system partition is written; choose another name for the image")
    if out.exists() and (kind == "pxe" or not out.is_file()):
        raise ImageError(f"{out} exists and cannot be replaced: choose another name")
    epoch = int(os.environ.get("SOURCE_DATE_EPOCH", EPOCH))
    with tempfile.TemporaryDirectory(prefix=".argosy-os-", dir=out.parent) as name:
        folder = Path(name).absolute()
        folder.chmod(0o755)  # mmdebstrap reads files here as another user
        if isinstance(source, debian.Additions):
            _announce(debian.release_of(source), tell)
            debian.build(folder, source, epoch)
            tell("compressing the system")
            built = debian.squash(folder, epoch)
            debian.add_hash_tree(built)
            shutil.move(built, system)
        tell(f"writing {out}")
        shutil.move(_image(folder, kind, system, sizes, epoch), out)
    return system


def _announce(release: int, tell: Callable[[str], None]) -> None:
    if not mirrors.has_security_updates(mirrors.of_release(release, mirrors.offered())):
        tell(
            "warning: the image will lack Debian's latest security updates, because apt has no source for them: "
            f"add {mirrors.SUITES[release]}-security to /etc/apt, and run apt-get update"
        )
    tell(f"installing Debian {release} and Argosy; this takes a few minutes")


def _image(folder: Path, kind: str, system: Path, sizes: disk.Sizes, epoch: int) -> Path:
    image = folder / kind
    if kind == "pxe":
        installer.write_pxe(image, folder, system)
    elif kind == "iso":
        installer.write_iso(image, folder, system, epoch)
    elif kind == "qcow2":
        run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", _image(folder, "raw", system, sizes, epoch), image)
    else:
        with open(image, "wb") as file:
            file.truncate(sizes.total)
        disk.write(image, folder, system, sizes, {}, epoch)
    return image
