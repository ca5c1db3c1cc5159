"""Gives the files of ``PrivateKey=`` their owners and modes, before their container starts.  Everything here blocks.

It changes only the copies of shipped files and secrets that the machine has made for the unit, and follows no link.
"""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

from argosy_core.rules.container.accounts import ids_of
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.unitfile.container.private_keys import Access, PrivateKey, Reader, keeps_capability

from ...units.credentials import write_file


def protect(run: ContainerRun, user: str, mounted: Mapping[str, str], read: Callable[[str], str]) -> Iterator[str]:
    """Set the access of a container's keys, and yield a line for its log about each key that stays public.

    ``mounted`` has the machine's path of each mount point, and ``read`` returns a file of the container.
    """
    read = cache(read)
    secrets = {posixpath.normpath(secret.target) for secret, _ in run.secrets}
    copies = {target: source for source, target in run.preparation.shipped}
    copies |= {target: mounted[target] for target in secrets & mounted.keys()}
    for key in run.preparation.private_keys:
        file = _copy_of(key.path, copies)
        reader = _reader_of(key, run, user, read)
        if file is None:
            yield f"PrivateKey= has no effect on {key.path}, which is neither a shipped regular file nor a secret"
        elif reader is None and key.fallback == "all":
            yield f"all users of the container can read {key.path}, because it is not known which of them needs it"
        else:
            _set_access(file, key, reader)


def _copy_of(path: str, copies: Mapping[str, str]) -> Path | None:
    target = max((target for target in copies if f"{path}/".startswith(f"{target}/")), key=len, default=None)
    if target is None:
        return None
    file = Path(copies[target])
    for name in Path(path).relative_to(target).parts:
        file /= name
        if file.is_symlink():
            return None
    return file if file.is_file() else None


def _reader_of(key: PrivateKey, run: ContainerRun, user: str, read: Callable[[str], str]) -> Reader | None:
    """Return the process that reads a key, or None if the container starts as root and may change to any user."""
    options = run.create["HostConfig"]
    groups = [int(group) for group in options.get("GroupAdd", ()) if group.isdecimal()]
    uid, gid = ids_of(user, read)
    if uid:
        return Reader(uid, gid, groups)
    if key.reader:
        with suppress(OSError):  # The image has no such user.
            uid, gid = ids_of(key.reader, read)
            overrides = keeps_capability("DAC_OVERRIDE", options.get("CapAdd", ()), options.get("CapDrop", ()))
            return Reader(uid, gid, reads_all=uid == 0 and overrides)
    return None


def _set_access(file: Path, key: PrivateKey, reader: Reader | None) -> None:
    status = file.stat()
    present = Access(status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))
    original = present if key.mode is None else Access(key.uid, key.gid, int(key.mode, 8))
    wanted = original if reader is None else reader.access_to(original)
    if wanted != original and status.st_nlink > 1:  # Other services share a file with mount=rw, and must not lose it.
        own = file.with_name(f"{file.name}.own")
        own.unlink(missing_ok=True)
        write_file(own, file.read_bytes(), wanted.mode, wanted.uid, wanted.gid)
        own.replace(file)
    elif wanted != present:
        os.chown(file, wanted.uid, wanted.gid)
        file.chmod(wanted.mode)
