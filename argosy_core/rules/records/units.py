"""Records of units: their files, placements, states and moves."""

from __future__ import annotations

from enum import StrEnum
from sys import intern
from typing import NamedTuple

import msgspec
from msgspec import field
from msgspec.structs import force_setattr, replace

from ..causes import OF_PULLS, Cause, cause_of_old_message
from .base import Record
lazy from .endpoints import EndpointRecord


class RunId(NamedTuple):
    """Identifies one start of one version of a unit."""

    hash: str
    number: int


class Desired(StrEnum):
    """The desired state of a unit."""

    INACTIVE = "inactive"  # nowhere
    LOADED = "loaded"  # on a machine, not running
    LAUNCHED = "launched"


class NextVersion(Record, frozen=True):
    """A global unit's next version, which is rolled out machine by machine."""

    hash: str
    content: str
    machines: tuple[str, ...]  # those that have it


class Served(Record, frozen=True, omit_defaults=True):
    """What visitors got from a run. Its successor is not ready until they get the same."""

    routes: tuple[str, ...] = ()
    #: Its open ports, if a route of another service needs it.
    ports: tuple[int, ...] = ()
    #: The successor is waited for, but may lack even the ports that it declares.
    is_optional: bool = False
    #: No predecessor can come back, so the successor gets the visitors even if it fails its check.
    is_last_resort: bool = False


class DataChanges(Record, frozen=True, omit_defaults=True):
    """What a database says about the last seconds."""

    schema: bool = False
    rows: bool = False
    #: Rows change although no clients keep logging in. A refused login is none.
    has_no_logins: bool = False
    #: The ports of the clients whose statements have been running for some time.
    busy_ports: tuple[int, ...] = ()
    #: The same for the clients whose statements are waiting for a lock.
    locked_ports: tuple[int, ...] = ()
    #: Those of them whose lock is an advisory one.
    advisory_ports: tuple[int, ...] = ()
    #: The ports of the clients that have changed data in a transaction which has been open for some time.
    writing_ports: tuple[int, ...] = ()
    #: When a probe has last found a schema that it did not know, in seconds since 1970. Only a state has this.
    schema_changed_at: float = 0.0


class Insight(Record, frozen=True, omit_defaults=True):
    """What the leader tells a machine while a new run uses data; see ``actors/leader/scheduling/insights.py``."""

    #: A release has started this run, so it may migrate even while it is ready.
    is_new: bool = False
    #: What changes in its application's databases, if they can be asked.
    changes: DataChanges | None = None
    #: Their schema has changed, or may have, since the release of this run began.
    has_new_schema: bool = False
    #: This unit is such a database, and its machine has to ask it.
    is_probed: bool = False


class PreviousRun(Record, frozen=True, omit_defaults=True):
    """The run of a service that keeps running, on the other side, while the wanted one is on trial."""

    content: str
    hash: str
    run: int
    #: It blocks the wanted run, so it stops before that works.
    must_stop: bool = False


class Relief(Record, frozen=True):
    """Says that a placement is to replace the unit's placement on another machine, as soon as its run works."""

    source: str  # the id of that machine
    since: float  # in seconds since 1970
    why: str  # as in the move that is recorded in the end, like the next field
    cause: str


class Trial(StrEnum):
    """How far a run has got that must stay ready for a while before the previous one is stopped."""

    RUNNING = "running"
    PASSED = "passed"


class Origin(Record, frozen=True, omit_defaults=True):
    """Where ``unit apply`` read a unit's file.

    ``argosy_core/rules/deploy/pruning.py`` tells applications apart by it.
    """

    place: str  # a folder in a repository, or on a machine
    kind: str  # remote (a repository with a URL), local (one without) or path (no repository)
    named: bool = False  # the set was named with --set, not after the folder
    application: str = ""  # shared by the units that were applied together; the host assigns it
    listed: bool = False  # the command line names files, not only folders
    #: digests of the locations of the tracked folders, if the command line names each as a whole
    folders: tuple[str, ...] = ()
    lineage: str = ""  # digest of the repository's first commit and the folders in it: the same in every copy


