"""The source trees of this version and of the previous release, for rows that compare them."""

from __future__ import annotations

import compileall
import os
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from tests import docker_compose
from tests.previous import earlier_python, install_previous, made_once, unpack_previous

from .lab import Lab
from .programs import ROOT


def uncompiled_sources(lab: Lab) -> tuple[Path, Path]:
    """Return this version and the previous release. Both have only byte code, and their own benchmarks."""
    current = lab.folder / "current"
    previous = lab.folder / "previous"
    if not current.exists():
        project = tomllib.loads((ROOT / "pyproject.toml").read_text())
        for package in (*project["tool"]["hatch"]["build"]["targets"]["wheel"]["packages"], "bench", "deploy"):
            shutil.copytree(ROOT / package, current / package, ignore=shutil.ignore_patterns("*.so", "results"))
        shutil.copy(ROOT / "pyproject.toml", current)
        compileall.compile_dir(current, quiet=1)
        install_previous(previous)
    return current, previous


@contextmanager
def programs_from(source: Path) -> Iterator[None]:
    """Meanwhile, hosts and commands start from this source tree, and find Compose."""
    search_path = f"{docker_compose.program().parent}:{os.environ['PATH']}"
    with patch.dict(os.environ, PYTHONPATH=str(source), PATH=search_path):
        yield


def compiled_release(commit: str) -> Path:
    """Return the tree of a release, compiled by its own Makefile for Debian's Python. That takes minutes, once."""

    def make(tree: Path) -> None:
        python = earlier_python("test")
        unpack_previous(tree, commit)
        subprocess.run(["make", "-s", "wheel", f"BIN={python.parent}", "INSTALLED_TEST="], cwd=tree, check=True)
        (wheel,) = tree.glob("dist/*.whl")
        shutil.unpack_archive(wheel, tree, "zip")
        subprocess.run([python, "-m", "compileall", "-q", "-x", "^./(tests|bench)/", "."], cwd=tree, check=True)

    return made_once(f"{commit}-compiled", make)
