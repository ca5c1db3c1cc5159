"""Verbs about applications and their releases."""

from __future__ import annotations

from typing import Annotated

from msgspec import Struct

from argosy_core.rules.apps.harms.evidence import Evidence
from argosy_core.rules.troubles.failover.survival import Survival
from argosy_core.rules.version import BACKS_UP_RELEASES, KEEPS_SERVICES, Since
lazy from argosy_core.rules.apps.data_search import Copy, Search
lazy from argosy_core.rules.apps.deployed import Deployed
lazy from argosy_core.rules.apps.harms.harm import Harm
lazy from argosy_core.rules.apps.records import Change, Checkout, Commit, Provenance, Reading, Window
lazy from argosy_core.rules.causes import Cause
lazy from argosy_core.rules.figures.values import RequestFigures
lazy from argosy_core.rules.troubles.report import Problem

from ...arguments import Arguments, FilesArguments, SentAgo
from ...verb import Deferred, Verb, optional
from ..logs import LogStream
from ..rows import PlanRow, ScheduleRow, UnitRow


class AppArguments(Arguments, frozen=True):
    """A command about one application."""

    name: str

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.name


class _DeployKeywords(FilesArguments, frozen=True, kw_only=True):
    """Keyword-only arguments, which leave the positions of the fields of subclasses as they were released."""

    #: Choices by kind and subject.  A release that lacks any other choice of the live one is refused.
    dropped_choices: tuple[tuple[str, str], ...] = ()
    #: The deployment fails unless ``name`` is a clone.
    is_clone: bool = False
    #: The release opens a maintenance window, and stops the services that depend on its jobs.
    maintenance: bool = False
    #: The release that the files were derived from.  The deployment fails unless that is still the live one.
    based_on: int = 0
    #: It is only recorded.
    provenance: Provenance | None = None
    #: The release stops a service even if that leaves data behind, or may be unable to start again.
    ignore_obstacles: bool = False
    #: The cluster backs the application up first, whatever the release changes, and the release fails without that.
    needs_backup: Annotated[bool, Since(BACKS_UP_RELEASES)] = False
    #: The cluster makes no backup, even if the release may migrate a local volume.
    no_backup: bool = False
    #: The harms that the user accepts for this deployment, each as ``KIND`` or ``KIND:SUBJECT``.
    accepted: tuple[str, ...] = ()
    evidence: Evidence = Evidence()
    #: The unit files that the release takes over from the live one, and neither changes nor starts.
    kept: Annotated[tuple[str, ...], Since(KEEPS_SERVICES)] = ()
    #: The live unit files that the user removes with their profile, which is no sign of another project.
    ended: tuple[str, ...] = ()


class DeployArguments(_DeployKeywords, frozen=True):
    """``files`` are in the application's namespace; ``replicas``: the number of instances of templates.

    ``is_named``: the operator has chosen the name; one that comes from a folder may be another project's too.
    ``search``: with it, the machines are searched for existing data.
    """

    name: str
    replicas: dict[str, int] = {}
    is_named: bool = True
    search: Search | None = None
    checkout: Checkout | None = None
    no_snapshot: bool = False
    backed_up: str = ""  # the id of a backup that has just been made for this release
    reading: Reading | None = None
    rehearsal: int = 0  # the run that has passed; the release is refused if that was canceled or overtaken

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.name


class DataCheck(Struct, frozen=True):
    """What speaks against a release's images for the existing data: for certain, and perhaps."""

    refusals: list[str] = []
    warnings: list[str] = []
    pulled_by: str = ""  # the machine that is still pulling an image: ask again


class DeployedArguments(AppArguments, frozen=True):
    """``client_version`` lets a host refuse a client that is too old: no other command of those tells its version."""

    client_version: str = ""


class StatusArguments(AppArguments, frozen=True):
    """``since``: the token of an earlier answer; the next comes when it differs, or after ``within`` seconds."""

    since: str = ""
    within: float = 0.0
    sites: bool = False  # whether the answer lists them
    findings: bool = False  # likewise
    requests: bool = False  # likewise, and only together with ``sites``
    routes: bool = False  # whether the state counts routes that are down, for which the ingresses are asked


