"""Runs restic's commands on one repository, waits for its locks, and leaves none behind.  Everything here blocks."""

from __future__ import annotations

import logging
import math
import os
import random
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import IO, NamedTuple

import msgspec

from argosy_core.rules.backups.passwords import EXACT
from argosy_core.rules.backups.volume_backups import PASSWORD, READ_ONLY
from argosy_core.rules.programs import OWN_RESTIC
from argosy_core.rules.url_passwords import scrubbed
from kernel.ports.protocols import VolumeError

from . import cache, locks, spellings, temporary

logger = logging.getLogger("argosy.backup")

#: Seconds for which a reader waits for a lock before it reads without one, which may be that of a lost machine.
READER_WAIT_S = 10.0
#: Seconds between two calls of ``check``, and those that restic has to remove its lock when it is interrupted.
_CHECK_S = 0.2
_STOP_S = 2.0
#: Seconds to remove a lock that it has left.
_UNLOCK_S = 20.0
#: The bytes of restic's standard error that are read from each of its ends, and the characters of it in an error.
_STDERR_BYTES_MAX = 512 * 1024
_MESSAGE_CHARS_MAX = 600
#: Seconds to try a password.
_OPEN_S = 20.0
#: The status of a backup that has left files out.
PARTIAL = 3
#: The status of a command that was not waited for.
TIMED_OUT = 124
_LOCKED = "already locked"
_NICE = ("nice", "-n", "10", "ionice", "--ignore", "--class=best-effort", "--classdata=7")
#: restic repeats a refused write for up to 15 minutes.
_CANNOT_LOCK = re.compile(r"(Save\(<lock/\w+>|List\(lock)\) (returned error|failed)|unable to create lock")
#: What restic says about data that is wrong, and about data that is wrong or not in the index.
UNREADABLE = re.compile(r"ciphertext verification failed|invalid data returned")
LOST = re.compile(rf"not found in (index|repository)|blob \S+ not found|{UNREADABLE.pattern}")
#: A file with data is missing or cut short.  An early end proves that only in a directory: a connection may break.
_MISSING = re.compile(r"<data/\w+>.*(no such file or directory|does not exist|too short)")
_CUT_SHORT = re.compile(r"<data/\w+>.*\bEOF\b")
#: After so many such messages, a reader does not wait for restic, which would go on for minutes.
_MISSES_MAX = 3
_STACK_FRAME = re.compile(r"^(\t.*|(github\.com/|golang\.org/|runtime\.|main\.)\S+)$\n?", re.MULTILINE)
#: How restic 0.18 reports its failure with ``--json``.
_JSON_ERROR = re.compile(r'^\{"message_type":"exit_error","code":\d+,"message":(".*")\}$', re.MULTILINE)

Check = Callable[[], None]
Source = Callable[[], Iterable[bytes]]


class Locked(VolumeError):
    """Another process has kept the repository locked."""


class Damaged(VolumeError):
    """A read has failed because of the data in the repository, and not because of the way there."""


class Result(NamedTuple):
    """How a command has ended; ``errors``: its standard error, without passwords."""

    status: int
    output: bytes
    errors: str

    @property
    def message(self) -> str:
        """Why it has failed, in one line."""
        text = " ".join(_JSON_ERROR.sub(_unquoted, self.errors).split())[-_MESSAGE_CHARS_MAX:]
        remedy = f"; the secret {PASSWORD} must be that of the repository" if spellings.WRONG in text else ""
        if "unsupported repository version" in text:
            remedy = "; this machine's restic is too old for the repository; install 0.14 or later in /usr/local/bin"
        return f"restic: {text or f'exit status {self.status}'}{remedy}"


def _unquoted(error: re.Match[str]) -> str:
    with suppress(msgspec.DecodeError):  # The removal of a password may have broken it.
        return msgspec.json.decode(error[1], type=str)
    return error[0]


class _Lock(msgspec.Struct):
    time: datetime
    hostname: str = ""
    pid: int = 0


