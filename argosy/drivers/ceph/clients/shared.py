"""Shared volumes: a directory of CephFS, through the kernel's client or ceph-fuse.

A client has an address only once it is mounted, so it is mounted out of sight first, and bound to its place later.
"""

from __future__ import annotations

import secrets
import signal
from typing import ClassVar

from kernel.ports.replicated import StorageError

from .client import CONNECT_S, END_S, Client
from .mount_table import mount_at
from .programs import SYSCALLS

_IN_USE = "it is still in use: its client did not end"


class SharedClient(Client):
    """Binds what subclasses mount at ``source``."""

    _REMOUNT_OPTIONS: ClassVar[str] = ""

    def mount(self, sync: bool) -> None:
        source = self.place.source
        snapshot = self.record.volume.snapshot
        if (mounted := mount_at(source)) is None:
            raise StorageError("its client was unmounted")
        if not snapshot and sync != ("sync" in mounted.options):
            self.programs.run(*SYSCALLS, "remount", source, "sync" if sync else "async", self._REMOUNT_OPTIONS)
        if not mount_at(self.place.mount):
            folder = source / ".snap" / snapshot if snapshot else source
            self.programs.run("stat", folder / "data")
            self.programs.run("mount", "--no-canonicalize", "--bind", folder, self.place.mount)

    def disconnect(self, force: bool) -> None:
        self.place.unmount(self.place.source, force)
        self.place.drop_source()

    def _root(self) -> str:
        return f"/argosy/{self.record.volume.name}"

    def _address(self, tag: str) -> str:
        if (address := self._clients().get(tag)) is None:
            raise StorageError("the storage does not list its new client")
        return address

    def _clients(self) -> dict[str, str]:
        return self.helper.ask(dict[str, str], "shared", "clients", self.record.volume.name)


class KernelShared(SharedClient):
    """The module ``ceph``."""

    _REMOUNT_OPTIONS = "wsync"

    def connect(self) -> str:
        self.place.source.mkdir()
        return self._address(self._connect_kernel(self._mount_source))

    def abort(self) -> None:
        """Requests wait for the fence.  ``umount --force`` would lose synced data.

        It drops the sizes of files and closes the session, and Ceph recovers them only for a client that it evicts.
        """

    def disconnect(self, force: bool) -> None:
        super().disconnect(force)
        if not force:
            self.programs.wait(lambda: self.record.address not in self._clients().values(), _IN_USE, END_S, 0.5)

    def _mount_source(self, monitors: str, options: str) -> str:
        options += f",mds_namespace={self.helper.connection.file_system},wsync,recover_session=no"
        command = (*SYSCALLS, "mount_ceph", f"{monitors}:{self._root()}", self.place.source)
        return self.programs.run(*command, stdin=options, timeout_s=CONNECT_S).decode().strip()


class FuseShared(SharedClient):
    """ceph-fuse."""

    def connect(self) -> str:
        settings = self.helper.connection
        tag = secrets.token_hex(16)
        self.place.source.mkdir()
        configuration = self._write_configuration(
            client_fs=settings.file_system,
            client_mountpoint=self._root(),
            client_metadata=f"argosy={tag}",
            client_oc_size=str(32 << 20),
            client_oc_max_dirty=str(16 << 20),
            client_reconnect_stale="false",
            fuse_default_permissions="true",  # only the kernel knows a container's groups and capabilities
        )
        self._start_daemon("ceph-fuse", "-f", "--conf", configuration, "--id", settings.user, self.place.source)
        return self._address(tag)

    def abort(self) -> None:
        self._signal_daemon(signal.SIGKILL)

    def disconnect(self, force: bool) -> None:
        super().disconnect(force)
        if not force:
            self.programs.wait(self._daemon_has_ended, _IN_USE, END_S)
