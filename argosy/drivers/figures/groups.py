"""Reads the counters of a unit's control group, in cgroup v2 or v1 (cgroups(7))."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import NamedTuple

from .files import field, number, read

#: Version 1 shows a number near 2**63 where there is no limit.
_LIMIT_BYTES_MAX = 2**60


class Group(NamedTuple):
    """The directories that account for a unit; empty where none does."""

    unified: str = ""
    cpu_v1: str = ""
    memory_v1: str = ""

    def cpu_s(self) -> float | None:
        """The CPU time of all processes that ever were in the group."""
        if self.cpu_v1 and (nanoseconds := number(read(f"{self.cpu_v1}/cpuacct.usage"))) is not None:
            return nanoseconds / 1e9
        if self.unified and (microseconds := field(read(f"{self.unified}/cpu.stat"), b"usage_usec")) is not None:
            return microseconds / 1e6
        return None

    def memory_bytes(self) -> int | None:
        """The memory in use without the cache that the kernel frees first, as ``docker stats`` shows it."""
        return self.memory_and_cache_bytes()[0]

    def memory_and_cache_bytes(self) -> tuple[int | None, int]:
        """Return both figures from one reading."""
        if self.memory_v1:
            folder = self.memory_v1
            usage = "memory.usage_in_bytes"
            prefix = b"total_"
        else:
            folder = self.unified
            usage = "memory.current"
            prefix = b""
        if not folder or (used := number(read(f"{folder}/{usage}"))) is None:
            return None, 0
        statistics = read(f"{folder}/memory.stat")
        inactive = field(statistics, prefix + b"inactive_file") or 0
        return max(0, used - inactive), field(statistics, prefix + b"active_file") or 0

    def memory_limit_bytes(self) -> int | None:
        """The limit above which the kernel kills a process of the group."""
        if not self.memory_v1 and not self.unified:
            return None
        path = f"{self.memory_v1}/memory.limit_in_bytes" if self.memory_v1 else f"{self.unified}/memory.max"
        limit = number(read(path))
        return limit if limit is not None and limit < _LIMIT_BYTES_MAX else None


def group_of(memberships: str, is_own: Callable[[str], bool], root: str = "/sys/fs/cgroup") -> Group:
    """The group of a unit from /proc/PID/cgroup of one of its processes.

    ``is_own`` recognizes the group's name: the process may be in one below it, or in one that others share.
    """
    paths: dict[str, str] = {}
    for line in memberships.splitlines():
        _, controllers, path = line.split(":", 2)
        names = path.split("/")
        if depth := next((depth for depth, name in enumerate(names, 1) if is_own(name)), 0):
            paths |= dict.fromkeys(controllers.split(","), "/".join(names[:depth]))

    def folder(controller: str, *mounts: str) -> str:
        found = [mount + paths[controller] for mount in mounts] if controller in paths else []
        return next(filter(os.path.isdir, found), "")

    return Group(
        folder("", root, f"{root}/unified"), folder("cpuacct", f"{root}/cpuacct"), folder("memory", f"{root}/memory")
    )