class UnitRecord(Record, frozen=True, omit_defaults=True):
    """A submitted unit, and its desired state."""

    content: str
    hash: str
    desired: Desired
    #: counts the starts that were asked for, beyond the first
    run: int = field(default=0, name="restarts")
    #: the default for a file without OnPartition=; records of version 0.1.0 lack it
    on_partition: str = "stop"
    replicas: int | None = None  # instances of a template that ``unit scale`` asked for
    set: str | None = None  # the set of files that ``unit apply`` took it from
    next: NextVersion | None = None
    origin: Origin | None = None
    host_name: str = ""  # of its containers, unless it has only had the generated one
    #: The side of the wanted run; see ``sides.py``.
    side: int = 0
    #: While the wanted run is on trial: the seconds for which it must stay ready.
    trial: float | None = None
    previous: PreviousRun | None = None
    #: Of a template that an operator has scaled: how many instances no operator has added.
    granted_replicas: int | None = None
    #: A release has started its successor under another name, so it does not restart.
    is_superseded: bool = False

    def __post_init__(self) -> None:
        """Units with the same file share its text in memory."""
        force_setattr(self, "content", intern(self.content))
        force_setattr(self, "hash", intern(self.hash))

    def dump(self) -> bytes:
        """The stored form. Whatever stops a unit also ends its trial, so that no start brings the previous run back."""
        is_stopped = self.trial is not None and self.desired is not Desired.LAUNCHED
        return Record.dump(replace(self, trial=None, previous=None) if is_stopped else self)

    @property
    def run_id(self) -> RunId:
        """The start that is wanted."""
        return RunId(self.hash, self.run)

    def on(self, machine: str) -> UnitRecord:
        """The record for one machine: a global unit is updated machine by machine."""
        if self.next is None or machine not in self.next.machines:
            return self
        return replace(self, content=self.next.content, hash=self.next.hash)


#: Precedes the stored file of a placement with mounts.  Stored placements have it, and 0.11.0 writes it.
MOUNTS_MARK = "[X-Argosy]\nReplicatedVolumesNeedAnUpgrade=yes\n"


class PlaceRecord(Record, frozen=True, omit_defaults=True):
    """The scheduler's decision that a unit belongs on a machine; the key's creation revision is the unit's fence."""

    content: str
    hash: str
    launched: bool
    run: int = field(default=0, name="restarts")
    on_partition: str | None = None  # "keep": it runs on while the machine holds no lease
    hold: str | None = None  # why it may not start yet; with ``launched``, why its next run may not
    blocked: bool | None = None  # whether waiting does not help; stored with ``hold``
    withdraws: bool = False  # it leaves the traffic, but runs on until the units after it have stopped
    writes: tuple[str, ...] = ()  # the storage that it may be started with; see ``argosy_core/rules/volumes/writes.py``
    is_done: bool = False  # this run of a job has completed, perhaps on another machine or before a reboot
    mounts: tuple[tuple[str, str], ...] = ()  # its replicated volumes, each with its name in the storage
    follows_storage: bool = False  # it outlasts the lease for as long as those accept its writes
    awaits_stop: bool = False  # ``hold`` is about a unit that has its storage, and is stopping
    chosen_by: str = ""  # the criterion that decided for this machine; see ``argosy_core/rules/scheduling/criteria.py``
    host_name: str = ""  # as in the unit's record
    held_since: float = 0.0  # when this job began to wait for an automatic reboot, in seconds since 1970
    side: int = 0  # as in the unit's record, like the next two fields
    trial: float | None = None
    previous: PreviousRun | None = None
    relief: Relief | None = None
    #: What this run's predecessor has served, until it is ready.
    served: Served | None = None
    is_superseded: bool = False  # as in the unit's record
    #: The unit has written a file or an unnamed volume here. Unlike its state, this outlasts the machine's lease.
    has_loose_data: bool = False
    insight: Insight | None = None

    def __post_init__(self) -> None:
        """Placements of units with the same file share its text in memory."""
        force_setattr(self, "content", intern(self.content.removeprefix(MOUNTS_MARK)))
        force_setattr(self, "hash", intern(self.hash))

    def dump(self) -> bytes:
        """The stored form."""
        fields = msgspec.to_builtins(self) | {"content": MOUNTS_MARK + self.content} if self.mounts else self
        return msgspec.json.encode(fields, order="sorted")

    @property
    def run_id(self) -> RunId:
        """The start that the machine is to carry out."""
        return RunId(self.hash, self.run)

    @property
    def is_kept(self) -> bool:
        """Whether this run goes on only because the next one has to wait."""
        return self.launched and self.hold is not None

    def releases(self, run_id: RunId) -> bool:
        """Return whether a run has been allowed to start, on either side."""
        previous = self.previous
        is_previous = previous is not None and RunId(previous.hash, previous.run) == run_id
        return is_previous or (self.launched and self.run_id == run_id)


