"""Runs programs that may hang in the kernel, where not even SIGKILL ends them."""

from __future__ import annotations

import errno
import os
import select
import subprocess
import threading
import time
from collections.abc import Callable, Container
from pathlib import Path
from typing import IO

from kernel.ports.replicated import StorageError, StorageTimeout

from ...machine import linux
from ..helper import SYSTEM_PYTHON
from . import syscalls

#: Seconds for a program, for one whose work grows with the volume, and for one that must not wait for the storage.
PROGRAM_S = 60.0
LONG_S = 6 * 3600.0
FORCED_S = 2.0
SYSCALLS = (SYSTEM_PYTHON, "-I", "-S", syscalls.__file__)
ENVIRONMENT = {"LC_ALL": "C", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
_POLL_S = 0.02
_SYSCALL_NAMES: dict[str | Path, str] = {"read_head": "read of the first block", "write_synced": "synced write"}


class Programs:
    """The programs of one attachment.  One that hangs is left behind, and is not run again until it has ended."""

    def __init__(self) -> None:
        self._hung: dict[tuple[str | Path, ...], subprocess.Popen[bytes]] = {}
        self._is_interrupted = False

    def interrupt(self) -> None:
        """Make running and later programs fail."""
        self._is_interrupted = True

    @property
    def is_interrupted(self) -> bool:
        """Whether the attachment was given up."""
        return self._is_interrupted

    def run(
        self, *argv: str | Path, stdin: str = "", timeout_s: float = PROGRAM_S, accept: Container[int] = (0,)
    ) -> bytes:
        """Run a program, which ends with the host process, and return its output."""
        name = _name_of(argv)
        if argv in self._hung and self._hung[argv].returncode is None:
            raise StorageTimeout(f"an earlier {name} still waits for the storage", errno.ETIMEDOUT)
        self._check_interrupt()
        with _memory(stdin) as source, _memory() as output, _memory() as errors:
            child = _spawn(("setpriv", "--pdeathsig=KILL", *argv), source, output, errors)
            try:
                self._wait_for_exit(child, f"{name} did not finish", timeout_s)
            except StorageError, OSError:
                child.kill()
                self._hung[argv] = child
                _reap(child)
                raise
            if child.returncode not in accept:
                complaint = " ".join(os.pread(errors.fileno(), 400, 0).decode(errors="replace").split())
                raise StorageError(f"{name} failed: {complaint or f'exit status {child.returncode}'}")
            output.seek(0)
            return output.read()

    def wait(self, condition: Callable[[], object], failure: str, timeout_s: float, poll_s: float = _POLL_S) -> None:
        """Wait until a condition holds."""
        deadline = time.monotonic() + timeout_s
        while not condition():
            self._check_interrupt()
            if time.monotonic() > deadline:
                raise StorageTimeout(f"{failure} within {timeout_s:g} s", errno.ETIMEDOUT)
            time.sleep(poll_s)

    def _wait_for_exit(self, child: subprocess.Popen[bytes], failure: str, timeout_s: float) -> None:
        descriptor = linux.pidfd_open(child.pid)
        exits = select.poll()
        try:
            exits.register(descriptor, select.POLLIN)
            self.wait(lambda: exits.poll(100), failure, timeout_s, poll_s=0)
        finally:
            os.close(descriptor)
        child.wait()

    def _check_interrupt(self) -> None:
        if self._is_interrupted:
            raise StorageError("it was detached by force meanwhile", errno.EINTR)


def start_daemon(*argv: str | Path, log: Path) -> int:
    """Start a FUSE client, which outlives the host process; returns its process id."""
    with log.open("wb") as output, _memory() as nothing:
        child = _spawn((*SYSCALLS, "flusher", *argv), nothing, output, output)
    _reap(child)
    return child.pid


def _name_of(argv: tuple[str | Path, ...]) -> str | Path:
    """Return what error messages call a program."""
    if argv[0] != SYSTEM_PYTHON:
        return argv[0]
    return next((_SYSCALL_NAMES[word] for word in argv if word in _SYSCALL_NAMES), "mount")


def _spawn(argv: tuple[str | Path, ...], stdin: IO[bytes], out: IO[bytes], err: IO[bytes]) -> subprocess.Popen[bytes]:
    return subprocess.Popen(argv, stdin=stdin, stdout=out, stderr=err, cwd="/", env=ENVIRONMENT, start_new_session=True)


def _reap(child: subprocess.Popen[bytes]) -> None:
    threading.Thread(target=child.wait, name="reaper", daemon=True).start()


def _memory(text: str = "") -> IO[bytes]:
    """A file that needs no room on a disk."""
    descriptor = linux.memfd_create("program")
    os.pwrite(descriptor, text.encode(), 0)
    return os.fdopen(descriptor, "r+b", buffering=0)
