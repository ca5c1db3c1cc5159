"""Changes owners in a tar stream, while a folder is imported."""

from __future__ import annotations

import copy
import tarfile
from collections.abc import Iterator
from typing import IO

from argosy_core.rules.apps.data.owners import Handover
from argosy_core.rules.unitfile.container.private_keys import Access

_READ_BYTES = 64 * 1024


def handed_over(stream: IO[bytes], handover: Handover, piece_bytes: int) -> Iterator[bytes]:
    """Yield the archive with its new owners, in pieces of at most this size.  Raises ``ValueError``."""
    pending = bytearray()
    try:
        for part in _parts(stream, handover):
            pending += part
            while len(pending) >= piece_bytes:
                yield bytes(pending[:piece_bytes])
                del pending[:piece_bytes]
    except tarfile.TarError as error:
        raise ValueError(f"the output of tar cannot be read: {error}") from None
    if pending:
        yield bytes(pending)


def _parts(stream: IO[bytes], handover: Handover) -> Iterator[bytes]:
    with tarfile.open(fileobj=stream, mode="r|", bufsize=_READ_BYTES, encoding="utf-8") as archive:
        while (entry := archive.next()) is not None:
            archive.members.clear()  # type: ignore[attr-defined]  # It would remember every entry.
            yield _header(entry, handover)
            if entry.isfile() and (content := archive.extractfile(entry)) is not None:
                while data := content.read(_READ_BYTES):
                    yield data
                yield bytes(-entry.size % tarfile.BLOCKSIZE)
    while stream.read(_READ_BYTES):  # The writer pads its last record.
        pass
    yield bytes(2 * tarfile.BLOCKSIZE)


def _header(entry: tarfile.TarInfo, handover: Handover) -> bytes:
    """The header of an entry with its new owner.  A sparse file, as the tar of macOS writes it, becomes a plain one."""
    extended = {key: value for key, value in entry.pax_headers.items() if not key.startswith("GNU.sparse.")}
    written = copy.copy(entry)
    written.uid = handover.applied(Access(entry.uid, entry.gid, entry.mode)).uid
    written.pax_headers = {key: value for key, value in extended.items() if key not in ("uid", "size", "path")}
    if entry.isfile():
        written.type = tarfile.REGTYPE
    return written.tobuf(tarfile.PAX_FORMAT, "utf-8")