class Call:
    """A running command."""

    def __init__(
        self, process: subprocess.Popen[bytes], errors: IO[bytes], address: str, output: IO[bytes] | None = None
    ) -> None:
        self.process = process
        self._errors = errors
        self._address = address
        self._output = output

    def output_bytes(self) -> int:
        """Return the size of its output so far, if that goes to a file."""
        return os.fstat(self._output.fileno()).st_size if self._output is not None else 0

    def errors(self) -> str:
        """Its standard error so far, without passwords and Go's stack traces."""
        file = self._errors.fileno()
        text = os.pread(file, _STDERR_BYTES_MAX, 0)
        size = os.fstat(file).st_size
        if size > _STDERR_BYTES_MAX:
            text += os.pread(file, _STDERR_BYTES_MAX, max(_STDERR_BYTES_MAX, size - _STDERR_BYTES_MAX))
        return scrubbed(_STACK_FRAME.sub("", text.decode(errors="replace")), self._address).strip()

    def read(self, size: int) -> bytes:
        """So many bytes of its output, or all with -1; fewer only at the end.  Raises an error if it has failed."""
        data = bytearray()
        while len(data) != size and (piece := self.read_some(size - len(data) if size > 0 else _STDERR_BYTES_MAX)):
            data += piece
        return bytes(data)

    def read_some(self, size: int) -> bytes:
        """As :meth:`read`, but it returns what has arrived, which is empty only at the end."""
        assert self.process.stdout is not None
        while not self.poll():
            pass
        if not (data := os.read(self.process.stdout.fileno(), size)) and self.process.wait():
            errors = self.errors()
            kind = Damaged if LOST.search(errors) or self._misses(errors) else VolumeError
            raise kind(Result(self.process.returncode, b"", errors).message)
        return data

    def poll(self) -> int:
        """Wait a moment for output, and return the events of poll(2).  Raises :class:`Damaged` if none will come."""
        assert self.process.stdout is not None
        poller = select.poll()
        poller.register(self.process.stdout, select.POLLIN)
        events = sum(event for _, event in poller.poll(_CHECK_S * 1000))
        if not events and self._misses(errors := self.errors()) >= _MISSES_MAX:
            raise Damaged(Result(TIMED_OUT, b"", errors).message)
        return events

    def _misses(self, errors: str) -> int:
        return len(_MISSING.findall(errors)) + (len(_CUT_SHORT.findall(errors)) if self._address.startswith("/") else 0)


