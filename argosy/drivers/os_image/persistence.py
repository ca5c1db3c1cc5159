"""Prepares the folders that a system image keeps on its data partition, at every boot and before they are mounted.

The mounts hide the files that the image has in these folders, so those are copied to the data partition.  A copy is
renewed when it is missing, or when the image has another version.  What was changed on the machine is never deleted.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import os
import shutil
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from kernel.util.atomic_file import write_atomically

#: The folders that persist, each through a mount unit in ``tree/``.
FOLDERS = ("home", "mnt", "opt", "root", "srv")
#: Where their contents are.
STORE = "var/lib/argosy-folders"
#: Lists the image's own files in them.  A system without this file keeps the folders in memory.
SHIPPED = "usr/lib/argosy/shipped.json"
#: In the store: the list of the files that were copied, and the accounts that useradd's hook has noted.
_COPIED = "shipped.json"
_ACCOUNTS = "accounts"
#: The link to Argosy's code.  No change to it outlasts a boot.
_CODE = "opt/argosy"
#: The files in ``~/.ssh`` that sshd reads.
_KEY_FILES = ("authorized_keys", "authorized_keys2")
_DIRECTORY = "directory"


class _Version(NamedTuple):
    """The version of a file, a link or a directory in an image."""

    content: str
    mode: int
    uid: int
    gid: int


#: Marks a copy that is being replaced, so that either slot repairs it after a power cut.
_UNKNOWN = _Version("unknown", mode=0, uid=0, gid=0)


def record(root: Path) -> None:
    """List the files that the system at ``root`` has in the folders.  This is the last step of its build."""
    versions = {}
    for folder in FOLDERS:
        for path in (root / folder, *(root / folder).rglob("*")):
            info = path.lstat()
            version = _Version(_content(path), stat.S_IMODE(info.st_mode), info.st_uid, info.st_gid)
            if version.content:
                versions[str(path.relative_to(root))] = version
    _write(root / SHIPPED, versions)


def prepare(root: Path) -> None:
    """Make the store fit the system at ``root``.  Raises ``OSError``; the next boot then does the rest."""
    store = root / STORE
    store.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name in (*FOLDERS, _ACCOUNTS):
        (store / name).mkdir(exist_ok=True)
    for home in _homes(root):
        _revoke_keys(store, home)
    _update_copies(root, store)


def own_files(root: Path, top: str) -> Iterator[str]:
    """Yield the names of the files in one of the ``FOLDERS`` that were created or changed on the machine."""
    store = root / STORE
    shipped = _read(root / SHIPPED)
    for folder, subfolders, files in os.walk(store / top):
        if os.path.ismount(folder):  # Disks and shares that are mounted in the folders appear in the store too.
            subfolders.clear()
            continue
        for file in sorted(files):
            name = str(Path(folder, file).relative_to(store))
            if name not in shipped or _content(store / name) != shipped[name].content:
                yield name


def _homes(root: Path) -> set[str]:
    """Return the homes of the image's accounts, and of those that were created during earlier boots."""
    files = (root / "etc/passwd", *(root / STORE / _ACCOUNTS).iterdir())
    accounts = (line.split(":") for file in files for line in file.read_text(errors="replace").splitlines())
    return {fields[5] for fields in accounts if fields[5:]}


def _revoke_keys(store: Path, home: str) -> None:
    """cloud-init only ever adds keys, so each boot has to begin without any."""
    entry = _resolved(store, store / home.lstrip("/")) / ".ssh"
    folder = _resolved(store, entry)
    if not os.path.isdir(folder) or not Path(os.path.realpath(folder)).is_relative_to(store):
        return
    if os.path.islink(entry) and entry.lstat().st_uid not in (0, folder.stat().st_uid):
        return  # A user's link must not have root delete somebody else's keys.
    for name in _KEY_FILES:
        if os.path.lexists(folder / name):
            try:
                (folder / name).unlink()
            except OSError as error:  # One user's files must not keep the keys of the others alive.
                sys.stderr.write(f"{home}/.ssh/{name} cannot be removed: {error.strerror}\n")


