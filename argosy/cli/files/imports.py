"""Imports folders of the operator's disk into volumes that do not exist yet.

A folder is refused if a process of this computer is found to have one of its files open for writing, as even an
idle database does.
"""

from __future__ import annotations

import glob
import os
import stat
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import IO, NamedTuple

from actors.operator.arguments import UnitFile
from argosy_core.rules.apps.project import Note, Project, scoped
from argosy_core.rules.files.sync import FIRST_MARKS
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.wording import format_size
from kernel.errors import outcome_of
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.blobs.kinds import VOLUME
lazy from actors.operator.verbs import machine as machine_verbs
lazy from actors.operator.verbs import volume as volume_verbs
lazy from actors.operator.verbs.volume import OperationRow
lazy from argosy.drivers.volumes.stamps import stamp_of
lazy from argosy_core.rules.apps.data.owners import Handover

from ..session import FAILED, TIMED_OUT, USAGE, ClientSession, die, warn
lazy from ..output import volume_progress
lazy from .synced import SyncedFolder
lazy from .tar_owners import handed_over

#: Seconds between two questions about an import.
POLL_S = 0.1


class _Content(NamedTuple):
    """What a volume is filled with."""

    folder: Path
    size: int
    marks: bytes
    handover: Handover | None


def imports_of(project: Project, files: list[UnitFile]) -> dict[str, Path]:
    """The folders of a project by the cluster's names of their volumes; ``files`` are in its namespace."""
    named: dict[str, str] = {}
    for file in files if project.imports else ():
        with suppress(UnitFileError):  # the host reports it
            settings = syntax.read("", file.merged()[0]).settings
            named |= {companions.file_of(one.section): one.value for one in settings if one.key == "VolumeName"}
    return {
        named.get(one.volume) or scoped(project.name, one.volume.removesuffix(".volume")): Path(one.folder)
        for one in project.imports
    }


def fill_volumes(
    session: ClientSession,
    files: list[UnitFile],
    imports: Mapping[str, Path],
    dry_run: bool,
    homes: Mapping[str, str] | None = None,
    synced: Mapping[str, SyncedFolder] | None = None,
    handovers: Mapping[str, Handover] | None = None,
) -> list[Note]:
    """Fill each volume that no machine has with its folder; returns notes for the plan, and exits on an error.

    ``imports``: by the volumes' names in the cluster.  ``files``: the units that will use them.
    ``homes``: the machines of those that belong beside existing data.  ``synced``: those that get later edits.
    ``handovers``: those whose files get another owner.
    """
    known = {row.volume: row for row in session.fetch(volume_verbs.LIST.query()) if row.is_volume} if imports else {}
    notes = []
    sizes = {}
    synced = synced or {}
    for volume, folder in imports.items():
        if volume in known:
            place = known[volume].machine or "the replicated storage"
            edits = ", and gets only your edits" if volume in synced else ""
            text = f"{folder} is not imported: the volume {volume} exists on {place}{edits}"
            notes.append(Note("", text, topic=volume))
        elif (size := _measure(folder, volume, dry_run)) is not None:
            once = "" if volume in synced else ", once"
            text = f"{folder} ({format_size(size)}) is imported into the new volume {volume}{once}"
            notes.append(Note("", text))
            sizes[volume] = size
    if sizes and not dry_run:
        for volume, size in sizes.items():
            marks = synced[volume].first_marks() if volume in synced and synced[volume].tree.children else b""
            content = _Content(imports[volume], size, marks, (handovers or {}).get(volume))
            _import(session, files, volume, content, (homes or {}).get(volume, ""))
    return notes


def _measure(folder: Path, volume: str, dry_run: bool = False) -> int | None:
    """The bytes in a folder; None if it is empty.  Exits unless all of it can be read, and nothing writes to it."""
    size = 0
    is_empty = True
    folders = [str(folder)]
    writers = open_for_writing()
    try:
        while folders:
            with os.scandir(folders.pop()) as entries:
                for entry in entries:
                    is_empty = False
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
                    elif entry.is_file(follow_symlinks=False):
                        file = os.open(entry.path, os.O_RDONLY)
                        info = os.fstat(file)
                        os.close(file)
                        size += info.st_size
                        if pid := writers.get((info.st_dev, info.st_ino)):
                            cause = f"process {pid} has {entry.path} open for writing; stop it first"
                            if not dry_run:
                                die(f"{folder} cannot be imported into the volume {volume}: {cause}", FAILED)
                            warn(f"{folder} cannot be imported yet: {cause}")
                            writers = {}
    except OSError as error:
        if dry_run and isinstance(error, FileNotFoundError) and error.filename != str(folder):  # it is in use
            return size
        remedy = "run the command as a user who can read it, or move the folder away to start with an empty volume"
        die(
            f"{folder} cannot be imported into the volume {volume}: {error.filename}: {error.strerror}; {remedy}", USAGE
        )
    return None if is_empty else size


