"""Runs the programs that build an image."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

#: The programs that write a disk, and Debian's packages that have them.
DISK_TOOLS = {
    "unsquashfs": "squashfs-tools",
    "veritysetup": "cryptsetup-bin",
    "sfdisk": "fdisk",
    "mkfs.vfat": "dosfstools",
    "mcopy": "mtools",
    "mkfs.ext4": "e2fsprogs",
}
#: Those that build a system; apt verifies packages with gpgv.
SYSTEM_TOOLS = {"mmdebstrap": "mmdebstrap", "gpgv": "gpgv"}
#: Those that only one format needs.
FORMAT_TOOLS = {"qcow2": {"qemu-img": "qemu-utils"}, "iso": {"xorriso": "xorriso"}}


class ImageError(Exception):
    """An image cannot be built."""


def _search_path() -> str:
    """Some tools are in directories that only root has on its path."""
    return os.pathsep.join([*os.get_exec_path(), "/usr/sbin", "/sbin"])


def require(tools: Mapping[str, str]) -> None:
    """Raise :class:`ImageError` with the command that installs what is missing."""
    missing = [tool for tool in tools if shutil.which(tool, path=_search_path()) is None]
    if missing:
        packages = " ".join(sorted({tools[tool] for tool in missing}))
        raise ImageError(f"{', '.join(missing)} not found; as root: apt-get install {packages}")


def run(*command: str | Path, stdin: str | BinaryIO = "", folder: Path | None = None, epoch: int = 0) -> str:
    """Run a program in ``folder``; returns what it printed, and raises :class:`ImageError` if it fails.

    ``epoch`` is the time that it writes into files, if it is not 0.
    """
    times = {"SOURCE_DATE_EPOCH": str(epoch), "E2FSPROGS_FAKE_TIME": str(epoch)} if epoch else {}
    text, file = (stdin.encode(), None) if isinstance(stdin, str) else (None, stdin)
    environment = {**os.environ, **times, "PATH": _search_path(), "TZ": "UTC"}
    done = subprocess.run(
        command, input=text, stdin=file, capture_output=True, cwd=folder, env=environment, check=False
    )
    if done.returncode:
        lines = done.stderr.decode(errors="replace").strip().splitlines()[-8:]
        raise ImageError("\n".join([f"{command[0]} failed with exit status {done.returncode}:", *lines]))
    return done.stdout.decode(errors="replace")
