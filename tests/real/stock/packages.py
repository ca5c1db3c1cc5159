"""Debian packages of Argosy: this tree's, one that does not start, and the previous release's."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from argosy.cli.provision import deb, downloads, package

from ...previous import PREVIOUS, earlier_python, unpack_previous
from ..booted import ROOT
from .trees import cached, run

CACHE_HOME = ROOT / ".cache"
_in_cache = patch.dict(os.environ, XDG_CACHE_HOME=str(CACHE_HOME))


def _native() -> str:
    return run("dpkg", "--print-architecture").strip()


@_in_cache
def download() -> None:
    """Fill the cache from which a workstation without a route out assembles packages."""
    downloads.fetch(downloads.pinned((ROOT / "deploy/debian/sources.lock").read_text(), _native()), print)


@_in_cache
def current(architecture: str = "") -> Path:
    """The package that `machine add` installs."""
    return package.package_for(architecture or _native(), print)


def variant(name: str, first_line: str = "") -> Path:
    """Another build of :func:`current`, whose command runs a line of Python first."""
    original = current()
    path, build = original.with_stem(f"{original.stem}-{name}"), package.describe(original).build.encode()
    if not path.exists():
        control, data = deb.unpack(original, "control"), deb.unpack(original, "data")
        for files, file, old, added in (
            (control, "control", build, f"-{name}"),
            (data, "opt/argosy/build", build, f"-{name}"),
            (data, "opt/argosy/bin/argosy", b"python3\n", f"{first_line}\n"),
        ):
            files[file] = replace(files[file], content=files[file].content.replace(old, old + added.encode()))
        downloads.keep(path, deb.pack(control, data))
    return path


def broken() -> Path:
    """A package whose host exits at its start."""
    return variant("broken", "import sys; 'start' in sys.argv and sys.exit('this build is broken')")


def previous() -> Path:
    """The previous release, built by its own script."""

    def build(path: Path) -> None:
        source = unpack_previous(path.with_name("source"))
        python = earlier_python("test")
        run(python, "-m", "build", "--no-isolation", "--wheel", cwd=source)
        settings = (f"PYTHONPATH={source}", f"XDG_CACHE_HOME={CACHE_HOME}")
        run("env", *settings, "deploy/debian/build", python, *source.glob("dist/*.whl"), "dist", cwd=source)
        next(source.glob("dist/*.deb")).rename(path)

    return cached(f"argosy-{PREVIOUS[:8]}.deb", build)
