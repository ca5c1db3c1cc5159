"""Keeps systemd from unmounting volumes at a shutdown while their units are still stopping."""

from __future__ import annotations

import logging
from pathlib import Path

from kernel.util.atomic_file import write_atomically

from ...systemd.paths import FILES, mount_drop_ins

logger = logging.getLogger("argosy.storage")

_DROP_IN = b"""\
# Written by Argosy: its host stops the units of a volume, and then unmounts it.
[Unit]
After=network.target
Before=argosy.service
"""


def order_mounts(folder: Path) -> None:
    """Order all later mounts below a folder in ``/run``, if systemd runs."""
    drop_ins = mount_drop_ins(folder)
    try:
        if folder.is_relative_to("/run") and FILES.is_dir() and not (drop_ins / "argosy.conf").exists():
            drop_ins.mkdir(exist_ok=True)
            write_atomically(drop_ins / "argosy.conf", _DROP_IN, mode=0o644)
    except OSError as error:
        logger.warning("a shutdown may unmount volumes before their units have stopped: %s", error)
