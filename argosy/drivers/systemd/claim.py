"""Lets systemd run the units of one host only: names of units and the lease are the machine's."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

from ..machine.processes import members
from . import paths


def claim(base: Path) -> int:
    """Claim systemd for the host with this directory; returns a descriptor that keeps the claim while it is open.

    Raises ``ValueError`` if another host has it, or has left units that still run.
    """
    paths.RUN.mkdir(mode=0o755, parents=True, exist_ok=True)
    handle = os.open(paths.RUN / "owner", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    owner = os.read(handle, 4096).decode("utf-8", "surrogateescape")
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        is_free = owner in ("", str(base)) or not _has_units()
    except BlockingIOError:
        is_free = False
    if not is_free:
        os.close(handle)
        raise ValueError(f"systemd runs the units of another host on this machine, {owner or 'which has just started'}")
    os.ftruncate(handle, 0)
    os.pwrite(handle, os.fsencode(base), 0)
    return handle


def _has_units() -> bool:
    """Whether processes of units run."""
    group = paths.slice_group(is_fenced=False)
    return any(members(folder) for folder in group.glob("*/") if folder.name != paths.FENCE)
