"""Programs from conda-forge, which are installed into ``.cache/`` on first use."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from pathlib import Path

import pytest

_CACHE = Path(__file__).parents[1] / ".cache/conda"


def program(folder: str, package: str, name: str) -> Path:
    """The program ``name`` of a package, which may have a version, as in ``rclone>=1.65``."""
    prefix = _CACHE / folder
    found = prefix / "bin" / name
    _CACHE.mkdir(parents=True, exist_ok=True)
    with prefix.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not found.exists():
            if shutil.which("micromamba") is None:
                pytest.skip(f"needs micromamba, which installs {package} from conda-forge")
            subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", package], check=True)
    return found
