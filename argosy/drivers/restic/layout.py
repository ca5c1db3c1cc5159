"""What restic does not restore of a volume: holes, the attributes of its top directory, and link targets in bytes.

A backup records them in a tag, which earlier versions ignore.  Whoever has the repository's password can write that
tag, so no path in it may lead out of the directory that is restored.
"""

from __future__ import annotations

import base64
import ctypes
import errno
import logging
import os
import stat
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import msgspec
from msgspec import Struct

from kernel.ports.backups import Snapshot

from ..backup.tree import Entry, walk
from ..machine.linux import libc
from ..volumes.attributes import attributes_of, set_attributes
from ..volumes.paths import open_folder, path_of

logger = logging.getLogger("argosy.backup")

_TAG = "argosy-layout="
#: restic 0.14 cannot restore holes, so Argosy itself writes so many files, those with the largest holes.
SPARSE_FILES_MAX = 32
#: The tag holds at most so many links, and so many characters.
LINKS_MAX = 256
_TAG_CHARS_MAX = 100_000
#: Holes of fewer bytes in all are not worth restoring.
HOLE_BYTES_MIN = 1024 * 1024
_PIECE_BYTES = 1024 * 1024
BLOCK_BYTES = 4096
_BLOCK = bytes(BLOCK_BYTES)
_PUNCH_HOLE = 3  # FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE


class SparseFile(Struct, frozen=True, array_like=True):
    """A file that consists largely of holes.  restic 0.14 would write them all, which may not fit on the disk."""

    path: str  # begins with a slash
    owner: tuple[int, int]
    mode: int
    mtime_ns: int
    attributes: dict[bytes, bytes]


class Layout(Struct, frozen=True, omit_defaults=True):
    """The layout of one backup."""

    size: int  # the bytes of its files, without holes
    attributes: dict[bytes, bytes] = {}  # the extended ones of the top directory, which include its ACLs
    sparse: list[SparseFile] = []
    holes: int = 0  # the bytes of those in other files
    links: dict[bytes, bytes] = {}  # by path: the targets that are not UTF-8
    further_names: int = 0  # the hard links, without the first name of each file
    further_unused: int = 0  # what the last blocks of 4 KiB would leave unused if those were copies

    def tags(self) -> list[str]:
        """Its tag; none if even the attributes alone are too large."""
        for layout in (self, Layout(self.size, self.attributes, holes=max(self.holes, HOLE_BYTES_MIN))):
            text = base64.urlsafe_b64encode(zlib.compress(msgspec.msgpack.encode(layout))).decode()
            if len(text) <= _TAG_CHARS_MAX:
                return [_TAG + text]
        logger.warning("warning: the extended attributes of the top directory are too large to be saved")
        return []


def of_snapshot(snapshot: Snapshot) -> Layout | None:
    """The layout that a backup has recorded; those of earlier versions have none."""
    for tag in (tag for tag in snapshot.tags if tag.startswith(_TAG)):
        with suppress(ValueError, zlib.error):
            packed = base64.urlsafe_b64decode(tag.removeprefix(_TAG))
            return msgspec.msgpack.decode(zlib.decompressobj().decompress(packed, 20 * _TAG_CHARS_MAX), type=Layout)
    return None


