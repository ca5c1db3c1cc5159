"""The services that back up one instant of a machine's volumes, and what their exit statuses mean.  Pure.

Such a service runs :data:`PROGRAM`, which its host provides: see ``argosy/drivers/backup``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum

from kernel.errors import ExpectedError

from ..volumes import usage
from . import volume_backups as backups
from .policy import VARIABLE, Policy

#: A command that is in no directory: the host replaces it with the program of its own version.
PROGRAM = usage.BACKUP_PROGRAM
#: The default limit of the pause, and the highest, in seconds.
PAUSE_S = 10.0
PAUSE_S_MAX = 600.0
#: The tag of a backup of one instant, and the prefixes of tags with the fields of
#: :class:`kernel.ports.backups.Snapshot`.
SAFE_TAG = "argosy-safe"
UNSAFE_TAG = "argosy-unsafe="
RUN_TAG = "argosy-run="
DUMP_TAG = "argosy-dump="
#: The prefix of the tag with the id of the cluster that made a backup.
CLUSTER_TAG = "argosy-cluster="
#: The variable of a backup's service with the name of snapshots that were taken for it.
MOMENT_VARIABLE = "ARGOSY_BACKUP_MOMENT"
#: The prefix of the tag with that name, on each backup that was read from such a snapshot.
MOMENT_TAG = "argosy-moment="
#: The variable of a backup's service whose schedule is frequent, and its line.
FREQUENT_VARIABLE = "ARGOSY_BACKUP_FREQUENT"
FREQUENT_LINE = f"Environment={FREQUENT_VARIABLE}=1\n"
#: The only file in the backup of a dump.
DUMP_FILE = "dump"
_WORD = re.compile(r"[^\s\"'`%\\$]+")

_UNIT = """[Unit]
Description=Backup of {volumes}
[Service]
Type=oneshot
Environment=RESTIC_REPOSITORY={repository} RESTIC_CACHE_DIR=/var/cache/restic
{policy}{moment}KillSignal=SIGINT
ExecStart={program} {options} {volumes}
# Without volumes, it only removes the copies and locks that a killed backup has left.
ExecStopPost=-{program}
# A backup was made, but it is unsafe, or what follows it has found a problem.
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
    CANNOT_PAUSE = 13, "its units could not be paused", "Fix the error in the backup's log"
    OTHER_WRITER = 14, "another process kept writing during the pause", "Run that process as a unit with WithVolumes="
    CANNOT_COPY = 15, "it could not be copied", "Fix the error in the backup's log"

    def __init__(self, status: int, reason: str, remedy: str) -> None:
        self.status = status
        self.reason = reason
        self.remedy = f"{remedy}, or give the service a dump command"

    @classmethod
    def of_exit(cls, text: str | None) -> Unsafe | None:
        """What the last exit in the state of a backup's service says."""
        return next((one for one in cls if text == f"exit status {one.status}"), None)


class Flaw(Enum):
    """What went wrong after a backup was saved.  The statuses are stored in unit files."""

    DAMAGED = (
        20,
        "is damaged, and could not be repaired",
        "New backups may be damaged too. Fix the error in the log, or back up to a new repository",
    )
    REPAIRED = (
        21,
        "was damaged, and has been repaired",
        "Check the repository's storage. The log lists the backups that lost data; back up those volumes again",
    )
    NOT_DELETED = (
        22,
        "has the new backup, but old backups could not be deleted",
        "If it is append-only, repeat the backup with --keep all; otherwise fix the error in the log",
    )
    NOT_CHECKED = 23, "has the new backup, but could not be checked", "Fix the error in the log"

    def __init__(self, status: int, state: str, remedy: str) -> None:
        self.status = status
        self.state = state  # follows "the repository"
        self.remedy = remedy

    @classmethod
    def of_exit(cls, text: str | None) -> Flaw | None:
        """What the last exit in the state of a backup's service says."""
        return next((one for one in cls if text == f"exit status {one.status}"), None)


#: The value of SuccessExitStatus= in the services of backups.
SUCCESS_STATUSES = " ".join(str(one.status) for one in [*Unsafe, *Flaw] if one is not Flaw.DAMAGED)


def exit_status(unsafe: Unsafe | None, flaw: Flaw | None) -> int:
    """The status that reports the more urgent of the two."""
    is_urgent = flaw in (Flaw.DAMAGED, Flaw.REPAIRED) or unsafe in (None, Unsafe.NO_PAUSE)
    worst = (flaw if is_urgent else None) or unsafe
    return worst.status if worst is not None else 0


def policy_line(policy: Policy) -> str:
    """The line of a service's file with a policy that ``--keep`` alone cannot express."""
    return "" if policy.is_plain else f"Environment={VARIABLE}={policy}\n"


class NotCaptured(ExpectedError):
    """No copy of one instant could be made."""

    def __init__(self, cause: Unsafe, detail: str) -> None:
        super().__init__(f"{cause.reason} ({detail})")
        self.cause = cause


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
    policy: Policy | None = None  # replaces ``keep``
    moment: str = ""  # the snapshots from which its replicated volumes are read, if they all still exist
    is_frequent: bool = False  # the repository is checked and pruned only about once a day

    def __post_init__(self) -> None:
        backups.check_repository(self.repository)
        for volume in self.volumes:
            usage.check_name(volume)
        for word in filter(None, (*self.volumes, self.series, self.moment, *self.tags)):
            if not _WORD.fullmatch(word):
                raise ValueError(f"{word!r} cannot be in a backup: it has white space, quotes or one of % \\ $")
        if not 0 <= self.max_pause <= PAUSE_S_MAX:
            raise ValueError(f"the limit of the pause must be from 0 to {PAUSE_S_MAX:g} s, not {self.max_pause:g}")

    @property
    def rules(self) -> Policy:
        """Its policy, however that was given."""
        return self.policy or Policy(self.keep)

    def unit(self) -> str:
        """The file of the service that makes one backup of each volume."""
        options = [f"--keep={self.rules.plain_keep}", f"--max-pause={self.max_pause:g}"]
        options += [f"--tag={tag}" for tag in self.tags]
        if self.series:
            options.append(f"--series={self.series}")
        if self.with_files:
            options.append("--with-files")
        secrets = backups.secrets_of(self.repository).items()
        return _UNIT.format(
            volumes=" ".join(self.volumes),
            repository=self.repository,
            program=PROGRAM,
            options=" ".join(options),
            policy=policy_line(self.rules) + (FREQUENT_LINE if self.is_frequent else ""),
            moment=f"Environment={MOMENT_VARIABLE}={self.moment}\n" if self.moment else "",
            statuses=SUCCESS_STATUSES,
            secrets="\n".join(f"Secret={name},type=env,target={variable}" for name, variable in secrets),
        )


def host_name(volume: str, series: str, is_dump: bool) -> str:
    """restic's host name of a backup.  Existing backups have these names, so they must not change."""
    return " ".join([volume, *([f"series={series}"] if series else []), *(["dump"] if is_dump else [])])
