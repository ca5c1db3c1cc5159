"""One instant of replicated volumes, from snapshots of the storage."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from argosy_core.rules.backups.jobs import NotCaptured, Unsafe
from argosy_core.rules.volumes.writers import Writer

from . import processes
from .pause import only_pause, paused


class Snapshots(Protocol):
    """What a backup asks of its host process about replicated volumes.  The methods raise ``VolumeError``."""

    def sizes(self, volumes: tuple[str, ...]) -> dict[str, int]:
        """The size of each of these volumes that is replicated."""

    def take(self, volumes: list[str]) -> None:
        """Take this run's snapshot of each volume, unless it exists."""

    def adopt(self, volumes: list[str], name: str) -> None:
        """Make the existing snapshots with this name this run's.  If any is missing, fail and adopt none."""

    def mount(self, volume: str) -> str:
        """The folder with the files of a snapshot."""

    def check_room(self) -> None:
        """Fail if the snapshots are about to fill the storage; returns at once."""

    def release(self, volumes: list[str]) -> None:
        """Unmount and delete the snapshots."""


def take(base: Path, snapshots: Snapshots, writers: Mapping[str, list[Writer]], limit: float) -> dict[str, NotCaptured]:
    """Take a snapshot of each volume in ``writers``; returns those that may not fit the others, with the reason.

    Only a unit that writes to several of them is paused: a database may keep its log in one, and its tables in another.
    """
    counts = Counter(writer.unit for found in writers.values() for writer in found)
    units = {unit for unit, count in counts.items() if count > 1}
    tied = [volume for volume, found in writers.items() if any(writer.unit in units for writer in found)]
    failures: dict[str, NotCaptured] = {}
    if tied and not limit:
        failures = dict.fromkeys(tied, NotCaptured(Unsafe.NO_PAUSE, "--max-pause is 0"))
    elif tied:
        try:
            with only_pause(base), paused(base, limit) as pause:
                pause.include(lambda: processes.of_units(base, units))
                snapshots.take(tied)
                pause.confirm()
        except NotCaptured as error:
            failures = dict.fromkeys(tied, error)
    snapshots.take(list(writers))
    return failures
