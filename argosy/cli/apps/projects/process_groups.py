"""Runs programs so that none of their processes outlives the run, such as a plugin that ``docker`` has started."""

from __future__ import annotations

import os
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

#: Leads a process group, and kills it when its input ends. That also happens if this process is killed.
_GUARD = ("/bin/sh", "-c", "read -r line; kill -s KILL 0")


class ProcessGroups:
    """Gives each run a process group of its own.  Runs may take place in several threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._guards: set[subprocess.Popen[bytes]] = set()
        self._is_closed = False

    def run(
        self,
        command: Sequence[str],
        seconds: float,
        given: bytes = b"",
        folder: Path | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a program on the input ``given``; raises ``OSError`` or ``subprocess.TimeoutExpired``."""
        pipe = subprocess.PIPE
        nowhere = subprocess.DEVNULL
        with self._lock:
            if self._is_closed:
                raise InterruptedError("the run is no longer wanted")
            guard = subprocess.Popen(_GUARD, stdin=pipe, stdout=nowhere, stderr=nowhere, process_group=0)
            try:
                process = subprocess.Popen(
                    command,
                    stdin=pipe,
                    stdout=pipe,
                    stderr=pipe,
                    cwd=folder,
                    env={**os.environ, **(variables or {})},
                    process_group=guard.pid,
                )
            except OSError:
                guard.communicate()
                raise
            self._guards.add(guard)
        with process:
            try:
                output, errors = process.communicate(given, seconds)
            finally:
                self._end(guard)
                process.kill()  # It may have left the group.
        return subprocess.CompletedProcess(command, process.returncode, output, errors)

    def close(self) -> None:
        """End all runs, and refuse further ones.  The terminal's Ctrl-C does not reach them."""
        with self._lock:
            self._is_closed = True
            guards = list(self._guards)
        for guard in guards:
            self._end(guard)

    def _end(self, guard: subprocess.Popen[bytes]) -> None:
        with self._lock:
            if guard in self._guards:
                self._guards.remove(guard)
                guard.communicate()
