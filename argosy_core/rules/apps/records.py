"""What the store keeps of applications and their releases.  Times are in seconds since 1970."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from ..records import Record, RolloutPolicy, key_of
lazy from ..causes import Cause, cause_of_old_message
lazy from ..ingress.maintenance_page import MaintenancePage
lazy from ..records import UnitRecord
lazy from ..records.units import Served
lazy from .invocation import Invocation

#: :class:`AppRecord` by application.
APPS = b"/_argosy/apps/"
#: :class:`Contents` by application and number, of the releases that were live or are being deployed.
RELEASES = b"/_argosy/app-releases/"

#: The number of releases that an application can return to, with the current one; as many failed ones are listed.
RELEASES_KEPT = 10
#: The range in which ``app releases --keep`` can set that number.
KEEP_MIN = 2
KEEP_MAX = 30
#: The most unit files of an application, their bytes, and the units that they make.
PARTS_MAX = 500
#: The most characters of the names of unset variables that a release stores.
UNSET_CHARS_MAX = 1000
RELEASE_BYTES_MAX = 2 * 1024 * 1024
UNITS_MAX = 2_000
#: How ``Release.failure`` ends if the rollback is incomplete.
ROLLBACK_STOPPED = "was stopped, because the old version fails too; healthy instances stay until you deploy again"
#: How a release fails whose containers look well.
SITE_IS_DOWN = "its site answers with errors, or not at all"
#: What a person must know before ending a release.
ROLLBACK_RISK = "A rollback stops the new version, so a migration in progress may leave the data half changed"
#: The most characters that are kept of a commit's subject.
SUBJECT_CHARS_MAX = 100
#: The room for the digests of a release's notes, which is enough for 200.  Further notes are shown every time.
NOTE_DIGESTS_CHARS_MAX = 1800
_SET_PREFIX = "app:"


def release_key(application: str, number: int) -> bytes:
    """Where the contents of a release are stored."""
    return key_of(RELEASES, application, str(number))


def set_of(application: str) -> str:
    """``UnitRecord.set`` of an application's units; no set of ``unit apply`` has such a name."""
    return f"{_SET_PREFIX}{application}"


def owner_of(record: UnitRecord) -> str:
    """The application that has deployed a unit; empty if none has."""
    return record.set.removeprefix(_SET_PREFIX) if record.set and record.set.startswith(_SET_PREFIX) else ""


class Part(Record, frozen=True, omit_defaults=True):
    """A unit file of a release."""

    content: str
    hash: str
    #: what is started: the unit, or instances of the template; nothing if a timer or another unit's end starts it
    units: tuple[str, ...] = ()
    replicas: int | None = None
    is_job: bool = False
    has_image: bool = False
    #: a part that ``retries`` is started without waiting for the health of a new one that ``serves_early``
    serves_early: bool = False
    retries: bool = False
    policy: RolloutPolicy = RolloutPolicy()
    #: the parts that it is ordered after, and those without which it does not start
    after: tuple[str, ...] = ()
    requires: tuple[str, ...] = ()
    #: the volumes that get the edits of a folder, each with the version of that
    synced: tuple[tuple[str, str], ...] = ()


class Contents(Record, frozen=True):
    """The unit files of a release, by unit or template.  Their texts fix images, shipped files and secrets."""

    parts: dict[str, Part] = {}

    def texts(self) -> list[str]:
        """The text of each file, as it is stored for its unit."""
        return [part.content for part in self.parts.values()]

    def by_name(self) -> dict[str, str]:
        """The same texts, by the names of their files."""
        return {name: part.content for name, part in self.parts.items()}

    def replicas(self) -> dict[str, int]:
        """The number of instances of each template."""
        return {name: part.replicas for name, part in self.parts.items() if part.replicas is not None}


class Change(StrEnum):
    """What a release does with a part."""

    CREATE = "create"
    UPDATE = "update"
    SCALE = "scale"
    START = "start"  # it has the right file, and is stopped or has failed
    DESTROY = "destroy"


class Moment(Record, frozen=True, omit_defaults=True):
    """The copies of an application's volumes from just before a release, to which ``app rollback --data`` returns."""

    live: int = 0  # the release that had written the data
    time: float = 0.0
    #: by volume: a snapshot, or the data that a restore has kept
    copies: dict[str, str] = {}
    problem: str = ""  # why there are none, or why they may not fit each other
    local: tuple[str, ...] = ()  # the first of the volumes that can have no snapshot
    migration: int = 0  # the failed release that may have damaged the data by then


