"""Looks for existing data on this machine, and for the containers that use it.  It changes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from argosy_core.rules.container.host_names import Traces, is_generated, marked_names
from argosy_core.rules.volumes.host_paths import overlap
from kernel.ports.findings import ComposeContainer, ComposeMount, Finding, Findings, NamedContainer, Question, User

from ..containers import name_marks
from ..containers.engine.client import QUERY_S_MAX, Engine, Missing
from ..containers.mounts.engine_volumes import bound_folder
from ..containers.record import CLUSTER
from ..storage.lineage import read_lineage
from . import host_paths
from .restart_policies import returning_policy
from .seen_paths import missing_among
from .stamps import stamp_of

_PROJECT, _SERVICE, _NUMBER, _ONE_OFF = (
    f"com.docker.compose.{key}" for key in ("project", "service", "container-number", "oneoff")
)
_ANONYMOUS = re.compile(r"[0-9a-f]{64}")
_STOPPED = ("created", "exited", "dead")


class _Mount(NamedTuple):
    """A mount of a container that is no unit of this cluster."""

    container: str  # its id
    user: User
    labels: dict[str, str]
    volume: str  # one that binds a folder also has a path
    path: str
    target: str


def search(engine: Engine, cluster: str, question: Question, base: Path | None = None) -> Findings:
    """What this machine has of what is asked for; raises the engine's errors.  ``base``: the host's directory."""
    volumes = engine.call(QUERY_S_MAX, lambda client: client.volumes())["Volumes"] or ()
    bound = {one["Name"]: bound_folder(one.get("Options") or {}) for one in volumes}
    containers = engine.call(QUERY_S_MAX, lambda client: client.containers(all=True))
    mounts = list(_foreign_mounts(containers, read_lineage(base, cluster).ids(cluster), bound))
    of_projects = tuple(
        ComposeMount(
            one.labels[_PROJECT],
            one.labels.get(_SERVICE, ""),
            one.target,
            one.path or one.volume,
            one.labels.get(_NUMBER, "1"),
        )
        for one in mounts
        if one.labels.get(_PROJECT) in question.projects and one.labels.get(_ONE_OFF) != "True" and one.user.writes
        if _ANONYMOUS.fullmatch(one.volume) or one.path
    )
    found = {}
    for name in dict.fromkeys((*question.volumes, *question.paths, *(one.source for one in of_projects))):
        with suppress(Missing, FileNotFoundError, NotADirectoryError):
            if name.startswith("/"):
                found[name] = _of_path(engine, name, mounts, is_of_project=name not in question.paths)
                real_path = os.fsencode(os.path.realpath(name)).decode(errors="replace")
                found[name] = replace(found[name], real_path=real_path)
            else:
                found[name] = _of_volume(engine, name, mounts)
    for path in question.directories:
        with suppress(FileNotFoundError, NotADirectoryError):
            found[path] = _of_directory(engine, path, mounts, base)
    others = tuple(
        one["Name"]
        for one in volumes
        if (one.get("Labels") or {}).get(_PROJECT) in question.projects and one["Name"] not in found
        if not (one.get("Options") or {}).get("device")
        if one["Driver"] != "local" or not os.access(one["Mountpoint"], os.R_OK) or not _is_empty(one["Mountpoint"])
    )
    returning = tuple(_returning(engine, containers)) if question.returning else ()
    named = tuple(_named(engine, containers, question.projects, found))
    if base is None:
        return Findings(found, of_projects, others, returning, named=named)
    found = {name: _with_copies(base, name, finding) for name, finding in found.items()}
    return Findings(found, of_projects, others, returning, missing_among(base, question.paths), named)


def _with_copies(base: Path, name: str, finding: Finding) -> Finding:
    """Add the earlier copies.  Those of a directory also have the later writes to the paths inside it."""
    directories = host_paths.copied_with(base, name) if name.startswith("/") else []
    copies = (volume for source in (name, *directories) for volume in host_paths.copies_of(base, source))
    return replace(finding, was_copied=bool(directories), copies=tuple(dict.fromkeys(copies)))


def _is_of_compose(container: dict[str, Any]) -> bool:
    """Images that Compose has built pass the project's label on to every container, but not the one for one-offs."""
    labels = container.get("Labels") or {}
    return _PROJECT in labels and labels.get(_ONE_OFF) == "False" and CLUSTER not in labels


def _written_by(container: dict[str, Any]) -> tuple[str, ...]:
    return tuple(mount.get("Name") or mount.get("Source", "") for mount in container.get("Mounts") or () if mount["RW"])


def _named(
    engine: Engine, containers: list[dict[str, Any]], projects: tuple[str, ...], found: dict[str, Finding]
) -> Iterator[NamedContainer]:
    for container in filter(_is_of_compose, containers):
        labels = container["Labels"]
        sources = _written_by(container)
        is_writer = any(f"{source}/".startswith(f"{name}/") for source in sources for name in found)
        if labels[_PROJECT] not in projects and not is_writer:
            continue
        with suppress(Missing):
            seen = engine.inspect(container["Id"])
            if is_generated(seen.host_name):
                yield NamedContainer(
                    project=labels[_PROJECT],
                    service=labels.get(_SERVICE, ""),
                    replica=labels.get(_NUMBER, "1"),
                    host_name=seen.host_name,
                    is_running=seen.running,
                    sources=sources,
                )


