"""Commands that back up and restore whole applications."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from typing import NoReturn

import click
import msgspec
from msgspec.structs import replace

from actors.operator.verb import Query
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps.rehearsal import NOW, ScheduleArguments
from actors.operator.verbs.backups import app_backup as verbs
from actors.operator.verbs.backups.app_backup import RestoreArguments, Task
from argosy.control.seen import Seen, picked
from argosy_core.rules.apps import way_back
from argosy_core.rules.apps.rehearsals.records import Purpose
from argosy_core.rules.backups.catalog import AppBackup
from argosy_core.rules.backups.jobs import PAUSE_S, PAUSE_S_MAX
from argosy_core.rules.backups.parts import oldest_data
from argosy_core.rules.backups.policy import KEEP, PolicyChange
from argosy_core.rules.backups.tasks import backup_timer
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.volumes import kept
from kernel.errors import Missing
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from argosy_core.rules.apps.project import ProjectError, check_name

from ...apps import rehearsals
from ...apps.interruptions import stated
from ...confirmation import confirm
from ...following import Advice, Follower, Pulse
from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import FAILED, TIMED_OUT, USAGE, ClientSession, die, warn
from ...usage.durations import Duration
from .. import complete
from ..options import (
    answers,
    in_place_option,
    lists,
    no_block_option,
    no_keep_option,
    old_routes_option,
    pass_session,
    tests_option,
)
from ..own_application import READS, Effect, ProjectCommand, application_argument, by_options
from ..site_outages import warn_of_starts
from .options import (
    about_emptying,
    cluster_label,
    confirm_takeover,
    keep_option,
    new_repository_option,
    policy_options,
    print_warnings,
)

#: Seconds for several machines to open a repository, for one poll, and between two.
REPOSITORY_S = 300.0
ANSWER_S = 10.0
POLL_S = 0.5
#: The lines of a service's log that one poll reads.
_LOG_LINES = 1000
#: What systemd logs about a unit. The programs' own lines begin in lower case, and not with a unit and a colon.
_SYSTEMD_LINE = re.compile(
    r"(Starting|Started|Finished|Stopping|Stopped|Failed to start) |(backup|restore)\.\S+\.service: "
)
_APART = "its replicated volumes are not of one moment"


class _BackupRow(msgspec.Struct):
    """A row of ``app backups``, with the keys of ``--json``."""

    snapshot: str
    id: str
    app: str
    time: float
    data_time: float
    release: int
    volumes: dict[str, str]
    safe: bool
    unsafe: str
    partial: bool
    apart: bool
    failed_migration: int | None
    cluster: str
    own: bool
    damaged: bool
    verified: float | None
    failed_verification: bool


_COLUMNS: ColumnsOf[_BackupRow] = [
    ("SNAPSHOT", lambda row: row.snapshot),
    ("TIME", lambda row: show.stamp(row.data_time)),
    ("RELEASE", lambda row: row.release),
    ("VOLUMES", lambda row: len(row.volumes)),
    ("CLUSTER", lambda row: cluster_label(row.cluster, row.own)),
    ("STATE", lambda row: f"unsafe: {row.unsafe}" if row.unsafe else _flag(row)),
    ("DETAIL", lambda row: "; ".join(_details(row))),
    ("VERIFIED", lambda row: "failed" if row.failed_verification else row.verified and show.stamp(row.verified)),
]
NEVER = "never"
ENDS_ALONE = "--every never only ends the schedule; leave out the repository and the other options"
#: The parameters of a policy that may delete backups.
_RETENTION = "keep daily weekly monthly take_over"
_app_argument = click.argument("name", metavar="APP", shell_complete=complete.applications)
_verbose_option = click.option("--verbose", "-v", is_flag=True, help="Also print systemd's lines about the service.")
_repository_argument = click.argument("repository", default="", required=False)


def _details(row: _BackupRow) -> Iterator[str]:
    if row.partial:
        yield "data is left out, such as paths of a machine"
    if row.apart:
        yield _APART
    if row.failed_migration:
        yield "made after a failed migration, so restoring it opens the maintenance window"


def _flag(row: _BackupRow) -> str:
    return "marked" if row.failed_migration else "partial" if row.partial else "safe"


@click.command("backup", cls=ProjectCommand, effect=by_options(Effect.CHANGES, destroying=_RETENTION))
@application_argument
@_repository_argument
@click.option("--every", default="", help="Back up on this schedule: 15m, 6h, daily, a value of OnCalendar=, or never.")
@keep_option(None, f"as before, or {KEEP}")
@policy_options
@new_repository_option
@click.option(
    "--max-pause",
    type=Duration(0, PAUSE_S_MAX),
    help=f"The maximum time to pause services; default: the previous setting, or {PAUSE_S:g}s.",
)
@click.option(
    "--verify",
    metavar="WHEN",
    help="Restore the latest backup into a sealed clone and check it: now, weekly, any value of OnCalendar=, or never.",
)
@tests_option
@_verbose_option
@no_block_option
@answers
@pass_session
def app_backup(
    session: ClientSession,
    name: str,
    repository: str,
    every: str,
    change: PolicyChange,
    max_pause: float | None,
    no_block: bool,
    yes: bool = False,
    verify: str | None = None,
    tests: rehearsals.Tests = (),
    new_repository: bool = False,
    verbose: bool = False,
) -> Answer:
    """Back up an application: its volumes, release, files, secrets and pushed images.

    REPOSITORY is a restic repository, such as s3:https://HOST/BUCKET or a directory that the machines share. It
    defaults to the repository of the last backup. First set the encryption password with `argosy secret set
    restic-password`, and keep a copy of it.

    With only --verify and --test, no new backup is made.
    """
    if every == NEVER:
        has_settings = repository or change != PolicyChange() or max_pause is not None or tests or new_repository
        if has_settings or verify not in (None, NEVER):
            die(ENDS_ALONE, USAGE)
        return _end_schedules(session, name, with_verification=verify is not None)
    drill = ScheduleArguments(name, verify or "", rehearsals.probes(tests) or None)
    if verify is not None:
        if not repository and not every and change == PolicyChange() and max_pause is None and not new_repository:
            return rehearsals.run_or_schedule(session, Purpose.DRILL, drill, no_block)
        if verify == NOW and no_block:
            die("--verify now must wait for the new backup; leave out --no-block", USAGE)
    elif tests:
        die("--test needs --verify", USAGE)
    warn_of_password(repository)
    keep = change.keep or None
    others = replace(change, keep=None) if change.keep else change
    request = verbs.BackupArguments(name, repository, every, keep, max_pause, others, new_repository=new_repository)
    if change.take_over:
        view = verbs.PLAN_TAKEOVER.query_of(request)
        takeover = session.fetch(view, REPOSITORY_S)
        confirm_takeover(session, verbs.BACKUP.name, Seen.of(view.command, takeover), takeover, yes)
    task = session.fetch(verbs.BACKUP.query_of(request), REPOSITORY_S)
    print_warnings(task.warnings)
    if verify not in (None, NOW):
        warn(str(rehearsals.run_or_schedule(session, Purpose.DRILL, drill, no_block).parts[0]))
    message = f"{name} is being backed up" if no_block else f"{name} is backed up"
    made = task_outcome(session, task, no_block, message, verbose=verbose)
    if verify == NOW and not made.status:
        return rehearsals.run_or_schedule(session, Purpose.DRILL, drill, no_block)
    return made


def _end_schedules(session: ClientSession, name: str, with_verification: bool) -> Answer:
    try:
        check_name(name)
    except ProjectError as error:
        die(show.cell(str(error)), USAGE)
    if with_verification:
        ended = rehearsals.run_or_schedule(session, Purpose.DRILL, ScheduleArguments(name, NEVER), no_block=False)
        warn(str(ended.parts[0]))
    return end_schedule(session, name, name)


def end_schedule(session: ClientSession, owner: str, subject: str) -> Answer:
    """Remove the timer of an application's or the cluster's backups. Their settings stay, as does a running backup."""
    timer = backup_timer(owner)
    try:
        session.try_fetch(unit_verbs.CAT.query(timer))
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        if isinstance(error, RemoteError) and error.code == Missing.code:
            die(show.cell(f"{subject} has no scheduled backups"), FAILED)
    session.call(unit_verbs.DESTROY(units=[timer], within=session.timeout), session.timeout + 5)
    return Answer(True, show.cell(f"{subject} is no longer backed up on a schedule; its backups are kept"))


@click.command("backups", cls=ProjectCommand, effect=READS)
@application_argument
@_repository_argument
@lists
@pass_session
def app_backups(session: ClientSession, name: str, repository: str) -> Answer:
    """List the backups of an application, oldest first.

    REPOSITORY defaults to the repository of the last `argosy app backup`.
    """
    verified, summary = rehearsals.drills(session, name)
    rows = [
        _BackupRow(
            snapshot=one.id[:8],
            id=one.id,
            app=name,
            time=one.time,
            data_time=oldest_data(one),
            release=one.release,
            volumes={volume: snapshot.id for volume, snapshot in one.volumes.items()},
            safe=not one.unsafe,
            unsafe=one.unsafe,
            partial=one.omits_data,
            apart=one.is_apart,
            failed_migration=one.failed_migration or None,
            cluster=one.cluster,
            own=one.is_own,
            damaged=one.is_damaged,
            verified=verified.get(one.id),
            failed_verification=one.id in verified and verified[one.id] is None,
        )
        for one in session.fetch(verbs.BACKUPS.query(name, repository), REPOSITORY_S)
    ]
    return Answer(msgspec.to_builtins(rows), Table.of(rows, _COLUMNS), hint=summary)


@click.command("restore")
@_app_argument
@_repository_argument
@click.option("--snapshot", default="latest", show_default=True, help="The ID of a backup, from `argosy app backups`.")
@click.option(
    "--machine",
    default="",
    help="Where to restore the volumes that are not on any running machine.",
    shell_complete=complete.machines,
)
@click.option("--overwrite", is_flag=True, help="Also overwrite existing data that may not belong to the application.")
@click.option("--partial", is_flag=True, help="Start the application even if the backup lacks some of its data.")
@click.option(
    "--data-only",
    is_flag=True,
    help="Restore only the data and leave the application stopped, so that you can deploy it yourself.",
)
@click.option(
    "--keep-release", is_flag=True, help="Restore only the data, and start the release that is live now on it."
)
@click.option(
    "--trust",
    is_flag=True,
    help="Also restore what needs access outside the application, such as bind mounts of host paths.",
)
@no_keep_option
@in_place_option
@old_routes_option
@click.option("--yes", "-y", is_flag=True, help="Do not ask before replacing data or giving up replication.")
@_verbose_option
@no_block_option
@answers
@pass_session
def app_restore(session: ClientSession, /, yes: bool, no_block: bool, verbose: bool, **options: str | bool) -> Answer:
    """Restore an application from a backup, in this cluster or a new one.

    The application keeps running until the whole backup has been downloaded. Then its data is replaced, and the
    backed-up release starts. The cluster finishes the restore even if this command is interrupted. In a new cluster,
    pass REPOSITORY and set the secret restic-password first.

    An application that exists keeps its stored routes, its omitted services and the protections of its routes.
    """
    args = msgspec.convert(options, RestoreArguments)
    warn_of_password(args.repository)
    plan = session.fetch(verbs.PLAN_RESTORE.query_of(args), REPOSITORY_S)
    backup = plan.backup
    warn(f"backup {backup.id[:8]} has release {backup.release} of {args.name}, as of {show.stamp(oldest_data(backup))}")
    if backup.unsafe:
        warn(f"it is unsafe ({backup.unsafe}): a database in it may start with wrong data, so check it")
    if backup.omits_data:
        warn("it is partial: the data that it leaves out, such as paths of a machine, is not restored")
    if backup.is_apart:
        warn(f"{_APART}, so a database may not match the files that it refers to")
    for warning in plan.warnings:
        warn(warning)
    warn_of_starts(session, app=args.name)
    if replaces := (dict.fromkeys(backup.volumes, "its new machine") if args.overwrite else {}) | plan.replaces:
        volumes = ", ".join(f"{volume} on {machine}" for volume, machine in replaces.items())
        if args.in_place:
            warn(about_emptying(volumes, args.no_keep))
        elif plan.keeps:
            warn(f"this replaces all that was written since then to {volumes}")
            warn(f"{kept.PROMISE}; the restore says how to bring it back")
        else:
            warn(f"this deletes all that was written since then to {volumes}; no copy is kept of local volumes")
        warn("for only a file, use 'argosy volume fetch'; for only a table, 'argosy app clone --from-backup'")
    args = replace(args, snapshot=backup.id)
    if (replaces or plan.loses_replication) and not yes and sys.stdin.isatty():
        seen = Seen.of(verbs.PLAN_RESTORE.of(args), picked(plan, "replaces", "keeps", "loses_replication"))
        confirm(session, verbs.RESTORE.name, seen, "nothing was restored")
    task = session.fetch(verbs.RESTORE.query_of(args), REPOSITORY_S)
    can_undo = plan.keeps and plan.replaces and not args.data_only
    undo = f"argosy app rollback {args.name} --data" if can_undo else ""
    message = f"{args.name} is being restored" if no_block else f"{args.name} is restored"
    with stated(session, args.name, no_block):
        return task_outcome(session, task, no_block, message, undo, verbose)


def back_up_now(session: ClientSession, name: str, release: int = 0) -> str:
    """Make a backup for a release in the repository of the last one, and return its id; exits unless that succeeds."""

    def newest() -> list[AppBackup]:
        backups = session.fetch(verbs.BACKUPS.query(name, ""), REPOSITORY_S)
        return [one for one in backups if one.is_own and not one.is_ahead][-1:]

    try:
        before = [one.id for one in newest()]
    except SystemExit:
        warn(f"nothing was deployed; --backup needs the repository of an earlier 'argosy app backup {name} REPOSITORY'")
        raise
    task = session.fetch(verbs.BACKUP.query(name), REPOSITORY_S)
    print_warnings(task.warnings)
    try:
        task = _TaskFollower(session, task).follow()
    except SystemExit:
        warn("nothing was deployed")
        raise
    made = [one for one in newest() if one.id not in before] if task.state != "failed" else []
    if not made:
        die(f"nothing was deployed, because {task.unit} has made no backup: {task.reason or 'see its log'}", FAILED)
    if made[0].unsafe:
        warn(f"backup {made[0].id[:8]} is unsafe ({made[0].unsafe})")
    warn(f"created backup {made[0].id[:8]}; '{way_back.command(name, before=release)}' restores it")
    return made[0].id


def warn_of_password(repository: str) -> None:
    """Warn if the address of a repository contains a password."""
    if ":" in repository.partition("://")[2].rpartition("@")[0]:
        warn(f"{without_password(repository)} contains a password, which those who may read unit files will see")


def task_outcome(
    session: ClientSession, task: Task, no_block: bool, text: str, undo: str = "", verbose: bool = False
) -> Answer:
    """Follow the service of a backup or restore unless ``no_block`` is set; ``text`` announces its success."""
    log = f"'argosy unit logs {task.unit}'"
    if no_block:
        return Answer(msgspec.to_builtins(task), text, hint=f"{log} shows the progress")
    task = replace(_TaskFollower(session, task, undo, verbose).follow(), since=task.since, warnings=task.warnings)
    if task.state == "failed":
        outcome = "has made no backup" if task.reason == verbs.SKIPPED else "has failed"
        return Answer(msgspec.to_builtins(task), error=f"{task.unit} {outcome} ({task.reason})", status=FAILED)
    return Answer(msgspec.to_builtins(task), text)


class _TaskFollower(Follower[Task]):
    """Prints a service's log until it has ended, or has not been seen running for the session's timeout."""

    def __init__(self, session: ClientSession, task: Task, undo: str = "", verbose: bool = False) -> None:
        super().__init__(session)
        self.pause_s = POLL_S
        self._task = task
        self._undo = undo
        self._verbose = verbose
        self._waits_for = ""
        self._shown: set[tuple[float, str]] = set()

    def question(self) -> Query[Task]:
        return verbs.TASK.query(self._task.unit)

    def observe(self, task: Task) -> Pulse:
        if task.state == "waiting":
            self._waits_for = task.reason
            return Pulse.STALLED
        if self._task.replaces and task.since:  # The run before it has written to the same log meanwhile.
            self._task = replace(self._task, since=task.since, replaces=False)
        _print_news(self.session, self._task, self._shown, self._verbose)
        return Pulse.FINISHED if task.is_over else Pulse.ACTIVE

    def give_up(self) -> NoReturn:
        self.leave(f"{self._task.unit} has not started: {self._waits_for}", TIMED_OUT)

    def advice(self) -> Advice:
        unit = self._task.unit
        return Advice(unit, f"argosy unit logs {unit}", f"argosy unit stop {unit}", self._undo)


def _print_news(session: ClientSession, task: Task, shown: set[tuple[float, str]], verbose: bool) -> None:
    try:
        logs = session.try_fetch(unit_verbs.LOGS.query([task.unit], lines=_LOG_LINES, since=task.since), ANSWER_S)
    except RemoteError:  # it is between two machines
        return
    for line in (line for stream in logs.streams for line in stream.lines):
        if (line.time, line.text) not in shown and (verbose or not _SYSTEMD_LINE.match(line.text)):
            shown.add((line.time, line.text))
            click.echo(show.cell(line.text), err=True)
