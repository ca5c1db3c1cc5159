"""The services that back up and restore applications.  Pure.

They run :data:`PROGRAM` on a machine with the store, whose Unix socket they use: see ``argosy/cli/apps/backups``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from ..apps.data_jobs import PROGRAM, WHOLE_CLUSTER
from ..scheduling.placement import STORE_FACT
from ..volumes import usage
from . import timers as backup_timers
from . import volume_backups as backups
from .jobs import FREQUENT_LINE, PAUSE_S, SUCCESS_STATUSES, BackupJob, policy_line
from .policy import Policy

#: Seconds within which an interrupted restore is resumed.  Later it could replace data that nobody wants to lose.
RESUME_S = 900.0
#: The value of ``--keep`` in the stored service of a policy that keeps everything.
_KEEP_ALL = 1_000_000
_BACKUP = re.compile(rf"^ExecStart={PROGRAM} backup (\S+) --keep=(\d+) --max-pause=([\d.]+)$", re.MULTILINE)
#: The variable of a backup's service with the number of the release that waits for it.
RELEASE_VARIABLE = "ARGOSY_BACKUP_RELEASE"
_RELEASE = re.compile(rf"^Environment={RELEASE_VARIABLE}=(\d+)$", re.MULTILINE)

_UNIT = """[Unit]
Description={description}
[Service]
Type=oneshot
Environment=RESTIC_REPOSITORY={repository} RESTIC_CACHE_DIR=/var/cache/restic
KillSignal=SIGINT
ExecStart={program} {arguments}
{more}
[X-Fleet]
MachineMetadata={fact}=yes
[X-Argosy]
{secrets}
"""


def backup_unit(application: str, is_extra: bool = False) -> str:
    """The service that backs an application up; ``is_extra``: once, to another repository than its timer does."""
    return f"backup.{application}.extra.service" if is_extra else f"backup.{application}.service"


def release_backup_file(regular: str, release: int) -> str:
    """Return the file of the service that backs up before a release. It has the settings of the ``regular`` one."""
    return regular.replace("[Service]\n", f"[Service]\nEnvironment={RELEASE_VARIABLE}={release}\n", 1)


def release_in(text: str) -> int:
    """Return the release for which a service with this file makes its backup, or 0 if it is a regular one."""
    found = _RELEASE.search(text)
    return int(found[1]) if found else 0


def application_of(unit: str) -> str:
    """The application of a :func:`backup_unit`; empty for any other unit."""
    match = re.fullmatch(r"backup\.([^.]+)(\.extra|\.release)?\.service", unit)
    return match[1] if match else ""


def backup_timer(application: str) -> str:
    """The timer of :func:`backup_unit`."""
    return f"backup.{application}.timer"


def capture_unit(backup: str, number: int) -> str:
    """The service that reads the volumes of one machine for the service ``backup``."""
    return f"{backup.removesuffix('.service')}.{number}.service"


def clone_unit(clone: str) -> str:
    """The service that reads the backup from which a clone is made."""
    return f"clone.{clone}.service"


def is_unit_of(application: str, unit: str) -> bool:
    """Return whether a name is that of a unit which backs an application up or restores it."""
    name = re.escape(application)
    service = r"(\.extra|\.release)?(\.\d+)?\.service"
    return bool(re.fullmatch(rf"backup\.{name}(\.timer|{service})|restore\.{name}\.service", unit))


@dataclass(frozen=True, slots=True)
class BackupTask:
    """Where an application's backups go; raises ``ValueError``."""

    application: str
    repository: str
    keep: int = backups.KEEP
    max_pause: float = PAUSE_S
    policy: Policy | None = None  # replaces ``keep``
    is_frequent: bool = False  # the repository is checked and pruned only about once a day
    before_release: int = 0  # the release that waits for this backup; see :func:`release_backup_file`

    def __post_init__(self) -> None:
        BackupJob((), self.repository, max_pause=self.max_pause)
        if self.keep < 1 and self.policy is None:
            raise ValueError(f"at least 1 backup is kept, not {self.keep}")

    @property
    def rules(self) -> Policy:
        """Its policy, however that was given."""
        return self.policy or Policy(self.keep)

    @property
    def is_of_cluster(self) -> bool:
        """Whether it backs up the cluster's own state."""
        return self.application == WHOLE_CLUSTER

    @property
    def subject(self) -> str:
        """What it backs up, in words."""
        return "the cluster" if self.is_of_cluster else f"the application {self.application}"

    @classmethod
    def of_unit(cls, text: str) -> BackupTask | None:
        """The reverse of :meth:`unit`; None for any other file."""
        found = _BACKUP.search(text)
        if found is None:
            return None
        try:
            policy = Policy.of_unit(text, int(found[2]))
            address = backups.repository_in(text)
            explicit = None if policy.is_plain else policy
            return cls(
                found[1], address, policy.keep, float(found[3]), explicit, FREQUENT_LINE in text, release_in(text)
            )
        except ValueError:
            return None

    def unit(self) -> str:
        """The file of the service."""
        keep = self.rules.plain_keep or _KEEP_ALL
        arguments = f"backup {self.application} --keep={keep} --max-pause={round(self.max_pause, 3):g}"
        cleanup = f"# Removes the locks that a killed backup has left.\nExecStopPost=-{usage.BACKUP_PROGRAM}\n"
        frequent = FREQUENT_LINE if self.is_frequent else ""
        more = f"{policy_line(self.rules)}{frequent}{cleanup}SuccessExitStatus={SUCCESS_STATUSES}"
        return _unit(f"Backup of {self.subject}", self.repository, arguments, more)

    def timer(self, when: str, stored: str = "") -> str:
        """The file of its timer; ``when`` is a value of OnCalendar=, and ``stored`` the timer's present file."""
        return backup_timers.timer_file(f"Backups of {self.application}", when, stored)


def restore_file(application: str, repository: str) -> str:
    """The file of the service that carries out an application's restore."""
    backups.check_repository(repository)
    description = f"Restore of the application {application}"
    return _unit(description, repository, f"restore {application}", "Restart=on-abnormal") + "RemoveAfter=1d\n"


def clone_file(clone: str, repository: str, is_read_only: bool = False) -> str:
    """The file of :func:`clone_unit`; with ``is_read_only`` it does not even lock the repository."""
    more = f"Restart=on-abnormal\nEnvironment={backups.READ_ONLY}=1" if is_read_only else "Restart=on-abnormal"
    return _unit(f"Backup for the clone {clone}", repository, f"clone {clone}", more)


def _unit(description: str, repository: str, arguments: str, more: str) -> str:
    secrets = backups.secrets_of(repository).items()
    return _UNIT.format(
        description=description,
        repository=repository,
        program=PROGRAM,
        arguments=arguments,
        more=more,
        fact=STORE_FACT,
        secrets="\n".join(f"Secret={name},type=env,target={variable}" for name, variable in secrets),
    )
