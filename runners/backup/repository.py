"""Runs restic(1) to write backups, with the repository and the credentials of this process's environment."""

from __future__ import annotations

import fcntl
import glob
import logging
import os
import random
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from fleet.volumes.backup_jobs import DUMP_FILE
from fleet.volumes.backups import INCOMPLETE_TAG, STAGING_PREFIX, without_password
from kernel.backups import Snapshot
from kernel.ports import VolumeError

from ..volumes.restic import read_listing

logger = logging.getLogger("argosy.backup")

#: Seconds to wait for a lock, which restic before 0.16 cannot.  That of a lost machine is stale after 30 minutes.
LOCK_S = 3600.0
#: Seconds between two calls of ``check``, and those that restic has to remove its lock when it is interrupted.
_CHECK_S, _STOP_S = 0.2, 2.0
#: Seconds to remove a lock that it has left.
_UNLOCK_S = 20.0
#: restic's exit status if it has left files out.
_PARTIAL = 3

Check = Callable[[], None]
Source = Callable[[], Iterable[bytes]]


class _Result(NamedTuple):
    status: int
    output: bytes
    errors: str


def ensure() -> None:
    """Create the repository unless it exists.  Like all functions here, it raises :class:`VolumeError`."""
    if (program := shutil.which("restic")) is None:
        raise VolumeError("restic is not installed (Debian: apt-get install restic)")
    if _attempt(["cat", "config", "--no-lock"]).status:
        with open(program, "rb") as lock:  # two ``restic init`` at once may leave keys that do not match
            fcntl.flock(lock, fcntl.LOCK_EX)
            if (opened := _attempt(["cat", "config", "--no-lock"])).status and (made := _attempt(["init"])).status:
                raise VolumeError(f"restic: {opened.errors}\n{made.errors}")


def snapshots() -> list[Snapshot]:
    """All backups, the newest last."""
    return read_listing(_run(["snapshots", "--no-lock", "--json"]).output)


def save_files(folder: str, options: Sequence[str], check: Check = lambda: None) -> str:
    """Back a directory up, and return the id; an exception of ``check`` interrupts that."""
    staging = f"{glob.escape(os.path.realpath(folder))}/**/{STAGING_PREFIX}*-*"
    result = _run(["backup", *options, f"--exclude={staging}", "."], folder, check)
    snapshot = _saved(result)
    if re.search(r"^error(?!.*no such file or directory)", result.errors, re.MULTILINE):
        tag(snapshot, add=INCOMPLETE_TAG)
        raise VolumeError("the backup lacks files that could not be read")
    return snapshot


def save_dump(source: Source, options: Sequence[str]) -> None:
    """Back a stream up.  It is incomplete until confirmed: restic would take this process's death for its end."""
    arguments = ["backup", *options, f"--tag={INCOMPLETE_TAG}", "--stdin", f"--stdin-filename={DUMP_FILE}"]
    tag(_saved(_run(arguments, source=source)), remove=INCOMPLETE_TAG)


@contextmanager
def opened_dump(snapshot: str) -> Iterator[Callable[[int], bytes]]:
    """A function that reads so many bytes of a saved stream, or all with -1; the rest may stay unread."""
    command = ["restic", "dump", "--no-lock", snapshot, f"/{DUMP_FILE}"]
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as process,
    ):

        def read(size: int) -> bytes:
            assert process.stdout is not None
            if len(data := process.stdout.read(size)) != size and process.wait():
                errors.seek(0)
                raise VolumeError(f"restic: {without_password(errors.read().decode(errors='replace')).strip()[-400:]}")
            return data

        try:
            yield read
        finally:
            process.kill()


def tag(snapshot: str, add: str = "", remove: str = "") -> None:
    """Change the tags of a backup, and with that its id."""
    _run(["tag", *([f"--add={add}"] if add else []), *([f"--remove={remove}"] if remove else []), snapshot])


def forget(expired: Sequence[Snapshot]) -> None:
    """Delete backups, and the data that only they have."""
    if expired:
        _run(["forget", "--quiet", "--prune", *(one.id for one in expired)])
        logger.info("deleted the old backups %s", " ".join(one.id[:8] for one in expired))


def _saved(result: _Result) -> str:
    text = result.output.decode(errors="replace")
    if not (found := re.search(r"^snapshot (\w+) saved", text, re.MULTILINE)):
        raise VolumeError(f"restic has saved no snapshot: {text}")
    logger.info("%s", "; ".join(re.findall(r"^(?:Added|processed) .*", text, re.MULTILINE)))
    return found[1]


def _run(arguments: list[str], folder: str = "/", check: Check = lambda: None, source: Source = tuple) -> _Result:
    """Repeat a command while the repository is locked.  ``restic unlock`` removes only stale locks."""
    deadline, attempts = time.monotonic() + LOCK_S, 0
    while (result := _attempt(arguments, folder, check, source)).status and "already locked" in result.errors:
        attempts += 1
        if time.monotonic() > deadline:
            break
        if attempts == 2:
            logger.info("waiting for a lock: %s", result.errors)
        _attempt(["unlock", "--quiet"], check=check)
        for _ in range(random.randint(15, 30) if attempts > 1 else 0):  # noqa: S311 - only to take turns
            check()
            time.sleep(_CHECK_S)
    if result.status and (arguments[0], result.status) != ("backup", _PARTIAL):
        raise VolumeError(f"restic: {result.errors or f'exit status {result.status}'}")
    if result.errors:
        logger.warning("%s", result.errors)
    return result


def _attempt(arguments: list[str], folder: str = "/", check: Check = lambda: None, source: Source = tuple) -> _Result:
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        # it must not outlive this process: it would save a copy that is being deleted
        command = ["setpriv", "--pdeathsig", "KILL", "restic", *arguments]
        with subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=output, stderr=errors, cwd=folder) as process:
            try:
                _serve(process, check, source)
            finally:
                if process.returncode is None or process.returncode < 0:
                    _abort(process)
        output.seek(0)
        errors.seek(0)
        said = without_password(errors.read().decode(errors="replace")).strip()
        return _Result(process.returncode, output.read(), said)


def _abort(process: subprocess.Popen[bytes]) -> None:
    """End restic, and remove the lock that it may leave: only this machine can tell at once that it is stale."""
    process.send_signal(signal.SIGINT)
    with suppress(subprocess.TimeoutExpired):
        process.wait(_STOP_S)
    process.kill()
    process.wait()
    with suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(["restic", "unlock"], input=b"", capture_output=True, timeout=_UNLOCK_S, check=False)


def _serve(process: subprocess.Popen[bytes], check: Check, source: Source) -> None:
    """Write a process's input, and wait for its end."""
    assert process.stdin is not None
    with suppress(BrokenPipeError):
        for piece in source():
            written = 0
            while written < len(piece):
                written += process.stdin.write(piece[written:])
    process.stdin.close()
    while process.poll() is None:
        check()
        with suppress(subprocess.TimeoutExpired):
            process.wait(_CHECK_S)
