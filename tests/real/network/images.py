"""The images of the network's tests: busybox, and ``probe.c`` with one of two C libraries."""

from __future__ import annotations

import functools
import hashlib
import io
import os
import subprocess
import tarfile
from pathlib import Path

from ..booted import ROOT
from ..engine import BUSYBOX

#: Only ``probe`` uses the library that an image is named after.
GLIBC, MUSL = "argosy.test/glibc:1", "argosy.test/musl:1"
COMPILERS = {GLIBC: "gcc", MUSL: "musl-gcc"}
_SOURCE = Path(__file__).with_name("probe.c")


def probe(image: str = MUSL) -> Path:
    """The program of an image, which also runs outside containers."""
    return compiled(_SOURCE, COMPILERS[image])


def compiled(source: Path, compiler: str) -> Path:
    """Return the static program for a file of C, which is compiled once."""
    program = ROOT / ".cache" / f"{source.stem}-{compiler}-{hashlib.sha256(source.read_bytes()).hexdigest()[:12]}"
    if not program.exists():
        program.parent.mkdir(exist_ok=True)
        draft = program.with_suffix(f".{os.getpid()}")
        subprocess.run([compiler, "-O1", "-static", "-s", "-o", draft, source], check=True, capture_output=True)
        draft.rename(program)
    return program


@functools.cache
def archive(image: str) -> bytes:
    """The files of an image, for ``docker import``."""
    applets = subprocess.run([BUSYBOX, "--list"], check=True, capture_output=True, text=True).stdout.split()
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        tar.add(BUSYBOX.resolve(), "bin/busybox")
        tar.add(probe(image), "bin/probe")
        for name in sorted(set(applets) - {"busybox"}):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
        for name in ("tmp", "etc", "www"):
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode = tarfile.DIRTYPE, 0o1777
            tar.addfile(folder)
    return data.getvalue()