def _returning(engine: Engine, containers: list[dict[str, Any]]) -> Iterator[ComposeContainer]:
    for container in filter(_is_of_compose, containers):
        labels = container["Labels"]
        if policy := returning_policy(engine, container["Id"]):
            yield ComposeContainer(
                id=container["Id"],
                name=_name_of(container),
                project=labels[_PROJECT],
                service=labels.get(_SERVICE, ""),
                policy=policy,
                is_running=container["State"] not in _STOPPED,
                sources=_written_by(container),
            )


def _name_of(container: dict[str, Any]) -> str:
    return str(min(container["Names"] or [container["Id"]], key=len)).lstrip("/")


def _filed_under(folder: str) -> tuple[str, ...]:
    filed = name_marks.filed_names(folder)
    if not filed or not marked_names(Traces(name_marks.read_marks(folder))).isdisjoint(filed):
        return ()
    return tuple(sorted(filed, key=filed.__getitem__, reverse=True))


def _foreign_mounts(containers: list[dict[str, Any]], clusters: list[str], bound: dict[str, str]) -> Iterator[_Mount]:
    for container in containers:
        labels = container.get("Labels") or {}
        for mount in container.get("Mounts") or () if labels.get(CLUSTER) not in clusters else ():
            if mount["Type"] in ("volume", "bind"):
                user = User(_name_of(container), container["State"] not in _STOPPED, mount["RW"])
                folder = mount["Source"] if mount["Type"] == "bind" else bound.get(mount.get("Name", ""))
                path = os.path.realpath(folder) if folder else ""
                yield _Mount(container["Id"], user, labels, mount.get("Name", ""), path, mount["Destination"])


def _of_volume(engine: Engine, name: str, mounts: list[_Mount]) -> Finding:
    info = engine.call(QUERY_S_MAX, lambda client: client.inspect_volume(name))
    users = _users(engine, [one for one in mounts if one.volume == name])
    project = (info.get("Labels") or {}).get(_PROJECT, "")
    options = info.get("Options") or {}
    if info["Driver"] != "local" or options.get("type") in ("nfs", "nfs4", "cifs"):
        return Finding(f"{info['Driver']}:{options.get('device', name)}", False, users, project)
    folder = info["Mountpoint"]
    if options.get("device") or not os.access(folder, os.R_OK):  # it is not mounted now, or out of this host's sight
        return Finding(f"{_boot()}:{folder}:{info.get('CreatedAt')}", False, users, project)
    return Finding(
        _identity(folder), _is_empty(folder), users, project, stamp_of(folder), filed_under=_filed_under(folder)
    )


def _of_path(engine: Engine, path: str, mounts: list[_Mount], is_of_project: bool) -> Finding:
    inside = f"{os.path.realpath(path)}/"
    users = _users(engine, [one for one in mounts if f"{one.path}/".startswith(inside)])
    try:
        stamp = stamp_of(path) if is_of_project else ""
        return Finding(_identity(path), _is_empty(path), users, stamp=stamp, filed_under=_filed_under(path))
    except PermissionError:  # the engine is root, and may well find data there
        return Finding(f"{_boot()}:{path}", False, users)


def _of_directory(engine: Engine, path: str, mounts: list[_Mount], base: Path | None) -> Finding:
    """Even a container that only reads the directory, or mounts one above it, would be left with stale data."""
    real = os.path.realpath(path)
    users = _users(engine, [mount for mount in mounts if mount.path and overlap(mount.path, real)])
    try:
        return Finding(
            identity=_identity(path),
            is_empty=_is_empty(path),
            users=users,
            stamp=stamp_of(path),
            obstacle=host_paths.obstacle(path, base),
            has_changed=base is not None and host_paths.has_changed(base, path),
            filed_under=_filed_under(path),
        )
    except PermissionError:
        return Finding(f"{_boot()}:{path}", False, users, obstacle="the host is not allowed to read it")


def _users(engine: Engine, mounts: list[_Mount]) -> tuple[User, ...]:
    return tuple(dict.fromkeys(one.user for one in mounts if one.user.is_running or _returns(engine, one.container)))


def _returns(engine: Engine, container: str) -> bool:
    """With ``restart: always``, even a container that was stopped by hand starts with the engine."""
    return returning_policy(engine, container) == "always"


def _is_empty(path: str) -> bool:
    if not os.path.isdir(path):
        return False
    with os.scandir(path) as entries:
        return all(entry.name == "lost+found" for entry in entries)


def _identity(path: str) -> str:
    info = os.stat(path)
    return f"{_boot()}:{info.st_dev}:{info.st_ino}"


def _boot() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
