"""Reads dumps and files from repositories, one piece at a time."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from uuid import uuid4

from argosy_core.rules.backups.jobs import DUMP_FILE
from kernel.ports.backups import Repository
from kernel.ports.protocols import VolumeError

from ..restic.listing import traffic_check
from ..restic.reads import Reader
from ..volumes import restic
from .archives import archive

PIECE_BYTES = 1024 * 1024
#: The most open dumps on a machine, and the seconds after which an unread one is closed: a database that loads it may
#: spend long on one statement.
DUMPS_MAX = 4
ABANDONED_S = 3600.0
#: Seconds for which a repository may send nothing before a dump begins.
_SILENT_S = 90.0


def _pieces(
    repository: Repository, base: Path | None, snapshot: str, parts: Callable[[Reader], Iterator[bytes]]
) -> Generator[bytes]:
    """Join what ``parts`` reads from a backup into pieces, none of which is empty."""
    driver = restic.driver(repository, base)
    piece = bytearray()
    with restic.marking_damage(driver, snapshot):
        for part in parts(Reader(driver, snapshot, lambda: traffic_check(_SILENT_S))):
            piece += part
            if len(piece) >= PIECE_BYTES:
                yield bytes(piece[:PIECE_BYTES])
                del piece[:PIECE_BYTES]
    if piece:
        yield bytes(piece)


def _stream(reader: Reader) -> Iterator[bytes]:
    with reader.file(reader.find(f"/{DUMP_FILE}")) as read:
        while part := read(PIECE_BYTES):
            yield part


class _Dump:
    def __init__(self, pieces: Generator[bytes], failure: str) -> None:
        """``pieces`` begins with the first request, which has time for that.  ``failure`` precedes its errors."""
        self.offset = 0
        self._failure = failure
        self._pieces = pieces
        self._is_abandoned = False
        self._timer = self._close_later()

    def _close_later(self) -> threading.Timer:
        timer = threading.Timer(ABANDONED_S, self.close)
        timer.daemon = True
        timer.start()
        return timer

    def read(self) -> bytes:
        self._timer.cancel()
        try:
            if self._is_abandoned:
                raise VolumeError("nobody has read from it for an hour")
            piece = next(self._pieces, b"")
        except VolumeError as error:
            raise VolumeError(f"{self._failure}: {error}") from None
        self._timer = self._close_later()
        self.offset += len(piece)
        return piece

    def close(self) -> None:
        self._timer.cancel()
        self._is_abandoned = True
        self._pieces.close()


class Dumps:
    """The open dumps of a machine.  The methods block, and raise :class:`VolumeError`."""

    def __init__(self, base: Path | None = None) -> None:
        """``base``: the host's directory."""
        self._base = base
        self._idle: dict[str, _Dump] = {}  # by session, the most recently read last
        self._lock = threading.Lock()

    def open(self, repository: Repository, snapshot: str) -> str:
        """Begin to read a dump, and return the session.  Beyond the limit, the least recently read one is closed."""
        session = uuid4().hex
        self._keep(session, _Dump(_pieces(repository, self._base, snapshot, _stream), "the dump is incomplete"))
        return session

    def open_files(self, repository: Repository, snapshot: str, path: str) -> str:
        """As :meth:`open`, for a tar archive of one file or folder."""

        def parts(reader: Reader) -> Iterator[bytes]:
            layout = restic.layout_of(repository, snapshot)
            return archive(reader, path, layout.links if layout is not None else {})

        session = uuid4().hex
        pieces = _pieces(repository, self._base, snapshot, parts)
        self._keep(session, _Dump(pieces, f"{path} could not be fetched"))
        return session

    def read(self, session: str, offset: int) -> bytes:
        """The next piece; empty at the end."""
        with self._lock:
            dump = self._idle.pop(session, None)
            piece = b""
        try:
            if dump is None or dump.offset != offset:
                raise VolumeError("the dump is incomplete: its transfer was interrupted; start it again")
            piece = dump.read()
            return piece
        finally:
            if dump is not None and piece:
                self._keep(session, dump)
            elif dump is not None:
                dump.close()

    def _keep(self, session: str, dump: _Dump) -> None:
        with self._lock:
            self._idle[session] = dump
            if len(self._idle) > DUMPS_MAX:
                self._idle.pop(next(iter(self._idle))).close()