class Reading(Record, frozen=True, omit_defaults=True):
    """How a Compose file was read; ``argosy_core/rules/compose/kinds.py`` has the kinds."""

    kind: Annotated[str, Meta(max_length=16)]
    #: the release of Argosy whose translation was used
    version: Annotated[str, Meta(pattern=r"^\d{1,4}\.\d{1,4}\.\d{1,4}$")]
    #: whether Swarm's templates are replaced; None until a file that could be of either kind has one
    expands_templates: bool | None = None


class Commit(Record, frozen=True):
    """The Git commit that a project was read from.  It is what the client has reported, and proves nothing."""

    hash: Annotated[str, Meta(pattern=r"^[0-9a-f]{40,64}\Z")]
    subject: Annotated[str, Meta(max_length=SUBJECT_CHARS_MAX)] = ""
    #: Whether the working tree had modified or untracked files.
    is_dirty: bool = False

    @property
    def label(self) -> str:
        """The abbreviated hash, marked as ``git describe --dirty`` does, and the subject."""
        mark = "-dirty" if self.is_dirty else ""
        return f"{self.hash[:8]}{mark} {self.subject}".rstrip()


class Provenance(Record, frozen=True, omit_defaults=True):
    """What the client knew about a release's files.  A release that is derived from another one inherits it."""

    commit: Commit | None = None
    #: The digests of its notes, separated by spaces; see ``argosy_core/rules/apps/notes.py``.
    notes: Annotated[str, Meta(max_length=NOTE_DIGESTS_CHARS_MAX)] = ""
    invocation: Invocation | None = None
    #: As in :class:`Checkout`, which a rollback does not put back.
    stated_name: Annotated[str, Meta(max_length=64)] | None = None
    #: The names of the variables that were not set, separated by spaces.
    unset: Annotated[str, Meta(max_length=UNSET_CHARS_MAX)] = ""


class PathConversion(Record, frozen=True):
    """The directory that a release copies into a volume, and the id of its machine."""

    path: str
    machine: str
    pin: str  # the volume without data that has kept the units there; empty if they still need it
    inner_pins: tuple[str, ...] = ()  # the same for the directories inside it


class LogSpan(Record, frozen=True, omit_defaults=True):
    """When the run that has failed a release wrote its log."""

    since: float
    until: float
    #: The run had not ended, so the times are less exact.
    is_running: bool = False
    #: The side of the unit that has the log.
    side: int | None = None


class Release(Record, frozen=True, omit_defaults=True):
    """An entry in the history of an application."""

    number: int
    who: str
    began: float
    changes: dict[str, Change]
    restores: int = 0  # the release whose contents it has, if it is a rollback
    ended: float = 0.0
    failure: str = ""  # why it was undone
    culprit: str = ""  # the unit that failed
    is_given_up: bool = False  # it has failed, and the live release was deployed again
    backup: str = ""  # the id of the backup that it restores
    before: Moment | None = None
    backed_up: str = ""  # the id of the backup that was made for it
    undoes: int = 0  # of a rollback with data: the release from before which it has the data
    #: How the live release fails, until it recovers: after the rollback of this one, or although this one is live.
    relapse: str = ""
    reading: Reading | None = None
    interrupted: tuple[str, ...] = ()  # the jobs whose runs it has ended, because they outlasted its deadline
    clone_of: str = ""  # of a clone's first release: the application in which it was live
    rehearsal: int = 0  # the number of the rehearsal that it has passed
    cause: Cause | None = None  # of the failure
    is_partly_undone: bool = False  # its rollback was stopped, because the old version fails too
    conversion: PathConversion | None = None
    #: the parts whose routed ports it waits for, or has given up waiting for
    not_listening: tuple[str, ...] = ()
    provenance: Provenance | None = None
    #: Its changes in the words of the project's files.
    summary: tuple[str, ...] = ()
    #: The names of the services that are spelled differently in their units, by that spelling.
    service_names: dict[str, str] = {}
    log_span: LogSpan | None = None
    #: The parts whose new versions it has stopped while they were still starting.
    cut_starts: tuple[str, ...] = ()
    #: The parts whose old runs it has stopped early, because it was blocked.  Those hosts drop them, too.
    hung: tuple[str, ...] = ()
    #: It has gone forward, because the old version of this part did not come back; see ``releases/way_forward.py``.
    retried: str = ""
    #: Why it had failed then, and how the old version has.  Hosts before 0.12.0 drop it.
    detour: tuple[str, str] | None = None
    #: The units of the jobs whose work its rollback has lost; see ``order/due_jobs.py``.  Those hosts drop them, too.
    due_jobs: tuple[str, ...] = ()
    #: The setup jobs without which it has gone on, each with the reason of its failure.  Those hosts drop them, too.
    failed_setups: dict[str, str] = {}
    #: Why the backup that the cluster has made for it is unsafe, or why there is none; see
    #: ``releases/release_backups.py``.
    backup_problem: str = ""

    @property
    def commit(self) -> Commit | None:
        """The commit that its files came from, if that is known."""
        return self.provenance.commit if self.provenance is not None else None

    def with_commit(self, sentence: str) -> str:
        """Append the commit, if it is known, to a sentence about this release."""
        return f"{sentence} (release {self.number} is commit {self.commit.label})" if self.commit else sentence

    @property
    def is_canceled(self) -> bool:
        """Whether a person has ended the whole release."""
        if self.cause is None:
            return cause_of_old_message(self.failure) is Cause.CANCELED
        return self.cause is Cause.CANCELED and not self.culprit

    @property
    def is_proven(self) -> bool:
        """Whether its contents were live before, so that it needs neither its migrations nor canaries."""
        return bool(self.restores or self.backup or self.clone_of or self.conversion)

    @property
    def undone(self) -> set[str]:
        """If it has failed: the unit at fault, and those that it has created; of a template, the first instance."""
        created = [name for name, change in self.changes.items() if change is Change.CREATE and self.failure]
        return {name.replace("@.", "@1.") for name in (*created, self.culprit) if name}


