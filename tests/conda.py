"""Programs from conda-forge, which are installed into ``.cache/`` on first use."""

from __future__ import annotations

import asyncio
import fcntl
import shutil
import subprocess
from pathlib import Path

_CACHE = Path(__file__).parents[1] / ".cache/conda"


def program(folder: str, package: str, name: str) -> Path:
    """The program ``name`` of a package, which may have a version, as in ``rclone>=1.65``."""
    prefix = _CACHE / folder
    found = prefix / "bin" / name
    _CACHE.mkdir(parents=True, exist_ok=True)
    with prefix.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not found.exists():
            _install(package, prefix)
    return found


def _install(package: str, prefix: Path) -> None:
    """Prefer micromamba, which reads the user's mirrors. Debian does not package it."""
    if shutil.which("micromamba"):
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", package], check=True)
    else:
        asyncio.run(_install_with_rattler(package, prefix))


async def _install_with_rattler(package: str, prefix: Path) -> None:
    import rattler

    records = await rattler.solve(["conda-forge"], [package], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, prefix, show_progress=False)
