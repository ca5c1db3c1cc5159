"""The source trees of this version and of the previous release, for rows that compare them."""

from __future__ import annotations

import compileall
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.previous import install_previous, unpack_previous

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


def compiled_release(commit: str) -> Path:
    """Return the tree of a release, compiled by its own Makefile with today's tools. That takes minutes, once."""
    tree = ROOT / ".cache" / "releases" / f"{commit}-compiled-{sys.implementation.cache_tag}"
    if not tree.exists():
        draft = unpack_previous(tree.with_suffix(".new"), commit)
        tools = Path(sys.executable).parent
        subprocess.run(["make", "-s", "wheel", f"BIN={tools}", "INSTALLED_TEST="], cwd=draft, check=True)
        (wheel,) = draft.glob("dist/*.whl")
        shutil.unpack_archive(wheel, draft, "zip")
        compileall.compile_dir(draft, quiet=1)
        draft.rename(tree)
    return tree
