"""Keeps the logs of units that have left this machine, within limits on their size and number."""

from __future__ import annotations

import asyncio
import os
import shutil
from contextlib import suppress
from pathlib import Path

from ..shim.log import LOG_BYTES_MAX, LOG_FILES_KEPT, losses_of
from ..shim.losses import FILE_NAME as LOSSES_FILE
from . import logs

#: Total bytes, and number, of kept logs; the oldest are removed first.
KEPT_BYTES_MAX = 256 * 1024 * 1024
KEPT_MAX = 1000
#: Bytes, and rows of ``runs``, that are kept of one unit, however often it was on this machine.
KEPT_UNIT_BYTES_MAX = (LOG_FILES_KEPT + 1) * LOG_BYTES_MAX
KEPT_RUNS_MAX = 2000


def remove_unit_folder(loop: asyncio.AbstractEventLoop, base: Path, folder: Path) -> None:
    """Remove the directory of a unit, but keep its log.  ``base`` is the machine's directory."""
    keep(folder, base / "logs" / folder.name)
    shutil.rmtree(folder, ignore_errors=True)
    loop.run_in_executor(None, prune, base / "logs")


def keep(folder: Path, kept: Path) -> None:
    """Move the log of a unit that leaves to ``kept``, after its earlier log, until :func:`prune` removes it."""
    with suppress(OSError):  # a full disk loses the log, and readers are told that the machine has none
        kept.mkdir(parents=True, exist_ok=True)
        _keep(folder, kept)


def _keep(folder: Path, kept: Path) -> None:
    losses = losses_of(str(folder))
    earlier = losses_of(str(kept))
    new, old = ([path for path in logs.parts(directory) if path.stat().st_size] for directory in (folder, kept))
    retained = [] if losses.rotated else old  # the kept log must have no gap
    while retained and not _fits([*retained, *new]):
        retained = retained[1:]
    for path in set(logs.parts(kept)) - set(retained):
        path.unlink()
    files = [*retained, *new]
    for number, path in enumerate(files if new else [], 1):
        os.replace(path, logs.part_path(kept, len(files) - number))
    if not (kept / logs.JOURNAL_FILE).exists() and (folder / logs.JOURNAL_FILE).exists():
        os.replace(folder / logs.JOURNAL_FILE, kept / logs.JOURNAL_FILE)
    if losses.is_stored:  # its space on the disk is allocated already
        os.replace(losses.path, kept / LOSSES_FILE)
    losses.path = earlier.path
    losses.rotated |= earlier.rotated or retained != old
    if earlier.dropped:
        losses.drop(earlier.dropped, earlier.error, earlier.since)
    if losses.is_stored or losses.rotated or len(files) > LOG_FILES_KEPT:
        losses.save()
    if logs.rows_of_runs(kept):
        (folder / "runs").write_text("".join(f"{row}\n" for row in logs.rows_of_runs(kept, folder)[-KEPT_RUNS_MAX:]))
    os.replace(folder / "runs", kept / "runs")


def _fits(files: list[Path]) -> bool:
    return len(files) <= logs.KEPT_FILES_MAX and sum(path.stat().st_size for path in files) <= KEPT_UNIT_BYTES_MAX


def prune(folder: Path) -> None:
    """Remove the oldest kept logs until the rest is within its limits."""
    found = []
    for unit in folder.glob("*"):
        try:
            files = [path.stat() for path in unit.iterdir()] if unit.is_dir() else []
        except OSError:
            continue  # the unit came back or was pruned meanwhile
        found.append((max((s.st_mtime for s in files), default=0.0), sum(s.st_size for s in files), unit))
    total = sum(size for _, size, _ in found)
    for done, (_, size, unit) in enumerate(sorted(found)):
        if total <= KEPT_BYTES_MAX and len(found) - done <= KEPT_MAX:
            return
        shutil.rmtree(unit, ignore_errors=True)
        total -= size