class ListArguments(Arguments, frozen=True):
    """``routes``: whether the states count routes that are down, for which the ingresses are asked."""

    routes: bool = False


class Site(Struct):
    """A route of an application, as a visitor meets it."""

    url: str
    host: str
    certificate: str  # acme, operator, internal, passthrough, pending, none, or the state of one that needs attention
    detail: str  # what keeps a browser from showing it
    addresses: list[str]  # of the ingresses; none if visitors come by way of others
    dns: str = ""  # the client adds what is wrong with the name
    visitors: str = ""  # the client adds a note unless visitors are known to follow a failover at once


class _RollbackKeywords(AppArguments, frozen=True, kw_only=True):
    """Keyword-only arguments, which leave the positions of the fields of subclasses as they were released."""

    #: The routes and ports return exactly as they were, without the present protections.
    old_routes: bool = False


class RollbackArguments(_RollbackKeywords, frozen=True):
    """``to``: the number of a release; 0 for the one before."""

    to: int = 0


class DataRollbackArguments(RollbackArguments, frozen=True):
    """``before``: the release to undo, instead of ``to``.  ``leave``: volumes that keep their present data."""

    before: int = 0
    leave: tuple[str, ...] = ()
    no_keep: bool = False


class KeepArguments(AppArguments, frozen=True):
    """``releases``: how many the application keeps, with their images."""

    releases: int


class OrderArguments(AppArguments, frozen=True):
    """``starts_first``: whether services with an HTTP route start first, unless their files choose an order."""

    starts_first: bool


class MaintenanceArguments(AppArguments, frozen=True):
    """What is None stays as it is.  An empty ``html`` stands for the default page."""

    is_on: bool | None = None
    html: str | None = None
    retry_after_s: int | None = None


class MaintenanceState(Struct):
    """An application's window, which is None while it is closed, and the settings of its page."""

    app: str
    window: Window | None
    has_own_page: bool
    retry_after_s: int
    warnings: list[str] = []


class WaitArguments(AppArguments, frozen=True):
    """``within``: seconds to wait until it is done."""

    within: float = 60.0
    no_block: bool = False


class RestartAllArguments(WaitArguments, frozen=True):
    """``awaits_starts``: wait for longer than ``within``, for as long as the restart makes progress."""

    awaits_starts: bool = False
    sent_s_ago: SentAgo = 0.0


class RemoveArguments(WaitArguments, frozen=True):
    """``volumes``, ``secrets``: whether those of the application are deleted too."""

    volumes: bool = False
    secrets: bool = False


class AwaitedStart(Struct):
    """A new container for which a release has been waiting, and when it was started, by its machine's clock."""

    unit: str
    side: int
    since: float


class ServiceRow(Struct):
    """A unit file of an application."""

    unit: str
    state: str
    units: int
    healthy: int
    detail: str
    cause: Cause | None = None  # if it is failed or degraded
    warning: str = ""  # about data that it does not read
    awaited: AwaitedStart | None = None
    closed_routes: tuple[str, ...] = ()  # those whose port is closed in all its instances, as their machines report
    service: str = ""  # its name in the project; hosts before 0.12.0 do not tell

    @property
    def label(self) -> str:
        """The service's name for a table, in which its schedule has a row of its own."""
        if not self.service:
            return self.unit
        return f"{self.service}.timer" if self.unit.endswith(".timer") else self.service


