"""The storage that a unit writes to, and whether two units write to the same.  Pure.

A piece of storage is named by a string: a volume of the engine by its name, a state directory or another path of the
machine by its path, and an export of a file server by its address.  A path includes everything below it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache

from ..unitfile import instances, names, parser
from ..unitfile.container.section import ContainerSpec
from ..unitfile.spec import UnitSpec
from ..unitfile.volumes import STATE_ROOT

#: Paths that containers mount to reach the machine, not to keep data.
_NO_DATA = re.compile(r"/|/tmp|/(dev|proc|sys|run|var/run)(/.*)?|/etc/(localtime|timezone)|.*\.sock")
#: Paths that a reboot empties; a socket there belongs to another program.
_VOLATILE = re.compile(r"/(tmp|run|var/run|dev/shm)(/.*)?(?<!\.sock)")
_SHARES = ("nfs", "nfs4", "cifs")
#: A file without any of these words names no storage, and need not be parsed.
_MAY_WRITE = re.compile("Volume|Mount|StateDirectory|PodmanArgs")
#: The number of files whose storage is kept: both versions of all units of the largest application.
CACHED_MAX = 4_096
#: The deepest directory that counts as containing other paths.
DEPTH_MAX = 16


def written(spec: UnitSpec) -> tuple[str, ...]:
    """The storage that a unit may write to."""
    if spec.container is None and not spec.directories and not spec.with_volumes:
        return ()
    found = [f"{STATE_ROOT}/{name}" for name in spec.directories.get("state", ())]
    if spec.container is not None:
        found += _mounted(spec.container)
    elif spec.type != "oneshot":  # a process reaches these by their paths; a job that does so is a backup
        found += spec.with_volumes
    return tuple(sorted({posixpath.normpath(name) for name in found if not _NO_DATA.fullmatch(name)}))


def writes_to_memory(spec: UnitSpec) -> bool:
    """Whether a unit can leave files for others that a reboot erases."""
    if spec.container is None:
        return bool(spec.directories.get("runtime"))
    writable = (mount for mount in spec.container.volumes + spec.container.mounts if not mount.get("ReadOnly"))
    drivers = (mount.get("VolumeOptions", {}).get("DriverConfig", {}) for mount in writable)
    has_tmpfs = any(driver.get("Options", {}).get("type") == "tmpfs" for driver in drivers)
    return has_tmpfs or any(_VOLATILE.fullmatch(path) for path in _mounted(spec.container))


def _mounted(container: ContainerSpec) -> Iterator[str]:
    late = (text for key, text in container.options if key == "Volume" and ":" in text)  # they have variables
    for source, _, options, *_ in (f"{text}:".split(":") for text in (*container.binds, *late)):
        if "ro" not in options.split(","):
            yield source
    for mount in container.volumes + container.mounts:
        if mount.get("Source") and not mount.get("ReadOnly"):
            yield mount["Source"]
            driver = mount.get("VolumeOptions", {}).get("DriverConfig", {}).get("Options", {})
            if device := device_of(driver):  # volumes of different names may lead there
                yield device


def device_of(options: Mapping[str, str]) -> str:
    """Return the path or the export that a volume with these options of its driver leads to; empty if there is none."""
    device = options.get("device", "")
    if "/" not in device:
        return ""
    server = re.search(r"\baddr=([^,]+)", options.get("o", ""))
    return server[1] + device if server and device.startswith(":") else device


@lru_cache(CACHED_MAX)
def may_write(content: str) -> bool:
    """Return whether a unit file can name any storage.  This is much cheaper than parsing it."""
    return _MAY_WRITE.search(content) is not None


def written_by(unit: str, content: str) -> tuple[str, ...]:
    """As :func:`written`, for a stored file.  A template stands for its first instance."""
    if not may_write(content):
        return ()
    name = names.parse(unit)
    if name.is_template or (name.template and _is_alike(content)):
        unit = f"{name.prefix}@1{name.suffix}"
    return _written_by(unit, content)


@lru_cache(CACHED_MAX)
def _is_alike(content: str) -> bool:
    """Whether all instances with this file are certain to name the same storage."""
    return not any(part in content for part in ("%", "@.", instances.SECTION))


@lru_cache(CACHED_MAX)
def _written_by(unit: str, content: str) -> tuple[str, ...]:
    try:
        return written(parser.load_shared(unit, content))
    except ValueError:  # a timer, or a file that no machine can start
        return ()


def enclosing(storage: str) -> Iterator[str]:
    """A piece of storage, and the directories that contain it."""
    yield storage
    parts = storage.split("/", DEPTH_MAX)
    yield from filter(None, ("/".join(parts[:depth]) for depth in range(1, len(parts))))


def beyond(mine: Iterable[str], others: Iterable[str]) -> list[str]:
    """Those of ``mine`` that are not within any of ``others``."""
    known = set(others)
    return [storage for storage in mine if known.isdisjoint(enclosing(storage))]


def common(mine: Collection[str], others: Collection[str]) -> list[str]:
    """The storage that is within both."""
    if not mine or not others:
        return []
    return sorted(set(mine).difference(beyond(mine, others)) | set(others).difference(beyond(others, mine)))


def matches(first: Mapping[str, Iterable[str]], second: Mapping[str, Iterable[str]]) -> list[tuple[str, str, str]]:
    """Each pair of different owners, one from either mapping, with each piece of storage that is within both."""
    found = {*_within(first, second), *((one, other, storage) for other, one, storage in _within(second, first))}
    return sorted(match for match in found if match[0] != match[1])


def _within(inner: Mapping[str, Iterable[str]], outer: Mapping[str, Iterable[str]]) -> Iterator[tuple[str, str, str]]:
    owners: dict[str, list[str]] = {}
    for owner, pieces in outer.items():
        for storage in pieces:
            owners.setdefault(storage, []).append(owner)
    for name, pieces in inner.items():
        for storage in pieces:
            yield from ((name, owner, storage) for path in enclosing(storage) for owner in owners.get(path, ()))


def second_writers(spec: UnitSpec, content: str, count: int, order: str) -> Iterator[str]:
    """Warnings about a file that lets its only instance get a second one beside it; ``order``: that of ``Update=``."""
    name = spec.name.full
    if spec.is_global or (spec.name.is_template and count != 1) or not written(spec):
        return
    if order == "start-first" and spec.name.is_template and (own := written_by(name, content)):
        if both := common(own, written_by(name.replace("@", "@surge-1"), content)):
            risk = f"writes to {both[0]} beside the first, which corrupts the data of most databases"
        else:
            risk = f"serves requests without the data in {own[0]}"
        yield f"{name}: with order start-first, each update runs a second instance that {risk}; use stop-first"
    if order == "start-first" and not spec.name.is_template:
        risk = f"writes to {written(spec)[0]} beside the first, which corrupts the data of most databases"
        yield f"{name}: with order start-first, an update may run a second instance that {risk}; use stop-first"
    if spec.container is None or spec.on_partition or spec.machine_id or spec.type == "oneshot":
        return
    for volume in remote_volumes(spec):
        yield (
            f"{name}: if its machine is cut off, a second instance starts elsewhere and also writes to "
            f"{volume}; OnPartition=stop prevents that"
        )


def remote_volumes(spec: UnitSpec) -> Iterator[str]:
    """The volumes of file servers and plugins that a unit may write to."""
    for mount in spec.container.volumes + spec.container.mounts if spec.container is not None else ():
        driver = mount.get("VolumeOptions", {}).get("DriverConfig")
        is_remote = driver and (driver["Name"] != "local" or driver["Options"].get("type") in _SHARES)
        if is_remote and not mount.get("ReadOnly"):
            yield mount["Source"]
