"""Selects lines of a log by time and by a regular expression.

The expression is a user's, and may take exponential time.  Python's ``re`` cannot be interrupted and holds the
interpreter's lock, so grep(1) matches it, in a process that is killed when its time is up.
"""

from __future__ import annotations

import os
import re
import resource
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from argosy_core.rules.workloads import LogFilter, LogLine, LogPage
from kernel.errors import BadRequest
from kernel.util.one_line import as_shown

from ..machine import linux
from ..shim.losses import utc

#: Bytes of lines that are matched at a time, and the seconds that this may take.
BATCH_BYTES = 1024 * 1024
BATCH_S = 4.0
#: Seconds after which a search from a position answers, and one from the end gives up.
FORWARDS_S = 1.0
BACKWARDS_S = 8.0
#: Bytes of memory that grep may use.
GREP_BYTES_MAX = 256 * 1024 * 1024
_GREP = ("grep", "--perl-regexp", "--text", "--line-number")
_NICE = 5
#: How an expression names the character that begins a terminal code, or a carriage return.
_NAMES_ESCAPE = re.compile(r"[\x1b\r]|(?<!\\)\\(?:e|033|x1[bB]|r|015|x0[dD])")


class Search:
    """One request's search.  The methods block, and raise :class:`BadRequest` for a bad expression."""

    def __init__(self, wanted: LogFilter) -> None:
        self.until = wanted.until
        self.notices: tuple[str, ...] = ()
        self._wanted = wanted
        self._began = time.monotonic()

    def check(self) -> None:
        """Check the expression, even if there is no line to match."""
        if self._wanted.pattern:
            self._grep(b"\n")

    def forwards(self, position: str, read: Callable[[str], LogPage]) -> LogPage:
        """The selected lines of the pages after a position; the position stays the same when none can follow."""
        notices: list[str] = []
        while True:
            page = read(position)
            notices += page.notices
            if page.lines and self._is_late(page.lines[0]):
                return LogPage(position, [], tuple(notices))
            lines = self._select(page.lines)
            if lines or page.position == position or time.monotonic() - self._began > FORWARDS_S:
                return LogPage(page.position, lines, tuple(notices))
            position = page.position

    def backwards(self, lines: Iterable[LogLine]) -> Iterator[LogLine]:
        """The selected ones of lines that come newest first, for as long as time allows."""
        batch: list[LogLine] = []
        # the last lines often suffice
        size = 0
        wanted = BATCH_BYTES // 16
        for line in lines:
            batch.append(line)
            size += len(line.text) + 32
            if size >= wanted:
                yield from self._select(batch)
                batch = []
                size = 0
                wanted = BATCH_BYTES
                if time.monotonic() - self._began > BACKWARDS_S:
                    self.notices = (f"lines before {utc(line.time)} were not searched in time; --all searches all",)
                    return
        yield from self._select(batch)

    def _is_late(self, line: LogLine) -> bool:
        return 0 < self.until < line.time

    def _select(self, lines: list[LogLine]) -> list[LogLine]:
        lines = [line for line in lines if not self._is_late(line)]
        if not self._wanted.pattern or not lines:
            return lines
        text = "".join(line.text.replace("\n", " ") + "\n" for line in lines)  # the journal has entries of many lines
        if not _NAMES_ESCAPE.search(self._wanted.pattern):
            text = as_shown(text)
        found = self._grep(text.encode(errors="replace")).split(b"\n")[:-1]
        return [lines[int(row[: row.index(b":")]) - 1] for row in found]

    def _grep(self, text: bytes) -> bytes:
        """The output of grep.  The expression is not among its arguments, which every user of the machine can see."""
        with open(linux.memfd_create("expression"), "w+b", buffering=0) as file:
            file.write(self._wanted.pattern.encode(errors="replace") + b"\n")
            options = ["--ignore-case"] if self._wanted.ignore_case else []
            command = [*_GREP, *options, f"--file=/dev/fd/{file.fileno()}"]
            environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C.UTF-8"}
            pipe = subprocess.PIPE
            with subprocess.Popen(
                command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, pass_fds=[file.fileno()]
            ) as grep:
                try:
                    _limit(grep.pid)
                    out, errors = grep.communicate(text, BATCH_S)
                except subprocess.TimeoutExpired:
                    raise BadRequest(f"--grep: matching takes more than {BATCH_S:g} s per MiB; simplify it") from None
                finally:
                    grep.kill()
        if grep.returncode not in (0, 1):
            reason = errors.decode(errors="replace").rpartition(": ")[2].strip() or f"status {grep.returncode}"
            raise BadRequest(f"--grep: {reason}; it takes a regular expression as 'grep -P' does")
        return out


def _limit(pid: int) -> None:
    """Lower the priority of grep, and bound its memory and its life, even if the host process ends."""
    with suppress(OSError):  # it has ended already
        os.setpriority(os.PRIO_PROCESS, pid, _NICE)
        resource.prlimit(pid, resource.RLIMIT_AS, (GREP_BYTES_MAX, GREP_BYTES_MAX))
        resource.prlimit(pid, resource.RLIMIT_CPU, (int(BATCH_S) + 2, int(BATCH_S) + 2))