def scan(path: str) -> Layout:
    """The layout of a directory, whose files may change meanwhile."""
    size = 0
    holes = 0
    further_names = 0
    further_unused = 0
    linked = set[int]()
    sparse: list[tuple[int, SparseFile]] = []
    links: dict[bytes, bytes] = {}
    with _closing(os.open(path, os.O_DIRECTORY)) as folder:
        for entry in walk(folder):
            info = entry.info
            if stat.S_ISLNK(info.st_mode) and len(links) < LINKS_MAX:
                with suppress(OSError):
                    if not _is_utf8(target := os.readlink(entry.name, dir_fd=entry.parent)):
                        links[os.fsencode(entry.path[1:])] = os.fsencode(target)
            elif stat.S_ISREG(info.st_mode) and info.st_ino in linked:
                further_names += 1
                further_unused += -info.st_size % BLOCK_BYTES
            elif stat.S_ISREG(info.st_mode):
                if info.st_nlink > 1:
                    linked.add(info.st_ino)
                empty = _hole_bytes(entry) if info.st_blocks * 512 + len(_BLOCK) <= info.st_size else 0
                size, holes = size + info.st_size - empty, holes + empty
                if empty >= max(HOLE_BYTES_MIN, info.st_size // 4) and info.st_nlink == 1 and _is_utf8(entry.path):
                    sparse.append((empty, _sparse_file(entry)))
                    sparse = sorted(sparse, key=lambda pair: -pair[0])[:SPARSE_FILES_MAX]
        holes -= sum(empty for empty, _ in sparse)
        files = [file for _, file in sparse]
        return Layout(size, attributes_of(folder), files, holes, links, further_names, further_unused)


def _is_utf8(text: str) -> bool:
    return os.fsencode(text).decode(errors="replace") == text


def _sparse_file(entry: Entry) -> SparseFile:
    info = entry.info
    attributes = attributes_of(f"{path_of(entry.parent)}/{entry.name}")
    owner = info.st_uid, info.st_gid
    return SparseFile(entry.path[1:], owner, stat.S_IMODE(info.st_mode), info.st_mtime_ns, attributes)


def _hole_bytes(entry: Entry) -> int:
    """A file system that compresses also has fewer blocks than bytes, so the holes are looked up."""
    found = 0
    offset = 0
    size = entry.info.st_size
    with suppress(OSError), opened_file(entry) as file:
        while offset < size and (hole := os.lseek(file, offset, os.SEEK_HOLE)) < size:
            try:
                offset = min(size, os.lseek(file, hole, os.SEEK_DATA))
            except OSError:  # no data follows
                offset = size
            found += offset - hole
    return found


@contextmanager
def opened_file(entry: Entry) -> Iterator[int]:
    """Open a regular file for reading.  Raises ``OSError`` if a container has put a device or a link in its place."""
    with _closing(os.open(entry.name, os.O_PATH | os.O_NOFOLLOW, dir_fd=entry.parent)) as inode:
        if not stat.S_ISREG(os.fstat(inode).st_mode):
            raise OSError(errno.EINVAL, "it is no longer a regular file")
        with _closing(os.open(path_of(inode), os.O_RDONLY | os.O_NONBLOCK)) as file:
            yield file


def write_sparse(folder: int, file: SparseFile, read: Callable[[int], bytes]) -> None:
    """Create a file and its parents from a stream, with a hole for each block of zeros.  A failure leaves no file."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    with (
        parent_of(folder, file.path, create=True) as (parent, name),
        _closing(os.open(name, flags, 0o600, dir_fd=parent)) as target,
    ):
        try:
            _copy_data(read, target)
        except BaseException:
            os.unlink(name, dir_fd=parent)
            raise
        if os.geteuid() == 0:
            os.fchown(target, *file.owner)
        set_attributes(target, file.attributes)
        os.fchmod(target, file.mode)
        os.utime(target, ns=(file.mtime_ns, file.mtime_ns))


def _copy_data(read: Callable[[int], bytes], target: int) -> None:
    size = 0
    while piece := read(_PIECE_BYTES):
        for begin, end in _runs(piece, are_zeros=False):
            while begin < end:
                begin += os.pwrite(target, piece[begin:end], size + begin)
        size += len(piece)
    os.ftruncate(target, size)


def dig_holes(folder: int, check: Callable[[], None]) -> None:
    """Free the blocks of zeros in all files of a directory, as far as its file system can."""
    punch = libc.fallocate64
    punch.argtypes = ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64
    for entry in (one for one in walk(folder) if stat.S_ISREG(one.info.st_mode) and one.info.st_size >= len(_BLOCK)):
        with suppress(PermissionError), _closing(os.open(entry.name, os.O_RDWR, dir_fd=entry.parent)) as file:
            offset = 0
            attributes = attributes_of(file)
            with suppress(OSError):  # no data follows
                while piece := os.pread(file, _PIECE_BYTES, offset := os.lseek(file, offset, os.SEEK_DATA)):
                    check()
                    for begin, end in _runs(piece, are_zeros=True):
                        punch(file, _PUNCH_HOLE, offset + begin, end - begin)
                    offset += len(piece)
            set_attributes(file, attributes)  # a write removes capabilities, and may clear set-user-ID bits
            os.fchmod(file, stat.S_IMODE(entry.info.st_mode))
            os.utime(file, ns=(entry.info.st_atime_ns, entry.info.st_mtime_ns))


def _runs(piece: bytes, are_zeros: bool) -> Iterator[tuple[int, int]]:
    """The ranges of the blocks that hold only zeros, or of the others."""
    begin = 0
    for offset in range(0, len(piece), len(_BLOCK)):
        if piece.startswith(_BLOCK, offset) != are_zeros:
            if begin < offset:
                yield begin, offset
            begin = offset + len(_BLOCK)
    if begin < len(piece):
        yield begin, len(piece)


def correct_links(folder: int, links: dict[bytes, bytes]) -> None:
    """Give restored links their exact targets; restic before 0.17 replaces the bytes that are not UTF-8."""
    for path, target in links.items():
        with suppress(FileNotFoundError), parent_of(folder, os.fsdecode(path), create=False) as (parent, name):
            link = os.lstat(name, dir_fd=parent)
            around = os.fstat(parent)
            if stat.S_ISLNK(link.st_mode):
                os.unlink(name, dir_fd=parent)
                os.symlink(target, name, dir_fd=parent)
                os.chown(name, link.st_uid, link.st_gid, dir_fd=parent, follow_symlinks=False)
                os.utime(name, ns=(link.st_atime_ns, link.st_mtime_ns), dir_fd=parent, follow_symlinks=False)
                os.utime(parent, ns=(around.st_atime_ns, around.st_mtime_ns))


@contextmanager
def parent_of(folder: int, path: str, create: bool) -> Iterator[tuple[int, str]]:
    """The directory and the name of a path inside a folder; no link is followed."""
    *parents, name = parts = path.removeprefix("/").split("/")
    if not {"", ".", ".."}.isdisjoint(parts):
        raise OSError(errno.EINVAL, f"the backup names a path outside the volume: {path!r}")
    at = os.dup(folder)
    try:
        for part in parents:
            if create:
                with suppress(FileExistsError):
                    os.mkdir(part, 0o700, dir_fd=at)
            outer = at
            at = open_folder(part, at)
            os.close(outer)
        yield at, name
    finally:
        os.close(at)


@contextmanager
def _closing(descriptor: int) -> Iterator[int]:
    try:
        yield descriptor
    finally:
        os.close(descriptor)
