"""The fence of a machine's containers, in the host process: the lease, and the guard that enforces it."""

from __future__ import annotations

import fcntl
import json
import os
import signal
import subprocess
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from argosy_core.rules.ingress import keepalived

from ..backstop import Backstop
from ..children import start_detached
from ..container_guard import CURRENT_LOCK_FILE, ENDED_FILE, ENDED_MAX, LOCK_FILE, RECORDING_LOCK_FILE, FirstProcess
from ..fence import LeaseFile, boottime
from ..ingress.announcer import NAME as FLOATING_FOLDER
from ..machine.processes import has_ended, is_stopped, start_time
from ..units.credentials import Credentials
from ..units.labels import DIRECTORY_VARIABLE

#: Seconds the guard has to start.
GUARD_START_S_MAX = 20.0
#: Seconds after which a guard that is stopped is sent SIGCONT.
_STOPPED_S_MAX = 1.0
#: Seconds for which a container that follows its storage may run with neither the lease nor a guard.
_UNGUARDED_S_MAX = 3.0
_GUARD = Path(__file__).parents[1] / "container_guard.py"


def end_guard(base: Path) -> None:
    """Kill the guard of a machine that has no containers left, and is about to get another id."""
    with suppress(FileNotFoundError, ProcessLookupError, ValueError):
        if pid := _guard_of(base):
            os.kill(pid, signal.SIGKILL)


def _guard_of(base: Path) -> int:
    """Return the process that the lock file names, or 0 if that is not the guard."""
    pid = int((base / LOCK_FILE).read_text())
    return pid if bytes(base / "lease") in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0") else 0


def _is_held(path: Path) -> bool:
    """Whether another process holds the lock of a file."""
    try:
        with path.open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        pass
    return False


class ContainerFence:
    """Starts the container guard, reads its records, and backs it up.  ``base`` is the machine's directory."""

    def __init__(self, base: Path, engine_url: str, machine: str) -> None:
        self._base = base
        self._engine_url = engine_url
        self._machine = machine
        self._lock = threading.Lock()
        self._guard: tuple[int, str] | None = None  # the id and the start time of its process
        self._out_since: float | None = None  # since when it has been seen dead or stopped
        self._backstop = Backstop(base / "lease")
        self._killed: deque[str] = deque(maxlen=ENDED_MAX)  # by this process

    def close(self) -> None:
        """Leave the containers to the guard."""
        self._backstop.close()

    def watch(self, unit: str, container: str, process: FirstProcess, kill_by_engine: Callable[[], object]) -> None:
        """Kill a unit's container when the lease is over, even if the guard does not.

        ``kill_by_engine`` is for a process that is not visible here.  Another thread calls it, and it must not block.
        """
        self._backstop.watch(unit, partial(self._kill, container, process, kill_by_engine))

    def unwatch(self, unit: str) -> None:
        """The unit has no container that stops with the lease."""
        self._backstop.unwatch(unit)

    def _kill(self, container: str, process: FirstProcess, kill_by_engine: Callable[[], object]) -> bool:
        """Return whether the container may still run."""
        if process.start and has_ended(process.pid, process.start):
            return False
        if process.start and process.follows and self._seconds_without_guard() < _UNGUARDED_S_MAX:
            return True  # only the guard knows whether its storage answers
        if container not in self._killed:
            self._killed.append(container)
        if process.kill(signal.SIGKILL):
            return True
        kill_by_engine()
        return False

    def _seconds_without_guard(self) -> float:
        """Look at the guard's process, and return for how long it has been seen dead or stopped."""
        guard = self._guard
        since = self._out_since
        now = boottime()
        if guard is not None and not has_ended(*guard) and not is_stopped(guard[0]):
            self._out_since = None
            return 0.0
        self._out_since = since = now if since is None else since
        return now - since

    def revive_guard(self) -> bool:
        """Continue a guard that is stopped.  Return True, once, if it has died and must be replaced."""
        guard = self._guard
        if guard is None:
            return False
        if has_ended(*guard):
            self._guard = None
            return True
        if self._seconds_without_guard() >= _STOPPED_S_MAX:
            with suppress(OSError):
                os.kill(guard[0], signal.SIGCONT)
        return False

    def lease_is_over(self) -> bool:
        """Whether the machine's lease has run out, or there is none."""
        return LeaseFile(self._base / "lease").is_over()

    def has_ended(self, container: str, signalled_before: float | None = None) -> bool:
        """Whether a container was ended because the lease ran out; that is assumed while the guard's record is late.

        ``signalled_before`` is what :meth:`begin_again` has returned for this run of the container.
        """
        if container in self._killed:
            return True
        with suppress(OSError):
            if _is_held(self._base / RECORDING_LOCK_FILE):
                return True
        return self._signalled_at(container) not in (None, signalled_before)

    def begin_again(self, container: str) -> float | None:
        """Prepare for another run of a stopped container, and return when the guard has last signalled it, if ever."""
        with suppress(ValueError):
            self._killed.remove(container)
        return self._signalled_at(container)

    def _signalled_at(self, container: str) -> float | None:
        try:
            ended: dict[str, float] = json.loads((self._base / ENDED_FILE).read_text())
        except OSError, ValueError:
            return None
        return ended.get(container)

    def ensure_guard(self) -> None:
        """Start the guard if it does not run; raises ``OSError``.  It blocks."""
        if not self._engine_url.startswith("unix://"):
            raise OSError("a unit that stops with its machine's lease needs an engine at a unix:// address")
        with self._lock:
            if not self._guard_runs():
                self._start_guard()
                if not self._guard_runs():
                    raise OSError("the guard of the machine's containers ended as soon as it was started")
            self._find_guard()

    def _find_guard(self) -> None:
        """Note the guard's process.  For a moment after its start, the lock file still names its predecessor."""
        with suppress(OSError, ValueError):
            if pid := _guard_of(self._base):
                self._guard = pid, start_time(pid)
                self._seconds_without_guard()

    def _guard_runs(self) -> bool:
        """Whether a guard of this version holds its lock; touching the file tells it that it is still needed."""
        (self._base / LOCK_FILE).touch(0o600)
        return _is_held(self._base / CURRENT_LOCK_FILE)

    def _start_guard(self) -> None:
        path = self._engine_url.removeprefix("unix://")
        cut_off = Credentials(self._base).folder(FLOATING_FOLDER) / keepalived.CUT_OFF
        command = ["-I", "-S", str(_GUARD), path, str(self._base / "lease"), self._machine, str(cut_off)]
        variables = {"PATH": "/usr/bin:/bin", DIRECTORY_VARIABLE: str(self._base)}
        try:
            status, complaint = start_detached(command, variables, GUARD_START_S_MAX)
        except subprocess.TimeoutExpired:
            raise OSError(f"the guard did not start within {GUARD_START_S_MAX:g} s") from None
        if status:
            raise OSError(f"the guard did not start: {complaint or status}")
