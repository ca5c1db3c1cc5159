"""A copy of a directory that is brought up to date in passes, the last of which must be short.

A pass reads only files that may have changed, and writes only blocks that differ.  Contents are kept by inode, and
names and attributes in memory, so that a renamed file is not copied again.  The tree is built after the last pass.
A borrowed file is not copied as long as it keeps its version and is not mapped. The tree has an empty file for it.
"""

from __future__ import annotations

import errno
import os
import stat
import time
from collections.abc import Callable, Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple

from ..volumes.paths import path_of, remove_entry
from .loans import Inode, Loans, version_of
from .tree import REPLACED, Entry, walk

#: Bytes that are compared at a time: two blocks fit in a processor's cache.
BLOCK_BYTES = 128 * 1024
_ZEROS = bytes(BLOCK_BYTES)
#: The directory with the finished copy, and the one with the contents.
TREE = "tree"
_POOL = "pool"
#: The names of one empty file, which stands for as many borrowed ones. File systems limit the links of an inode.
_LINKS_MAX = 1000


class _Node(NamedTuple):
    """An inode, as it was before its content was read."""

    version: tuple[int, int]  # ctime and size
    is_settled: bool  # its content cannot change unless its version does
    mode: int
    owner: tuple[int, int]
    mtime_ns: int
    device: int
    link: str
    attributes: tuple[tuple[str, bytes], ...]


class Pass(NamedTuple):
    """How a pass treats files whose times may hide a write, and what ends it."""

    #: a write sets the time when it begins: a file that changed within these seconds is read in the next pass too
    recent_s: float
    #: inodes that are read in this pass and the next
    mapped: Set[int] = frozenset()
    #: inodes that are read in this pass
    suspect: Set[int] = frozenset()
    #: called for each block; raises to end the pass
    check: Callable[[], None] = lambda: None
    is_paused: bool = False


class Mirror:
    """Copies the open directory ``source`` into ``target``, which is empty and closed to other users."""

    def __init__(self, source: int, target: int, check_room: Callable[[], None], loans: Loans | None = None) -> None:
        """``check_room`` is called before anything is written.  ``loans`` is kept up to date."""
        self._loans = loans or Loans()
        self._borrowed: set[Inode] = set()
        self._source = source
        self._target = target
        self._check_room = check_room
        self._nodes: dict[Inode, _Node] = {}
        self._names: dict[str, Inode] = {}  # by path, parents first
        self._blocks = bytearray(BLOCK_BYTES), bytearray(BLOCK_BYTES)
        #: The bytes that the last pass has read and the next must read again, and all others that it has moved.
        self.recurring_bytes = 0
        self.passing_bytes = 0
        #: The age and the bytes of each file that the next pass must read only because it has changed lately.
        self._recent: list[tuple[float, int]] = []
        os.mkdir(_POOL, dir_fd=target)

    def update(self, how: Pass) -> str:
        """Make one pass; returns a path that has changed since the last one, or an empty string."""
        changed = ""
        names = {}
        self.recurring_bytes = 0
        self.passing_bytes = 0
        self._recent = []
        for entry in walk(self._source):
            info = entry.info
            key = names[entry.path] = info.st_dev, info.st_ino
            known = self._nodes.get(key)
            is_same = known and known.is_settled and known.version == (info.st_ctime_ns, info.st_size)
            if is_same and key[1] not in how.mapped and key[1] not in how.suspect:
                continue
            try:
                changed = entry.path if self._refresh(entry, key, how) else changed
            except OSError as error:
                if error.errno not in REPLACED:
                    raise OSError(error.errno, error.strerror, entry.path) from None
                changed = entry.path
                del names[entry.path]
        before = self._names
        self._names = names
        return changed or ("" if names == before else ".")

    def settling_bytes(self, age: float) -> int:
        """Return the recurring bytes of the files that were not mapped, and had been unchanged for so many seconds."""
        return sum(size for found, size in self._recent if found > age)

    def prune(self) -> None:
        """Free the space of files that the last pass did not find."""
        for key in self._nodes.keys() - self._names.values():
            del self._nodes[key]
            self._borrowed.discard(key)
            with suppress(FileNotFoundError):
                os.unlink(_pooled(key), dir_fd=self._target)

    def finish(self) -> None:
        """Build :data:`TREE`, after a pass that found no change."""
        root = path_of(self._target)
        for number, (path, key) in enumerate(self._names.items()):
            if key not in self._borrowed or not number % _LINKS_MAX:
                self._check_room()
            if key in self._borrowed:
                _link_empty(f"{_POOL}/empty-{number // _LINKS_MAX}", f"{TREE}{path[1:]}", self._target)
                self._loans.places.setdefault(key, []).append(path[2:])
                continue
            node = self._nodes[key]
            place = f"{root}/{TREE}{path[1:]}"
            if stat.S_ISDIR(node.mode):
                os.mkdir(place)
            elif stat.S_ISREG(node.mode):
                os.link(f"{root}/{_pooled(key)}", place)
            elif stat.S_ISLNK(node.mode):
                os.symlink(node.link, place)
            else:
                os.mknod(place, node.mode, node.device)
        remove_entry(_POOL, self._target)
        for path, key in reversed(self._names.items()):
            if key not in self._borrowed:
                _set_attributes(f"{root}/{TREE}{path[1:]}", self._nodes[key])

    def _refresh(self, entry: Entry, key: Inode, how: Pass) -> bool:
        """Read an inode that may have changed; returns whether it has."""
        info = entry.info
        version = (info.st_ctime_ns, info.st_size)
        is_mapped = info.st_ino in how.mapped
        if self._borrow(info, key, how):
            return True
        known = self._nodes.get(key)
        age = time.time() - info.st_ctime
        is_settled = not is_mapped and abs(age) > how.recent_s
        path = f"{path_of(entry.parent)}/{entry.name}"
        link = _link(entry) if stat.S_ISLNK(info.st_mode) else ""
        owner = info.st_uid, info.st_gid
        node = _Node(
            version=version,
            is_settled=is_settled,
            mode=info.st_mode,
            owner=owner,
            mtime_ns=info.st_mtime_ns,
            device=info.st_rdev,
            link=link,
            attributes=_attributes(path),
        )
        differs = stat.S_ISREG(info.st_mode) and self._copy(entry, key, how)
        if is_settled:
            self.passing_bytes += info.st_blocks * 512
        else:
            self.recurring_bytes += info.st_blocks * 512
            if not is_mapped:
                self._recent.append((age, info.st_blocks * 512))
        self._nodes[key] = node
        return differs or known is None or known._replace(is_settled=is_settled) != node

    def _borrow(self, info: os.stat_result, key: Inode, how: Pass) -> bool:
        """Record a file without its content, and return True, unless it must be copied from now on."""
        version = self._loans.versions.get(key)
        if version is None:
            return False
        if version == version_of(info) and info.st_ino not in how.mapped and info.st_ino not in how.suspect:
            self._borrowed.add(key)
            self._nodes[key] = _Node(version, True, info.st_mode, (0, 0), 0, 0, "", ())
            return True
        del self._loans.versions[key]
        self._loans.has_recalled |= how.is_paused
        self._borrowed.discard(key)
        self._nodes.pop(key, None)
        return False

    def _copy(self, entry: Entry, key: Inode, how: Pass) -> bool:
        """Write the blocks of a file that differ, which keeps its holes; returns whether there were any."""
        with ExitStack() as files:
            with _pinned(entry) as inode:
                source = os.open(path_of(inode), os.O_RDONLY | os.O_NONBLOCK)
            files.callback(os.close, source)
            self._check_room()
            target = os.open(_pooled(key), os.O_RDWR | os.O_CREAT, 0o600, dir_fd=self._target)
            files.callback(os.close, target)
            size = entry.info.st_size
            offset = 0
            differs = False
            (new, old) = self._blocks
            is_new = not os.fstat(target).st_size
            os.ftruncate(target, size)
            while (offset := min(_next_data(source, offset, size), _next_data(target, offset, size))) < size:
                how.check()
                if size - offset < BLOCK_BYTES:
                    new, old = bytearray(size - offset), bytearray(size - offset)
                if os.preadv(source, [new], offset) < len(new):
                    raise OSError(errno.ENOENT, "it was truncated")
                if not is_new and os.preadv(target, [old], offset) < len(old):
                    raise OSError(errno.EIO, "its copy could not be read")
                if new != (_ZEROS[: len(new)] if is_new else old):
                    self._check_room()
                    if os.pwrite(target, new, offset) != len(new):
                        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                    self.passing_bytes += len(new)
                    differs = True
                offset += len(new)
            return differs