class Phase(StrEnum):
    """What a deployment does. ``releases/states.py`` says which phase may follow which."""

    FETCHING = "fetching"
    ROLLING = "rolling"  # jobs and services, each in its turn
    PRUNING = "pruning"  # the release is live, and the units that it lacks are destroyed
    RETURNING = "returning"  # it has failed
    REMOVING = "removing"  # the whole application


class Stage(StrEnum):
    """How far a deployment has got with a part. ``releases/states.py`` says which stage may follow which."""

    PLACED = "placed"  # it is new, and not started yet
    BEGUN = "begun"
    ROLLING = "rolling"  # its rollout was begun
    STARTED = "started"
    UP = "up"  # others need not wait for it any more
    DONE = "done"
    RETURNED = "returned"


class Progress(Record, frozen=True, array_like=True):
    """The stage of a part, and when it was reached."""

    stage: Stage
    since: float


class Window(Record, frozen=True, omit_defaults=True):
    """A maintenance window, in which the application's HTTP routes answer 503."""

    who: str
    since: float
    release: int = 0  # that has opened it; 0 if a person has
    migration: int = 0  # the first release that has started a job or a service in it, and has not gone live
    #: That release is not in the application's history: its data came from a backup, or has outlived a removal.
    is_inherited: bool = False
    #: Data from another time has replaced what that release has left.
    is_restored: bool = False
    #: Of an inherited migration: the id of the last backup from before it, if that is known.
    backup: str = ""
    #: The further arguments that its restore needs, because backups may no longer be set up.
    restore_with: tuple[str, ...] = ()
    #: Of a migration that has outlived a removal: the snapshot of each volume from before it.
    copies: dict[str, str] = {}


class MaintenancePlan(Record, frozen=True, omit_defaults=True):
    """What a release with a maintenance window does between its pulls and its snapshots."""

    stops: tuple[str, ...] = ()  # the parts that depend on its jobs
    since: float = 0.0  # when it opened the window, or found it open


class PendingBackup(Record, frozen=True, omit_defaults=True):
    """The backup that a release needs before it stops a service."""

    #: The release fails without it.
    is_required: bool = False
    #: When its service was started, or 0 if that has not happened yet.
    since: float = 0.0


class BackupSchedule(Record, frozen=True, omit_defaults=True):
    """The files of the service that backs an application up, and of its timer if one was started."""

    service: str
    timer: str = ""


class SecondTry(Record, frozen=True):
    """The part that has failed a release, and the jobs that do not run again if the release goes forward."""

    part: str
    jobs: tuple[str, ...] = ()


