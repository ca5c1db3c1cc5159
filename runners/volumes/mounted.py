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

from fleet.volumes.backups import STAGING_PREFIX
from kernel.ports import VolumeError

from . import traffic

#: Without --whole-file, rsync 3.2.7 may keep the target's old bytes where the source has zeros, and reports success.
_RSYNC = ("rsync", "-aHAXS", "--numeric-ids", "--delete-before", "--checksum", "--inplace", "--whole-file")
#: rsync's exit statuses when files have changed or vanished under it.
_OF_LIVE_FILES = (23, 24)
#: Seconds between two calls of ``keep_going``.
_CHECK_S = 0.05
#: A copy runs ahead of the storage by what that writes in so many seconds, within these bounds in bytes.
_AHEAD_S, _AHEAD_MIN, _AHEAD_MAX = 4.0, 8 << 20, 512 << 20
#: A file counts as sparse if its holes have so many bytes.
_HOLES_MIN = 1 << 20


def mirror(
    source: str, target: str, keep_going: Callable[[int], bool], is_live: bool = False, makes_holes: bool = False
) -> None:
    """Make a folder equal to another, durably.  ``keep_going`` gets the bytes so far.

    ``is_live``: units write to the source, and this pass only saves the next one work.  Otherwise contents are
    compared, since a write need not change a file's time.  ``makes_holes``: even if the source shows none.
    """
    options = ["--info=progress2,del", f"--exclude=/{STAGING_PREFIX}*", *(["--no-checksum"] * is_live)]
    if not makes_holes and not _has_holes(source, keep_going):
        options.append("--no-sparse")  # with --sparse, rsync writes 1 KiB at a time
    unlink, rsync, flush = mirror_commands(source, target, *options)
    with _running(unlink) as program:
        program.wait(partial(keep_going, 0))
    with _running(rsync) as program, _Pacer(program, flush) as pacer:
        program.wait(lambda: pacer.step() and keep_going(_copied(program)), _OF_LIVE_FILES if is_live else ())
        pacer.finish(partial(keep_going, 0))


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
        self._flush, self._began = self.enter_context(_running(self._command)), time.monotonic()

    def _await_flush(self, keep_going: Callable[[], bool]) -> None:
        if self._flush is not None:
            self._flush.wait(keep_going)
            self._flush = None
            self.close()


def _has_holes(folder: str, keep_going: Callable[[int], bool]) -> bool:
    with _running(["find", f"{folder}/", "-type", "f", "-printf", r"%s %b\n"]) as program:
        program.wait(partial(keep_going, 0), harmless=(1,))  # files may vanish; rsync reports other errors
        program.output.seek(0)
        return any(int(size) - 512 * int(blocks) >= _HOLES_MIN for size, blocks in map(bytes.split, program.output))


def _copied(rsync: _Program) -> int:
    """The bytes that have been written to the target, or compared there."""
    output = rsync.output.fileno()
    found = re.findall(rb"\r *(\d[\d,.]*) +\d+%", os.pread(output, 400, max(0, os.fstat(output).st_size - 400)))
    sent = int(re.sub(rb"\D", b"", found[-1])) if found else 0
    return max([sent, *(one.read for one in traffic.below(rsync.process.pid))])
