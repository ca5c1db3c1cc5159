"""Reads the records of a member whose daemons are stopped.  The functions block."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.staleness import Epoch, GroupCopy, staleness
from kernel.errors import Failed
from kernel.util import presence

from ...network.programs import run_program

#: Seconds that one of Ceph's tools may take.  After a crash, the first one replays the journal of a whole disk.
TOOL_S = 1800.0


def run_tool(*words: str | Path) -> str:
    """Return the output of one of Ceph's programs; raises :class:`Failed`."""
    try:
        return run_program([str(word) for word in words], seconds=TOOL_S)
    except NetworkError as error:
        raise Failed(str(error)) from None


def find_staleness(config: Path, osd: int, progress: Callable[[int, int], None]) -> str:
    """Return why a member's copy is known to be out of date, or an empty string.

    ``progress`` gets the number of placement groups that have been read, and the number of all.
    """
    monitor = config.with_name("mon.examined")  # The tool rewrites the database that it opens.
    shutil.rmtree(monitor, ignore_errors=True)
    try:
        shutil.copytree(config.with_name("mon"), monitor)
        return _examine(config, monitor, osd, progress)
    finally:
        shutil.rmtree(monitor, ignore_errors=True)


def _examine(config: Path, monitor: Path, osd: int, progress: Callable[[int, int], None]) -> str:
    options = (f"--conf={config}", "--no-mon-config", f"--data-path={config.with_name('osd')}")
    read_disk = partial(run_tool, "ceph-objectstore-tool", *options)
    newest = _read_epoch(monitor, 0)
    map_of_disk = monitor / "osdmap.disk"
    read_disk("--op=get-osdmap", f"--file={map_of_disk}")
    if _parse_map(map_of_disk).epoch > newest.epoch:
        return "its monitor was out of service while the storage changed"
    present = set(read_disk("--op=list-pgs").split())
    if any(one.osd == osd and one.up for one in newest.osds):
        present &= _groups_served(monitor, osd)
    if lacking := set(newest.groups) - present:
        return f"it has no current copy of {len(lacking)} of the {len(newest.groups)} placement groups"
    copies: list[GroupCopy] = []
    for group in newest.groups:
        copies.append(_decode(read_disk("--op=info", f"--pgid={group}"), GroupCopy))
        progress(len(copies), len(newest.groups))
    return staleness(osd, copies, newest, partial(_read_epoch, monitor))


def _extract_map(monitor: Path, epoch: int) -> Path:
    """Write a map of the OSDs to a file.  Epoch 0 stands for the newest."""
    file = monitor / f"osdmap.{epoch}"
    if not presence.exists(file):
        run_tool("ceph-monstore-tool", monitor, "get", "osdmap", "--", "-v", str(epoch), "-o", file)
    return file


def _read_epoch(monitor: Path, epoch: int) -> Epoch:
    return _parse_map(_extract_map(monitor, epoch))


def _parse_map(file: Path) -> Epoch:
    return _decode(run_tool("osdmaptool", file, "--dump", "json"), Epoch)


def _groups_served(monitor: Path, osd: int) -> set[str]:
    """Return the placement groups whose writes have waited for this OSD.  It may have outdated copies of others."""
    table = run_tool("osdmaptool", _extract_map(monitor, 0), "--test-map-pgs-dump")
    rows = re.findall(r"^(\S+)\t\[([\d,]*)\]", table, re.MULTILINE)
    return {group for group, acting in rows if str(osd) in acting.split(",")}


def _decode[T](output: str, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(output, type=kind)
    except msgspec.DecodeError as error:
        raise Failed(f"unexpected output of Ceph's tools: {error}") from None