def _resolved(store: Path, path: Path) -> Path:
    """Return where a path leads in the store.  A link names its target as it will be once the folders are mounted."""
    target = Path(os.path.realpath(path))
    return target if target.is_relative_to(store) else store / target.relative_to("/")


def _update_copies(root: Path, store: Path) -> None:
    shipped = _read(root / SHIPPED)
    copied = _read(store / _COPIED)
    adopted = {name for name in shipped.keys() - copied.keys() if _is_own_folder(store, name, shipped[name])}
    changed = {name for name, version in shipped.items() if copied.get(name) != version and name not in adopted}
    if changed:
        _write(store / _COPIED, copied | dict.fromkeys(changed, _UNKNOWN))
    for name in sorted(copied.keys() - shipped.keys(), reverse=True):
        if not _is_behind_link(store / name):
            _remove_unchanged(store / name, copied[name])
    for name, version in sorted(shipped.items()):
        target = store / name
        is_due = name in changed or name == _CODE or not os.path.lexists(target)
        if not is_due or _is_behind_link(target) or not target.parent.is_dir():
            continue
        if _content(target) != version.content:
            _remove_unchanged(target, copied.get(name, _UNKNOWN))
            _set_aside(target)
            _copy(root / name, target, temporary=store / "copy.part")
        os.lchown(target, version.uid, version.gid)
        shutil.copystat(root / name, target, follow_symlinks=False)
    if copied != shipped:
        _write(store / _COPIED, shipped)


def _is_own_folder(store: Path, name: str, version: _Version) -> bool:
    """Return whether the machine already has a folder of the image.  Its data depends on its owner, mode or link."""
    path = store / name
    return version.content == _DIRECTORY and name not in FOLDERS and (os.path.islink(path) or os.path.isdir(path))


def _is_behind_link(path: Path) -> bool:
    """A container may have replaced a directory with a link, which root must not follow."""
    return os.path.realpath(path.parent) != str(path.parent)


def _content(path: Path) -> str:
    """Return a text that is equal for equal contents.  It is empty if the path is missing, or is a special file."""
    if path.is_symlink():
        return f"link to {os.readlink(path)}"
    if not path.is_file():
        return _DIRECTORY if path.is_dir() else ""
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _remove_unchanged(path: Path, version: _Version) -> None:
    if _content(path) != version.content:
        return
    if version.content == _DIRECTORY:
        with suppress(OSError):  # It holds the machine's own files.
            path.rmdir()
    else:
        path.unlink()


def _set_aside(path: Path) -> None:
    """Rename a file, if it exists, as ``cp --backup=numbered`` does."""
    if os.path.lexists(path):
        backups = (Path(f"{path}.~{number}~") for number in itertools.count(1))
        backup = path.rename(next(itertools.filterfalse(os.path.lexists, backups)))
        sys.stderr.write(f"{path} gives way to the image's version, and is kept as {backup.name}\n")


def _copy(source: Path, target: Path, temporary: Path) -> None:
    temporary.unlink(missing_ok=True)
    if source.is_symlink():
        target.symlink_to(os.readlink(source))
    elif source.is_dir():
        target.mkdir()
    else:
        shutil.copyfile(source, temporary)
        with open(temporary, "rb") as file:
            os.fsync(file.fileno())
        temporary.rename(target)


def _read(file: Path) -> dict[str, _Version]:
    try:
        return {name: _Version(*fields) for name, fields in json.loads(file.read_bytes()).items()}
    except FileNotFoundError, ValueError:
        return {}


def _write(file: Path, versions: dict[str, _Version]) -> None:
    write_atomically(file, json.dumps(versions, sort_keys=True).encode(), mode=0o644, sync=True)


if __name__ == "__main__":
    {"record": record, "prepare": prepare}[sys.argv[1]](Path("/"))
