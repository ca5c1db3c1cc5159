"""Finds the storage that two applications write to, such as a staging copy and production.  Pure.

A database's own lock does not keep a second server out: it names a process, and each container has its own process ids.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Container, Iterator, Sequence
from typing import NamedTuple

from ...ingress.claims import family
from ...unitfile.container.section import ContainerSpec
from ...unitfile.spec import UnitSpec
from ...volumes import databases, of_images, writes

OVERRIDE = "--allow-shared-data"
#: Where known servers keep their data.  Their other mounts, such as a folder for dumps, may well be shared.
_DATA_TARGET = re.compile(r"/data|/etcd-data|/home/postgres/pgdata(/data)?|/var/lib/[^/]+(/data)?|/bitnami(/.*)?")
_BESIDE_DATA = re.compile(r"backup|dump|archive|-files|cert|ssl|/conf")
#: A program that a shell script starts.
_PROGRAM = re.compile(r"(?:^|;|&&|\n|\bexec\s|entrypoint\.sh\s)\s*(?=(\w[\w/.-]*|/\S+))")


class Writer(NamedTuple):
    """A unit of an application, with the storage that it writes to."""

    application: str
    unit: str
    storage: tuple[str, ...]
    #: The data directories of its database server, if it is one.
    databases: frozenset[str]
    #: The machines on which it runs or may be placed; empty if they are not known.
    machines: frozenset[str] = frozenset()
    is_started: bool = True


class Overlap(NamedTuple):
    """Storage that units of two applications write to."""

    own: Writer
    other: Writer
    storage: str

    @property
    def databases(self) -> frozenset[str]:
        """The data directories in this storage on which both run a database server."""
        both = self.own.databases & self.other.databases
        return frozenset(directory for directory in both if self.storage in writes.enclosing(directory))

    @property
    def description(self) -> str:
        """The overlap in words."""
        other = f"{self.other.unit} of the application {self.other.application}"
        if not self.other.is_started:
            other = f"the stopped {other}"
        if self.databases:
            return f"{self.own.unit} is a second database server on {min(self.databases)}, beside {other}"
        return f"{self.own.unit} writes to {self.storage}, and so does {other}"

    @property
    def remedy(self) -> str:
        """How to separate the two."""
        return f"give {self.own.application} data of its own, in a volume without 'name', 'external' or a shared path"


def writer_of(application: str, spec: UnitSpec) -> Writer:
    """Describe what a unit writes to."""
    container = spec.container
    directories = frozenset[str]()
    if container is not None and not spec.is_job and _runs_server(container):
        directories = frozenset(_data_directories(container, databases.written(spec)))
    return Writer(application, spec.name.full, writes.written(spec), directories)


def _runs_server(container: ContainerSpec) -> bool:
    """Return False if a container has a command of its own that starts no known server, as one that makes dumps has."""
    words = [*(container.entrypoint or ()), *container.exec]
    if not words or databases.is_server(words[0]) or words[0] in ("server", "etcd", "influxd", "cassandra"):
        return True
    script = words[-1] if posixpath.basename(words[0]) in ("sh", "bash") else " ".join(words)
    return any(map(databases.is_server, _PROGRAM.findall(script)))


def _data_directories(container: ContainerSpec, written: dict[str, str]) -> Iterator[str]:
    mounts = {mount["Target"]: mount for mount in (*container.volumes, *container.mounts)}
    chosen = posixpath.normpath(container.environment.get("PGDATA", "."))
    for target, source in written.items():
        inside = "."
        if chosen.startswith("/"):
            inside = posixpath.relpath(chosen, target)
            is_data = not inside.startswith("..")
        else:
            is_usual = bool(_DATA_TARGET.fullmatch(target)) or of_images.is_database("", [target])
            is_data = is_usual and not _BESIDE_DATA.search(target)
        if is_data:
            options = mounts.get(target, {}).get("VolumeOptions", {})
            device = writes.device_of(options.get("DriverConfig", {}).get("Options", {}))
            yield posixpath.normpath(posixpath.join(device or source, options.get("Subpath", ""), inside))


def overlaps(own: Sequence[Writer], others: Sequence[Writer], replicated: Container[str]) -> list[Overlap]:
    """Return where the writers of one application meet those of others, with running databases first.

    A path or a local volume of one name is other data on each machine.
    """
    own = _without_replicas(own)
    others = _without_replicas(others)
    writers = [*own, *others]  # During a deployment, a unit is there with both of its files.
    own_storage = {str(number): writer.storage for number, writer in enumerate(own)}
    other_storage = {str(number): writer.storage for number, writer in enumerate(others, len(own))}
    found = []
    for first, second, storage in writes.matches(own_storage, other_storage):
        writer = writers[int(first)]
        other = writers[int(second)]
        is_everywhere = storage in replicated or ":" in storage or storage.startswith("//")
        if is_everywhere or not writer.machines or not other.machines or writer.machines & other.machines:
            found.append(Overlap(writer, other, storage))
    return sorted(found, key=lambda overlap: (not overlap.databases, not overlap.other.is_started))


def _without_replicas(writers: Sequence[Writer]) -> list[Writer]:
    """Let the first replica stand for all that write the same, on all of their machines."""
    groups: dict[Writer, list[Writer]] = {}
    for writer in writers:
        groups.setdefault(writer._replace(unit=family(writer.unit), machines=frozenset()), []).append(writer)
    merged = []
    for replicas in groups.values():
        places = {replica.machines for replica in replicas}
        machines = frozenset[str]().union(*places) if all(places) else frozenset[str]()
        merged.append(replicas[0]._replace(machines=machines))
    return merged
