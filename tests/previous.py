"""Argosy's earlier releases, from the repository's history, and the Python that runs them.

They were written for Debian's Python and older libraries. To run one, put its source into ``PYTHONPATH``, and start
``python_for`` that source. ``argosy_command`` of ``tests/real/cluster.py`` does so for commands and hosts.
"""

from __future__ import annotations

import fcntl
import functools
import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from .host_logs import HOST_LOGS
from .test_tidy import ROOT

#: The commit of the previous release, 0.11.0.  At each release, put the one before it here (``git rev-parse TAG^{commit}``).
PREVIOUS = FORMAT_0_11 = "400f250f74d087dd48d0fbaf00f57a9dd4b52841"
#: Release 0.10.0.
FORMAT_0_10 = "fb31b9d6acce50e54fbdcffadf38357aefea2b54"
#: Release 0.9.0.
FORMAT_0_9 = "478cb76dfd0877a6eebf93a6c0bfe57f49c19175"
#: Release 0.8.0.
FORMAT_0_8 = "5a5f93d63a37ecef24992f97344a2057664f0b8a"
#: Release 0.7.0.
FORMAT_0_7 = "65a68da590b8621b729e50707f2e142fc7692307"
#: Release 0.6.0.
FORMAT_0_6 = "2866ec06cd07a6accd759ddb0c9ae81a348e738b"
#: Release 0.5.0.
FORMAT_0_5 = "b075f83cf34932a69abd970e555572e7c85767c4"
#: Release 0.4.0.
FORMAT_0_4 = "641044330a29e8637ad57e8b9b4e0ba77ab11326"
#: Release 0.3.0.
FORMAT_0_3 = "c8fd82025db503599e21ea61a23a426e63353b37"
#: Release 0.2.0, whose parser defines the legacy dialect of unit files.
FORMAT_0_2 = BEFORE_DIALECTS = "b95273d28566c889f650affd6a6794c41aa51f04"
#: The last commit of version 0.1.0.
LAST_OF_0_1 = "957ea6accf9893bbedf3725f8be601ef95cdc012"
#: An earlier build of version 0.1.0, whose data on disks defines that format.
FORMAT_0_1 = "77778e60e7ece050c7b283c5dd467f9dc5e295a8"
#: A build of version 0.2.0 from before its stored records had types: what it left on disks is read, too.
UNTYPED = "abdd20a91024603fafe6fd4ca586f93ad9ea32d4"
#: A build of version 0.3.0 whose store has neither sets nor the compact format.
BEFORE_SETS = "286e3dcafefab5a7b1c22a6814e6dc49219c7940"
#: The commit of each earlier release.
RELEASES = {
    "0.1.0": FORMAT_0_1,
    "0.2.0": FORMAT_0_2,
    "0.3.0": FORMAT_0_3,
    "0.4.0": FORMAT_0_4,
    "0.5.0": FORMAT_0_5,
    "0.6.0": FORMAT_0_6,
    "0.7.0": FORMAT_0_7,
    "0.8.0": FORMAT_0_8,
    "0.9.0": FORMAT_0_9,
    "0.10.0": FORMAT_0_10,
    "0.11.0": FORMAT_0_11,
}

DEBIAN_PYTHON = "/usr/bin/python3"
_QUIET = ("-q", "--no-input", "--disable-pip-version-check")
#: This file marks the source of an earlier release.
_MARK = ".earlier-release"
#: The ``argosy`` of whichever release is in ``PYTHONPATH``. The first ones have another entry point.
_COMMAND = """\
try:
    from argosy._commands import argosy as main
except ModuleNotFoundError:
    from cli.main import main
main()
"""


def unpack_previous(folder: Path, commit: str = PREVIOUS, *paths: str) -> Path:
    """Its source, or some paths of it, below ``folder``; a checkout without history skips the test."""
    done = subprocess.run(["git", "-C", str(ROOT), "archive", commit, *paths], capture_output=True, check=False)
    if done.returncode:
        pytest.skip(f"the previous version needs the history (git fetch --unshallow): {done.stderr.decode().strip()}")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=done.stdout, check=True)
    (folder / _MARK).touch()
    HOST_LOGS.excuse(folder)
    return folder


def install_previous(folder: Path, commit: str = PREVIOUS) -> Path:
    """Its source with byte code, which is made once: compiling would take each new host several seconds."""

    def make(kept: Path) -> None:
        command = [python_for(unpack_previous(kept, commit)), "-m", "compileall", "-q", "-x", "^./(tests|bench)/", "."]
        subprocess.run(command, cwd=kept, check=True)

    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cp", "-aT", made_once(commit, make), folder], check=True)
    HOST_LOGS.excuse(folder)
    return folder


def is_earlier(search_path: Path | str) -> bool:
    """Return whether a source tree, or a value of ``PYTHONPATH``, holds an earlier release."""
    return any(Path(folder, _MARK).exists() for folder in str(search_path).split(os.pathsep) if folder)


def python_for(search_path: Path | str) -> str:
    """Return the interpreter for a source tree, or for a value of ``PYTHONPATH``."""
    return str(earlier_python()) if is_earlier(search_path) else sys.executable


@functools.cache
def earlier_python(extra: str = "quick") -> Path:
    """Return Debian's Python with the libraries of 0.11.0 and those of one of its extras. ``argosy`` is beside it."""

    def make(folder: Path) -> None:
        python = folder / "bin" / "python"
        subprocess.run([DEBIAN_PYTHON, "-I", "-m", "venv", folder], check=True)
        unpack_previous(folder, FORMAT_0_11, "pyproject.toml", "constraints.txt")
        project = tomllib.loads((folder / "pyproject.toml").read_text())["project"]
        extras = project["optional-dependencies"]
        wanted = {*project["dependencies"], *extras["quick"], *extras[extra]} - {"argosy[quick]"}
        options = *_QUIET, "--constraint=constraints.txt"
        subprocess.run([python, "-I", "-m", "pip", "install", *options, *sorted(wanted)], cwd=folder, check=True)
        python.with_name("argosy").write_text(f"#!{python}\n{_COMMAND}")
        python.with_name("argosy").chmod(0o755)

    return made_once(f"environment-{extra}", make) / "bin" / "python"


def previous_on_this_python() -> Path:
    """Return the ``bin`` folder of the previous release, which pip has installed for the Python of this one."""

    def make(folder: Path) -> None:
        subprocess.run([sys.executable, "-I", "-m", "venv", folder], check=True)
        source = unpack_previous(folder / "source")
        subprocess.run([folder / "bin" / "python", "-I", "-m", "pip", "install", *_QUIET, source], check=True)
        shutil.rmtree(source)

    return made_once(f"installation-{PREVIOUS[:8]}", make, sys.executable) / "bin"


def made_once(name: str, make: Callable[[Path], None], python: str = DEBIAN_PYTHON) -> Path:
    """Return a folder below ``.cache`` that ``make`` has filled, once for each version of ``python``."""
    folder = (ROOT / ".cache").resolve() / "releases" / f"{name}-{Path(python).resolve().name}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{folder}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / ".finished").exists():
            shutil.rmtree(folder, ignore_errors=True)
            make(folder)
            (folder / ".finished").touch()
    return folder


def version_of(source: Path) -> str:
    """The version of a source tree."""
    return str(tomllib.loads((source / "pyproject.toml").read_text())["project"]["version"])
