"""Bounds what a block volume without ``sync`` can lose: how old its unwritten data is, and how much there is.

Linux has the first setting only for the whole machine, so a process for each volume asks for the writeback.
"""

from __future__ import annotations

import signal
from contextlib import suppress
from pathlib import Path

from ...machine.processes import has_ended, send_signal, start_time
from .mount_table import mount_at
from .place import ClientRecord, Place
from .programs import PROGRAM_S, SYSCALLS, start_daemon

#: The bytes of a volume that may wait in the page cache; a writer that has more is slowed down.
DIRTY_BYTES_MAX = 128 << 20
#: Before Linux 6.2, its share of what the whole machine may have there, in percent.
_DIRTY_PERCENT_MAX = 10
#: The queue depth of a FUSE client's loop device, and the kernel's default.  The client serves one request at a time,
#: so a deeper queue only makes each ``fsync`` wait behind more of the writeback.
_LOOP_REQUESTS = 4
_LOOP_REQUESTS_DEFAULT = 128
_DEVICES = Path("/sys/dev/block")


def begin(place: Place, record: ClientRecord) -> None:
    """Limit the mounted volume's dirty data, and start its process unless that runs; it outlives the host."""
    if (mounted := mount_at(place.mount)) is None or _runs(record):
        return
    _set(mounted.device, "bdi", max_ratio=_DIRTY_PERCENT_MAX, max_bytes=DIRTY_BYTES_MAX, strict_limit=1)
    if not record.in_kernel:
        _set(mounted.device, "queue", nr_requests=_LOOP_REQUESTS)
    pid = start_daemon(*SYSCALLS, "write_back", place.mount, mounted.device, log=place.runtime / "writeback.log")
    record.flusher = pid, start_time(pid)
    place.save(record)


def end(place: Place, record: ClientRecord, force: bool = False) -> None:
    """Undo :func:`begin`.  The process could keep the volume busy, and a loop device would keep the limit."""
    if record.flusher is None:
        return
    if _runs(record):
        send_signal([record.flusher[0]], signal.SIGKILL)
    if mounted := mount_at(place.mount):
        _set(mounted.device, "bdi", strict_limit=0, max_ratio=100)
        if not record.in_kernel:
            _set(mounted.device, "queue", nr_requests=_LOOP_REQUESTS_DEFAULT)
    if not force:
        place.programs.wait(lambda: not _runs(record), "its data was not written out", PROGRAM_S)


def _runs(record: ClientRecord) -> bool:
    return record.flusher is not None and not has_ended(*record.flusher)


def _set(device: str, group: str, **settings: int) -> None:
    for name, value in settings.items():
        with suppress(OSError):  # the kernel lacks it, or its own limit is lower; or this is a container
            (_DEVICES / device / group / name).write_text(str(value))
