"""The port through which a host reaches its machine's backups."""

from __future__ import annotations

from typing import Protocol

from kernel.ports.backups import Repository


class Backups(Protocol):
    """The port for this machine's backups."""

    def program(self) -> tuple[list[str], dict[str, str]]:
        """The command that :data:`argosy_core.rules.backups.jobs.PROGRAM` stands for, and its environment."""

    def app_program(self) -> tuple[list[str], dict[str, str]]:
        """The same for :data:`argosy_core.rules.apps.data_jobs.PROGRAM`."""

    def paused_within(self, seconds: float) -> float:
        """For how many of the last seconds a backup has paused units."""

    def open_dump(self, repository: Repository, snapshot: str) -> str:
        """Begin to read a dump; returns a session.  It blocks, and raises ``VolumeError``, as does the next method."""

    def open_files(self, repository: Repository, snapshot: str, path: str) -> str:
        """As :meth:`open_dump`, for a tar archive of one file or folder, whose first entry is that path."""

    def read_dump(self, session: str, offset: int) -> bytes:
        """The next piece; empty at the end."""
