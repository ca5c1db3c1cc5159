"""Shows without the engine that a unit's container has ended, and that a returning engine will not start one.

The engine starts a container only on request, since none has a restart policy.  But a request that it has not answered
may still be carried out.  So a mark in the unit's folder says that no such request exists, and that the record names
whatever runs.  The mark is removed before each start, which works on a full disk, too.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from kernel.util import presence

from ..machine.processes import has_ended, is_in_container, kill_all
from .record import ContainerRecord, RunningContainer

_MARK = "container.certain"


def forget(folder: Path) -> None:
    """The engine is about to be asked for a start, which must not be sent if this raises ``OSError``."""
    (folder / _MARK).unlink(missing_ok=True)


def note(folder: Path, record: ContainerRecord) -> None:
    """The engine has confirmed what the record says.  That counts only if the record is on the disk as well."""
    with suppress(OSError):
        if ContainerRecord.read(folder).running == record.running:
            (folder / _MARK).touch(0o600)


def is_certain(folder: Path) -> bool:
    """Whether nothing of a unit runs or can start, except for the container in its record."""
    return presence.exists(folder / _MARK)


def is_gone(container: RunningContainer) -> bool:
    """Whether the kernel shows no process of a container.  It reads all of /proc, so it blocks.

    The end of the first process does not suffice, because a container may share the machine's process namespace.
    """
    if not container.start or not has_ended(container.pid, container.start):
        return False
    return _processes(container) <= {container.pid}


def kill(container: RunningContainer) -> bool:
    """Send SIGKILL to every process of a container; returns whether that was possible.  It blocks."""
    if container.start:
        kill_all(lambda: _processes(container))
    return bool(container.start)


def _processes(container: RunningContainer) -> set[int]:
    pids = (int(name) for name in os.listdir("/proc") if name.isdigit())
    return {pid for pid in pids if is_in_container(pid, container.id)}
