"""Small file systems in memory, which a test can fill."""

from __future__ import annotations

import errno
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def small_disk(folder: Path, options: str) -> Iterator[Path]:
    """A new directory on a tmpfs with these mount options; skips where mounting is not permitted."""
    folder.mkdir()
    words = ["mount", "-t", "tmpfs", "-o", options, "argosy-test", str(folder)]
    try:
        done = subprocess.run(words, capture_output=True, text=True, timeout=10, check=False)
    except OSError as error:
        pytest.skip(f"no small disk can be made: {error}")
    if done.returncode:
        pytest.skip(f"no small disk can be made: {done.stderr.strip()}")
    try:
        yield folder
    finally:  # lazily: processes that were just killed may still have files open
        subprocess.run(["umount", "--lazy", str(folder)], check=True, timeout=10)


@contextmanager
def filled(folder: Path) -> Iterator[None]:
    """Keep the file system of a directory full for the duration of the block."""
    filler = folder / "filler"
    try:
        with filler.open("wb", buffering=0) as file, pytest.raises(OSError) as full:
            for _ in range(1024):
                file.write(bytes(1024 * 1024))
        assert full.value.errno == errno.ENOSPC
        yield
    finally:
        filler.unlink()
