"""Reads dumps from repositories, one piece at a time."""

from __future__ import annotations

import subprocess
import tempfile
import threading
from uuid import uuid4

from fleet.volumes.backup_jobs import DUMP_FILE
from fleet.volumes.backups import without_password
from kernel.backups import Repository
from kernel.ports import VolumeError

from ..volumes import restic

PIECE_BYTES = 1024 * 1024
#: The most open dumps on a machine, and the seconds after which an unread one is closed: a database that loads it may
#: spend long on one statement.
DUMPS_MAX, ABANDONED_S = 4, 3600.0


class _Dump:
    def __init__(self, repository: Repository, snapshot: str) -> None:
        command, environment = restic.invocation(repository, ["dump", "--no-lock", snapshot, f"/{DUMP_FILE}"])
        self.offset = 0
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 - see ``close``
        self._process = subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._errors
        )
        self._timer = self._kill_later()

    def _kill_later(self) -> threading.Timer:
        timer = threading.Timer(ABANDONED_S, self._process.kill)
        timer.daemon = True
        timer.start()
        return timer

    def read(self) -> bytes:
        assert self._process.stdout is not None
        self._timer.cancel()
        self._timer = self._kill_later()
        piece = self._process.stdout.read(PIECE_BYTES)
        if not piece and self._process.wait():
            self._errors.seek(0)
            said = without_password(self._errors.read().decode(errors="replace")).strip()[-400:]
            raise VolumeError(f"the dump is incomplete: restic: {said or 'it was killed'}")
        self.offset += len(piece)
        return piece

    def close(self) -> None:
        self._timer.cancel()
        with self._process, self._errors:
            self._process.kill()


class Dumps:
    """The open dumps of a machine.  The methods block, and raise :class:`VolumeError`."""

    def __init__(self) -> None:
        self._idle: dict[str, _Dump] = {}  # by session, the most recently read last
        self._lock = threading.Lock()

    def open(self, repository: Repository, snapshot: str) -> str:
        """Begin to read a dump, and return the session.  Beyond the limit, the least recently read one is closed."""
        session = uuid4().hex
        self._keep(session, _Dump(repository, snapshot))
        return session

    def read(self, session: str, offset: int) -> bytes:
        """The next piece; empty at the end."""
        with self._lock:
            dump, piece = self._idle.pop(session, None), b""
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