class Run(Record, frozen=True, array_like=True):
    """One run of a unit that has ended; times in seconds since 1970."""

    began: float
    ended: float
    result: str
    exit: str


class StateRecord(Record, frozen=True, omit_defaults=True):
    """The state of a unit on a machine, in systemd's terms; bound to the machine's lease."""

    unit: str
    load_state: str = field(name="load")
    active: str
    sub: str
    result: str
    health: str
    restarts: int  # by its supervisor, since the start
    hash: str
    run: int = field(name="asked")
    fence: int
    pid: int
    ports: dict[str, int]
    since: float
    token_hash: str = ""
    container: str | None = None
    last_exit: str | None = None
    status: str | None = None  # the service's status text (STATUS=)
    runs: tuple[Run, ...] = ()
    problem: str | None = None
    health_detail: str | None = None
    starting: bool | None = None  # it is not healthy, and not expected to be yet
    announce: dict[str, str] = {}  # keys of the store and their values, while the unit is up
    endpoint: EndpointRecord | None = None  # also stored under its own key
    writes: tuple[str, ...] = ()  # the storage of this run, until it has ended
    is_young: bool = False  # of an application's service: its machine has not yet seen it stay up
    is_halted: bool = False  # it has ended because its machine shuts down
    began: float = 0.0  # of a job that remains after its exit, and so is not in ``runs``: when it was started
    cause: Cause | None = None  # of ``problem``, or of a start that waits for its image
    has_unnamed_volumes: bool = False  # its image has volumes that its file lacks, whose data only this machine keeps
    is_overdue: bool = False  # its start takes longer than expected, and is allowed to go on
    stop_timeout: float = 0.0  # while it stops: the seconds from its stop signal until it is killed; 0 if not known
    host_name: str = ""  # of its container, if Argosy keeps that
    missed_host_name: str = ""  # another one, under which its volume has data
    has_written_files: bool = False  # it has changed a file with mount=rw, of which only this machine has the copy
    side: int = 0
    trial: Trial | None = None  # None unless its placement puts this run on trial
    beside: StateRecord | None = None  # the run on the other side, until it has ended
    starts_at: str = ""  # the address of its container on the private network, while it runs without an endpoint
    #: The TCP ports of a site's container, if they are known.
    open_ports: tuple[int, ...] | None = None
    closed_ports: tuple[int, ...] = ()  # those of its HTTP routes, if it gets visitors although none is open
    ready_at: float = 0.0  # when it became ready, if that was after ``since``
    is_unproven: bool = False  # its start may change data, and it has never been ready
    is_at_work: bool = False  # it migrates, or may; see ``argosy_core/rules/container/work.py``
    #: When ``is_at_work`` has ended. It is 0 until then.
    work_ended: float = 0.0
    #: It does what are probably its ordinary jobs, but may be a backfill. Moves wait for that, and releases do not.
    may_backfill: bool = False
    #: While it is watched: when it was first seen to use a database or a volume, or 0.
    uses_data_since: float = 0.0
    #: Of a database, while its placement asks for that and it answers.
    data_changes: DataChanges | None = None
    #: It does something, although perhaps nothing useful.
    shows_life: bool = False
    #: It may be waiting for a lock. Only a start at work states this.
    awaits_statement: bool | None = None
    #: While it awaits a statement: the ports to which it is connected, and whether that waits for a lock, if known.
    peer_ports: tuple[int, ...] = ()
    awaits_lock: bool | None = None
    #: Its process has exited with 0 by itself, and not because it was stopped. See ``UnitSpec.may_complete``.
    is_complete: bool = False
    #: Its movable and unnamed volumes are known to hold no data. Only a unit whose failover depends on that says so.
    has_empty_volumes: bool = False

    @property
    def may_lose_work(self) -> bool:
        """Whether a stop of the run, or of its database, may cut off a migration or a backfill."""
        return self.is_at_work or self.may_backfill

    @property
    def gets_requests(self) -> bool:
        """Whether the run is up and has traffic, even if it fails its check."""
        is_up = self.active in ("active", "reloading") and not self.starting
        return is_up and self.endpoint is not None and not self.endpoint.withdrawal

    @property
    def endpoints(self) -> list[EndpointRecord]:
        """The endpoint records of the runs on both sides."""
        return [state.endpoint for state in (self, self.beside) if state is not None and state.endpoint is not None]

    @property
    def blame(self) -> Cause:
        """The cause, if the unit is not healthy."""
        return self.cause or (cause_of_old_message(self.problem) if self.problem else Cause.APPLICATION)

    @property
    def pull_progress(self) -> str:
        """How far the pull is that the start waits for; empty if it waits for none."""
        return (self.status or "") if self.cause in OF_PULLS and self.active == "activating" else ""

    @property
    def pull_failure(self) -> str:
        """Why the last attempt to pull the unit's image has failed; empty if none has, or another makes progress."""
        return (self.problem or "") if self.cause in OF_PULLS and self.active in ("activating", "failed") else ""

    @property
    def run_id(self) -> RunId:
        """The start that this state belongs to."""
        return RunId(self.hash, self.run)

    @property
    def is_over(self) -> bool:
        """Whether the unit has run, or was skipped, and has ended by itself."""
        return self.active == "failed" or (self.sub == "dead" and bool(self.last_exit or self.problem))

    @property
    def is_busy(self) -> bool:
        """Whether the unit is up, or on its way up or down."""
        return self.active in ("active", "activating", "reloading", "deactivating")

    @property
    def is_any_run_busy(self) -> bool:
        """Whether the run on either side is busy. Whatever needs the unit stopped has to wait for both."""
        return self.is_busy or (self.beside is not None and self.beside.is_busy)

    def is_well(self, run: RunId) -> bool:
        """Whether the unit is up and not failing in this run, or has completed in it."""
        if self.run_id != run:
            return False
        if self.active == "active":
            return self.health != "failing"
        return self.is_over and self.active != "failed" and self.result in ("success", "exec-condition")


