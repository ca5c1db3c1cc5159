"""Copies one instant of volumes that are in use into other folders, as a backup captures them.

The copy runs in a process of its own: it keeps a table of all files, and would hold up the host's event loop.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from argosy_core.rules.backups.jobs import PAUSE_S, NotCaptured, Unsafe
from kernel.ports.protocols import VolumeError

from . import processes
from .capture import capture_into

#: Seconds between two calls of ``keep_going``.
_CHECK_S = 0.2


class Order(msgspec.Struct, frozen=True):
    """``folders``: by volume, its open directory and an empty one.  ``units``: those to pause."""

    base: str
    folders: dict[str, tuple[int, int]]
    units: tuple[str, ...]


def copy(order: Order, keep_going: Callable[[], bool], on_progress: Callable[[int], object] = lambda _: None) -> None:
    """Give each empty directory an entry ``mirror.TREE`` with the copy; raises :class:`VolumeError`.

    ``on_progress`` gets the bytes that have been written so far.
    """
    command = [sys.executable, "-B", "-P", "-m", __name__, msgspec.json.encode(order).decode()]
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join([str(Path(__file__).parents[3]), *filter(None, sys.path)])}
    passed = [folder for pair in order.folders.values() for folder in pair]
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(command, env=variables, pass_fds=passed, stdin=subprocess.PIPE, stderr=errors) as process,
    ):
        while process.poll() is None and keep_going():
            with suppress(subprocess.TimeoutExpired):
                process.wait(_CHECK_S)
            if process.returncode is None:
                on_progress(_written_by(process.pid))
        process.kill()
        if process.wait():
            errors.seek(0)
            raise VolumeError(errors.read()[-500:].decode(errors="replace").strip() or "the copy was interrupted")


def _written_by(pid: int) -> int:
    """The bytes that a process has written (proc_pid_io(5)); 0 if the kernel does not count them."""
    with suppress(OSError, KeyError):
        return int(dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())["wchar"])
    return 0


def _end_with_host() -> None:
    os.read(0, 1)
    os._exit(1)


def _main() -> str | None:
    order = msgspec.json.decode(sys.argv[1], type=Order)
    base = Path(order.base)
    threading.Thread(target=_end_with_host, daemon=True).start()
    try:
        capture_into(base, order.folders, lambda _: lambda: processes.of_units(base, order.units), PAUSE_S)
    except (NotCaptured, OSError, RecursionError) as error:
        if isinstance(error, NotCaptured) and error.cause is Unsafe.TOO_SLOW:
            return f"a consistent copy would pause the services for more than {PAUSE_S:g} s; use --from-backup"
        return f"no consistent copy could be made: {error}"
    return None


if __name__ == "__main__":
    sys.exit(_main())
