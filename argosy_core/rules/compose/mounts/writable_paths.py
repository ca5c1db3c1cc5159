"""Lists the local paths to which services may write.  The client chooses their owners once it knows the images."""

from __future__ import annotations

import posixpath
import re
from contextlib import suppress
from typing import Literal

from ...apps.project import PathMount, WritablePath
from ..context import Context, Unit
from ..model import Mount, Service
from ..source import Access, Kind

_SINCE = "0.11.0"
_KINDS: dict[Kind, Literal["file", "folder", "empty", "missing"]] = {
    Kind.FILE: "file",
    Kind.FOLDER: "folder",
    Kind.EMPTY_FOLDER: "empty",
    Kind.MISSING: "missing",
}
#: What the engine creates for a missing folder.
_CREATED = Access(0, 0, 0o755)
_ID = re.compile(r"[0-9]{1,9}")


def add_file(context: Context, unit: Unit, mount: Mount) -> None:
    """Note a file that was shipped with ``mount=rw``.  A private key has its own rules."""
    if all(key.path != mount.target for key in unit.private_keys):
        _add(context, unit, mount, posixpath.normpath(context.relative(mount.source)), writes=True)


def add_folder(context: Context, unit: Unit, mount: Mount, volume_file: str, writes: bool) -> None:
    """Note a mount of a folder that becomes a volume."""
    _add(context, unit, mount, volume_file, writes)


def _add(context: Context, unit: Unit, mount: Mount, source: str, writes: bool) -> None:
    if not context.source.is_since(_SINCE):
        return
    disk = context.source.disk
    path = mount.source
    name = f"{context.application}-{unit.file.removesuffix('.container')}.service"
    with suppress(OSError):  # The translation has refused what it cannot examine.
        if path not in context.writable_paths:
            kind = disk.kind(path)
            access = _CREATED if kind is Kind.MISSING else disk.access(path)
            checkout_uid = disk.access(context.source.directory).uid
            found = WritablePath(context.shown(path), _KINDS[kind], source, access, checkout_uid, [])
            context.writable_paths[path] = found
        mounts = context.writable_paths[path].mounts
        mounts.append(PathMount(unit.name, name, mount.target, writes, _later_ids(unit.service)))


def _later_ids(service: Service) -> tuple[int, int] | None:
    """Many images that start as root change to the user ``PUID`` and the group ``PGID``."""
    uid = service.environment.get("PUID") or ""
    gid = service.environment.get("PGID") or uid
    return (int(uid), int(gid)) if _ID.fullmatch(uid) and _ID.fullmatch(gid) else None