class ReleaseRow(Struct):
    """A release; ``state``: current, superseded, failed, deploying or rolling-back."""

    release: int
    state: str
    who: str
    began: float
    ended: float | None
    changes: dict[str, Change]
    restores: int | None
    reason: str
    culprit: str
    backup: str = ""  # that it has restored
    undoes: int | None = None  # of a rollback with data: the release from before which it has the data
    warning: str = ""  # about the backup and snapshots that it was to take, and the setup jobs that have failed
    relapse: str = ""  # how the live release fails: after this one was rolled back, or although this one is live
    interrupted: tuple[str, ...] = ()  # the jobs whose runs it has ended
    rehearsal: int | None = None  # that it has passed
    cause: Cause | None = None  # of its failure, unless a host before 0.6.0 has recorded that
    is_partly_undone: bool = False  # its rollback was stopped, because the old version fails too
    converts: str = ""  # the host path that it moves into a volume
    not_listening: tuple[str, ...] = ()  # the services whose routed ports it waits for, or has waited for in vain
    commit: Commit | None = None
    summary: tuple[str, ...] = ()  # its changes in the words of the project's files, unless it is older than 0.8.0
    cut_starts: tuple[str, ...] = ()  # the services whose new versions it has stopped while they were still starting
    hung: tuple[str, ...] = ()  # the services whose old versions it has stopped early, because it was blocked
    retried: str = ""  # the service whose old version did not come back, so that this release was put back
    due_jobs: tuple[str, ...] = ()  # the jobs that it has not run again, although its rollback has lost their work
    service_names: dict[str, str] = {}  # of the services that are spelled differently in their units, by that spelling


class InstanceProgress(Struct):
    """The state of one unit, and for how many seconds it has had that."""

    unit: str
    sub: str
    since_s: float | None


class AppProgress(Struct):
    """The part of an application's status that tells how its releases are doing."""

    release: int  # the live one
    state: str
    detail: str
    token: str
    services: list[ServiceRow]
    instances: list[InstanceProgress]
    releases: list[ReleaseRow]
    way_back: str = ""
    maintenance_advice: str = ""


class _AppRowKeywords(Struct, kw_only=True):
    last_seen_s: float = 0.0  # the age of this row, if the host that answers knows no leader
    clone_of: str | None = None  # the source, if the application is a clone
    expires: float | None = None


class AppRow(_AppRowKeywords):
    """An application.  ``units``: how many it should run; ``healthy``: those that are well, or have completed."""

    app: str
    release: int  # the live one; 0 if there is none
    #: running, maintenance, degraded, stopped, failed, deploying, rolling-back, removing or unknown; copying or removed
    state: str
    units: int
    healthy: int
    detail: str


class BackupReach(Struct, frozen=True):
    """An application's usable backups, as its last backup has found them; ages in seconds."""

    count: int | None = None  # None: no backup of this version has reported yet
    newest_safe_age: float | None = None
    oldest_age: float | None = None


class StandbyCopy(Struct, frozen=True):
    """What the standby of an only voter has of an application's volumes on that voter."""

    machine: str
    age: float | None  # the seconds since its data was backed up; None unless the standby runs and has a copy
    is_up_to_date: bool  # It is of the newest backup.
    reason: str  # why it is missing, outdated or incomplete


class AppStatus(AppRow):
    """An application with its files, its units and its releases; ``token`` changes when its progress does."""

    services: list[ServiceRow]
    instances: list[UnitRow]
    releases: list[ReleaseRow]
    token: str
    cpu: float | None = None  # the sums of the instances that were seen
    memory_bytes: int | None = None
    survival: Survival = Survival()  # of the loss of any one machine
    schedules: list[ScheduleRow] = []
    way_back: str = ""  # after a failed release: what to do if the data no longer fits the live one
    sites: list[Site] = []  # only on request, and with a quorum
    maintenance: Window | None = None
    maintenance_advice: str = ""  # why the window is open, and how to close it
    maintenance_steps: list[str] = []  # the same, sentence by sentence
    findings: list[Problem] | None = None  # those of ``doctor``; only on request, with a quorum, and not of a clone
    unchecked: list[str] = []  # why they may be incomplete
    cluster: str = ""  # the name that an administrator has given to it
    requests: RequestFigures | None = None  # of the last 15 minutes; only on request, and if an ingress has told
    request_notices: list[str] = []  # why they may be incomplete
    backups: BackupReach | None = None  # None unless backups are set up
    standby_copies: list[StandbyCopy] = []


