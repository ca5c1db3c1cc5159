"""Keeps the host name of a unit's containers: in the unit's folder, and with its data.  Everything here blocks."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from argosy_core.rules.container import host_names
from argosy_core.rules.container.host_names import HostName, Naming, Traces
from kernel.util.atomic_file import write_atomically

from . import folders
from .engine.client import Engine
from .engine.log import write_note
from .mounts import engine_volumes

_FILE = "hostname"


def last_naming(folder: Path) -> Naming:
    """Return the name of the last container of the unit that has this folder."""
    try:
        return Naming.of_mark((folder / _FILE).read_text(errors="replace"))
    except OSError:
        return Naming()


def remember(folder: Path, naming: Naming) -> None:
    """Store the name of a unit's container. A full disk does not stop the unit."""
    if naming != last_naming(folder):
        with suppress(OSError):
            write_atomically(folder / _FILE, naming.mark.encode(), mode=0o600)


class Namer:
    """Names one container. ``check`` raises to end the wait for a mount that hangs."""

    def __init__(self, engine: Engine, folder: Path, wanted: HostName, check: Callable[[], None]) -> None:
        self._engine = engine
        self._folder = folder
        is_local = engine.base_url.startswith("unix://")
        self._wanted = wanted if is_local else HostName(wanted.default)
        self._check = check
        self._chosen: Naming | None = None

    def choose(self) -> str:
        """Return the name for a new container."""
        traces = []
        if self._wanted.stores:
            paths = [self._path(store.source) for store in self._wanted.stores]
            traces = msgspec.json.decode(folders.marks(["read", *paths], self._check), type=list[Traces])
        self._chosen = host_names.choose(self._wanted, traces, last_naming(self._folder))
        remember(self._folder, self._chosen)
        if self._chosen.missed:
            write_note(self._folder, f"warning: {host_names.warning(self._chosen.missed)}")
        return self._chosen.name

    def mark(self) -> None:
        """Store the container's name with its data. New volumes exist only once the container does."""
        naming = self._chosen or last_naming(self._folder)
        places = [word for store in self._wanted.stores for word in (self._path(store.source), store.key)]
        if not places or not naming.name:
            return
        try:
            folders.marks(["write", naming.mark, *places], self._check)
        except OSError as error:
            write_note(self._folder, f"warning: backups and clones will lack its host name, {naming.name}: {error}")

    def _path(self, source: str) -> str:
        return source if source.startswith("/") else engine_volumes.data_folder(self._engine, source)
