"""The fence of a machine's containers, in the host process: the lease, and the guard that enforces it."""

from __future__ import annotations

import fcntl
import json
import subprocess
import sys
import threading
from pathlib import Path

from fleet.ingress import keepalived

from ..container_guard import CURRENT_LOCK_FILE, ENDED_FILE, LOCK_FILE, RECORDING_LOCK_FILE
from ..fence import LeaseFile
from ..ingress.announcer import NAME as FLOATING_FOLDER
from ..units.credentials import Credentials
from ..units.labels import DIRECTORY_VARIABLE

#: Seconds the guard has to start.
GUARD_START_S_MAX = 20.0
_GUARD = Path(__file__).parents[1] / "container_guard.py"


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
    """Starts the container guard and reads its records.  ``base`` is the machine's directory."""

    def __init__(self, base: Path, engine_url: str, machine: str) -> None:
        self._base = base
        self._engine_url = engine_url
        self._machine = machine
        self._lock = threading.Lock()

    def lease_is_over(self) -> bool:
        """Whether the machine's lease has run out, or there is none."""
        return LeaseFile(self._base / "lease").is_over()

    def has_ended(self, container: str) -> bool:
        """Whether the guard ended a container because the lease ran out; it is assumed while its record is late."""
        try:
            return _is_held(self._base / RECORDING_LOCK_FILE) or container in json.loads(
                (self._base / ENDED_FILE).read_text()
            )
        except (OSError, ValueError):
            return False

    def ensure_guard(self) -> None:
        """Start the guard if it does not run; raises ``OSError``.  It blocks."""
        if not self._engine_url.startswith("unix://"):
            raise OSError("a unit that stops with its machine's lease needs an engine at a unix:// address")
        with self._lock:
            if self._guard_runs():
                return
            self._start_guard()
            if not self._guard_runs():
                raise OSError("the guard of the machine's containers ended as soon as it was started")

    def _guard_runs(self) -> bool:
        """Whether a guard of this version holds its lock; touching the file tells it that it is still needed."""
        (self._base / LOCK_FILE).touch(0o600)
        return _is_held(self._base / CURRENT_LOCK_FILE)

    def _start_guard(self) -> None:
        path = self._engine_url.removeprefix("unix://")
        cut_off = Credentials(self._base).folder(FLOATING_FOLDER) / keepalived.CUT_OFF
        try:
            done = subprocess.run(
                [sys.executable, "-I", "-S", str(_GUARD), path, str(self._base / "lease"), self._machine, str(cut_off)],
                env={"PATH": "/usr/bin:/bin", DIRECTORY_VARIABLE: str(self._base)},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                timeout=GUARD_START_S_MAX,
                check=False,
                start_new_session=True,
            )
        except subprocess.TimeoutExpired:
            raise OSError(f"the guard did not start within {GUARD_START_S_MAX:g} s") from None
        if done.returncode != 0:
            text = done.stderr.decode("utf-8", "replace").strip().splitlines()
            raise OSError(f"the guard did not start: {text[-1] if text else done.returncode}")
