"""The layout of a system: a squashfs, followed by the hash tree against which dm-verity checks every read."""

from __future__ import annotations

import errno
import hashlib
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .chunking import SQUASHFS

BLOCK_BYTES = 4096
_HASHES_PER_BLOCK = BLOCK_BYTES // hashlib.sha256().digest_size
#: From the superblock of a squashfs: its signature and its size.
_SQUASHFS = struct.Struct("<4s36xQ")
#: From the superblock of a hash tree: signature, algorithm, two block sizes, data blocks, size of the salt.
_TREE = struct.Struct("<8s24x32sIIQH")
#: Seconds that the device mapper has to answer.
STATUS_S = 30.0


@dataclass(frozen=True, slots=True)
class HashTree:
    """``root`` identifies the system; the tree begins at ``offset`` and ends at ``end``."""

    root: str
    offset: int
    end: int


def read(system: Path) -> HashTree:
    """The hash tree of a system in a file or a partition; raises ``OSError`` if there is none."""
    with open(system, "rb") as file:
        signature, size = _SQUASHFS.unpack(file.read(_SQUASHFS.size).ljust(_SQUASHFS.size))
        blocks = -(-size // BLOCK_BYTES)
        if signature == SQUASHFS and size < file.seek(0, 2):
            file.seek(blocks * BLOCK_BYTES)
            header = file.read(BLOCK_BYTES)
            top = file.read(BLOCK_BYTES)
            expected = (b"verity\0\0", b"sha256".ljust(32, b"\0"), BLOCK_BYTES, BLOCK_BYTES, blocks, 0)
            if len(top) == BLOCK_BYTES and _TREE.unpack_from(header) == expected:
                end = (blocks + 1 + _tree_blocks(blocks)) * BLOCK_BYTES
                return HashTree(hashlib.sha256(top).hexdigest(), blocks * BLOCK_BYTES, end)
    raise OSError(errno.EINVAL, "not a system from 'argosy os build' (a squashfs with a hash tree)", str(system))


def _tree_blocks(blocks: int) -> int:
    total = 0
    while blocks > 1:
        blocks = -(-blocks // _HASHES_PER_BLOCK)
        total += blocks
    return total


def is_damaged() -> bool:
    """Whether the kernel has read a block of the running system that does not match its hash."""
    status = subprocess.run(["dmsetup", "status", "system"], capture_output=True, check=True, timeout=STATUS_S)
    return status.stdout.split()[2:4] == [b"verity", b"C"]
