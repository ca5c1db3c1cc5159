"""The services that back up one instant of a machine's volumes, and what their exit statuses mean.  Pure.

Such a service runs :data:`PROGRAM`, which its host provides: see ``runners/backup``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from kernel.backups import Repository

from . import backups, usage

#: A command that is in no directory: the host replaces it with the program of its own version.
PROGRAM = usage.BACKUP_PROGRAM
#: The default limit of the pause, and the highest, in seconds.
PAUSE_S, PAUSE_S_MAX = 10.0, 600.0
#: The tag of a backup of one instant, and the prefixes of tags with the fields of :class:`kernel.backups.Snapshot`.
SAFE_TAG, UNSAFE_TAG, RUN_TAG, DUMP_TAG = "argosy-safe", "argosy-unsafe=", "argosy-run=", "argosy-dump="
#: The only file in the backup of a dump.
DUMP_FILE = "dump"
_WORD = re.compile(r"[^\s\"'`%\\$]+")

_UNIT = """[Unit]
Description=Backup of {volumes}
[Service]
Type=oneshot
Environment=RESTIC_REPOSITORY={repository} RESTIC_CACHE_DIR=/var/cache/restic
KillSignal=SIGINT
ExecStart={program} {options} {volumes}
# Without volumes, it only deletes the copies that a killed backup has left.
ExecStopPost=-{program}
# A backup was made, but it is unsafe.
SuccessExitStatus={statuses}
[X-Argosy]
WithVolumes={volumes}
{secrets}
"""


class Unsafe(Enum):
    """Why files were read while they changed.  The names are stored in tags, the statuses in unit files."""

    NO_ROOM = 10, "the disk has no room for a copy", "Free as much space as the volume takes"
    TOO_SLOW = 11, "the pause reached its limit", "Raise --max-pause"
    NO_PAUSE = 12, backups.PAUSES_OFF, "Raise --max-pause"
    CANNOT_PAUSE = 13, "its units could not be paused", "Remove the cause, which the backup's log shows"
    OTHER_WRITER = 14, "another process kept writing during the pause", "Run that as a unit with WithVolumes="
    CANNOT_COPY = 15, "it could not be copied", "Remove the cause, which the backup's log shows"

    def __init__(self, status: int, reason: str, remedy: str) -> None:
        self.status = status
        self.reason = reason
        self.remedy = f"{remedy}, or give the service a dump command"

    @classmethod
    def of_exit(cls, text: str | None) -> Unsafe | None:
        """What the last exit in the state of a backup's service says."""
        return next((one for one in cls if text == f"exit status {one.status}"), None)


class NotCaptured(Exception):
    """No copy of one instant could be made."""

    def __init__(self, cause: Unsafe, detail: str) -> None:
        super().__init__(f"{cause.reason} ({detail})")
        self.cause = cause


class Backups(Protocol):
    """The port for this machine's backups."""

    def program(self) -> tuple[list[str], dict[str, str]]:
        """The command that :data:`PROGRAM` stands for, and its environment."""

    def app_program(self) -> tuple[list[str], dict[str, str]]:
        """The same for :data:`fleet.apps.backups.tasks.PROGRAM`."""

    def paused_within(self, seconds: float) -> float:
        """For how many of the last seconds a backup has paused units."""

    def open_dump(self, repository: Repository, snapshot: str) -> str:
        """Begin to read a dump; returns a session.  It blocks, and raises ``VolumeError``, as does the next method."""

    def read_dump(self, session: str, offset: int) -> bytes:
        """The next piece; empty at the end."""


@dataclass(frozen=True, slots=True)
class BackupJob:
    """Volumes of one machine that are captured in one pause, and where their backups go; raises ``ValueError``."""

    volumes: tuple[str, ...]
    repository: str
    keep: int = backups.KEEP  # 0: no backup is deleted
    max_pause: float = PAUSE_S
    series: str = ""  # ``keep`` counts the backups of each series separately
    tags: tuple[str, ...] = ()
    with_files: bool = False  # a dump does not replace the files of its volume

    def __post_init__(self) -> None:
        backups.check_repository(self.repository)
        for volume in self.volumes:
            usage.check_name(volume)
        for word in filter(None, (*self.volumes, self.series, *self.tags)):
            if not _WORD.fullmatch(word):
                raise ValueError(f"{word!r} cannot be in a backup: it has white space, quotes or one of % \\ $")
        if not 0 <= self.max_pause <= PAUSE_S_MAX:
            raise ValueError(f"the limit of the pause must be from 0 to {PAUSE_S_MAX:g} s, not {self.max_pause:g}")

    def unit(self) -> str:
        """The file of the service that makes one backup of each volume."""
        options = [f"--keep={self.keep}", f"--max-pause={self.max_pause:g}", *(f"--tag={tag}" for tag in self.tags)]
        options += [f"--series={self.series}"] * bool(self.series) + ["--with-files"] * self.with_files
        secrets = backups.secrets_of(self.repository).items()
        return _UNIT.format(
            volumes=" ".join(self.volumes),
            repository=self.repository,
            program=PROGRAM,
            options=" ".join(options),
            statuses=" ".join(str(one.status) for one in Unsafe),
            secrets="\n".join(f"Secret={name},type=env,target={variable}" for name, variable in secrets),
        )


def host_name(volume: str, series: str, is_dump: bool) -> str:
    """restic's host name of a backup.  Version 0.3.0 restores and deletes only those that have the volume's name."""
    return " ".join([volume, *([f"series={series}"] if series else []), *(["dump"] if is_dump else [])])
