"""Runs restic(1) to list and read backups.

Reading takes no lock in the repository, so that the lock of a backup whose machine was lost delays no restore.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from datetime import datetime

import msgspec

from fleet.volumes.backup_jobs import DUMP_TAG, RUN_TAG, SAFE_TAG, UNSAFE_TAG, Unsafe
from fleet.volumes.backups import INCOMPLETE_TAG, PASSWORD, ROOT_TAG, without_password
from kernel.backups import UNKNOWN_INSTANT, Repository, Snapshot
from kernel.ports import VolumeError

#: Seconds in which a repository must open; restic itself tries for many minutes.
OPEN_S = 40.0
#: Seconds to add up the files of a backup.
SIZE_S = 600.0
#: Characters of restic's standard error that are passed on.
_STDERR_CHARS_MAX = 400


class _Snapshot(msgspec.Struct):
    """An element of ``restic snapshots --json``."""

    id: str
    time: datetime
    hostname: str = ""
    tags: list[str] | None = None


class _Stats(msgspec.Struct):
    total_size: int


def snapshots(repository: Repository, create: bool) -> list[Snapshot]:
    """The backups in a repository, the newest last; ``create``: initialize it if it does not exist."""
    refusal = None
    if create:  # first: for a bucket that does not exist, restic 0.18 tries to list it for 15 minutes
        try:
            _run(repository, ["init"], OPEN_S)
        except VolumeError as error:
            refusal = None if re.search("already (exists|initialized)", str(error)) else error
    try:
        listed = _run(repository, ["snapshots", "--no-lock", "--json"], OPEN_S)
    except VolumeError as error:
        raise refusal or error from None
    return read_listing(listed)


def read_listing(output: bytes) -> list[Snapshot]:
    """The backups in the output of ``restic snapshots --json``, the newest last."""
    found = map(_snapshot, msgspec.json.decode(output, type=list[_Snapshot] | None) or [])
    return sorted(found, key=lambda snapshot: snapshot.time)


def size(repository: Repository, snapshot: str) -> int:
    """The bytes of a backup's files."""
    output = _run(repository, ["stats", "--no-lock", "--json", "--mode=restore-size", snapshot], SIZE_S)
    return msgspec.json.decode(output.splitlines()[-1], type=_Stats).total_size


def restore(repository: Repository, snapshot: str, folder: str, keep_going: Callable[[], bool]) -> None:
    """Write a backup to a directory; ``keep_going`` is called twice a second."""
    _run(repository, ["restore", "--no-lock", "--quiet", "--target", folder, snapshot], None, keep_going)


def forget(repository: Repository, ids: list[str]) -> None:
    """Delete backups, and the data that only they have; fails while the repository is locked."""
    if ids:
        _run(repository, ["forget", "--quiet", "--prune", *ids], None)


def invocation(repository: Repository, arguments: list[str]) -> tuple[list[str], dict[str, str]]:
    """The command line and the environment with which the host process runs restic."""
    if shutil.which("restic") is None:
        raise VolumeError("restic is not installed (Debian: apt-get install restic)")
    inherited = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    environment = {**inherited, **repository.variables, "RESTIC_REPOSITORY": repository.address}
    command = ["setpriv", "--pdeathsig", "KILL", "restic", "--no-cache", *arguments]  # it ends with the host process
    return command, environment


def _snapshot(listed: _Snapshot) -> Snapshot:
    tags, (volume, *words) = listed.tags or [], listed.hostname.split(" ")
    cause = Unsafe.__members__.get(_value(tags, UNSAFE_TAG))
    return Snapshot(
        listed.id,
        volume,
        listed.time.timestamp(),
        root=_value(tags, ROOT_TAG),
        is_complete=INCOMPLETE_TAG not in tags,
        unsafe="" if SAFE_TAG in tags else cause.reason if cause else UNKNOWN_INSTANT,
        dump=_value(tags, DUMP_TAG),
        run=_value(tags, RUN_TAG),
        series=_value(words, "series="),
        tags=tuple(tags),
    )


def _value(words: list[str], prefix: str) -> str:
    return next((word.removeprefix(prefix) for word in words if word.startswith(prefix)), "")


def _run(
    repository: Repository, arguments: list[str], seconds: float | None, keep_going: Callable[[], bool] = lambda: True
) -> bytes:
    """The output of a command, with a timeout in seconds (None: no timeout)."""
    command, environment = invocation(repository, arguments)
    with tempfile.TemporaryFile() as stderr:
        with subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr
        ) as process:
            output = _wait(process, seconds, keep_going)
        if output is not None and not process.returncode:
            return output
        stderr.seek(max(0, stderr.tell() - 4 * _STDERR_CHARS_MAX))
        message = " ".join(without_password(stderr.read().decode(errors="replace")).split())[-_STDERR_CHARS_MAX:]
    if output is None:
        ended = "was interrupted" if seconds is None else f"got no answer from the repository within {seconds:.0f} s"
        raise VolumeError(f"restic {ended}" + (f": {message}" if message else ""))
    remedy = f"; the secret {PASSWORD} must be that of the repository" if "wrong password" in message else ""
    raise VolumeError(f"restic: {message or f'exit status {process.returncode}'}{remedy}")


def _wait(process: subprocess.Popen[bytes], seconds: float | None, keep_going: Callable[[], bool]) -> bytes | None:
    """The output of a process; None if it had to be killed."""
    try:
        while keep_going():
            try:
                return process.communicate(timeout=seconds or 0.5)[0]
            except subprocess.TimeoutExpired:
                if seconds is not None:
                    break
        return None
    finally:
        process.kill()