class Sequel(StrEnum):
    """What remains to be done after a unit has left a live machine, which is its *home*."""

    NONE = ""
    #: It worked there, and has yet to become healthy on its next machine.
    TRIAL = "trial"
    #: It has failed on that, and goes back as soon as its home accepts it.
    RETURN = "return"
    #: A drain or an eviction has stopped it, and it waits for its home, which has data that cannot follow.
    DATA = "data"


class Move(Record, frozen=True, array_like=True, omit_defaults=True):
    """A unit left a machine."""

    time: float
    source: str  # ids of machines
    target: str  # empty if it was placed later
    why: str
    cause: str = ""  # the scheduler's code, such as "drain"; empty in records from before 0.6.0
    run: tuple[str, int] | None = None  # the start that it had been allowed
    sequel: Sequel = Sequel.NONE
    home: str = ""
    served: Served | None = None

    @property
    def is_loss(self) -> bool:
        """Whether the unit has moved because its machine was lost."""
        return self.cause == "machine-lost" if self.cause else self.why == "its machine was lost"

    @property
    def is_failure(self) -> bool:
        """Whether the unit has moved because it had failed there."""
        return self.cause == "failed" if self.cause else self.why.startswith("it failed there")


_MOVES = msgspec.json.Decoder(list[Move])


def load_moves(value: bytes) -> list[Move]:
    """The last moves of a unit, the newest last."""
    return _MOVES.decode(value)


class End(NamedTuple):
    """The end of one run of a unit on a machine."""

    fence: int
    run: int
    since: float


_ENDS = msgspec.json.Decoder(dict[str, End])


def load_ends(value: bytes) -> dict[str, End]:
    """By machine, the last end that OnFailure= or OnSuccess= has acted on."""
    return _ENDS.decode(value)


class JobEnd(Record, frozen=True):
    """The successful completion of a job, or of a service that nothing restarts."""

    run: tuple[str, int]
    at: float
    machine: str  # empty: the run was skipped, because the job has returned to an old version

    @property
    def run_id(self) -> RunId:
        """The start in which it completed."""
        return RunId(*self.run)


class TimerRecord(Record, frozen=True):
    """A timer that was started: times in seconds since 1970."""

    hash: str
    since: float
    last: float = 0.0  # the elapse that was acted on last, or passed over
    fired: float = 0.0  # when that was, or when the last retry began
    retries: int = 0  # of a backup that has failed since that elapse


class PlannedMove(NamedTuple):
    """A unit that is to leave one machine, by its id, for another."""

    unit: str
    source: str
    target: str


class RebalancePlan(Record, frozen=True):
    """Moves that are still to be made."""

    moves: tuple[PlannedMove, ...]
    per_minute: int
    next: float  # when the next one is due
    follows_data: bool | msgspec.UnsetType = msgspec.UNSET  # stored only if true: the cluster has planned the moves
