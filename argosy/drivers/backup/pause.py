"""Pauses processes for a limited time, and lets the host know when, so that it does not take them for hung."""

from __future__ import annotations

import fcntl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from argosy_core.rules.backups.jobs import NotCaptured, Unsafe
from kernel.util.atomic_file import write_atomically

from ..machine.processes import has_ended, start_time

_TRACER = Path(__file__).with_name("tracer.py")
_RECORD = "backup.pause"


class _Record(NamedTuple):
    """The latest pause, in the host's directory; times in seconds since 1970."""

    began: float
    ends: float
    tracer: int
    tracer_start: str


class Pause:
    """A pause in progress.  Its methods raise :class:`NotCaptured` once the processes may be running again."""

    def __init__(self, tracer: subprocess.Popen[bytes], limit: float) -> None:
        self._tracer = tracer
        self._limit = limit
        self._paused: set[int] = set()

    def include(self, find: Callable[[], set[int]]) -> set[int]:
        """Pause what ``find`` returns, until no process or thread has appeared meanwhile; returns the new processes."""
        before = set(self._paused)
        while self._ask(found := find()):
            self._paused |= found
        return self._paused - before

    def check(self) -> None:
        """Notice the end of the pause; cheap, but it may be a moment late."""
        if self._tracer.poll() is not None:
            raise self._ended()

    def confirm(self) -> None:
        """Prove that the pause has lasted until now."""
        self._ask(set())

    def _ask(self, pids: set[int]) -> int:
        assert self._tracer.stdin is not None and self._tracer.stdout is not None
        with suppress(BrokenPipeError):
            self._tracer.stdin.write(f"{' '.join(map(str, pids))}\n".encode())
        answer = self._tracer.stdout.readline().decode().strip()
        if not answer.isdigit():
            raise NotCaptured(Unsafe.CANNOT_PAUSE, answer) if answer else self._ended()
        return int(answer)

    def _ended(self) -> NotCaptured:
        return NotCaptured(Unsafe.TOO_SLOW, f"--max-pause is {self._limit:g} s")


@contextmanager
def only_pause(base: Path) -> Iterator[None]:
    """Wait until no other backup of this machine pauses units: a process can be in only one pause."""
    with (base / "backup.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def paused(base: Path, limit: float) -> Iterator[Pause]:
    """A pause that ends with the block, with this process, or after ``limit`` seconds; ``base``: the host's folder."""
    command = [sys.executable, "-I", "-S", str(_TRACER), str(limit)]
    with subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as tracer:
        pause = Pause(tracer, limit)
        pause.confirm()
        record = _Record(now := time.time(), now + limit, tracer.pid, start_time(tracer.pid))
        write_atomically(base / _RECORD, msgspec.json.encode(record))
        try:
            yield pause
        finally:
            tracer.kill()
            _end(base, record)


def paused_within(base: Path, seconds: float) -> float:
    """How many of the last seconds belong to the machine's latest pause."""
    try:
        record = msgspec.json.decode((base / _RECORD).read_bytes(), type=_Record)
    except OSError, msgspec.DecodeError:
        return 0.0
    now = time.time()
    if now < record.ends and has_ended(record.tracer, record.tracer_start):  # its backup was killed
        _end(base, record)
    return max(0.0, min(record.ends, now) - max(record.began, now - seconds))


def _end(base: Path, record: _Record) -> None:
    with suppress(OSError):
        write_atomically(base / _RECORD, msgspec.json.encode(record._replace(ends=min(record.ends, time.time()))))
