"""Finds the processes, control group and network namespace of each unit, and reads their counters."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.figures.port import Target

from ..container_guard import RECORD_FILE
from ..machine.processes import is_in_container, members
from ..processes.proc import shim_of
from ..systemd import paths
from ..units.labels import folder_name
from . import trees
from .files import read
from .groups import Group, group_of


class Source(NamedTuple):
    """Where the counters of a unit are; they begin again when it changes."""

    group: Group = Group()
    shim: int = 0  # the unit's processes are below this one,
    service: str = ""  # or in this control group of systemd,
    first: int = 0  # or this one and those below it
    namespace: str = ""  # the network namespace of ``first``, unless it is the machine's


class Reading(NamedTuple):
    """The counters of a unit."""

    source: Source
    cpu_s: float
    memory_bytes: int | None
    memory_limit_bytes: int | None
    network_bytes: tuple[int, int] | None  # received and sent
    cache_bytes: int = 0  # the part of the memory that the kernel can reclaim


class UnitReader:
    """Reads the units of the machine with the directory ``base``.  It blocks."""

    def __init__(self, base: Path) -> None:
        self._base = base
        self._table = trees.ProcessTable()
        self._sources: dict[Target, Source] = {}

    def read(self, targets: Sequence[Target]) -> dict[str, Reading]:
        """The counters of those units whose processes are visible on this machine."""
        self._table.next_sample()
        running = [target for target in targets if target.is_running]
        found = {target: self._sources.get(target) or self._locate(target) for target in running}
        sources = {target: source for target, source in found.items() if source is not None}
        # without a main process, nothing tells that the unit has gone on to its next command
        self._sources = {target: source for target, source in sources.items() if target.pid}
        readings = {}
        namespaces = {""}
        for target, source in sorted(sources.items(), key=lambda item: item[1].first):
            if (reading := self._read(source, source.namespace not in namespaces)) is not None:
                readings[target.unit] = reading
                namespaces.add(source.namespace)  # the containers of a pod share one, whose traffic counts once
        return readings

    def _read(self, source: Source, has_network: bool) -> Reading | None:
        cpu = source.group.cpu_s()
        memory, cache = source.group.memory_and_cache_bytes()
        if cpu is None or memory is None:
            pids = self._processes(source)
            cpu = trees.cpu_s(pids, source.shim) if cpu is None else cpu
            memory = trees.memory_bytes(pids) if memory is None else memory
        if memory is None:
            return None
        traffic = network_bytes(read(f"/proc/{source.first}/net/dev")) if has_network else None
        return Reading(source, cpu, memory, source.group.memory_limit_bytes(), traffic, cache)

    def _processes(self, source: Source) -> list[int]:
        if source.service:
            return sorted(members(source.service))
        return self._table.descendants(source.shim) if source.shim else self._tree(source.first)

    def _tree(self, first: int) -> list[int]:
        return [first, *self._table.descendants(first)]

    def _locate(self, target: Target) -> Source | None:
        folder = self._base / "units" / folder_name(target.unit)
        container, first = (target.container, target.pid) if target.container and target.pid else _recorded(folder)
        if container:
            if not is_in_container(first, container):
                return None  # it has ended, or its engine is on another machine
            return Source(_group(first, container), first=first, namespace=_namespace(first))
        if (shim := shim_of(folder)) > 0:
            pid = target.pid or next(iter(self._table.descendants(shim)), 0)
            return Source(_group(pid, target.unit), shim=shim)
        if (folder / "systemd.json").exists():
            for is_fenced in (True, False):
                service = paths.group_of(paths.slice_group(is_fenced), target.unit)
                if pids := members(service):
                    return Source(_group(pids[0], service.name), service=str(service))
        # a full disk has kept the unit's records from being written
        return Source(_group(target.pid, target.unit), first=target.pid) if target.pid else None


def _recorded(folder: Path) -> tuple[str, int]:
    """The id and first process of a unit's running container; that of a job is not its main process."""
    with suppress(ValueError, LookupError, TypeError):
        running = json.loads(read(str(folder / RECORD_FILE)))["running"]
        return str(running["id"]), int(running["pid"])
    return "", 0


def _group(pid: int, name: str) -> Group:
    """The group of a process that is named after its unit or container.  The host's own is never a unit's."""
    own = set(read("/proc/self/cgroup").splitlines())
    lines = [line for line in read(f"/proc/{pid}/cgroup").splitlines() if line not in own]
    names = name, f"docker-{name}.scope", f"libpod-{name}.scope", f"libpod-{name}"
    return group_of(os.fsdecode(b"\n".join(lines)), names.__contains__)


def _namespace(pid: int) -> str:
    """Identifies the network namespace of a process; empty for the host's.  Unlike ``ns/net``, any user may look."""
    try:
        theirs = os.stat(f"/proc/{pid}/net/dev").st_ino
        return str(theirs) if theirs != os.stat("/proc/self/net/dev").st_ino else ""
    except OSError:
        return ""


def network_bytes(table: bytes) -> tuple[int, int] | None:
    """The bytes received and sent according to /proc/PID/net/dev, without the loopback interface."""
    if not table:
        return None
    interfaces = [line.rpartition(b":") for line in table.splitlines()[2:]]
    rows = [counters.split() for name, _, counters in interfaces if name.strip() != b"lo"]
    return sum(int(row[0]) for row in rows if row[8:]), sum(int(row[8]) for row in rows if row[8:])
