"""Writes the shipped files of units to this machine's disk.

Each unit has a private directory, which only its user may enter::

    UNIT/stamp    what was written, and in which boot; it is created last, and nothing is synced
    UNIT/kept     the keys of those files that outlive the run if they are written
    UNIT/files    the files; they belong to root, so a service cannot change what its privileged commands run
"""

from __future__ import annotations

import errno
import hashlib
import os
import shutil
import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.files import layout
from argosy_core.rules.files.archive import Kind
from argosy_core.rules.files.layout import Delivery, Done, Found, Node
from argosy_core.rules.unitfile.directives.files import WRITABLE

from ..shim.child import SetupError, find_user
from .labels import folder_name
from .writable_files import WritableFiles, key_of

#: Other users cannot enter the data directory of a host, and programs cannot be executed in /run.
_SHARED = Path("/var/lib/argosy-files")
#: The tags of an access control list in the kernel's format (acl(5)), and the id of an entry that has none.
_OWNER = 0x01
_USER = 0x02
_GROUP = 0x04
_MASK = 0x10
_OTHERS = 0x20
_NO_ID = 0xFFFFFFFF


def root_of(base: Path) -> Path:
    """The directory with the files of all units of the host whose data is in ``base``."""
    if os.geteuid() != 0:
        return base.absolute() / "files"
    return _SHARED / hashlib.sha256(os.fsencode(base.resolve())).hexdigest()[:16]


class ShippedFiles:
    """Implements :class:`argosy_core.rules.files.layout.UnitFolders`.

    It has one thread, which starts when it is first needed.
    """

    def __init__(self, root: Path, boot_id: str) -> None:
        self._root = root
        self._boot_id = boot_id
        self._writable = WritableFiles(root.with_name(f"{root.name}-written"))
        self._thread = ThreadPoolExecutor(1, "files")
        self._homes = set(root.iterdir()) if root.is_dir() else set()

    def close(self) -> None:
        """Drop the work that has not begun; the files stay."""
        self._thread.shutdown(wait=False, cancel_futures=True)

    def path(self, unit: str) -> str:
        return str(self._home(unit) / "files")

    def has(self, unit: str, delivery: Delivery, done: Done) -> None:
        stamp = self._home(unit) / "stamp"
        self._call(lambda: stamp.is_file() and stamp.read_bytes() == self._stamp(delivery), done)

    def write(self, unit: str, delivery: Delivery, pieces: Mapping[str, Sequence[bytes]], done: Done) -> None:
        self._homes.add(self._home(unit))
        self._call(lambda: self._write(unit, delivery, layout.nodes(delivery, pieces)), done)

    def written(self, owner: str, digests: Mapping[str, bytes], done: Found) -> None:
        self._call(lambda: self._writable.written(owner, digests), done)

    def has_written(self, owners: Mapping[str, str], done: Done) -> None:
        self._call(lambda: any(self._writable.written(owner, {source: b""}) for source, owner in owners.items()), done)

    def drop(self, unit: str) -> None:
        if self._homes:
            self._discard(self._homes & {self._home(unit)})

    def sweep(self, kept: Collection[str]) -> None:
        if self._homes:
            self._discard(self._homes.difference(map(self._home, kept)))

    def clear(self) -> None:
        """Remove the folders of all units, and wait for that.  Written files stay."""
        self.sweep(())
        self._thread.submit(lambda: None).result()

    def _discard(self, homes: set[Path]) -> None:
        self._homes -= homes
        for home in homes:
            self._thread.submit(self._remove, home)

    def _call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        def ended(future: Future[T]) -> None:
            if not future.cancelled():
                error = future.exception()
                done(None if error else future.result(), error)

        self._thread.submit(work).add_done_callback(ended)

    def _home(self, unit: str) -> Path:
        return self._root / folder_name(unit).replace(":", "_x3a_")  # it would end the path in a mount

    def _stamp(self, delivery: Delivery) -> bytes:
        return f"{self._boot_id} {delivery!r}".encode()

    def _remove(self, home: Path) -> None:
        with suppress(OSError):
            (home / "stamp").unlink()
        keys: list[str] = []
        with suppress(OSError):
            keys = (home / "kept").read_text("ascii", "ignore").split()
        shutil.rmtree(home, ignore_errors=True)
        for key in filter(str.isalnum, keys):  # a power cut may have damaged the list
            self._writable.prune(key)
        with suppress(OSError):  # other units still have files
            self._root.rmdir()

    def _write(self, unit: str, delivery: Delivery, nodes: list[Node]) -> bool:
        user = _ids(delivery)
        home = self._home(unit)
        self._remove(home)
        for folder in (self._root.parent, self._root):
            with suppress(FileExistsError):
                folder.mkdir()
                folder.chmod(0o711)
        home.mkdir(0o700)
        files = os.fsencode(self.path(unit))
        os.mkdir(files)
        os.chmod(files, 0o755)  # noqa: S103 - the directory above is private
        for node in nodes:
            _create(os.path.join(files, node.entry.path), node, user)
        self._keep(unit, delivery)
        if user[0] != os.geteuid():
            _admit(home, *user)
        (home / "stamp").write_bytes(self._stamp(delivery))
        return True

    def _keep(self, unit: str, delivery: Delivery) -> None:
        for number, (file, version) in enumerate(delivery.files):
            path = Path(self.path(unit), layout.slot(number))
            if file.mount == WRITABLE and not path.is_symlink() and path.is_file():
                key = key_of(version.partition("/")[0], file.source)
                with (self._home(unit) / "kept").open("a") as keys:
                    keys.write(f"{key}\n")
                self._writable.keep(key, path)


def _ids(delivery: Delivery) -> tuple[int, int]:
    """The user and group of a unit's processes; raises ``ValueError``."""
    try:
        found = find_user({"user": delivery.user, "group": delivery.group})
    except SetupError as error:
        raise ValueError(str(error)) from None
    return found[:2] if found is not None else (os.geteuid(), os.getegid())


def _create(path: bytes, node: Node, user: tuple[int, int]) -> None:
    if node.entry.kind is Kind.LINK:
        os.symlink(node.entry.data, path)
        return
    if node.entry.kind is Kind.FOLDER:
        os.mkdir(path)
    else:
        with open(path, "xb") as file:
            file.write(node.entry.data)
    if os.geteuid() == 0:
        os.chown(path, *(node.owner or user))
    os.chmod(path, node.mode)


def _admit(folder: Path, uid: int, gid: int) -> None:
    """Let one user enter a directory; its whole group, on a file system without access control lists."""
    entries = ((_OWNER, 7, _NO_ID), (_USER, 1, uid), (_GROUP, 0, _NO_ID), (_MASK, 1, _NO_ID), (_OTHERS, 0, _NO_ID))
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)
    try:
        os.setxattr(folder, "system.posix_acl_access", acl)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        os.chown(folder, -1, gid)
        folder.chmod(0o710)
