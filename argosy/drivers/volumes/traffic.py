"""Counts the bytes that the programs of a copy have read and written, from /proc/PID/io.

That works for every program and file system, and never touches a mount that may hang.  A kernel without I/O
accounting gives zeros.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class Traffic(NamedTuple):
    """The bytes of one process, including those of pipes and sockets."""

    read: int = 0
    written: int = 0


def of_process(pid: int) -> Traffic:
    """What a process has moved so far; nothing if it is gone."""
    with suppress(OSError, ValueError, IndexError):
        words = Path(f"/proc/{pid}/io").read_bytes().split()
        return Traffic(int(words[1]), int(words[3]))
    return Traffic()


def below(pid: int | None = None) -> list[Traffic]:
    """The traffic of each descendant of a process, or of the programs that the calling thread has started."""
    return list(map(of_process, _descendants(pid)))


def _descendants(pid: int | None) -> Iterator[int]:
    task = "/proc/thread-self" if pid is None else f"/proc/{pid}/task/{pid}"
    with suppress(OSError):
        for child in map(int, Path(task, "children").read_bytes().split()):
            yield child
            yield from _descendants(child)
