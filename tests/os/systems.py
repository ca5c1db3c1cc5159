"""The system that the tests boot, and later versions of it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from argosy.drivers.os_image import debian
from argosy.drivers.os_image.tools import run
from argosy.drivers.slots import verity

from ..real.cluster import argosy_command
from ..test_tidy import ROOT

PICTURE = ROOT / "examples" / "picture"
#: Docker looks here first for its programs, because :func:`make` cannot replace a file in ``/usr``.
ENGINE_PROGRAMS = "engine"


def argosy(*words: str | Path) -> str:
    """The output of a command that needs no cluster."""
    return subprocess.run([argosy_command(), *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def build(folder: Path) -> Path:
    """An image with the programs of ``examples/picture``, with timeouts for emulated machines."""
    picture = folder / "files" / "opt" / "picture"
    shutil.copytree(PICTURE, picture)
    template = picture / "haproxy.cfg.j2"
    text = re.sub(r"\b(inter|client|server|queue|hard-stop-after) \d+m?s", r"\1 30s", template.read_text())
    template.write_text(text.replace("connect 500ms", "connect 3s"))
    units = folder / "files" / "etc" / "systemd" / "system"
    units.mkdir(parents=True)
    for name in ("docker.socket", "docker.service", "containerd.service"):  # they take a third of an emulated boot
        (units / f"{name}.d").mkdir()
        (units / f"{name}.d" / "test.conf").write_text("[Unit]\nConditionHost=!m[123]\n")
    search_path = f"[Service]\nEnvironment=PATH=/{ENGINE_PROGRAMS}:/usr/sbin:/usr/bin\n"
    for name in ("docker.service", "containerd.service"):
        (units / f"{name}.d" / "path.conf").write_text(search_path)
    argosy("os", "build", "--debian=13", "--out", folder / "argosy.img", "--files", folder / "files")
    return folder / "argosy.img"


def make(out: Path, files: Mapping[str, bytes], base: Path | None = None) -> Path:
    """A system with these executable files, and with those of ``base`` in other top-level directories."""
    tree = out.with_suffix(".files")
    for name, content in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_bytes(content)
        (tree / name).chmod(0o755)
    if base is not None:
        shutil.copyfile(base, out)
        os.truncate(out, verity.read(base).offset)
    run("mksquashfs", tree, out, "-quiet", "-no-progress", "-no-recovery", "-comp", "zstd")
    debian.add_hash_tree(out)
    assert verity.read(out).end == out.stat().st_size
    return out
