"""Copies to and from the mount of a replicated volume.  That may hang, so only other processes touch it."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import IO

from argosy_core.rules.backups.staging_names import PATTERNS, is_staging
from kernel.ports.protocols import VolumeError

from ..backup.processes import all_processes, mapped_inodes
from . import listing, traffic

#: Without --whole-file, rsync 3.2.7 may keep the target's old bytes where the source has zeros, and reports success.
_RSYNC = ("rsync", "-aHAXS", "--numeric-ids", "--delete-before", "--checksum", "--inplace", "--whole-file")
_OPTIONS = ("--info=progress2,del", *(f"--exclude=/{pattern}" for pattern in PATTERNS))
#: rsync's exit statuses when files have changed or vanished under it.
_PARTIAL = 23
_VANISHED = 24
_OF_LIVE_FILES = (_PARTIAL, _VANISHED)
#: Seconds between two calls of ``keep_going``.
_CHECK_S = 0.05
#: A copy runs ahead of the storage by what that writes in so many seconds, within these bounds in bytes.
_AHEAD_S = 4.0
_AHEAD_MIN = 8 << 20
_AHEAD_MAX = 512 << 20
#: A file counts as sparse if its holes have so many bytes.
_HOLES_MIN = 1 << 20


def mirror(
    source: str, target: str, keep_going: Callable[[int], bool], is_live: bool = False, makes_holes: bool = False
) -> None:
    """Make a folder equal to another, durably.  ``keep_going`` gets the bytes so far.

    ``is_live``: units write to the source, and this pass only saves the next one work.  Otherwise contents are
    compared, since a write need not change a file's time.  ``makes_holes``: even if the source shows none.
    """
    with _listed(source, keep_going) as files:
        options = [] if makes_holes else _sparse_options(files)
    if is_live or _is_empty(target, keep_going):
        options.append("--no-checksum")
    _copy(mirror_commands(source, target, *_OPTIONS, *options), keep_going, _OF_LIVE_FILES if is_live else ())


def copy_live(source: str, target: str, keep_going: Callable[[int], bool]) -> frozenset[bytes]:
    """Copy a folder while units write to it.  Returns the versions of the files that are known to have arrived."""
    with _listed(source, keep_going) as files:
        options = _sparse_options(files)
        settled = frozenset[bytes]()
        if _is_empty(target, keep_going):  # after a crash, a file may have its size and time, but not its content
            settled = listing.settled(listing.read(files), mapped_inodes(all_processes()), time.time())
    if settled:
        with _running(["sync", "--file-system", source]) as program:
            program.wait(partial(keep_going, 0))
    status = _copy(mirror_commands(source, target, *_OPTIONS, *options, "--no-checksum"), keep_going, _OF_LIVE_FILES)
    return frozenset() if status == _PARTIAL else settled


def copy_rest(source: str, target: str, keep_going: Callable[[int], bool], arrived: frozenset[bytes]) -> None:
    """Complete :func:`copy_live` once nothing writes: compare the contents of all files except those ``arrived``."""
    if not arrived:
        mirror(source, target, keep_going)
        return
    with _listed(source, keep_going, harmless=()) as files, tempfile.NamedTemporaryFile() as others:
        options = [*_OPTIONS, *_sparse_options(files)]
        paths = (one.path for one in listing.read(files) if one.version not in arrived)
        # rsync would take a name that begins with # or ; for a comment
        others.writelines(b"./%b\0" % path for path in paths if not is_staging(os.fsdecode(path.partition(b"/")[0])))
        others.flush()
        _copy(mirror_commands(source, target, *options, "--no-checksum"), keep_going)
        if others.tell():
            _, *commands = mirror_commands(source, target, *options, "--from0", f"--files-from={others.name}")
            _copy(commands, keep_going)  # the hard links are right by now, so they stay


def _copy(commands: list[list[str]], keep_going: Callable[[int], bool], harmless: tuple[int, ...] = ()) -> int:
    """Run the commands of :func:`mirror_commands`; returns rsync's exit status."""
    *preparations, rsync, flush = commands
    for command in preparations:
        with _running(command) as program:
            program.wait(partial(keep_going, 0))
    with _running(rsync) as program, _Pacer(program, flush) as pacer:
        program.wait(lambda: pacer.step() and keep_going(_copied(program)), harmless)
        pacer.finish(partial(keep_going, 0))
        return program.process.returncode


def mirror_commands(source: str, target: str, *options: str) -> list[list[str]]:
    """The commands of :func:`mirror`, with further options of rsync.

    Files are written in place, since a volume may have no room for a second copy.  So those with several names are
    deleted first, which the source may keep apart.
    """
    return [
        ["find", f"{target}/", "-type", "f", "-links", "+1", "-delete"],
        [*_RSYNC, *options, f"{source}/", f"{target}/"],
        ["sync", "--file-system", target],
    ]


