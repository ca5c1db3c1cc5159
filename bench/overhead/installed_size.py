"""The disk space of a new environment after ``pip install .``, beside the previous release."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.previous import DEBIAN_PYTHON, PREVIOUS, unpack_previous, version_of

from ..lab import Lab
from ..table import Row

SIZE_MAX_MB = 230


def _install(python: str, source: Path) -> dict[str, int]:
    """Install a tree into a new environment, and return what ``du`` counts in each way."""
    environment = source / ".venv"
    subprocess.run([python, "-I", "-m", "venv", environment], check=True)
    pip = [environment / "bin/python", "-I", "-m", "pip", "install", "--quiet", "--no-input", "--compile"]
    subprocess.run([*pip, "--constraint=constraints.txt", "."], cwd=source, check=True)
    return {"disk_mb": _du("-m", environment), "content_bytes": _du("--bytes", environment)}


def _du(unit: str, folder: Path) -> int:
    return int(subprocess.check_output(["du", "--summarize", unit, folder]).split()[0])


def installed_size(lab: Lab) -> list[Row]:
    """The size of an installation of the last commit, with pip and byte code."""
    current = _install(sys.executable, unpack_previous(lab.folder / "installed-current", "HEAD"))
    source = unpack_previous(lab.folder / "installed-previous", PREVIOUS)
    previous = _install(DEBIAN_PYTHON, source)
    size = current["disk_mb"]
    return [
        Row(
            "a new environment after `pip install .`",
            f"{size} MB",
            f"{version_of(source)}: {previous['disk_mb']} MB",
            f"{size / previous['disk_mb']:.2f}",
            f"at most {SIZE_MAX_MB} MB",
            size <= SIZE_MAX_MB,
            "by `du -m`: whole blocks, in units of 1,024 KiB, with pip and byte code",
            {"current": current, "previous": previous},
        )
    ]