def _import(session: ClientSession, files: list[UnitFile], volume: str, content: _Content, machine: str) -> None:
    folder = content.folder
    failure = f"{folder} was not imported into the volume {volume}"
    try:
        query = volume_verbs.IMPORT.query(files, volume, content.size, machine, stamp=stamp_of(str(folder)))
        row = session.try_fetch(query)
        row = volume_progress.follow(session, _fill(session, row, content))
    except RemoteError as error:
        cause = "its machine has restarted; repeat the command" if error.code == "not_now" else error
        die(f"{failure}: {cause}", outcome_of(error).exit)
    except ValueError as error:
        die(f"{failure}: {error}; check that you can read all of it, and try again", FAILED)
    except (ClientTimeout, UnreachableError) as error:
        die(f"{failure}: {error}; repeat the command", TIMED_OUT)
    if row.phase != "done":
        die(f"{failure}: {row.summary}", FAILED)


def _fill(session: ClientSession, row: OperationRow, content: _Content) -> OperationRow:
    """Send the data once the machine is checked; whatever interrupts that cancels the import."""
    folder, size, marks, handover = content
    try:
        row = _wait(session, row, lambda now: now.phase != "checking")
        if row.phase != "failed":
            warn(f"importing {folder} ({format_size(size)}) into the volume {row.volume} on {row.machine}")
            with _nearest(session, row.machine) as nearest, volume_progress.sending(row.volume, size) as show:
                _send(nearest, row.id, folder, marks, show, handover)
    except BaseException as error:
        with suppress(RemoteError, ClientTimeout, UnreachableError):  # the leader then ends it by itself
            session.try_call(volume_verbs.CANCEL(row.volume), volume_progress.ANSWER_S)
            if not isinstance(error, KeyboardInterrupt):  # so that the command can be repeated at once
                _wait(session, row, lambda now: now.phase in ("failed", "done") and not now.cleaning)
        raise
    return row


@contextmanager
def _nearest(session: ClientSession, machine: str) -> Iterator[ClientSession]:
    """A session that prefers a machine, if that is among the endpoints: then no other host has to relay the data."""
    addresses = [row.address for row in session.try_fetch(machine_verbs.LIST.query()) if row.name == machine]
    if set(addresses).isdisjoint(session.endpoints):
        yield session
        return
    direct = ClientSession(session.context, ",".join([*addresses, *session.endpoints]), session.timeout)
    with closing(direct.client()):
        yield direct


def _wait(session: ClientSession, row: OperationRow, is_reached: Callable[[OperationRow], bool]) -> OperationRow:
    """The operation once a condition holds, or after the session's timeout."""
    deadline = time.monotonic() + session.timeout
    while not is_reached(row) and time.monotonic() < deadline:
        time.sleep(POLL_S)
        row = session.try_fetch(volume_verbs.OPERATION.query(row.id))
    return row


def _send(
    session: ClientSession,
    operation: str,
    folder: Path,
    marks: bytes = b"",
    show: Callable[[int], None] = lambda _: None,
    handover: Handover | None = None,
) -> None:
    """Send a folder as a tar stream, and end the stream only if tar has read all of it, unchanged."""
    command = ["tar", "--create", "--numeric-owner", "--file=-", "."]
    variables = os.environ | {"COPYFILE_DISABLE": "1"}  # macOS would add a file ._NAME for extended attributes
    ticket = ""
    offset = 0
    seconds = max(session.timeout, 2 * VOLUME.timeout_s)
    before = stamp_of(str(folder), None)  # tar notices only changes of the file that it is reading
    with tempfile.TemporaryFile() as errors, tempfile.TemporaryDirectory() as beside:
        if marks:
            Path(beside, FIRST_MARKS).write_bytes(marks)
            command += ["-C", beside, f"./{FIRST_MARKS}"]
        try:
            tar = subprocess.Popen(command, cwd=folder, env=variables, stdout=subprocess.PIPE, stderr=errors)
        except OSError as error:
            die(f"{folder} cannot be imported: {error}; tar is needed (apt-get install tar)", FAILED)
        with tar, ThreadPoolExecutor(1) as reader:
            assert tar.stdout is not None
            pieces = _pieces(tar.stdout, handover, VOLUME.piece_bytes_max)
            ahead = reader.submit(next, pieces, b"")
            while data := ahead.result():
                ahead = reader.submit(next, pieces, b"")
                ticket = session.try_fetch(volume_verbs.IMPORT_PIECE.query(operation, ticket, offset, data), seconds)
                show(offset := offset + len(data))
        if tar.returncode or stamp_of(str(folder), None) != before:
            errors.seek(0)
            said = errors.read(500).decode(errors="replace").strip() or "it has changed meanwhile"
            die(f"{folder} was not imported: {said}; stop what writes to it, and try again", FAILED)
    session.try_fetch(volume_verbs.IMPORT_PIECE.query(operation, ticket, offset, b""), seconds)


def _pieces(stream: IO[bytes], handover: Handover | None, size: int) -> Iterator[bytes]:
    """The output of tar, with the owners that the volume gets."""
    if handover is None:
        yield from iter(lambda: stream.read(size), b"")
        return
    yield from handed_over(stream, handover, size)


def open_for_writing() -> dict[tuple[int, int], str]:
    """By device and inode, the id of such a process.  It needs Linux, and only root sees those of other users."""
    found = {}
    for link in glob.iglob("/proc/[0-9]*/fd/*"):
        with suppress(OSError):
            if os.lstat(link).st_mode & stat.S_IWUSR:  # the link has the mode of the descriptor
                info = os.stat(link)
                found[info.st_dev, info.st_ino] = link.split("/")[2]
    for own_output in (1, 2):
        with suppress(OSError):
            info = os.fstat(own_output)
            found.pop((info.st_dev, info.st_ino), None)
    return found
