"""Finds out which files a container's own processes write in its volumes and bound folders, with fanotify(7).

Each container has its own mounts, and the kernel reports only the writes through those. So no folder is ever listed,
and the writes of other containers never show. Writes to mapped memory are not reported.
"""

from __future__ import annotations

import os
import re
import select
import struct
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.container.work import LOOK_S

from ...machine import linux
from ...machine.processes import parent_of, stat_fields

#: The seconds from a write to its reading. Further writes are merged with it, and a temporary file gets its name.
_PAUSE_S = 0.05
#: The most events in one reading. Further ones are dropped, which limits the cost of a busy volume.
_EVENTS_MAX = 64
#: The seconds without a look after which the watch ends.
_UNUSED_S = 5 * LOOK_S
#: Of ``struct fanotify_event_metadata``, only the file's descriptor and the process are read.
_EVENT = struct.Struct("16xii")
#: The file systems that keep no data.
_VOLATILE = frozenset({"proc", "sysfs", "tmpfs", "devtmpfs", "devpts", "mqueue", "cgroup", "cgroup2"})
#: The field of ``/proc/PID/stat`` with the page faults of ended children, counted after the command's name.
_CHILD_FAULTS = slice(8, 9)


class VolumeWrites:
    """Counts writes in a thread, from the first look until nobody looks any more. Its methods block."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._lock = threading.Lock()
        self._is_watching = False
        self._looked_at = 0.0
        self._own: Counter[str] = Counter()
        # The writes of processes that had ended before they could be identified.
        self._unknown: Counter[str] = Counter()
        self._totals: dict[int, tuple[int, int]] = {}

    def take(self, processes: Iterable[int]) -> dict[str, int]:
        """Return how often each file was written since the previous call, by its path in the container.

        A writer that has ended may have been the health check. So it counts only if one of the container's own
        ``processes`` has both lost a child and been charged for writes, which include those of its ended children.
        """
        totals = {process: _totals(process) for process in processes}
        with self._lock:
            has_writing_child = any(_have_grown(self._totals.get(one, (0, 0)), now) for one, now in totals.items())
            writes = self._own + self._unknown if has_writing_child else self._own
            self._own = Counter()
            self._unknown = Counter()
            self._totals = totals
            self._looked_at = time.monotonic()
            if not self._is_watching:
                self._is_watching = True
                threading.Thread(target=self._watch, name="argosy-writes", daemon=True).start()
        return dict(writes)

    @property
    def _is_wanted(self) -> bool:
        return time.monotonic() - self._looked_at < _UNUSED_S

    def _watch(self) -> None:
        try:
            with suppress(OSError):  # The container has ended, or this host may not use fanotify.
                while self._is_wanted and (mounts := _data_mounts(self.pid)):
                    self._follow(mounts)
        finally:
            self._is_watching = False

    def _follow(self, mounts: dict[int, bytes]) -> None:
        """Read events until they pile up. Those must be dropped, because they would keep a volume from unmounting."""
        with open(linux.fanotify_init(), "rb", buffering=0) as group:
            for number, path in mounts.items():
                with suppress(OSError):  # Another mount covers it.
                    _mark(group.fileno(), self.pid, number, path)
            poll = select.poll()
            poll.register(group, select.POLLIN)
            count = 0
            while self._is_wanted and count < _EVENTS_MAX:
                if poll.poll(1000 * LOOK_S):
                    time.sleep(_PAUSE_S)
                    events = list(_read(group.fileno()))
                    count = len(events)
                    self._count(events)

    def _count(self, events: list[tuple[int, str]]) -> None:
        lasting = [(writer, path) for writer, path in events if path and not path.endswith(" (deleted)")]
        is_own = {writer: _descends(writer, self.pid) for writer in {writer for writer, _ in lasting}}
        with self._lock:
            self._own.update({path for writer, path in lasting if is_own[writer]})
            self._unknown.update({path for writer, path in lasting if is_own[writer] is None})


def _data_mounts(pid: int) -> dict[int, bytes]:
    """Return the paths of a container's writable volumes and bound folders, by the ids of their mounts."""
    mounts = {}
    for line in Path(f"/proc/{pid}/mountinfo").read_bytes().split(b"\n")[:-1]:
        fields = line.split(b" ")
        number, _, _, _, path, options = fields[:6]
        kind = os.fsdecode(fields[fields.index(b"-") + 1])
        if path != b"/" and options.startswith(b"rw") and kind not in _VOLATILE:
            mounts[int(number)] = re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), path)
    return mounts


def _mark(group: int, pid: int, number: int, path: bytes) -> None:
    """Watch a mount, unless the container has replaced its path by a link to another."""
    place = os.open(b"/proc/%d/root%b" % (pid, path), os.O_PATH)
    try:
        if f"mnt_id:\t{number}\n" in Path(f"/proc/self/fdinfo/{place}").read_text():
            linux.fanotify_watch_writes(group, f"/proc/self/fd/{place}")
    finally:
        os.close(place)


def _read(group: int) -> Iterator[tuple[int, str]]:
    """Yield the process and the path of each event. The path is empty if it is unknown."""
    for file, writer in _EVENT.iter_unpack(os.read(group, _EVENTS_MAX * _EVENT.size)):
        path = ""
        if file >= 0:
            with suppress(OSError):
                path = os.readlink(f"/proc/self/fd/{file}")
            with suppress(OSError):  # A network file system reports its failed writes here.
                os.close(file)
        yield writer, path


def _descends(process: int, root: int) -> bool | None:
    """Return whether a process is ``root`` or below it, or None if it has ended."""
    while process != root:
        parent = parent_of(process)
        if not parent:
            return False if stat_fields(process) else None
        process = parent
    return True


def _totals(process: int) -> tuple[int, int]:
    """Return the page faults of a process's ended children, and the bytes that it and they have written to files."""
    try:
        written = re.search(r"^write_bytes: (\d+)", Path(f"/proc/{process}/io").read_text(), re.MULTILINE)
    except OSError:
        written = None
    return sum(map(int, stat_fields(process)[_CHILD_FAULTS])), int(written[1]) if written else 0


def _have_grown(before: tuple[int, int], after: tuple[int, int]) -> bool:
    return all(later > earlier for earlier, later in zip(before, after, strict=True))
