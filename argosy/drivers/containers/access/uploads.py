"""Holds an uploaded archive until it is complete: the engine deletes a file as soon as its replacement begins."""

from __future__ import annotations

import os
import select
import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from argosy_core.rules.sessions import PIECE_BYTES

#: How gzip, bzip2, xz and Zstandard begin, and how a plain tar archive ends.
_COMPRESSED = (b"\x1f\x8b", b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd")
_END = bytes(1024)


@contextmanager
def received(source: socket.socket, folder: Path | None) -> Iterator[IO[bytes]]:
    """All that a Unix socket sends, in a file without a name.  Blocks; raises ``OSError``."""
    buffer = memoryview(bytearray(PIECE_BYTES))
    with tempfile.TemporaryFile(dir=folder) as file:
        while size := source.recv_into(buffer):
            file.write(buffer[:size])
            disk = os.fstatvfs(file.fileno())
            if file.tell() > disk.f_bavail * disk.f_frsize:
                raise OSError(
                    "an upload may take half of the free space in the host's data directory, and this one is larger; "
                    "copy it in parts, or pipe it into 'argosy app exec'"
                )
        if _has_hung_up(source) or _is_cut_off(file):
            raise OSError("the upload is not a complete tar archive; nothing was changed")
        file.seek(0)
        yield file


def _has_hung_up(source: socket.socket) -> bool:
    """A session that has sent everything shuts down only one direction."""
    poll = select.poll()
    poll.register(source, select.POLLHUP)
    return bool(poll.poll(0))


def _is_cut_off(file: IO[bytes]) -> bool:
    file.seek(max(0, file.tell() - len(_END)))
    end = file.read()
    file.seek(0)
    return end != _END and not file.read(8).startswith(_COMPRESSED)