@contextmanager
def _pinned(entry: Entry) -> Iterator[int]:
    """A reference to an entry's inode.  It opens nothing: a container may have put a device in its place."""
    inode = os.open(entry.name, os.O_PATH | os.O_NOFOLLOW, dir_fd=entry.parent)
    try:
        info = os.fstat(inode)
        if not os.path.samestat(info, entry.info) or stat.S_IFMT(info.st_mode) != stat.S_IFMT(entry.info.st_mode):
            raise OSError(errno.ENOENT, "it was replaced")
        yield inode
    finally:
        os.close(inode)


def _pooled(inode: Inode) -> str:
    return f"{_POOL}/{inode[0]}-{inode[1]}"


def _link_empty(empty: str, place: str, folder: int) -> None:
    try:
        os.link(empty, place, src_dir_fd=folder, dst_dir_fd=folder)
    except FileNotFoundError:
        os.mknod(empty, dir_fd=folder)
        os.link(empty, place, src_dir_fd=folder, dst_dir_fd=folder)


def _link(entry: Entry) -> str:
    with _pinned(entry) as inode:
        return os.readlink("", dir_fd=inode)


def _next_data(file: int, offset: int, size: int) -> int:
    """Where the hole at an offset ends."""
    try:
        return os.lseek(file, offset, os.SEEK_DATA)
    except OSError as error:
        return size if error.errno == errno.ENXIO else offset


def _attributes(path: str) -> tuple[tuple[str, bytes], ...]:
    """The extended attributes, which include access control lists."""
    try:
        names = os.listxattr(path, follow_symlinks=False)
        return tuple((name, os.getxattr(path, name, follow_symlinks=False)) for name in names)
    except OSError as error:
        if error.errno not in (errno.ENOTSUP, errno.ENODATA):  # the second: one was removed, which the next pass sees
            raise
        return ()


def _set_attributes(path: str, node: _Node) -> None:
    os.lchown(path, *node.owner)  # first, because it clears set-user-ID bits and capabilities
    for name, value in node.attributes:
        os.setxattr(path, name, value, follow_symlinks=False)
    if not node.link:
        os.chmod(path, stat.S_IMODE(node.mode))
    os.utime(path, ns=(node.mtime_ns, node.mtime_ns), follow_symlinks=False)