class Restic:
    """restic with the variables that open a repository.  The methods raise :class:`VolumeError`."""

    def __init__(self, environment: Mapping[str, str], base: Path | None, options: Sequence[str] = ()) -> None:
        """``base``: the host's directory; ``options``: for every command."""
        self._environment = environment
        self.address = environment.get("RESTIC_REPOSITORY", "")
        #: seconds for which :meth:`reading` waits for a lock
        self.reader_wait_s = READER_WAIT_S
        #: whether it has read without one while another process had the repository to itself
        self.has_passed_lock = False
        #: whether its commands leave the CPU and the disk to others
        self.is_nice = False
        self._holders = base / locks.FOLDER if base is not None else None
        self._options = options
        if cache.is_short(environment):
            self._options = [*options, "--no-cache"]
        self._is_read_only = READ_ONLY in environment

    @property
    def environment(self) -> Mapping[str, str]:
        """Its variables, with the spelling of the password that is known to work."""
        return spellings.remembered(self._environment)

    def version(self) -> tuple[int, int]:
        """The first two numbers of restic's version."""
        found = re.search(rb"(\d+)\.(\d+)", self.run(["version", "--no-lock"]).output)
        return (int(found[1]), int(found[2])) if found else (0, 0)

    def run(
        self,
        arguments: Sequence[str],
        wait_s: float = 0.0,
        *,
        folder: str = "/",
        check: Check = lambda: None,
        source: Source = tuple,
        gives_up: re.Pattern[str] | None = None,
        tolerated: int = 0,
    ) -> Result:
        """As :meth:`attempt`, but it waits ``wait_s`` for a lock, and the exit status must be 0 or ``tolerated``."""
        deadline = time.monotonic() + wait_s
        attempts = 0
        while (result := self.attempt(arguments, folder, check, source, gives_up)).status and _LOCKED in result.errors:
            attempts += 1
            if attempts > 1 and time.monotonic() > deadline:
                raise Locked(result.message)
            if attempts == 2:
                logger.info("waiting for a lock: %s", result.errors)
            self._give_way(attempts, check)
        if result.status not in (0, tolerated):
            raise VolumeError(result.message)
        return result

    def attempt(
        self,
        arguments: Sequence[str],
        folder: str = "/",
        check: Check = lambda: None,
        source: Source = tuple,
        gives_up: re.Pattern[str] | None = None,
        deadline: float = math.inf,
        is_stalled: Callable[[Call], bool] = lambda _: False,
    ) -> Result:
        """Run a command with the input ``source``.  An exception of that or of ``check`` interrupts it.

        ``gives_up`` matches the errors that restic should not spend minutes retrying.  After those, at the
        monotonic time ``deadline``, or once ``is_stalled`` says so, the status is :data:`TIMED_OUT`.
        """
        once = partial(self._attempt, arguments, folder, check, source, gives_up, deadline, is_stalled)
        result = once()
        return once() if result.status not in (0, PARTIAL) and self._adapts_to(result.errors) else result

    def _adapts_to(self, errors: str) -> bool:
        """Return whether a command may succeed now, with another spelling of the password or without the cache."""

        def opens(environment: Mapping[str, str]) -> bool:
            restic = Restic({**environment, EXACT: "1"}, None, ["--no-cache"])
            return not restic.attempt(["cat", "config", "--no-lock"], deadline=time.monotonic() + _OPEN_S).status

        if spellings.WRONG in errors:
            return spellings.search(self._environment, opens)
        if is_full := cache.is_full(self._environment, errors):
            self._options = [*self._options, "--no-cache"]
        return is_full

    def _attempt(
        self,
        arguments: Sequence[str],
        folder: str,
        check: Check,
        source: Source,
        gives_up: re.Pattern[str] | None,
        deadline: float,
        is_stalled: Callable[[Call], bool],
    ) -> Result:
        with tempfile.TemporaryFile(dir=temporary.substitute()) as output, ExitStack() as files:
            ours, theirs = map(files.enter_context, socket.socketpair())
            # restic inherits both ends, so only shutdown(2) ends its input: the death of this process does not
            with self._started(arguments, theirs, output, folder, ours.fileno()) as call:
                theirs.close()
                _send(source, ours)
                while call.process.poll() is None and time.monotonic() < deadline:
                    errors = call.errors()
                    is_hopeless = gives_up is not None and gives_up.search(errors)
                    if is_stalled(call) or is_hopeless or cache.is_full(self._environment, errors):
                        break
                    check()
                    with suppress(subprocess.TimeoutExpired):
                        call.process.wait(_CHECK_S)
                errors = call.errors()
                status = call.process.returncode
            output.seek(0)
            return Result(TIMED_OUT if status is None else status, output.read(), errors)

    @contextmanager
    def reading(self, arguments: Sequence[str], check: Check = lambda: None) -> Iterator[Call]:
        """Run a command that only reads, until its first output.  Its lock keeps others from deleting data meanwhile.

        It goes without a lock if the repository is read-only or full, stays locked, or must not be written to.
        """
        with self._reading(arguments, check) as call:
            if not self._adapts_to(call.errors()):
                yield call
                return
        with self._reading(arguments, check) as call:
            yield call

    @contextmanager
    def _reading(self, arguments: Sequence[str], check: Check) -> Iterator[Call]:
        if "--verbose=2" not in arguments:
            arguments = [*arguments, "--quiet"]  # Or restic 0.16 and later announce a lock on standard output.
        deadline = time.monotonic() + self.reader_wait_s
        attempts = 0
        refusal = ""
        while not self._is_read_only:
            with self._started(arguments, subprocess.DEVNULL, subprocess.PIPE) as call:
                if not (refusal := _await_output(call, check)):
                    yield call
                    return
            attempts += 1
            if _LOCKED not in refusal or time.monotonic() > deadline:
                break
            self._give_way(attempts, check)
        self.has_passed_lock |= _LOCKED in refusal
        self.reader_wait_s = 0.0
        with self._started([*arguments, "--no-lock"], subprocess.DEVNULL, subprocess.PIPE) as call:
            _await_output(call, check)
            yield call

    @contextmanager
    def shared_lock(self) -> Iterator[None]:
        """Keep others from deleting data during the block, if the repository has more than about 1,000 blobs.

        restic has no command for that.  One that lists the blobs keeps its lock until its output has been read.
        """
        with self.reading(["list", "blobs"]) as call:
            yield
            with suppress(VolumeError):
                while call.read(_STDERR_BYTES_MAX):
                    pass

    def remove_dead_locks(self) -> None:
        """Remove the locks that killed processes of this machine have left.  What fails is left for the next call."""
        for name, file in locks.dead(self._holders, self.address):
            if not self._unlock(name):
                return
            file.unlink(missing_ok=True)

    def _give_way(self, attempts: int, check: Check) -> None:
        self.remove_dead_locks()
        self._unlock(locks.new_name())
        for _ in range(random.randint(10, 25) if attempts > 1 else 0):  # noqa: S311 - only to take turns
            check()
            time.sleep(_CHECK_S)

    def _unlock(self, name: str) -> bool:
        """Remove the locks of a dead process's host name, and those that nobody has renewed for 30 minutes."""
        if self._is_read_only or (not locks.can_name() and self._has_namesake()):
            return False
        return self._ask(locks.named(name, True) if locks.can_name() else [], "unlock") is not None

    def _has_namesake(self) -> bool:
        """Whether a fresh lock has this machine's host name, but is not known to be from here."""
        for lock in (self._ask([], "list", "locks", "--no-lock") or b"").split():
            with suppress(msgspec.DecodeError):  # it is gone
                found = msgspec.json.decode(self._ask([], "cat", "lock", "--no-lock", lock.decode()) or b"", type=_Lock)
                if found.hostname == socket.gethostname() and time.time() - found.time.timestamp() < locks.STALE_S:
                    if found.pid not in locks.process_ids(self._holders, self.address):
                        return True
        return False

    def _ask(self, prefix: list[str], *arguments: str) -> bytes | None:
        """The output of a command about locks; None if it fails."""
        command = [*prefix, program(), *self._options, *arguments]
        try:
            return subprocess.run(
                command, env=self.environment, input=b"", capture_output=True, timeout=_UNLOCK_S, check=True
            ).stdout
        except OSError, subprocess.SubprocessError:
            return None

    @contextmanager
    def _started(
        self,
        arguments: Sequence[str],
        stdin: socket.socket | int,
        stdout: IO[bytes] | int,
        folder: str = "/",
        *inherited: int,
    ) -> Iterator[Call]:
        require_restic()
        if self._is_read_only and "--no-lock" not in arguments:
            raise VolumeError(f"this cluster may only read the repository, so it does not run 'restic {arguments[0]}'")
        is_locking = "--no-lock" not in arguments and arguments[0] != "init"
        holder = locks.Holder(self._holders if is_locking else None, self.address)
        # it must not outlive this process: it would save a copy that is being deleted
        command = ["setpriv", "--pdeathsig", "KILL", *(_NICE if self.is_nice else ())]
        if is_locking and locks.can_name():
            command += locks.named(holder.name)
        may_have_lock = False
        temporary_folder = temporary.substitute()
        try:
            with (
                tempfile.TemporaryFile(dir=temporary_folder) as errors,
                subprocess.Popen(
                    [*command, program(), *self._options, *arguments],
                    env={"TMPDIR": temporary_folder, **self.environment} if temporary_folder else self.environment,
                    cwd=folder,
                    stdin=stdin.fileno() if isinstance(stdin, socket.socket) else stdin,
                    stdout=stdout,
                    stderr=errors,
                    pass_fds=(*inherited, *holder.descriptors),
                ) as process,
            ):
                holder.note_process(process.pid)
                call = Call(process, errors, self.address, None if isinstance(stdout, int) else stdout)
                try:
                    yield call
                finally:
                    _end(process)
                    has_failed = bool(process.returncode) and not _CANNOT_LOCK.search(call.errors())
                    may_have_lock = is_locking and has_failed and _LOCKED not in call.errors()
        finally:
            holder.close(has_unlocked=not may_have_lock or self._unlock(holder.name))


