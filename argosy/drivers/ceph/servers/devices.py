"""Spare block devices: whether one is empty, and whether it is a member's own.  These functions block."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import BinaryIO

from kernel.errors import Failed

from ...network.programs import run_program

#: Bytes at each end of a device that must be zero.
EDGE_BYTES = 1024**2
#: Where Ceph 19 keeps copies of a device's label.
_LABEL_COPIES = tuple(count * 1024**3 for count in (1, 10, 100, 1000))
_STABLE_NAMES = ("by-id", "by-partuuid", "by-path")


def _open_exclusively(device: str, flags: int) -> BinaryIO:
    if not Path(device).is_block_device():
        raise Failed(f"{device} is not a block device; 'lsblk' lists them")
    try:
        handle = os.open(device, flags | os.O_EXCL)
    except OSError as error:
        raise Failed(f"{device}: {'it is in use' if error.errno == errno.EBUSY else error.strerror}") from None
    return open(handle, "rb") if flags == os.O_RDONLY else open(handle, "r+b")


def size_if_empty(device: str) -> int:
    """The size of a device; raises :class:`Failed` if it is in use or holds anything."""
    with _open_exclusively(device, os.O_RDONLY) as file:
        size = file.seek(0, os.SEEK_END)
        edges = b"".join(os.pread(file.fileno(), EDGE_BYTES, at) for at in (0, max(0, size - EDGE_BYTES)))
    signatures = run_program(["wipefs", "--no-act", "--noheadings", "--output=TYPE", "--", device]).split()
    if signatures or edges.strip(b"\0"):
        content = ", ".join(dict.fromkeys(signatures)) or "data"
        raise Failed(f"{device} holds {content}; if nobody needs that, erase it with 'blkdiscard -f -z {device}'")
    return size


def stable_path(device: str) -> str:
    """A path of a device that does not depend on the order in which the kernel finds disks, if it has one."""
    links = (link for kind in _STABLE_NAMES for link in sorted(Path("/dev/disk", kind).glob("*")))
    return next((str(link) for link in links if link.resolve() == Path(device).resolve()), device)


def release(device: str, uuid: str) -> None:
    """Make a device count as empty again, but only if it is labelled as the OSD with this UUID."""
    label = f"bluestore block device\n{uuid}".encode()
    try:
        with open(device, "rb") as unlocked:
            if unlocked.read(len(label)) != label:
                return
    except OSError:  # it is broken or gone
        return
    with _open_exclusively(device, os.O_RDWR) as file:
        last = file.seek(0, os.SEEK_END) - EDGE_BYTES
        for at in (*(copy for copy in _LABEL_COPIES if copy < last), last, 0):
            os.pwrite(file.fileno(), bytes(EDGE_BYTES), at)
        os.fsync(file.fileno())