class Deployment(Record, frozen=True, omit_defaults=True):
    """The work on the newest release.  A part is in ``progress`` from the transaction that first changes it.

    A command creates it, and may cancel it.  The leader's steps change it, and the storage's upkeep empties
    ``snapshots``.  Each writes the whole record, unless that has changed meanwhile.  These invariants hold:

    - In ``FETCHING``, no part is beyond ``PLACED``, so nothing runs with a new file.
    - In ``ROLLING`` and ``PRUNING``, ``backup``, ``snapshots`` and ``restores`` are empty, so the data is ready.
    - In ``PRUNING``, every part in ``waits`` is ``DONE``.
    """

    phase: Phase
    waits: dict[str, tuple[str, ...]] = {}  # by changed part: those that come first
    progress: dict[str, Progress] = {}
    is_canceled: bool = False  # by an operator: jobs are not waited for
    #: by part: a machine that fetches its image if none of its units is placed, as between the runs of a job
    fetch_on: dict[str, str] = {}
    #: the parts that an unfinished rollback has left to this release; they return, too, if it fails
    inherited: tuple[str, ...] = ()
    #: the replicated volumes that still need a snapshot, and since when nothing else is waited for
    snapshots: tuple[str, ...] = ()
    snapshots_due: float = 0.0
    snapshots_yield: bool = False  # it runs no job, and goes on without them if it must
    needs_way_back: bool = False  # of an automatic update: it fails unless a rollback can use its snapshots
    #: of a rollback with data: the operations on its volumes, until they are done; and since when it stops the units
    restores: tuple[str, ...] = ()
    stopping_since: float = 0.0
    maintenance: MaintenancePlan | None = None
    #: It has the remembered choices of its application, whose record is deleted when it goes live.
    ends_remembering: bool = False
    #: The units that a person has stopped, and that get their new files without being started.
    stopped: tuple[str, ...] = ()
    #: Its restores skip a volume that has a copy from before a failed migration, so they are no repair.
    leaves_damage: bool = False
    #: The host names that new instances inherit, by names such as ``shop-web@1``.
    host_names: dict[str, str] = {}
    #: The parts whose new runs start before their previous ones stop, also in a rollback of this release.
    starts_first: tuple[str, ...] = ()
    #: The parts that replace a working service, each with what visitors got from that.
    replaces: dict[str, Served] = {}
    #: The old services that were not healthy when it began to change them.  Hosts before 0.12.0 drop it.
    ailing: tuple[str, ...] = ()
    #: A person has ordered it although a service may be unable to start again.
    is_forced: bool = False
    #: Since when it waits for such an obstacle to end, and the obstacle of each part.
    obstructed_since: float = 0.0
    obstacles: dict[str, str] = {}
    #: The parts that are ready, while their routes answer only with server errors.
    erring: tuple[str, ...] = ()
    #: The parts whose starts go on after their deadline.
    overdue: tuple[str, ...] = ()
    #: The new or returned parts that have run without their port, with the time when that has ended, or 0.
    late_ports: dict[str, float] = {}
    #: It is set when the release may go forward after its rollback, and stays while it does.
    second_try: SecondTry | None = None
    #: The jobs that run after the services that they prepare, each with the units that are yet to get their new run.
    repeats: dict[str, tuple[str, ...]] = {}
    #: It is set until the backup has been made, or was given up.
    backup: PendingBackup | None = None
    #: The backups that the application had before it was removed. They are set up again when the release goes live.
    resumes: BackupSchedule | None = None
    #: For a part, those of its ``waits`` whose monitor time it need not await.  Hosts before 0.12.0 drop it.
    overlaps: dict[str, tuple[str, ...]] = {}
    #: It is a rollback that goes live when its services are ready; see ``releases/live_monitoring.py``.
    ends_early: bool = False


class Monitoring(Record, frozen=True):
    """What is needed to undo the newest release, while that is live and has yet to pass its monitor time."""

    #: The release that was live before.
    former: int
    #: Its deployment.  That word in a stored record is taken as a sign of one in progress.
    work: Deployment
    #: When it went live.
    since: float


class Checkout(Record, frozen=True, omit_defaults=True):
    """Where a project was read; ``place`` and ``lineage`` are those of :class:`~argosy_core.rules.records.Origin`."""

    place: Annotated[str, Meta(max_length=1000)]
    lineage: Annotated[str, Meta(max_length=64)] = ""
    has_remote: bool = False
    digest: Annotated[str, Meta(max_length=64)] = ""  # of its Compose file
    has_own_name: bool = False  # it is not named after its folder
    #: The name that its files or variables state, even if ``--name`` gave another. It is empty if they state none, and
    #: None if a version before 0.11.0 has written the record.
    stated_name: Annotated[str, Meta(max_length=64)] | None = None


