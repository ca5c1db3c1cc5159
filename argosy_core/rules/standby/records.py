"""What a standby knows of a volume's backups.  The host's ports import this without the rules in ``sources.py``."""

from __future__ import annotations

from enum import StrEnum

from kernel.ports.warm_copies import WarmCopy

from ..records import Record


class Lack(StrEnum):
    """Why a volume cannot return from its repository."""

    NO_BACKUP = "no-backup"
    ONLY_DUMP = "only-dump"
    NO_ROOM = "no-room"
    UNREADABLE = "unreadable"  # the repository does not answer, or refuses the credentials


class Source(Record, frozen=True, omit_defaults=True):
    """What a standby knows of one local volume of the cluster."""

    volume: str
    machine: str  # the id of the machine that has it, which may be the standby
    application: str = ""
    repository: str = ""  # as the backup's service names it, so show it only through ``without_password``
    newest: WarmCopy | None = None  # the newest usable backup in the repository
    copy: WarmCopy | None = None  # the finished copy on the standby, which may be of another backup
    lack: Lack | None = None
    reason: str = ""  # the lack in words, or else why the copy is missing or older
    warning: str = ""  # for whoever restores ``newest``: it is unsafe, or a newer backup exists or may exist
    may_start_empty: bool = False  # Its units fail over without it, because it is a cache or was never written.
