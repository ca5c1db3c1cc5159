"""Argosy's previous version, from the repository's history, for tests that run it beside this one."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from .test_tidy import ROOT

#: The last commit of the previous version.  At each release, put the commit of the release before it here
#: (``git rev-parse TAG^{commit}``), and its version into tests/real/test_upgrade.py.
PREVIOUS = "957ea6accf9893bbedf3725f8be601ef95cdc012"
#: A build of this version from before its stored records had types: what it left on disks is read, too.
UNTYPED = "abdd20a91024603fafe6fd4ca586f93ad9ea32d4"


def unpack_previous(folder: Path, commit: str = PREVIOUS) -> Path:
    """Its source below ``folder``; a checkout without history skips the test."""
    done = subprocess.run(["git", "-C", str(ROOT), "archive", commit], capture_output=True, check=False)
    if done.returncode:
        pytest.skip(f"the previous version needs the history (git fetch --unshallow): {done.stderr.decode().strip()}")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=done.stdout, check=True)
    return folder
