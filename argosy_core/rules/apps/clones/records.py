"""What the store keeps of a clone, in addition to its records as an application.  Times are in seconds since 1970."""

from __future__ import annotations

from enum import StrEnum

from ...records import Record
from ...wording import format_size

#: :class:`CloneRecord` by the name of the clone.
CLONES = b"/_argosy/app-clones/"
#: :class:`PreviewSettings` by the name of the application.  Only administrators write them.
PREVIEWS = b"/_argosy/app-previews/"

#: The default, shortest and longest lifetime of a clone, in seconds.
TTL_S = 2 * 3600.0
TTL_S_MIN = 2.0
TTL_S_MAX = 7 * 24 * 3600.0
#: The maximum number of clones in a cluster, and of one application.
CLONES_MAX = 50
OF_SOURCE_MAX = 5
#: Previews are counted apart: the default limit of an application, and the maximum number in a cluster.
PREVIEW_LIMIT = 5
PREVIEWS_MAX = 50
#: The default and the longest lifetime of a preview, in seconds.
PREVIEW_TTL_S = 3 * 24 * 3600.0
PREVIEW_TTL_S_MAX = 30 * 24 * 3600.0
#: The maximum number of volumes, of secrets and of image tags in one clone.
OWNED_MAX = 500
#: How many records of ended clones are kept, and for how many seconds.
ENDED_MAX = 100
ENDED_S = 7 * 24 * 3600.0


class ClonePhase(StrEnum):
    """The stages of a clone's life."""

    COPYING = "copying"
    READY = "ready"  # it has its data, and its first release has begun
    REMOVING = "removing"
    ENDED = "ended"  # only the record is left, so that a late deployment cannot create an unsealed application


class CopyProgress(Record, frozen=True):
    """How far a clone is with the volumes that it is copying now.  ``total_bytes`` is 0 if it is not known."""

    volumes: str  # their names in the source
    done_bytes: int
    total_bytes: int

    @property
    def summary(self) -> str:
        """The same in words."""
        total = f" of {format_size(self.total_bytes)}" if self.total_bytes else ""
        return f"{format_size(self.done_bytes)}{total} ({self.volumes})"


class PreviewSettings(Record, frozen=True):
    """What an administrator has chosen for the previews of an application."""

    route: str  # SERVICE=*.DOMAIN,OPTIONS
    limit: int = PREVIEW_LIMIT
    ttl: float = PREVIEW_TTL_S  # counted from the last deployment


class Preview(Record, frozen=True):
    """What makes a clone a preview.  It stays the same for the whole life of the clone."""

    name: str
    host: str
    service: str  # the one that has the route without a path
    setting: str  # the route in the settings that it was made with
    #: The routes that it began with, by service.  They limit those of its units; see ``branch_routes.py``.
    routes: dict[str, tuple[str, ...]]

    @property
    def texts(self) -> list[str]:
        """The routes of all services."""
        return [text for own in self.routes.values() for text in own]


class CloneRecord(Record, frozen=True, omit_defaults=True):
    """A clone.  Its volumes and secrets are recorded before they are created, and only those are deleted with it."""

    source: str
    id: str  # differs from that of every earlier clone with the same name
    who: str
    created: float
    expires: float
    phase: ClonePhase = ClonePhase.COPYING
    release: int = 0  # of the source
    backup: str = ""  # the id of the backup that it is made from
    #: whether it has anything that the source's operators cannot read, so that they have no access to it
    is_restricted: bool = False
    #: by the name of each volume: the volume that it is a copy of, or "" if it began empty
    volumes: dict[str, str] = {}
    #: by the name of each volume that is copied: the id of the machine that makes the copy
    machines: dict[str, str] = {}
    secrets: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()  # of the images that were pushed for it
    copier: str = ""  # the id of the voter that directs the copy; empty while a job reads the backup
    notes: tuple[str, ...] = ()  # what was left out
    reason: str = ""  # why the cluster has removed it; empty if a command has
    copy_failed: bool = False  # the reason is that its data or its backup could not be read or written
    problem: str = ""  # why its removal is not complete
    ended: float = 0.0
    #: whether ``who`` had only an operator's rights; None in a record of version 0.5.0
    by_operator: bool | None = None
    progress: CopyProgress | None = None  # of a copy that takes a while
    preview: Preview | None = None
    crowded_out_by: str = ""  # the clone of a preview that had the memory or the space which it needed to be made
    was_overtaken: bool = False  # its copy has failed, because a release or a volume operation of the source began

    @property
    def is_live(self) -> bool:
        """Whether its removal has not begun."""
        return self.phase in (ClonePhase.COPYING, ClonePhase.READY)

    def summary(self, now: float) -> str:
        """What it is, and how long it stays."""
        what = f"{'clone' if self.preview is None else 'preview'} of {self.source}"
        if self.backup:
            what += f" (backup {self.backup[:8]})"
        if not self.is_live:
            return "; ".join(filter(None, (what, self.reason, self.problem)))
        if self.phase is ClonePhase.COPYING and self.progress is not None:
            return f"{what}, copied {self.progress.summary}"
        hours, minutes = divmod(max(0, round((self.expires - now) / 60)), 60)
        return f"{what}, expires in {hours}h{minutes:02d}m"

    def unavailable(self, name: str) -> str:
        """Why a command cannot use it in its present phase."""
        why = f" ({self.reason})" if self.reason else ""
        if self.phase is ClonePhase.ENDED and self.preview is not None:
            how = f"'argosy app deploy PATH --preview {self.preview.name}' makes it again"
            return f"the preview {name} is gone{why}; {how}"
        if self.phase is ClonePhase.ENDED:
            how = f"clone {self.source} again, or free the name with 'argosy app remove {name}'"
            return f"the clone {name} is gone{why}; {how}"
        if self.phase is ClonePhase.REMOVING:
            problem = f"; {self.problem}" if self.problem else ""
            return f"the clone {name} is being removed{why}{problem}"
        return f"the clone {name} is still being copied; see 'argosy app status {name}'"