class ServiceChange(Struct, frozen=True):
    """What a release does to one service.  ``details`` has phrases such as ``image gitea:1 -> gitea:2``."""

    service: str
    details: list[str]
    changes_routes: bool = False


class AppPlan(Struct, frozen=True):
    """What a release changes.  ``release``: its number; that of the live one if nothing changes."""

    app: str
    release: int
    rows: list[PlanRow]
    changes: int
    warnings: list[str]
    notes: list[str] = []
    #: existing data: what must be copied before the release, and the machines of new volumes that belong beside it
    copies: list[Copy] = []
    homes: dict[str, str] = {}
    #: the volumes of which it takes a snapshot first
    snapshots: tuple[str, ...] = ()
    #: whether it would survive the loss of any one machine; only ``app.plan`` judges that
    survival: Survival | None = None
    #: The changes in the terms of the project's files.
    summary: list[ServiceChange] | None = None
    #: The digests of the notes that also held for the live release.
    known_notes: list[str] = []
    #: What the final files do, among the things that a client's notes may assume.  It is None if that is unknown.
    facts: list[str] | None = None
    #: The unit files whose new runs start before their previous ones stop, although they do not ask for that.
    overlap_by_default: list[str] = []
    #: Whether a service stops first only because nobody has chosen an order for the application.
    could_start_first: bool = False
    #: Whether the cluster backs the application up before the release.
    backs_up: bool = False
    #: What the user has yet to decide.
    harms: list[Harm] = []


class Removed(Struct):
    """What was deleted with an application, and what stays."""

    app: str
    deleted_volumes: list[str]
    kept_volumes: list[str]
    deleted_secrets: list[str]
    ended_backups: dict[str, str] = {}  # the repository of each destroyed service; without passwords
    remembered: list[str] = []  # the kind and subject of each choice that the next deployment makes again
    forgotten: list[str] = []  # always empty; a key of ``app remove --json``
    kept_secrets: list[str] = []


@Deferred
def _deployed() -> type[Deployed | None]:
    return optional(Deployed)


class DataRollback(Struct, frozen=True):
    """What a rollback with data would do.  What was written since ``time``, in seconds since 1970, is lost."""

    app: str
    undoes: int  # the release before which the copies were made
    release: int  # whose files come back
    time: float
    copies: dict[str, str]  # by volume: a snapshot, or the id of a backup's part
    backup: str  # the application's backup with those parts, if they are parts
    left_out: list[str]  # the data that stays as it is, each with the reason
    warnings: list[str]


PLAN = Verb("app.plan", DeployArguments).answering(AppPlan)
#: Raises what ``app.deploy`` would raise about the name, before the client sends images and files.
CHECK_TARGET = Verb("app.check-target", DeployArguments).answering(type(None))
CHECK_DATA = Verb("app.check-data", DeployArguments).answering(DataCheck)
DEPLOY = Verb("app.deploy", DeployArguments).answering(AppPlan)
ROLLBACK = Verb("app.rollback", RollbackArguments).answering(AppPlan)
PLAN_DATA_ROLLBACK = Verb("app.plan-data-rollback", DataRollbackArguments).answering(DataRollback)
DATA_ROLLBACK = Verb("app.data-rollback", DataRollbackArguments).answering(AppPlan)
RESTART = Verb("app.restart", RestartAllArguments).answering(list[UnitRow])
REMOVE = Verb("app.remove", RemoveArguments).answering(Removed)
LIST = Verb("app.list", ListArguments).answering(list[AppRow])
STATUS = Verb("app.status", StatusArguments).answering(AppStatus)
RELEASES = Verb("app.releases", AppArguments).answering(list[ReleaseRow])
MAINTENANCE = Verb("app.maintenance", MaintenanceArguments).answering(MaintenanceState)
KEEP = Verb("app.keep", KeepArguments).answering(type(None))
ORDER = Verb("app.order", OrderArguments).answering(type(None))
DEPLOYED = Verb("app.deployed", DeployedArguments).answering(_deployed)
FAILURE_LOG = Verb("app.failure-log", AppArguments).answering(list[LogStream])