class _Program:
    """A running program.  It must not outlive the host, whose successor may let units use the target."""

    def __init__(self, command: list[str], output: IO[bytes], errors: IO[bytes]) -> None:
        command = ["setpriv", "--pdeathsig", "KILL", *command]
        self.process = subprocess.Popen(command, stdout=output, stderr=errors, start_new_session=True)
        self.output = output
        self._errors = errors

    def wait(self, keep_going: Callable[[], bool], harmless: tuple[int, ...] = ()) -> None:
        """Wait for its end; raises :class:`VolumeError`."""
        while self.process.poll() is None:
            if not keep_going():
                raise VolumeError("the copy was interrupted")
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(_CHECK_S)
        if self.process.returncode not in (0, *harmless):
            self._errors.seek(0)
            raise VolumeError(self._errors.readline(500).decode(errors="replace").strip() or "the copy was killed")


@contextmanager
def _running(command: list[str]) -> Iterator[_Program]:
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        program = _Program(command, output, errors)
        try:
            yield program
        finally:
            if program.process.poll() is None:
                os.killpg(program.process.pid, signal.SIGKILL)
                threading.Thread(target=program.process.wait, daemon=True).start()  # it may be stuck in the kernel


class _Pacer(ExitStack):
    """Writes the target out while rsync fills it, and holds rsync back while it is too far ahead.

    Otherwise gigabytes would go to the page cache at once, and the copy would then seem to stand still for minutes.
    """

    def __init__(self, rsync: _Program, flush: list[str]) -> None:
        super().__init__()
        self._rsync = rsync.process
        self._command = flush
        self._flush: _Program | None = None
        self._began = 0.0
        self._stored = self._flushing = 0  # rsync's bytes when the last finished flush began, and the running one
        self._ahead = _AHEAD_MIN
        self._is_held = False

    def step(self) -> bool:
        """Always true; raises :class:`VolumeError` if the storage has refused data."""
        written = traffic.of_process(self._rsync.pid).written
        if self._flush is not None and self._flush.process.poll() is not None:
            self._await_flush(lambda: True)
            rate = (self._flushing - self._stored) / (time.monotonic() - self._began)
            self._stored, self._ahead = self._flushing, min(max(int(rate * _AHEAD_S), _AHEAD_MIN), _AHEAD_MAX)
        if self._flush is None and written - self._stored >= self._ahead // 2:
            self._flushing = written
            self._begin_flush()
        if (is_ahead := written - self._stored > self._ahead) != self._is_held:
            # Only the sender, which dies with the host: a stopped receiver would keep the mount busy for ever.
            self._rsync.send_signal(signal.SIGSTOP if is_ahead else signal.SIGCONT)
            self._is_held = is_ahead
        return True

    def finish(self, keep_going: Callable[[], bool]) -> None:
        """Write out the rest.  Each flush counts, since Linux reports a lost write only once."""
        self._await_flush(keep_going)
        self._begin_flush()
        self._await_flush(keep_going)

    def _begin_flush(self) -> None:
        self._flush = self.enter_context(_running(self._command))
        self._began = time.monotonic()

    def _await_flush(self, keep_going: Callable[[], bool]) -> None:
        if self._flush is not None:
            self._flush.wait(keep_going)
            self._flush = None
            self.close()


@contextmanager
def _listed(folder: str, keep_going: Callable[[int], bool], harmless: tuple[int, ...] = (1,)) -> Iterator[IO[bytes]]:
    """Yields a listing.  By default it ignores errors: files may vanish, and rsync reports the others."""
    with _running(listing.command(folder)) as program:
        program.wait(partial(keep_going, 0), harmless)
        yield program.output


def _sparse_options(files: IO[bytes]) -> list[str]:
    """With --sparse, rsync writes 1 KiB at a time, so it is turned off unless a file has holes."""
    return [] if any(one.hole_bytes >= _HOLES_MIN for one in listing.read(files)) else ["--no-sparse"]


def _is_empty(folder: str, keep_going: Callable[[int], bool]) -> bool:
    with _running(["find", f"{folder}/", "-type", "f", "-print", "-quit"]) as program:
        program.wait(partial(keep_going, 0))
        return not os.fstat(program.output.fileno()).st_size


def _copied(rsync: _Program) -> int:
    """The bytes that have been written to the target, or compared there."""
    output = rsync.output.fileno()
    found = re.findall(rb"\r *(\d[\d,.]*) +\d+%", os.pread(output, 400, max(0, os.fstat(output).st_size - 400)))
    sent = int(re.sub(rb"\D", b"", found[-1])) if found else 0
    return max([sent, *(one.read for one in traffic.below(rsync.process.pid))])
