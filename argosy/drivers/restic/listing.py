"""Lists the snapshots of a repository, however many it has.  Everything here blocks, and raises ``VolumeError``.

restic fetches each snapshot with a request of its own, so only the time without progress is limited.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Set
from datetime import datetime
from pathlib import Path

import msgspec

from argosy_core.rules.backups.volume_backups import about_missing_credentials
from kernel.ports.protocols import VolumeError

from ..volumes import traffic
from . import cache as caches
from .process import TIMED_OUT, Call, Check, Restic, Result

logger = logging.getLogger("argosy.backup")

#: The requests for small files that run at once.  restic's default is 5.
CONNECTIONS = 32
#: Earlier versions of restic refuse that option for directories and SFTP.
_CONNECTIONS_EVERYWHERE_SINCE = (0, 14)
#: Seconds between two measurements of progress.
_MEASURE_S = 1.0
#: Fewer bytes than this are no progress, because an idle connection also carries a few.
_PROGRESS_BYTES_MIN = 2048
#: The most snapshots that are requested by id.  restic fetches those one after another.
_BY_ID_MAX = 50


class Entry(msgspec.Struct):
    """An element of ``restic snapshots --json``."""

    id: str
    time: datetime
    hostname: str = ""
    tags: list[str] | None = None


def decode(output: bytes) -> list[Entry]:
    """Return the entries in the output of ``restic snapshots --json``."""
    return msgspec.json.decode(output, type=list[Entry] | None) or []


def more_connections(restic: Restic) -> list[str]:
    """Return the options for a command that fetches many small files."""
    backend = "local" if restic.address.startswith("/") else restic.address.partition(":")[0]
    if backend in ("local", "sftp") and restic.version() < _CONNECTIONS_EVERYWHERE_SINCE:
        return []
    return [f"--option={backend}.connections={CONNECTIONS}"]


def read_ids(restic: Restic, patience_s: float) -> frozenset[str]:
    """Open the repository, and return the ids of its snapshots.  That takes one request for about a thousand."""
    watchdog = _Watchdog(patience_s)
    arguments = ["list", "snapshots", "--quiet", "--no-lock", "--no-cache"]
    result = restic.attempt(arguments, is_stalled=lambda call: watchdog.is_stalled(call.output_bytes))
    return frozenset(output_of(restic, result, patience_s).decode().split())


def read_entries(
    restic: Restic, ids: Set[str], cache: Path | None, patience_s: float, report: Callable[[int], None]
) -> list[Entry]:
    """Fetch the snapshots that :func:`read_ids` has found.  ``report`` is told how many have arrived in the cache.

    restic leaves out a snapshot whose cached copy is damaged, as it may be after a power cut.  An older backup would
    then pass for the latest, so whatever is missing is requested again without the cache.
    """
    entries: list[Entry] = []

    def count_cached() -> int:
        count = caches.count(cache, ids) if cache is not None else 0
        report(count)
        return count

    if cache is not None and ids:
        result = _fetch(restic, [f"--cache-dir={cache}"], patience_s, count_cached)
        if result.status in (0, TIMED_OUT):  # any other failure may be that of the cache
            entries = decode(output_of(restic, result, patience_s))
        caches.prune(cache, ids, keep={entry.id for entry in entries})
    if not (missing := ids - {entry.id for entry in entries}):
        return entries
    if len(missing) > _BY_ID_MAX:
        entries = []
    result = _fetch(restic, ["--no-cache", *(sorted(missing) if entries else ())], patience_s, count_cached)
    entries += decode(output_of(restic, result, patience_s))
    if result.errors:  # one damaged snapshot must not keep the others from being restored
        logger.warning("warning: the list of backups may be incomplete: %s", result.message)
    return entries


def traffic_check(patience_s: float) -> Check:
    """Return a ``check`` that ends the calling thread's command once that receives nothing any more."""
    watchdog = _Watchdog(patience_s)

    def check() -> None:
        if watchdog.is_stalled(lambda: sum(moved.read for moved in traffic.below()) // _PROGRESS_BYTES_MIN):
            raise VolumeError(f"restic got no answer from the repository within {patience_s:.0f} s")

    return check


def output_of(restic: Restic, result: Result, patience_s: float) -> bytes:
    """Return the output of a command that had a time limit, or raise the reason for its failure."""
    if result.status == TIMED_OUT:
        said = f": {result.message.removeprefix('restic: ')}" if result.errors else ""
        raise VolumeError(f"restic got no answer from the repository within {patience_s:.0f} s{said}")
    if result.status:
        raise VolumeError("; ".join(filter(None, [result.message, about_missing_credentials(restic.address)])))
    return result.output


def _fetch(restic: Restic, options: list[str], patience_s: float, count_cached: Callable[[], int]) -> Result:
    received = _Received()
    watchdog = _Watchdog(patience_s)

    def is_stalled(call: Call) -> bool:
        return watchdog.is_stalled(lambda: count_cached() + received.measure(call) // _PROGRESS_BYTES_MIN)

    arguments = ["snapshots", "--no-lock", "--json", *more_connections(restic), *options]
    return restic.attempt(arguments, is_stalled=is_stalled)


class _Received:
    """Counts the bytes that restic reads, except while it reports errors: a server's refusals are no progress."""

    def __init__(self) -> None:
        self._read = 0
        self._useful = 0
        self._errors = ""

    def measure(self, call: Call) -> int:
        read = traffic.of_process(call.process.pid).read
        errors = call.errors()
        if errors == self._errors:
            self._useful += read - self._read
        self._read = read
        self._errors = errors
        return self._useful


class _Watchdog:
    """Notices when a measure of a command's progress stops growing."""

    def __init__(self, patience_s: float) -> None:
        self._patience_s = patience_s
        self._reached = 0
        self._advanced_at = time.monotonic()
        self._measured_at = self._advanced_at

    def is_stalled(self, measure: Callable[[], int]) -> bool:
        if time.monotonic() - self._measured_at < _MEASURE_S:
            return False
        reached = measure()
        self._measured_at = time.monotonic()
        if reached > self._reached:
            self._reached = reached
            self._advanced_at = self._measured_at
        return self._measured_at - self._advanced_at >= self._patience_s
