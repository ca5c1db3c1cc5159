"""Finds the storage that two containers must not write to at once.  Pure.

A database's own lock does not help: it names a process, and each container has its own process ids.
"""

from __future__ import annotations

import posixpath
import re

from ..unitfile.spec import UnitSpec
from . import of_images, writes

#: They may start empty, unlike the databases of :mod:`.of_images`, but two of them overwrite each other's files.
_STORES = re.compile(r"(^|/)(redis|redis-stack(-server)?|valkey|keydb|rabbitmq|etcd)([:@/]|$)")
_SERVERS = re.compile(r"-.*|postgres|postmaster|mysqld(_safe)?|mariadbd|mongod|(redis|valkey|keydb|rabbitmq)-server")


def written(spec: UnitSpec) -> dict[str, str]:
    """The volumes and paths in which a container may change a known database, by mount point."""
    if (container := spec.container) is None:
        return {}
    mounts = {bind.split(":")[1]: bind.split(":")[0] for bind in container.binds}
    mounts |= {mount["Target"]: mount.get("Source", "") for mount in container.volumes + container.mounts}
    writable = writes.written(spec)
    return {
        target: posixpath.normpath(source)
        for target, source in mounts.items()
        if posixpath.normpath(source) in writable
        if is_known(container.image, [target])
    }


def is_known(image: str, paths: list[str]) -> bool:
    """Whether an image is known to keep a database at one of these paths."""
    return of_images.is_database(image, paths) or bool(_STORES.search(image))


def is_server(program: str) -> bool:
    """Whether a command that begins with this word starts a database; their images take an option for that."""
    return bool(_SERVERS.fullmatch(program) or _SERVERS.fullmatch(posixpath.basename(program)))
