"""Commands about volumes: the data of units, which belongs to a machine."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime

import click
import msgspec
from msgspec.structs import replace

from actors.operator.arguments import UnitFile
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.backups import volume_backup as backup_verbs
from actors.operator.verbs.volume import RestoreArguments, SnapshotRow, VolumeRow
from actors.storage.messages import REPAIR_S
from argosy.control.seen import Seen, picked
from argosy_core.rules.backups import denser
from argosy_core.rules.backups import timers as backup_timers
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import PAUSE_S, PAUSE_S_MAX, BackupJob, Flaw
from argosy_core.rules.backups.policy import Policy, PolicyChange
from argosy_core.rules.storage.snapshots import is_name
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.volumes import kept
from argosy_core.rules.wording import format_size
from kernel.errors import outcome_of
from kernel.ports.backups import Snapshot
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs.volume import OperationRow

from ..confirmation import confirm
from ..output import volume_progress
from ..output.show import Answer, ColumnsOf, Table, amount
from ..session import FAILED, TIMED_OUT, UNREACHABLE, USAGE, ClientSession, die, warn
from ..usage.durations import Duration
from ..usage.help import Group
from . import complete
from .backups.options import (
    about_emptying,
    cluster_label,
    confirm_takeover,
    keep_option,
    new_repository_option,
    policy_options,
    print_warnings,
)
from .options import answers, in_place_option, lists, no_block_option, no_keep_option, pass_session, shows
lazy from ..apps.progress import await_release
lazy from .backups import fetch

#: Seconds in which a machine opens a repository.
REPOSITORY_S = 190.0
_COLUMNS: ColumnsOf[VolumeRow] = [
    ("VOLUME", lambda row: row.volume),
    ("MACHINE", lambda row: row.machine),
    ("STATE", lambda row: row.state),
    ("MOVING TO", lambda row: row.moving_to),
    ("UNITS", lambda row: row.units),
]
_ROOM_COLUMNS: ColumnsOf[VolumeRow] = [
    ("KIND", lambda row: row.kind),
    ("USED", lambda row: amount(row.used)),
    ("SIZE", lambda row: amount(row.size)),
]
_reader_option = click.option(
    "--machine",
    help="The machine that accesses the repository; by default the one with the volume.",
    shell_complete=complete.machines,
)
_snapshot_option = click.option(
    "--snapshot",
    default="latest",
    show_default=True,
    help="An ID from `argosy volume backups` or `argosy volume snapshots`.",
)
_source_option = click.option(
    "--from",
    "source",
    default="",
    help="The source machine, if several machines have a volume of that name.",
    shell_complete=complete.machines,
)


@click.group(cls=Group)
def volume() -> None:
    """List, move, back up and restore volumes."""


@volume.command("list")
@lists
@pass_session
def volume_list(session: ClientSession) -> Answer:
    """List volumes, their machines, and the units that use them."""
    reply = session.fetch_reply(volume_verbs.LIST.query())
    rows = reply.value
    columns = list(_COLUMNS)
    if any(row.size for row in rows):
        columns += _ROOM_COLUMNS
    if any(row.operation for row in rows):
        columns.append(("OPERATION", lambda row: row.operation))
    return Answer(reply.plain, Table.of(rows, columns))


@volume.command("show")
@click.argument("name", shell_complete=complete.volumes)
@shows
@pass_session
def volume_show(session: ClientSession, name: str) -> Answer:
    """Show where a volume is, and how it affects the placement of units."""
    reply = session.fetch_reply(volume_verbs.LIST.query())
    rows = [row for row in reply.value if row.volume == name]
    if not rows:
        die(f"no machine has a volume {name}; 'argosy volume list' shows them all", FAILED)
    why = {unit: session.fetch(unit_verbs.WHY.query(unit=unit)).reason for row in rows for unit in row.units}
    data = [
        plain | {"why": {unit: why[unit] for unit in row.units}}
        for row, plain in zip(reply.value, reply.plain, strict=True)
        if row.volume == name
    ]
    reasons = [f"{unit}: {why[unit]}" for row in rows for unit in row.units]
    operations = [row.operation for row in rows if row.operation]
    return Answer(data, Table.of(rows, _COLUMNS[:-1]), *operations, *reasons)


@volume.command("forget")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("machine", required=False, shell_complete=complete.machines)
@click.option(
    "--delete", is_flag=True, help="Delete an old copy, or a replicated volume that no unit uses, with its data."
)
@answers
@pass_session
def volume_forget(session: ClientSession, name: str, machine: str | None, delete: bool = False) -> Answer:
    """Abandon the data of a volume on a machine.

    Its units may then start on other machines, with an empty volume.  Nothing is deleted on the machine.
    To start them with the data of a backup instead, use `argosy volume restore --machine`.

    NAME may also be a host path that is missing. The services that wait for it then start with an empty directory.
    """
    if delete:
        session.call(volume_verbs.DELETE(volume=name, machine=machine or ""))
        return Answer({"volume": name, "machine": "", "units": []}, f"{name} is deleted")
    reply = session.fetch_reply(volume_verbs.FORGET.query(volume=name, machine=machine or ""))
    forgotten = reply.value
    return Answer(reply.plain, f"{name} on {forgotten.machine} is forgotten")


@volume.command("move")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("machine", shell_complete=complete.machines)
@_source_option
@no_block_option
@answers
@pass_session
def volume_move(session: ClientSession, name: str, machine: str, source: str, no_block: bool) -> Answer:
    """Move a volume to MACHINE, with the units that use it and their other volumes.

    The units are stopped while the data is copied. The cluster completes the move even if this command is interrupted.
    If the move fails, the units start again where they were.
    """
    row = session.fetch(volume_verbs.START_MOVE.query(volume=name, machine=machine, source=source))
    _warn_of(row)
    if no_block:
        return _begun(row)
    cancels = row.canceled  # it is a move to the machine that has the volume
    row = volume_progress.follow(session, row)
    moved = [f"{one} is on {row.machine}" for one in dict.fromkeys((name, *row.volumes))]
    return _ended(row, moved, is_failure_wanted=cancels)


@volume.command("replicate")
@click.argument("name", shell_complete=complete.volumes)
@click.option(
    "--shared", is_flag=True, help="Make it a shared volume that several machines can mount; not for databases."
)
@click.option("--size", default="", help="A fixed size, such as 10G; by default it grows as it fills.")
@no_block_option
@answers
@pass_session
def volume_replicate(session: ClientSession, name: str, shared: bool, size: str, no_block: bool) -> Answer:
    """Convert a local volume or a host path to a replicated volume, which survives the loss of its machine.

    Most data is copied while its units run; they are stopped while the copy is compared and completed. If that fails,
    they start again with the local data. Synced writes, such as database commits, are slower on a replicated volume.

    NAME can be an absolute path that an application mounts. The whole application is then stopped for the last pass,
    and all its later releases mount the volume instead. The directory is kept. Without replicated storage, the path
    becomes a local volume, which can be backed up and cloned.
    """
    row = session.fetch(volume_verbs.REPLICATE.query(name, shared, _bytes(size) if size else 0))
    _warn_of(row)
    if no_block:
        return _begun(row)
    if row.path:
        return _follow_path(session, row)
    return _ended(volume_progress.follow(session, row), [f"{name} is replicated"])


def _follow_path(session: ClientSession, row: OperationRow) -> Answer:
    """Wait for the copy of a host path, and for the release that starts the application again."""
    row, application = volume_progress.follow(session, row), row.volume.partition(".")[0]
    release = await_release(session, application, row.release, is_quiet=True)
    if row.phase == "failed":
        return _ended(replace(row, summary=release.reason if row.canceled else row.summary), [])
    lines = [
        f"{application} now mounts the {'replicated' if row.is_replicated else 'local'} volume {row.volume}",
        f"{row.path} on {row.machine} is kept, but no longer used; delete it when you have a backup of the volume",
    ]
    if release.state == "failed":
        error = f"{application} has failed with the volume: {release.reason}; see 'argosy app status {application}'"
        return Answer(msgspec.to_builtins(row), *lines, error=error, status=FAILED)
    return _ended(row, lines)


@volume.command("localize")
@click.argument("name", shell_complete=complete.volumes)
@click.option(
    "--machine", default="", help="The destination machine for a shared volume.", shell_complete=complete.machines
)
@no_block_option
@answers
@pass_session
def volume_localize(session: ClientSession, name: str, machine: str, no_block: bool) -> Answer:
    """Convert a replicated volume to a local one, and delete its snapshots.

    Its units are stopped while the data is copied.  If that fails, they start again with the replicated volume.
    """
    row = session.fetch(volume_verbs.LOCALIZE.query(name, machine))
    _warn_of(row)
    warn(f"{name} loses its snapshots, and will not survive {row.machine}; 'argosy volume cancel {name}' keeps it")
    return _begun(row) if no_block else _ended(volume_progress.follow(session, row), [f"{name} is on {row.machine}"])


@volume.command("resize")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("size")
@answers
@pass_session
def volume_resize(session: ClientSession, name: str, size: str) -> Answer:
    """Grow a replicated volume to SIZE, such as 20G, while its units run."""
    reply = session.fetch_reply(volume_verbs.RESIZE.query(name, _bytes(size)))
    resized = reply.value
    text = f"{name} grows to {format_size(resized.size)}; the storage has {format_size(resized.free)} left"
    return Answer(reply.plain, text)


@volume.command("repair")
@click.argument("name", shell_complete=complete.volumes)
@answers
@pass_session
def volume_repair(session: ClientSession, name: str) -> Answer:
    """Repair the file system of a replicated block volume that does not mount.

    This runs 'e2fsck -fy', which may discard damaged files, after taking a snapshot. The volume's units then start.
    """
    reply = session.fetch_reply(volume_verbs.REPAIR.query(name), max(session.timeout, REPAIR_S))
    repaired = reply.value
    done = f"{name} is repaired on {repaired.machine}; the snapshot {repaired.snapshot} has its former state"
    return Answer(reply.plain, *repaired.report.splitlines(), done)


@volume.command("snapshots")
@click.argument("name", shell_complete=complete.volumes)
@click.option("--delete", default="", metavar="SNAPSHOT", help="Delete this snapshot, and list the rest.")
@lists
@pass_session
def volume_snapshots(session: ClientSession, name: str, delete: str) -> Answer:
    """List the snapshots of a volume, oldest first.

    Every restore keeps the data that it replaces as a snapshot. A replicated volume also gets a snapshot before each
    release that changes an image or runs a job. `argosy volume restore --snapshot` reverts to a snapshot.
    """
    if delete:
        session.call(volume_verbs.DELETE_SNAPSHOT(name, delete), REPOSITORY_S)
    reply = session.fetch_reply(volume_verbs.SNAPSHOTS.query(name))
    rows = reply.value
    columns: ColumnsOf[SnapshotRow] = [
        ("SNAPSHOT", lambda row: row.snapshot),
        ("TIME", lambda row: _utc(row.time)),
        ("EXPIRES", lambda row: "not during maintenance" if row.is_held else _utc(row.expires)),
        ("SIZE", lambda row: format_size(row.size) if row.is_measured else "unknown"),
    ]
    return Answer(reply.plain, Table.of(rows, columns))


def _bytes(size: str) -> int:
    try:
        return min(max(1, syntax.size(size)), 2**62)
    except ValueError as error:
        die(f"the size: {error}", USAGE)


@volume.command("cancel")
@click.argument("name", shell_complete=complete.volumes)
@answers
@pass_session
def volume_cancel(session: ClientSession, name: str) -> Answer:
    """Cancel a move, restore or conversion; the units keep running with the old data."""
    row = volume_progress.follow(session, session.fetch(volume_verbs.CANCEL.query(volume=name)))
    return _ended(row, [f"canceled; {name} is unchanged"], is_failure_wanted=True)


@volume.command("backup")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("repository")
@click.option("--every", default="", help="Back up on this schedule: 15m, 6h, daily, or another value of OnCalendar=.")
@keep_option(str(backups.KEEP), f"{backups.KEEP}, or as before if that is more")
@policy_options
@new_repository_option
@click.option(
    "--max-pause",
    type=Duration(0, PAUSE_S_MAX),
    default=PAUSE_S,
    show_default=True,
    help="The maximum time to pause the volume's units; if it is too short, the backup may be inconsistent.",
)
@pass_session
def volume_backup(
    session: ClientSession,
    name: str,
    repository: str,
    every: str,
    change: PolicyChange,
    max_pause: float,
    yes: bool = False,
    new_repository: bool = False,
) -> None:
    """Back up a volume with restic.

    The units that write to it are paused briefly, so that the backup is crash-consistent. A replicated volume is read
    from a snapshot instead.

    REPOSITORY is a directory on the volume's machine, or s3:https://HOST/BUCKET.  Set the password that
    encrypts the backups first: `argosy secret set restic-password`.  Nobody can read them without it.
    """
    try:
        backup = backups.Backup(name, session.fetch(volume_verbs.PATH.query(volume=name)), repository)
        _initialize(session, name, repository, new_repository)
        policy = _stored_policy(session, backup, change).changed(change, time.time())
        stored_timer = _stored_file(session, f"{backup.name}.timer")
        is_frequent = backup_timers.is_frequent(every, stored_timer, time.time())
        job = BackupJob((name,), repository, policy.keep, max_pause, policy=policy, is_frequent=is_frequent)
        timer = backup.timer(every, stored_timer) if every else ""
    except ValueError as error:
        die(without_password(str(error)), USAGE)
    if change.take_over:
        existing = _backups(session, name, repository, "")
        view = volume_verbs.BACKUPS(volume=name, repository=repository)
        seen = Seen.of(view, [picked(one, "id") for one in existing])
        takeover = backups.takeover(existing, name, policy, time.time())
        confirm_takeover(session, unit_verbs.SUBMIT.name, seen, takeover, yes)
    print_warnings(denser.warnings(policy, stored_timer, every, time.time()))
    if repository.startswith("/"):
        warn(f"unless {repository} is a network share, these backups are lost with the volume's machine")
    files = {f"{backup.name}.service": job.unit()}
    if every:
        files[f"{backup.name}.timer"] = timer
    units = [UnitFile(unit, text, path=unit) for unit, text in files.items()]
    print_warnings(session.fetch(unit_verbs.SUBMIT.query(files=units, replace=True)).warnings)
    if every:  # first, because the backup may outlast this command
        session.call(unit_verbs.START(units=[f"{backup.name}.timer"]))
    session.call(unit_verbs.RESTART(units=[backup.name], within=session.timeout - 1))
    click.echo(f"{name} is backed up; 'argosy unit logs {backup.name}' shows how")
    _warn_of_flaw(session, backup.name)
    made = _backups(session, name, repository, "")[-1:]
    if made and made[0].unsafe:
        warn(f"the backup is unsafe, because {made[0].unsafe}; 'argosy doctor' has the remedy")


@volume.command("backups")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("repository", required=False)
@_reader_option
@lists
@pass_session
def volume_backups(session: ClientSession, name: str, repository: str | None, machine: str | None) -> Answer:
    """List the backups of a volume, oldest first.

    REPOSITORY defaults to the repository of the last `argosy volume backup`.
    """
    snapshots = _backups(session, name, repository or "", machine or "")
    rows = [
        {
            "snapshot": snapshot.id[:8],
            "complete": snapshot.is_complete,
            "safe": snapshot.is_safe,
            "cluster": snapshot.cluster,
            "own": snapshot.is_own,
            "damaged": snapshot.is_damaged,
            "id": snapshot.id,
            "volume": snapshot.volume,
            "time": snapshot.time,
            "unsafe": snapshot.unsafe,
            "dump": snapshot.dump,
        }
        for snapshot in snapshots
    ]
    columns: ColumnsOf[Snapshot] = [
        ("SNAPSHOT", lambda row: row.id[:8]),
        ("VOLUME", lambda row: row.volume),
        ("TIME", lambda row: _utc(row.time)),
        ("CLUSTER", lambda row: cluster_label(row.cluster, row.is_own)),
        ("COMPLETE", lambda row: row.is_complete),
        ("CONTENT", _content),
        ("SAFETY", lambda row: "safe" if row.is_safe else f"unsafe: {row.unsafe or 'it is incomplete'}"),
    ]
    return Answer(rows, Table.of(snapshots, columns))


def _content(backup: Snapshot) -> str:
    if backup.dump:
        return f"dump of {backup.dump}"
    return "files before a restore" if backup.series == backups.BEFORE_RESTORE else "files"


@volume.command("dump")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("repository", required=False)
@_snapshot_option
@_reader_option
@pass_session
def volume_dump(session: ClientSession, name: str, repository: str | None, snapshot: str, machine: str | None) -> None:
    """Print the output of a service's dump command from a volume's backup.

    REPOSITORY defaults to the repository of the last `argosy volume backup`.
    """
    query = backup_verbs.OPEN_DUMP.query(
        volume=name, repository=repository or "", snapshot=snapshot, machine=machine or ""
    )
    opened = session.fetch(query, REPOSITORY_S)
    if opened.snapshot:
        warn(f"backup {opened.snapshot[:8]} has the dump of {name} as of {_utc(opened.time)}")
    print_warnings(list(opened.warnings))
    for piece in _pieces(session, opened.machine, opened.session):
        click.echo(piece, nl=False)


@volume.command("fetch")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("path")
@click.argument("destination", default=".", type=click.Path())
@click.option("--repository", default="", help="The repository to read; default: that of the last backup.")
@_snapshot_option
@_reader_option
@pass_session
def volume_fetch(
    session: ClientSession, name: str, path: str, destination: str, repository: str, snapshot: str, machine: str | None
) -> None:
    """Download one file or folder from a volume's backup.

    PATH begins at the top of the volume. DESTINATION is a folder or a new name on this computer, by default the current
    folder, or - for a tar archive with the owners. Nothing is overwritten, and the cluster needs no room. --snapshot
    also accepts an ID from `argosy app backups`.
    """
    query = backup_verbs.OPEN_FILES.query(
        volume=name, repository=repository, snapshot=snapshot, machine=machine or "", path=path
    )
    if destination == "-" and sys.stdout.isatty():
        die("an archive is not printed to a terminal; pipe it to 'argosy app cp', or redirect it to a file", USAGE)
    try:
        target = None if destination == "-" else fetch.target_of(name, path, destination)
        opened = session.fetch(query, REPOSITORY_S)
        warn(f"backup {opened.snapshot[:8]} has the data of {opened.volume} as of {_utc(opened.time)}")
        if opened.warning:
            print_warnings([opened.warning])
        pieces = _pieces(session, opened.machine, opened.session)
        if target is None:
            fetch.write_archive(pieces, sys.stdout.buffer)
        else:
            fetch.save(pieces, target)
            click.echo(f"saved {target}")
    except OSError as error:
        die(str(error), FAILED)


def _pieces(session: ClientSession, machine: str, transfer: str) -> Iterator[bytes]:
    """Yield a dump or an archive that a machine has opened."""
    offset = 0
    while piece := session.fetch(backup_verbs.READ_DUMP.query(machine, transfer, offset), REPOSITORY_S):
        yield piece
        offset += len(piece)


@volume.command("restore")
@click.argument("name", shell_complete=complete.volumes)
@click.argument("repository", required=False)
@_snapshot_option
@click.option(
    "--machine",
    help="Restore to this machine and move the units there, for example after losing the volume's machine.",
    shell_complete=complete.machines,
)
@_source_option
@click.option("--overwrite", is_flag=True, help="With --machine: overwrite existing files at the destination.")
@no_keep_option
@in_place_option
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not ask for confirmation after a warning.")
@no_block_option
@answers
@pass_session
def volume_restore(
    session: ClientSession,
    name: str,
    repository: str | None,
    snapshot: str,
    machine: str | None,
    source: str,
    overwrite: bool,
    no_block: bool,
    no_keep: bool = False,
    yes: bool = False,
    in_place: bool = False,
) -> Answer:
    """Replace the data of a volume with a backup, or with one of its snapshots.

    Once the whole backup has been downloaded, the volume's units are stopped and then started with the restored data.
    The services that depend on them are restarted. The replaced data is kept for 7 days, as a snapshot. The cluster
    finishes the restore even if this command is interrupted. If the restore fails, the units keep running with the old
    data, unless --in-place has deleted it.

    REPOSITORY defaults to the repository of the last `argosy volume backup`. If you pass the ID of an application
    backup, only this volume is restored from it.
    """
    request = RestoreArguments(
        volume=name,
        repository=repository or "",
        snapshot=snapshot,
        machine=machine or "",
        source=source,
        overwrite=overwrite,
        no_keep=no_keep,
        in_place=in_place,
    )
    request, said = _announced(session, request, yes)
    row = session.fetch(volume_verbs.RESTORE.query_of(request))
    if row.kept_as:
        how = f"'argosy volume restore {name} --snapshot {row.kept_as}' brings it back"
        warn(f"{kept.PROMISE}: {how}")
    elif (overwrite or not machine) and not in_place:
        warn(
            f"data that the backup replaces is deleted; until it has arrived, 'argosy volume cancel {name}' keeps that"
        )
    if row.dependents:
        warn(f"the services that depend on it are restarted too: {', '.join(row.dependents)}")
    _warn_of(replace(row, warnings=tuple(one for one in row.warnings if one not in said)))
    if no_block:
        return _begun(row)
    return _ended(volume_progress.follow(session, row), [f"{name} is restored"])


def _announced(session: ClientSession, request: RestoreArguments, yes: bool) -> tuple[RestoreArguments, list[str]]:
    """Say whose data a restore brings, and of when; returns the request for exactly that data, and the warnings."""
    try:
        found = session.try_fetch(volume_verbs.PLAN_RESTORE.query_of(request), REPOSITORY_S)
    except RemoteError as error:
        die(f"{error}; the data is unchanged", outcome_of(error).exit)
    except (ClientTimeout, UnreachableError) as error:
        die(f"the backup could not be looked up: {error}", UNREACHABLE)
    what = request.snapshot if is_name(request.snapshot) else f"backup {found.snapshot[:8]}"
    warn(f"{what} has the data of {found.volume} as of {_utc(found.time)}")
    warnings = list(found.warnings)
    if found.volume != request.volume:
        warnings.insert(0, f"that is another volume's data, and it will replace that of {request.volume}")
    if request.in_place:
        warnings.append(about_emptying(request.volume, request.no_keep))
    for warning in warnings:
        warn(f"warning: {warning}")
    if warnings and not yes and sys.stdin.isatty():
        seen = Seen.of(volume_verbs.PLAN_RESTORE.of(request), found)
        confirm(session, volume_verbs.RESTORE.name, seen, "nothing was restored")
    return request if request.snapshot == "latest" else replace(request, snapshot=found.snapshot), warnings


def _warn_of(row: OperationRow) -> None:
    for warning in row.warnings:
        warn(f"warning: {warning}")


def _backups(session: ClientSession, name: str, repository: str, machine: str) -> list[Snapshot]:
    return session.fetch(volume_verbs.BACKUPS.query(volume=name, repository=repository, machine=machine), REPOSITORY_S)


def _stored_file(session: ClientSession, unit: str) -> str:
    rows = session.fetch(unit_verbs.RECORDS.query(units=[unit]))
    return rows[0].content if rows else ""


def _stored_policy(session: ClientSession, backup: backups.Backup, change: PolicyChange) -> Policy:
    """The settings of the last command, so that a backup by hand deletes nothing that the schedule keeps."""
    text = _stored_file(session, f"{backup.name}.service")
    keep = re.search(r"--keep(?:=|-last )(\d+)", text)
    policy = Policy.of_unit(text, int(keep[1]) if keep else backups.KEEP)
    if not text:
        policy = Policy.initial(change)
    policy = replace(policy, keep=policy.keep and max(policy.keep, backups.KEEP))
    is_new = backups.repository_in(text) != backup.repository
    listed = _backups(session, backup.volume, backup.repository, "") if is_new or change.take_over else []
    policy = policy.continuing([one for one in listed if not one.series], is_new, change.take_over)
    return replace(policy, taken_over=0) if is_new else policy


def _warn_of_flaw(session: ClientSession, unit: str) -> None:
    history = session.fetch(unit_verbs.STATUS.query(unit)).history
    ends = [entry.detail for entry in history if entry.event == "ended"]
    for last in ends[-1:]:
        if flaw := Flaw.of_exit(last.rpartition(", ")[2]):
            warn(f"the repository {flaw.state}. {flaw.remedy}")


def _initialize(session: ClientSession, name: str, repository: str, is_new: bool) -> None:
    """Open or create a repository."""
    query = volume_verbs.INIT_REPOSITORY.query(volume=name, repository=repository, new_repository=is_new)
    try:
        if warning := session.try_fetch(query, REPOSITORY_S):
            print_warnings([warning])
    except RemoteError as error:
        die(str(error), outcome_of(error).exit)
    except (ClientTimeout, UnreachableError) as error:
        die(f"the repository could not be checked: {error}", UNREACHABLE)


def _begun(row: OperationRow) -> Answer:
    text = f"{row.volume}: {row.summary}" if row.id else f"{row.volume} is on {row.machine}"
    return Answer(msgspec.to_builtins(row), text, hint="'argosy volume list' shows the progress")


def _ended(row: OperationRow, lines: list[str], is_failure_wanted: bool = False) -> Answer:
    """The result of an operation, and the state of its units."""
    data = msgspec.to_builtins(row)
    down = "; ".join(row.failing or row.starting)
    if row.phase == "failed" and not is_failure_wanted:
        units = f"; not running: {down}" if down else ""
        unchanged = "" if row.is_incomplete else "; the data is unchanged"
        error = f"{row.volume}: {row.summary}{unchanged}{units}"
        return Answer(data, warnings=row.notes, error=error, status=FAILED)
    if down:
        status = FAILED if row.failing else TIMED_OUT
        return Answer(data, *lines, warnings=row.notes, error=f"not running: {down}", status=status)
    return Answer(data, *lines, warnings=row.notes)


def _utc(moment: float) -> str:
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
