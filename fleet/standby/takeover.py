"""The plan of a takeover, and the record with which the recovered cluster carries it out.  Pure."""

from __future__ import annotations

from enum import StrEnum

from ..records import Record

#: :class:`Takeover`.  The recovery of the store writes it, and the leader completes it.
TAKEOVER = b"/_argosy/takeover"


class Survivors(StrEnum):
    """What becomes of the volumes on the standby, in an application that has also lost some."""

    KEEP = "keep"  # They keep their newer data.
    RESTORE = "restore"  # They return to the same backup as the lost ones.


class Choices(Record, frozen=True, omit_defaults=True):
    """What the administrator has decided."""

    survivors: Survivors | None = None
    #: Whether a warm copy may become a volume as it is, if its repository cannot be read.
    uses_copies: bool = False


class PlannedVolume(Record, frozen=True, omit_defaults=True):
    """A volume that is lost, or that has survived in an application which has lost another."""

    volume: str
    application: str = ""
    has_survived: bool = False
    backup: str = ""  # the id of the backup that it would return to
    data_time: float = 0.0  # of that backup; later writes are lost
    copy_time: float = 0.0  # of its warm copy; 0 without one
    is_only_copy: bool = False  # The repository cannot be read, so ``Choices.uses_copies`` decides.
    obstacle: str = ""  # why it cannot return, with a remedy


class Plan(Record, frozen=True, omit_defaults=True):
    """What a takeover would do and lose, with given choices."""

    standby: str  # its name
    first: str  # the name of the only voter
    first_address: str  # of its transport
    last_contact: float = 0.0
    complete_at: float = 0.0  # when the standby's store was last known to have every write
    volumes: tuple[PlannedVolume, ...] = ()
    undecided: tuple[str, ...] = ()  # the applications that need ``Choices.survivors``
    stopped: tuple[str, ...] = ()  # the applications and other units that will stay stopped
    notes: tuple[str, ...] = ()
    #: Changes with anything above that makes the takeover lose more.  An order names the one that was shown.
    digest: str = ""


class Stage(StrEnum):
    """How far a takeover has got with one application."""

    RESTORING = "restoring"
    STARTING = "starting"  # until its units are up, and its routes answer
    DONE = "done"
    FAILED = "failed"  # Repeating the command tries it again.
    STOPPED = "stopped"  # The plan has said that it cannot return.

    @property
    def is_over(self) -> bool:
        """Whether the takeover does nothing more for the application by itself."""
        return self in (Stage.DONE, Stage.FAILED, Stage.STOPPED)


class Takeover(Record, frozen=True, omit_defaults=True):
    """An ordered takeover."""

    first: str
    who: str
    ordered_at: float


class Row(Record, frozen=True, omit_defaults=True):
    """An application, or a unit outside applications, as clients see it during a takeover."""

    name: str
    stage: Stage
    detail: str = ""  # what it waits for, or why it has failed or stays stopped, with a remedy
    done_bytes: int = 0
    total_bytes: int = 0


class Progress(Record, frozen=True, omit_defaults=True):
    """A takeover, as clients see it."""

    first: str
    standby: str
    ordered_at: float
    ended_at: float = 0.0  # once every row's stage is over
    rows: tuple[Row, ...] = ()
    activity: str = ""  # what else it waits for, such as the ingress


def ordered(plan: Plan, who: str, now: float) -> Takeover:
    """Return the record of a confirmed plan, which must have nothing ``undecided``."""
    return Takeover(plan.first, who, now)