class RetiredContainer(Record, frozen=True):
    """A stopped container of Docker Compose whose restart policy a release has switched off."""

    machine: str  # its id
    id: str
    name: str
    policy: str


class AppRecord(Record, frozen=True, omit_defaults=True):
    """An application.

    These invariants hold, the last three only while it is not being removed:

    - The numbers of ``releases`` grow, and all but the newest have ended.
    - ``current`` is 0 or a release whose contents are ``kept``, so a rollback has files to return to.
    - The newest release has ended exactly if there is no ``deployment``.
    - During a deployment, it has a ``failure`` exactly in ``RETURNING``.
    - It is ``current`` exactly in ``PRUNING``, and after it has ended without a failure.
    """

    releases: tuple[Release, ...]  # the newest last
    current: int = 0  # the number of the live release; 0 if none has succeeded
    deployment: Deployment | None = None
    checkout: Checkout | None = None  # of the last deployment
    keep: int = RELEASES_KEPT
    #: while a rollback or restore has replaced only some volumes, so that nothing may run: their previous data
    half_restored: Moment | None = None
    #: the images of failed and canceled releases, each with the reason; the newest last.
    failed_images: tuple[tuple[str, str], ...] = ()
    #: by image of the live and the newest release, the platforms that it is available for
    platforms: dict[str, tuple[str, ...]] = {}
    window: Window | None = None
    maintenance_page: MaintenancePage | None = None
    #: The containers that get their restart policy back when the deployment has ended.  They are dropped if it may have
    #: started a service.
    retired: tuple[RetiredContainer, ...] = ()
    #: Whether its services with an HTTP route start first unless their files choose an order.  None if nobody has
    #: decided, because the record dates from before 0.9.0; they stop first then.
    starts_first: bool | None = None
    #: The setup jobs that have failed when this clone was made, and so may need what its seal shuts out.
    sealed_out: tuple[str, ...] = ()
    monitoring: Monitoring | None = None

    @property
    def kept(self) -> set[int]:
        """The releases whose contents are stored."""
        return {release.number for release in self.releases if not release.failure or not release.ended}

    @property
    def failed_migration(self) -> int:
        """The first release that has failed in the open window after it may have changed the data; 0 if none has."""
        if self.window is None:
            return 0
        newest = self.releases[-1]
        is_running = self.window.migration == newest.number and not newest.failure and not self.window.is_inherited
        return 0 if is_running else self.window.migration

    @property
    def first_attempt(self) -> Release | None:
        """The entry of that release.  The data from before it does not expire."""
        if self.window is None or self.window.is_inherited:
            return None
        return self.find_release(self.failed_migration)

    @property
    def held_snapshots(self) -> dict[str, str]:
        """The snapshot of each volume from before that release, or from before a marked backup was restored."""
        first = self.first_attempt
        if first is not None and first.before is not None:
            return first.before.copies
        window = self.window
        if window is None:
            return {}
        if window.copies or window.backup or not (window.is_inherited and self.damaged_by):
            return window.copies
        before_restores = (one.before for one in reversed(self.releases) if one.backup and one.before is not None)
        return next((moment.copies for moment in before_restores if not moment.migration), {})

    @property
    def damaged_by(self) -> int:
        """As :attr:`failed_migration`, but 0 once the data has been restored."""
        return 0 if self.window is None or self.window.is_restored else self.failed_migration

    @property
    def invocation(self) -> Invocation | None:
        """The options with which the live release was deployed, if they are known."""
        provenance = self.provenance_of(self.current)
        return provenance.invocation if provenance is not None else None

    def find_release(self, number: int) -> Release | None:
        """The entry of a release, if the history still has it."""
        return next((release for release in self.releases if release.number == number), None)

    def provenance_of(self, number: int) -> Provenance | None:
        """Return the provenance of a release, if the history still has it."""
        release = self.find_release(number)
        return release.provenance if release is not None else None

    def reading_of(self, number: int) -> Reading | None:
        """How the Compose file of a release was read, if that is known."""
        return next((release.reading for release in self.releases if release.number == number), None)
