"""Processes that keep writing, and whether they are paused."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from argosy.drivers.machine.processes import stat_fields

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="as root, with the right to trace: sudo make test")
#: A thread writes each number to one file after the other, through mappings.
COUNTER = """
import itertools, mmap, os, sys, threading
files = [os.open(path, os.O_RDWR | os.O_CREAT) for path in sys.argv[1:]]
maps = [os.ftruncate(file, 8) or memoryview(mmap.mmap(file, 8)).cast("Q") for file in files]
def count():
    for number in itertools.count(1):
        for one in maps:
            one[0] = number
        if number == 1:
            print(flush=True)
threading.Thread(target=count).start()
"""


@contextmanager
def python(script: str, *arguments: object) -> Iterator[subprocess.Popen[bytes]]:
    """A process that has printed its first line."""
    command = [sys.executable, "-c", script, *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            assert process.stdout.readline()
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def number(path: Path) -> int:
    return int.from_bytes(path.read_bytes(), sys.byteorder)


def is_paused(pid: int) -> bool:
    return stat_fields(pid)[:1] == [b"t"]