def throttled(*checks: Check) -> Check:
    """Return a check that is cheap enough to be called for each file."""
    due = 0.0

    def check() -> None:
        nonlocal due
        if time.monotonic() >= due:
            for one in checks:
                one()
            due = time.monotonic() + _CHECK_S

    return check


def program() -> str:
    """The package's own restic, or else the name of the machine's.  A downgrade may remove the first at any time."""
    own = Path(sys.prefix, OWN_RESTIC)
    return str(own) if own.exists() else "restic"


def require_restic() -> str:
    """The path of the program."""
    if (path := shutil.which(program())) is None:
        raise VolumeError("restic is not installed (Debian: apt-get install restic)")
    return path


def _send(source: Source, to: socket.socket) -> None:
    """Write a whole stream and its end, unless restic has ended."""
    for piece in source():
        try:
            to.sendall(piece)
        except BrokenPipeError, ConnectionResetError:
            return
    to.shutdown(socket.SHUT_WR)


def _await_output(call: Call, check: Check) -> str:
    """Wait until a command prints something or ends; returns its errors if it cannot get its lock."""
    while True:
        check()
        events = call.poll()
        if events & select.POLLIN:
            return ""
        errors = call.errors()
        if (_LOCKED in errors or _CANNOT_LOCK.search(errors)) and (not events or call.process.wait()):
            return errors
        if events:
            return ""


def _end(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(_STOP_S)
        process.kill()
        process.wait()
