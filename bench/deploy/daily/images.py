"""The base images of the project: Python from Debian, and its dependencies from PyPI."""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from argosy_core.rules.images.manifest import digest_of
from tests.real.apps import stock_images
from tests.real.booted import ROOT
from tests.real.network.machine import Machine

_PYTHON = stock_images.Image("python:3.11", "python3 curl git gettext poppler-utils libpq5")
_MINIMAL = stock_images.Image("python:3.11-minimal", "python3-minimal")
_REQUIREMENTS = ("wagtail~=6.3.0", "Django~=5.2.0", "celery[redis]~=5.5", "psycopg[binary]~=3.2", "gunicorn~=23.0")
#: Their names begin with ``localhost``, so that no registry is asked.
LARGE = "localhost/dependencies:1"
SMALL = f"localhost/{_MINIMAL.name}"
POSTGRES = f"localhost/{stock_images.POSTGRES.name}"
_STOCK = {SMALL: _MINIMAL, POSTGRES: stock_images.POSTGRES}
_LOAD_S = 600.0


def load(machine: Machine, *images: str) -> None:
    """Give images to a machine's engine."""
    for image in images:
        archive = _large_archive() if image == LARGE else stock_images.archive(_STOCK[image])
        machine.ok("docker", "load", f"--input={archive}", seconds=_LOAD_S)


def _large_archive() -> Path:
    """Python's image with the requirements as a second layer.  A build would copy their files three times."""
    base = stock_images.archive(_PYTHON)
    target = dependencies().with_suffix(f".{base.name}")
    if target.exists():
        return target
    with tempfile.TemporaryDirectory(dir=target.parent) as name, tarfile.open(base) as saved:
        scratch = Path(name)
        saved.extractall(scratch)
        with tarfile.open(scratch / "packages.tar", "w") as layer:
            layer.add(dependencies(), "usr/local/lib/python3.11/dist-packages")
        config = json.loads((scratch / "config.json").read_text())
        config["rootfs"]["diff_ids"].append(digest_of((scratch / "packages.tar").read_bytes()))
        config["history"] *= 2
        (scratch / "config.json").write_text(json.dumps(config))
        entry = {"Config": "config.json", "RepoTags": [LARGE], "Layers": ["layer.tar", "packages.tar"]}
        (scratch / "manifest.json").write_text(json.dumps([entry]))
        with tarfile.open(scratch / "image.tar", "w") as image:
            for member in ("manifest.json", "config.json", "layer.tar", "packages.tar"):
                image.add(scratch / member, member)
        (scratch / "image.tar").rename(target)
    return target


def dependencies() -> Path:
    """The folder with the installed requirements, which is kept between runs."""
    folder = ROOT / ".cache" / f"bench-django-{hashlib.sha256(repr(_REQUIREMENTS).encode()).hexdigest()[:12]}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            options = ("--quiet", "--python-version=3.11", "--only-binary=:all:", f"--target={scratch}/packages")
            subprocess.run([sys.executable, "-m", "pip", "install", *options, *_REQUIREMENTS], check=True)
            Path(scratch, "packages").rename(folder)
    return folder.resolve()
