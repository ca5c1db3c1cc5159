"""The real :class:`argosy_core.rules.volumes.presence.Presence`.  Its memory is one file in the host's directory."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from argosy_core.rules.backups.staging_names import is_staging
from argosy_core.rules.unitfile.volumes import STATE_ROOT
from argosy_core.rules.volumes.usage import contains
from kernel.ports.protocols import VolumeError
from kernel.util.atomic_file import write_atomically

from ..containers.engine.client import QUERY_S_MAX, Engine, EngineUnavailable, Missing, Refused

FILE = "volumes.seen"


class _Seen(msgspec.Struct, frozen=True):
    revision: int  # that created its record
    path: str  # empty if its driver keeps the data elsewhere: creating it anew then loses nothing
    is_gone: bool = False  # until it has data again, since anything may have put an empty one in its place
    is_mount: bool = False  # without its disk, an empty directory is left


class SeenVolumes:
    """The volumes that this machine has had."""

    def __init__(
        self, engine: Engine, loop: asyncio.AbstractEventLoop, base: Path, state_root: str = STATE_ROOT
    ) -> None:
        self._engine = engine
        self._loop = loop
        self._file = base / FILE
        self._state_root = state_root
        self._lock = threading.Lock()
        self._threads = ThreadPoolExecutor(4, "presence")
        self._seen = _read(self._file)
        self._stored = dict(self._seen)

    def look(
        self,
        recorded: Mapping[str, int] | None,
        before_start: Iterable[str],
        done: Callable[[set[str] | None, BaseException | None], None],
    ) -> None:
        """See the port."""

        def ended(future: asyncio.Future[set[str]]) -> None:
            if not future.cancelled():
                done(None if future.exception() else future.result(), future.exception())

        self._loop.run_in_executor(self._threads, self.gone, recorded, set(before_start)).add_done_callback(ended)

    def gone(self, recorded: Mapping[str, int] | None, before_start: set[str]) -> set[str]:
        """As :meth:`look`, but it blocks.  Before a start, only those volumes are examined."""
        if recorded is None:
            recorded = {volume: one.revision for volume, one in self._seen.copy().items()}
        for volume in recorded.keys() & (before_start or recorded.keys()):
            known = self._seen.get(volume)
            valid = known if known is not None and known.revision == recorded[volume] else None
            try:
                found = self._examine(volume, recorded[volume], valid, volume in before_start)
            except (EngineUnavailable, Refused) as error:
                if valid is not None and volume in before_start:
                    raise VolumeError(str(error)) from None
                found = valid
            self._change(volume, known, found)
        for volume in () if before_start else self._seen.copy().keys() - recorded.keys():
            self._change(volume, self._seen.get(volume), None)
        self._store()
        return {name for name, one in self._seen.copy().items() if one.is_gone and one.revision == recorded.get(name)}

    def before_creation(self, volume: str) -> None:
        """A restore is about to create a volume: if that was here before, no unit may use it while it is empty."""
        if (known := self._seen.get(volume)) is not None and known.path and _is_absent(known.path):
            self._change(volume, known, replace(known, is_gone=True))
            self._store()

    def note_emptied(self, volume: str) -> None:
        """Keep units and backups from an emptied volume."""
        for name, known in self._seen.copy().items():
            if contains(volume, name) and known.path:
                self._change(name, known, replace(known, is_gone=True))
        self._store()

    def accept(self, volume: str) -> None:
        """A volume has new data, even if that is none; so have the state directories in it."""
        for one, known in self._seen.copy().items():
            if contains(volume, one):
                self._change(one, known, None)
        self._store()

    def close(self) -> None:
        """End its threads."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _examine(self, volume: str, revision: int, known: _Seen | None, is_thorough: bool) -> _Seen | None:
        if known is not None and not known.is_gone and not is_thorough:
            if not known.path or (os.path.isdir(known.path) and _is_mount(known.path) == known.is_mount):
                return known
        path = self._path(volume)
        is_suspect = known is not None and (known.is_gone or (known.is_mount and not _is_mount(path or "")))
        if path is None or (is_suspect and _is_empty(path)):
            return replace(known, is_gone=True) if known is not None and known.path else None
        return _Seen(revision, path, is_mount=_is_mount(path))

    def _path(self, volume: str) -> str | None:
        """None if the volume does not exist."""
        if volume.startswith("/"):
            path = self._state_root + volume.removeprefix(STATE_ROOT)
        else:
            try:
                info = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_volume(volume))
            except Missing:
                return None
            if info["Driver"] != "local" or (info.get("Options") or {}).get("device"):
                return ""
            path = str(info["Mountpoint"])
            if not os.path.isdir(os.path.dirname(path)):  # this host does not see the engine's files
                return path
        return None if _is_absent(path) else path

    def _change(self, volume: str, before: _Seen | None, after: _Seen | None) -> None:
        """Unless another thread has been faster, with what may be newer knowledge."""
        with self._lock:
            if self._seen.get(volume) is before and after != before:
                self._seen.pop(volume, None)
                self._seen.update({volume: after} if after is not None else {})

    def _store(self) -> None:
        with self._lock, suppress(OSError):  # on a full disk the next look tries again
            if self._seen != self._stored:
                write_atomically(self._file, msgspec.json.encode(self._seen), mode=0o600, sync=True)
                self._stored = dict(self._seen)


def has_disappeared(base: Path, volume: str) -> bool:
    """Whether the host with this directory reports a volume as missing."""
    return (seen := _read(base / FILE).get(volume)) is not None and seen.is_gone


def seen_volumes(base: Path) -> list[str]:
    """Return the volumes that the host with this directory has seen on its machine."""
    return list(_read(base / FILE))


def _read(file: Path) -> dict[str, _Seen]:
    try:
        return msgspec.json.decode(file.read_bytes(), type=dict[str, _Seen])
    except OSError, msgspec.DecodeError:
        return {}


def _is_absent(path: str) -> bool:
    """False if that cannot be told."""
    try:
        os.stat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _is_mount(path: str) -> bool:
    return bool(path) and os.path.ismount(os.path.realpath(path))


def _is_empty(path: str) -> bool:
    with suppress(OSError), os.scandir(path) as entries:
        return all(is_staging(one.name) or one.name == "lost+found" for one in entries)
    return False
