"""The plan of a takeover, and the record with which the recovered cluster carries it out.  Pure.

``planning.py`` makes the plan, and ``steps.py`` has the leader's decisions.  The record holds all progress.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec.structs import replace

from ..records import Record
from .records import Source

#: :class:`Takeover`, at exactly this key.  The recovery of the store writes it, and the leader completes it.
TAKEOVER = b"/_argosy/takeover/"
#: The command that orders a takeover, follows it, and tries its failed parts again.
COMMAND = "argosy cluster takeover"


class Survivors(StrEnum):
    """What becomes of the volumes on the standby, in an application that has also lost some."""

    KEEP = "keep"  # They keep their newer data.
    RESTORE = "restore"  # They return to the same backup as the lost ones.


class Choices(Record, frozen=True, omit_defaults=True):
    """What the administrator has decided."""

    survivors: Survivors | None = None
    #: Whether a warm copy may become a volume as it is, if its repository cannot be read.
    uses_copies: bool = False


class Stage(StrEnum):
    """How far a takeover has got with one application."""

    RESTORING = "restoring"
    STARTING = "starting"  # until its units are up, and its routes answer
    DONE = "done"
    FAILED = "failed"  # Repeating the command tries it again.
    STOPPED = "stopped"  # It cannot return without a person's help.

    @property
    def is_over(self) -> bool:
        """Whether the takeover does nothing more for the application by itself."""
        return self in (Stage.DONE, Stage.FAILED, Stage.STOPPED)


class Return(Record, frozen=True, omit_defaults=True):
    """The return of one volume to its backup."""

    source: Source
    has_survived: bool = False
    #: The lost directories inside it, which return with it.
    inner: tuple[str, ...] = ()
    #: Why no backup can help, with a remedy.
    obstacle: str = ""
    operation: str = ""  # the id of the present attempt
    has_failed: bool = False  # in an earlier attempt
    #: Once it has returned: when its data was read.  It is 0 for an empty volume.
    data_time: float | None = None


class Group(Record, frozen=True, omit_defaults=True):
    """What starts or stays stopped as a whole: an application, or else a unit, or a volume that no unit uses."""

    name: str
    release: int = 0  # the newest of an application at the time of the order; 0 for any other group
    choices: Choices = Choices()
    volumes: tuple[Return, ...] = ()
    #: Why its volumes are not restored, whatever their backups are.  This and the next two have a remedy.
    obstacle: str = ""
    #: Why it is not started, although its volumes are restored.
    hindrance: str = ""
    #: Why some of its units will not run, although it is started.
    caveat: str = ""
    #: The units that are not waited for, because they did not work before, or cannot run on the standby.
    excused: tuple[str, ...] = ()

    stage: Stage = Stage.RESTORING
    since: float = 0.0
    detail: str = ""  # as in :class:`Row`
    has_data: bool = False  # All its volumes have returned.
    #: The units that the takeover has yet to start, each after those that it depends on.
    to_start: tuple[str, ...] = ()
    #: The jobs that are yet to be marked as due at the application's next start.
    to_reset: tuple[str, ...] = ()
    awaited: tuple[str, ...] = ()

    @property
    def is_interrupted(self) -> bool:
        """Whether the takeover stops all its units first."""
        return bool(self.volumes or self.obstacle or self.hindrance)

    @property
    def is_held(self) -> bool:
        """Whether the takeover has given up, and left it stopped."""
        return self.stage in (Stage.FAILED, Stage.STOPPED) and (not self.has_data or bool(self.hindrance))

    @property
    def is_down(self) -> bool:
        """Whether the takeover has stopped it, and it has not come back."""
        return self.is_held or (self.is_interrupted and not self.stage.is_over)

    @property
    def pending(self) -> list[Return]:
        """The volumes that have yet to return."""
        restores_all = self.choices.survivors is Survivors.RESTORE
        return [one for one in self.volumes if one.data_time is None and (restores_all or not one.has_survived)]

    @property
    def is_mixed(self) -> bool:
        """Whether only some of the volumes have returned that must fit each other."""
        has_begun = any(one.data_time is not None for one in self.volumes)
        return has_begun and any(one.has_survived for one in self.pending)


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
    #: The work for the cluster.  Clients do not get it, because it has the addresses of repositories.
    groups: tuple[Group, ...] = ()
    machine: str = ""  # the id of the standby


class Takeover(Record, frozen=True, omit_defaults=True):
    """An ordered takeover."""

    first: str
    who: str
    ordered_at: float
    standby: str = ""  # its name
    machine: str = ""  # its id
    groups: tuple[Group, ...] = ()
    ended_at: float = 0.0

    def of_application(self, name: str) -> Group | None:
        """Return the group of an application, until that is done."""
        return next((one for one in self.groups if one.name == name and one.stage is not Stage.DONE), None)

    def with_group(self, group: Group, now: float) -> Takeover:
        """Return the record after a change of one group."""
        groups = tuple(group if other.name == group.name else other for other in self.groups)
        is_over = all(other.stage.is_over for other in groups)
        return replace(self, groups=groups, ended_at=(self.ended_at or now) if is_over else 0.0)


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
    activity: str = ""  # what all rows wait for

    @property
    def is_partial(self) -> bool:
        """Whether repeating the command would try anything again."""
        return any(row.stage in (Stage.FAILED, Stage.STOPPED) for row in self.rows)


def ordered(plan: Plan, who: str, now: float) -> Takeover:
    """Return the record of a confirmed plan, which must have nothing ``undecided``."""
    return Takeover(plan.first, who, now, plan.standby, plan.machine, plan.groups, 0.0 if plan.groups else now)
