"""Where the shipped files of a unit go on its machine, and the port that puts them there."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from msgspec.structs import replace

from ..unitfile.container.section import mounted_at, volumes_by_target
from ..unitfile.directives.files import SYNCED, WRITABLE, ShippedFile
from ..unitfile.directives.native import Native
from ..unitfile.spec import UnitSpec
from . import archive
from .archive import Entry, Kind
from .written import Written

#: Ends the name of a file beside a tree with ``mount=sync`` that this run must not merge, or not again.
MERGED = ".merged"
_APART = frozenset(("DynamicUser", "RootDirectory", "RootImage"))
_MODES = {Kind.FILE: 0o644, Kind.PROGRAM: 0o755, Kind.FOLDER: 0o755, Kind.LINK: 0o777}


@dataclass(frozen=True, slots=True)
class Delivery:
    """The files of one unit.  Equal deliveries give equal folders."""

    files: tuple[tuple[ShippedFile, str], ...]  # each with its version
    is_container: bool = False
    #: of a process: who may read them
    user: str = ""
    group: str = ""
    #: of a container: its other mount points, each with what is mounted there
    mounts: tuple[tuple[str, Kind], ...] = ()
    #: its volumes may have the files of a newer release.  It holds for automatic restarts too, so it is not compared.
    is_outdated: bool = field(default=False, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Node:
    """An entry of a unit's folder."""

    entry: Entry  # with its path in that folder
    mode: int = 0o755
    #: uid and gid; None: those of the unit's user
    owner: tuple[int, int] | None = (0, 0)


#: Gets the result of the port's work, or its error.
Done = Callable[[bool | None, BaseException | None], None]
Found = Callable[[list[Written] | None, BaseException | None], None]


class UnitFolders(Protocol):
    """The folders with the shipped files of a machine's units.  Work is done in the order of the calls."""

    def path(self, unit: str) -> str:
        """The folder of a unit."""

    def has(self, unit: str, delivery: Delivery, done: Done) -> None:
        """Find out whether a unit's folder is complete, and has these files."""

    def write(self, unit: str, delivery: Delivery, pieces: Mapping[str, Sequence[bytes]], done: Done) -> None:
        """Replace the folder of a unit; ``pieces``: by version.  The error is an ``OSError`` or a ``ValueError``."""

    def written(self, owner: str, digests: Mapping[str, bytes], done: Found) -> None:
        """Find the written copies of an owner's single files with ``mount=rw``; ``digests``: by source."""

    def has_written(self, owners: Mapping[str, str], done: Done) -> None:
        """Find out whether any of these files has a written copy; ``owners``: by source."""

    def drop(self, unit: str) -> None:
        """Remove the folder of a unit, if it has one."""

    def sweep(self, kept: Collection[str]) -> None:
        """Remove the folders of all other units."""


def delivery_of(spec: UnitSpec) -> Delivery:
    """The files that a unit needs; raises ``ValueError`` if one of them was not shipped."""
    for file in spec.files:
        if file.source not in spec.file_versions:
            raise ValueError(f"File={file.source} was not shipped; submit the unit with 'argosy unit submit'")
    files = tuple((file, spec.file_versions[file.source]) for file in spec.files)
    if spec.container is None:
        return Delivery(files) if spec.has_dynamic_user else Delivery(files, user=spec.user, group=spec.group)
    mounts = [(path, Kind.FOLDER) for path in mounted_at(spec.container)]
    mounts += [(secret.target, Kind.FILE) for secret in spec.container.secrets if not secret.is_variable]
    return Delivery(files, is_container=True, mounts=tuple(mounts))


def writable_owners(spec: UnitSpec) -> dict[str, str]:
    """The files with ``mount=rw``, each with the application or unit whose containers share its copy on a machine."""
    writable = (file.source for file in spec.files if file.mount == WRITABLE)
    return {source: spec.file_versions.get(source, "").partition("/")[0] for source in writable}


def synced_volumes(spec: UnitSpec) -> dict[str, ShippedFile]:
    """The folders with ``mount=sync``, by the volumes that get their edits."""
    volumes = volumes_by_target(spec.container) if spec.container is not None and spec.files else {}
    return {volumes[one.mount_point]: one for one in spec.files if one.mount == SYNCED and one.mount_point in volumes}


def synced_versions(spec: UnitSpec) -> tuple[tuple[str, str], ...]:
    """Those volumes, each with the version of its folder."""
    return tuple((volume, spec.file_versions.get(one.source, "")) for volume, one in synced_volumes(spec).items())


def exposing(native: Native, folder: str) -> Native:
    """Have systemd show a unit's folder to a command whose user, or whose root directory, is its own."""
    if _APART.isdisjoint(key for key, _ in native.keys):
        return native
    hidden = ("TemporaryFileSystem", f"{posixpath.dirname(folder)}:ro")  # covers the private directory above it
    return replace(native, keys=(*native.keys, hidden, ("BindReadOnlyPaths", folder)))


def slot(number: int) -> str:
    """The name of a container's n-th file in its folder."""
    return str(number)


def nodes(delivery: Delivery, pieces: Mapping[str, Sequence[bytes]]) -> list[Node]:
    """The entries of a unit's folder, each after the folder that it is in; raises ``ValueError``."""
    archives = [_entries(file, version, pieces[version]) for file, version in delivery.files]
    shipped = [(file.mount_point, entries[0].kind) for (file, _), entries in zip(delivery.files, archives, strict=True)]
    tree: dict[bytes, Node] = {}
    for number, ((file, _), entries) in enumerate(zip(delivery.files, archives, strict=True)):
        root = (slot(number) if delivery.is_container else file.target).encode()
        _add_missing(tree, root.rpartition(b"/")[0], Kind.FOLDER)
        for entry in entries:
            path = b"/".join(filter(None, (root, entry.path)))
            tree[path] = _node(Entry(path, entry.kind, entry.data), file, delivery.is_container)
        if delivery.is_outdated and file.mount == SYNCED:
            _add_missing(tree, root + MERGED.encode(), Kind.FILE)
        for point, kind in (*delivery.mounts, *shipped) if delivery.is_container else ():
            if point.startswith(f"{file.mount_point}/"):  # the engine cannot create it in a read-only mount
                _add_missing(tree, root + point.removeprefix(file.mount_point).encode(), kind)
    return list(tree.values())


def _entries(file: ShippedFile, version: str, pieces: Sequence[bytes]) -> list[Entry]:
    try:
        return archive.unpack(archive.join(pieces, version.partition("/")[2]))
    except ValueError as error:
        raise ValueError(f"File={file.source}: {error}") from None


def _node(entry: Entry, file: ShippedFile, is_container: bool) -> Node:
    if file.mode is None or entry.kind in (Kind.FOLDER, Kind.LINK):
        return Node(entry, _MODES[entry.kind], (file.uid, file.gid))
    return Node(entry, file.mode, None if file.is_private and not is_container else (file.uid, file.gid))


def _add_missing(tree: dict[bytes, Node], path: bytes, kind: Kind) -> None:
    """Add an empty entry and the folders above it, unless the path exists or leads through a link or a file."""
    names = [name for name in path.split(b"/") if name not in (b"", b".")]
    for count in range(1, len(names) + 1) if b".." not in names else ():
        step = b"/".join(names[:count])
        node = tree.setdefault(step, Node(Entry(step, kind if count == len(names) else Kind.FOLDER)))
        if node.entry.kind is not Kind.FOLDER:
            return
