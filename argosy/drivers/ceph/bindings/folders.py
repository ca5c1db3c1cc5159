"""The CephFS directories of shared volumes: /argosy/NAME has the quota and the snapshots, its ``data`` the files."""

from __future__ import annotations

import errno
import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import cephfs

_ROOT = "/argosy"
_QUOTA = "ceph.quota.max_bytes"


class Folders:
    """The shared volumes of one file system."""

    def __init__(self, user: str, options: dict[str, str], file_system: str) -> None:
        self._user = user
        self._options = {**options, "client_permissions": "false"}
        self._file_system = file_system

    def create(self, name: str, size: int) -> None:
        """Create a volume, unless it exists."""
        folder = f"{_ROOT}/{name}"
        with self._session() as files:
            with suppress(cephfs.ObjectExists):
                files.mkdirs(folder, 0o755)
            if b"data" not in _entries(files, folder.encode()):
                files.setxattr(folder, _QUOTA, str(size).encode(), 0)
                files.setxattr(folder, "ceph.dir.subvolume", b"1", 0)  # so its users cannot take snapshots
                files.mkdir(f"{folder}/data", 0o755)

    def delete(self, name: str) -> None:
        """Delete a volume with its snapshots, unless it is in use."""
        if clients := self.clients(name):
            raise OSError(errno.EBUSY, f"it is still attached to {', '.join(clients.values())}")
        with self._session() as files:
            try:
                snapshots = _snapshots(files, name)
            except cephfs.ObjectNotFound:
                return
            for snapshot in snapshots:
                files.rmdir(f"{_ROOT}/{name}/.snap/{snapshot}")
            _remove_tree(files, f"{_ROOT}/{name}".encode())

    def grow(self, name: str, size: int) -> None:
        """Raise the quota, unless it is that high."""
        with self._session() as files:
            if int(files.getxattr(f"{_ROOT}/{name}", _QUOTA)) < size:
                files.setxattr(f"{_ROOT}/{name}", _QUOTA, str(size).encode(), 0)

    def clients(self, name: str) -> dict[str, str]:
        """The addresses of the clients that have a volume mounted, by their tags or else their ids."""
        command = json.dumps({"prefix": "session ls", "format": "json"})
        with self._session(mounts=False) as files:
            status, output, complaint = files.mds_command(f"{self._file_system}:0", command, b"")
        if status:
            raise OSError(-status, complaint)
        return {
            one["client_metadata"].get("argosy", str(one["id"])): "{addr}/{nonce}".format_map(one["entity"]["addr"])
            for one in json.loads(output)
            if one["state"] in ("open", "stale") and one["client_metadata"].get("root") == f"{_ROOT}/{name}"
        }

    def take_snapshot(self, name: str, snapshot: str) -> None:
        """Take a snapshot, unless it exists."""
        with self._session() as files, suppress(cephfs.ObjectExists):
            files.mkdir(f"{_ROOT}/{name}/.snap/{snapshot}", 0o755)

    def snapshots(self, name: str) -> list[tuple[str, int]]:
        """Each snapshot with the bytes of its files."""
        with self._session() as files:
            return [
                (snapshot, int(files.getxattr(f"{_ROOT}/{name}/.snap/{snapshot}/data", "ceph.dir.rbytes")))
                for snapshot in _snapshots(files, name)
            ]

    def delete_snapshot(self, name: str, snapshot: str) -> None:
        """Delete a snapshot, if it exists."""
        with self._session() as files, suppress(cephfs.ObjectNotFound):
            if snapshot in _snapshots(files, name):  # libcephfs hangs after an attempt to remove a missing one
                files.rmdir(f"{_ROOT}/{name}/.snap/{snapshot}")

    @contextmanager
    def _session(self, mounts: bool = True) -> Iterator[cephfs.LibCephFS]:
        """A session for one request: a lasting one would stall all other clients when this machine is lost."""
        if not self._file_system:
            raise OSError(errno.ENOTSUP, "this storage has no file system for shared volumes")
        files = cephfs.LibCephFS(conf=self._options, auth_id=self._user)
        try:
            files.init()
            if mounts:
                files.mount(filesystem_name=self._file_system)
            yield files
            if mounts:
                files.sync_fs()
        finally:
            files.shutdown()


def _entries(files: cephfs.LibCephFS, folder: bytes) -> dict[bytes, bool]:
    """The names in a directory, and whether each is a directory."""
    handle = files.opendir(folder)
    try:
        found = iter(lambda: files.readdir(handle), None)
        return {entry.d_name: entry.is_dir() for entry in found if entry.d_name not in (b".", b"..")}
    finally:
        files.closedir(handle)


def _snapshots(files: cephfs.LibCephFS, name: str) -> list[str]:
    """A volume's own snapshots; the names of those of its parents begin with an underscore."""
    return [one.decode() for one in _entries(files, f"{_ROOT}/{name}/.snap".encode()) if not one.startswith(b"_")]


def _remove_tree(files: cephfs.LibCephFS, root: bytes) -> None:
    pending = [root]
    while pending:
        folder = pending[-1]
        for name, is_folder in _entries(files, folder).items():
            if is_folder:
                pending.append(folder + b"/" + name)
            else:
                files.unlink(folder + b"/" + name)
        if pending[-1] == folder:
            files.rmdir(pending.pop())
